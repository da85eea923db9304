"""Tests that a replica broadcasts an order's outcome only if another replica subscribes to the order."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from dockyard.db.database import Database
from dockyard.db.pg_notify import PgNotifyChannel
from dockyard.runtime.clock import SystemClock
from order.adapters.order_subscriptions import NOTIFY_CHANNEL
from order.handlers import ConfirmOrder
from tests.integration.order.harness import NOON, TRACEPARENT, OrderHarness
from tests.integration.order.test_cross_replica_cancel import OrderServiceReplica, open_replica, sees_other_replicas
from tests.waiting import until

LISTENERS_QUERY = """
    SELECT FROM pg_stat_activity WHERE datname = current_database() AND query LIKE 'LISTEN%' AND state = 'idle' OFFSET 2
"""


class PgNotifyRecorder(list[str]):
    """Test recorder: a list of the order ids that replicas send on the PostgreSQL notification channel."""

    async def wait_for(self, order_id: str, times: int) -> None:
        async def is_notified() -> bool:
            return self.count(order_id) >= times

        await until(is_notified)


@asynccontextmanager
async def two_replicas(
    orders: OrderHarness,
) -> AsyncIterator[tuple[OrderServiceReplica, OrderServiceReplica, PgNotifyRecorder]]:
    notifications, database = PgNotifyRecorder(), Database.open(orders.url, 2, "test")
    async with open_replica(orders.url) as first, open_replica(orders.url) as second, asyncio.TaskGroup() as group:
        listener = group.create_task(
            PgNotifyChannel(database, NOTIFY_CHANNEL, notifications.extend, SystemClock()).run()
        )
        await until(lambda: sees_other_replicas(first))
        await until(lambda: orders.rows(LISTENERS_QUERY))
        yield first, second, notifications
        listener.cancel()
    await database.close()


async def place(replica: OrderServiceReplica, order_id: str) -> None:
    with replica.listeners.subscriptions.subscribe(order_id, is_new=True):
        await replica.place(order_id)


async def confirm(replica: OrderServiceReplica, order_id: str) -> None:
    await replica.core.command_batcher.submit(ConfirmOrder(order_id, NOON, TRACEPARENT))


async def test_outcome_is_not_broadcast_without_a_remote_subscriber(orders: OrderHarness) -> None:
    async with two_replicas(orders) as (first, second, notifications):
        await place(first, "ord_own")
        await place(second, "ord_others")
        await confirm(first, "ord_own")
        await confirm(first, "ord_others")
        await notifications.wait_for("ord_others", 1)
        assert "ord_own" not in notifications


@pytest.mark.parametrize("is_decided", [False, True])
async def test_outcome_is_broadcast_to_a_remote_subscriber(orders: OrderHarness, is_decided: bool) -> None:
    async with two_replicas(orders) as (first, second, notifications):
        await place(first, "ord_1")
        if is_decided:
            await confirm(first, "ord_1")
        with second.listeners.subscriptions.subscribe("ord_1"):
            await notifications.wait_for("ord_1", 1)
            if not is_decided:
                await confirm(first, "ord_1")
            await notifications.wait_for("ord_1", 2)
