"""Tests that an order cancelled on one replica is compensated by the replica that owns its saga."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass

from dockyard.cluster.postgres_lease_store import PostgresLeaseStore
from dockyard.db.database import Database
from dockyard.resilience.grpc_service_client import GrpcServiceClient
from dockyard.saga.log_entries import CANCEL_REQUESTED
from order.config import OrderSettings
from order.domain import TCC, OrderLine, PlaceOrder
from order.handlers import PlaceOrderRequest, RequestOrderCancellation
from order.wiring import (
    CheckoutCoordinators,
    OrderCoreComponents,
    OrderProgressListeners,
    build_commit_listener,
)
from shop.actions import PARTICIPANTS
from tests.integration.order.harness import ADDRESS, LEASE_SECONDS, NOON, TRACEPARENT, OrderHarness
from tests.waiting import WAIT_TIMEOUT_SECONDS, until

UNREACHABLE_ADDRESS = "127.0.0.1:1"


@dataclass(frozen=True, slots=True)
class OrderServiceReplica:
    """An in-process order service replica for tests, which serves no API and cannot reach the other services."""

    core: OrderCoreComponents
    listeners: OrderProgressListeners

    async def place(self, order_id: str) -> None:
        """Place a TCC order, whose checkout can finish even though the participants are unreachable."""
        command = PlaceOrder(order_id, "ada", (OrderLine("lamp", 2),), "tok_ok", ADDRESS, TCC, NOON)
        await self.core.place_batcher.submit(PlaceOrderRequest(command, f"key-{order_id}", b"", TRACEPARENT))

    async def cancel(self, order_id: str) -> None:
        """Cancel an order while subscribed to its updates, as an API request that waits for the outcome does."""
        with self.listeners.subscriptions.subscribe(order_id):
            await self.core.command_batcher.submit(
                RequestOrderCancellation(order_id, "rain", f"cancel-{order_id}", b"", NOON, TRACEPARENT)
            )


@asynccontextmanager
async def open_replica(url: str, *, notifies: bool = True) -> AsyncIterator[OrderServiceReplica]:
    """Run an order service replica for a test, with its saga executor and notifications to other replicas.

    If `notifies` is false, the replica updates the read model instead of exchanging notifications.
    """
    async with AsyncExitStack() as stack:
        database, cluster_database = Database.open(url, 4, "test"), Database.open(url, 2, "test")
        stack.push_async_callback(database.close)
        stack.push_async_callback(cluster_database.close)
        settings = OrderSettings.model_construct(sagas_in_flight_max=10, participant_batches_in_flight_max=1)
        core = OrderCoreComponents.create(database, PostgresLeaseStore(cluster_database, LEASE_SECONDS), settings)
        clients = {
            name: await stack.enter_async_context(GrpcServiceClient.open(name, UNREACHABLE_ADDRESS, None))
            for name in PARTICIPANTS
        }
        coordinators, listeners = (
            CheckoutCoordinators.create(core, clients, settings),
            OrderProgressListeners.create(settings, core.clock),
        )
        notifier = listeners.create_replica_notifier(core, coordinators, cluster_database)
        core.uow_factory.on_commit = build_commit_listener(
            listeners, coordinators, notifier, [lambda _: core.projector.wake()]
        )
        async with asyncio.TaskGroup() as group:
            workers = (coordinators.executor.run, notifier.run if notifies else core.projector.run)
            tasks = [group.create_task(worker()) for worker in workers]

            async def has_lease() -> int:
                return core.membership.token

            await until(has_lease)
            yield OrderServiceReplica(core, listeners)
            for task in tasks:
                task.cancel()


async def wait_for_compensation_code(orders: OrderHarness, order_id: str) -> str:
    """Wait until an order's saga decides to compensate, and return the reason code, such as "cancel-requested".

    The code matters because a saga that misses the cancel request also compensates, once its retries are exhausted.
    """
    query = "SELECT entry->>'code' FROM saga_log WHERE saga_id = $1 AND entry->>'type' = 'UndoDecided'"
    await until(lambda: orders.rows(query, order_id))
    return str((await orders.rows(query, order_id))[0][0])


async def test_owner_is_notified_of_a_cancel_on_another_replica(orders: OrderHarness) -> None:
    async with open_replica(orders.url) as owner, open_replica(orders.url) as other:
        await owner.place("ord_1")
        await other.cancel("ord_1")
        assert await wait_for_compensation_code(orders, "ord_1") == CANCEL_REQUESTED


async def test_owner_finds_a_cancel_by_polling_without_a_notification(orders: OrderHarness) -> None:
    async with open_replica(orders.url) as owner, open_replica(orders.url, notifies=False) as other:
        await owner.place("ord_1")
        await other.cancel("ord_1")
        assert await wait_for_compensation_code(orders, "ord_1") == CANCEL_REQUESTED


async def test_waiter_on_another_replica_is_notified_of_the_outcome(orders: OrderHarness) -> None:
    """Check that a replica that neither accepted an order nor owns its saga learns its outcome by notification."""
    async with open_replica(orders.url) as owner, open_replica(orders.url) as other:
        await until(lambda: sees_other_replicas(owner))
        await owner.place("ord_1")
        with other.listeners.subscriptions.subscribe("ord_1") as subscription:
            await owner.cancel("ord_1")
            async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
                decided = await subscription.wait_until(lambda order: order.is_decided, 1)
        assert decided.order_id == "ord_1"


async def sees_other_replicas(replica: OrderServiceReplica) -> bool:
    return bool(replica.core.membership.peer_tokens)
