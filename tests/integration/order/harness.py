"""Test harness for the order service on a real database: run commands, deliver events and inspect the state."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import asyncpg
from google.protobuf.message import Message

import order
from dockyard.choreography.event_mapping import CHECKOUTS_TOPIC
from dockyard.cluster.membership import ClusterMembership
from dockyard.cluster.postgres_lease_store import PostgresLeaseStore
from dockyard.db.database import Database
from dockyard.errors import DockyardError
from dockyard.eventsourcing.projector import Projector
from dockyard.messaging.event_envelopes import DeliveredEvent
from dockyard.runtime.batching import Batcher
from dockyard.runtime.clock import IdGenerator, SystemClock
from order.adapters import order_projection
from order.adapters.queries import PostgresOrderQueries
from order.adapters.unit_of_work import CommittedChanges, PostgresUnitOfWorkFactory
from order.coordination.choreography_timeouts import ChoreographyTimeoutMonitor
from order.coordination.decision_log import OrderDecisionLog
from order.domain import CHOREOGRAPHED, Address, Order, OrderLine, PlaceOrder
from order.entrypoints.event_handlers import CheckoutEventHandler, ShipmentEventHandler
from order.handlers import (
    ConfirmOrder,
    OrderCommand,
    OrderCommandHandlers,
    OrderWriteResult,
    PlaceOrderRequest,
    RequestOrderCancellation,
)
from shop.events.v1 import events_pb2
from tests.waiting import WAIT_TIMEOUT_SECONDS

MIGRATIONS = Path(order.__path__[0]) / "migrations"
NOON = datetime(2026, 1, 31, 12, tzinfo=UTC)
ADDRESS = Address("Ada", "Quay 1", "Hamburg", "20457", "DE")
TRACEPARENT = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
POOL_SIZE = 8
LEASE_SECONDS = 4.0
# Short, because the projection advances only when a test runs it, so waiting longer would not help.
CATCH_UP_TIMEOUT_SECONDS = 0.05


class OrderHarness:
    """Test harness for one replica of the order service. Two harnesses on one database act as two replicas."""

    def __init__(self, url: str, database: Database) -> None:
        self.url = url
        self.database = database
        clock = SystemClock()
        self.commits: list[CommittedChanges] = []
        # Holds no lease until a test runs a saga executor.
        self.membership = ClusterMembership(PostgresLeaseStore(database, LEASE_SECONDS), clock)
        self.uow_factory = PostgresUnitOfWorkFactory(
            database, clock, IdGenerator(clock), self.commits.append, get_fencing_token=lambda: self.membership.token
        )
        self.handlers = OrderCommandHandlers(self.uow_factory)
        self.command_batcher: Batcher[OrderCommand, OrderWriteResult] = Batcher(
            "test", self.handlers.execute, key=lambda command: command.order_id
        )
        self.projector = Projector(
            database, order_projection.PROJECTION_NAME, ["Order"], order_projection.apply_events, clock
        )
        self.queries = PostgresOrderQueries(database, self.projector, catch_up_timeout_seconds=CATCH_UP_TIMEOUT_SECONDS)
        self.checkout_handler = CheckoutEventHandler(self.uow_factory, clock)
        self.shipment_handler = ShipmentEventHandler(self.uow_factory)
        self.timeout_monitor = ChoreographyTimeoutMonitor(self.uow_factory, clock)
        self.decision_log = OrderDecisionLog(self.queries, self.command_batcher, clock)

    # Commands.

    async def place(self, order_id: str, coordination: str = CHOREOGRAPHED, *skus: str) -> Order:
        lines = tuple(OrderLine(sku, 2) for sku in skus or ("lamp",))
        command = PlaceOrder(order_id, "ada", lines, "tok_ok", ADDRESS, coordination, NOON)
        (result,) = await self.handlers.place(
            [PlaceOrderRequest(command, f"key-{order_id}", order_id.encode(), TRACEPARENT)]
        )
        assert isinstance(result, OrderWriteResult)
        return result.order

    async def execute(self, command: OrderCommand) -> str:
        """Execute an order command, such as confirm, and return the order's new status or the error code."""
        try:
            return str((await self.command_batcher.submit(command)).order.status)
        except DockyardError as error:
            return error.code

    async def confirm(self, order_id: str) -> str:
        return await self.execute(ConfirmOrder(order_id, NOON, TRACEPARENT))

    async def cancel(self, order_id: str) -> str:
        return await self.execute(
            RequestOrderCancellation(order_id, "rain", f"cancel-{order_id}", b"", NOON, TRACEPARENT)
        )

    # Incoming events.

    async def consume(self, *deliveries: DeliveredEvent) -> None:
        """Apply checkout events to their orders as the consumer does: in one transaction, then notify the listeners."""
        async with self.database.transaction() as connection:
            after_commit = await self.checkout_handler.apply(connection, deliveries)
        after_commit()

    async def expire_deadlines(self, *order_ids: str) -> None:
        """Make choreographed checkouts overdue by setting their deadlines to now."""
        await self.rows("UPDATE choreographies SET deadline_at = now() WHERE order_id = ANY($1)", list(order_ids))

    async def append_unknown_event(self, order_id: str) -> None:
        """Append an event of an unknown type to an order's event stream, as a newer release might."""
        await self.rows(
            "INSERT INTO events (stream_id, version, type, data, traceparent, recorded_at, stream_type)"
            " VALUES ($1, 2, 'OrderTeleported', '{}', '', now(), 'Order')",
            order_id,
        )

    # Stored state.

    async def rows(self, query: str, *values: Any) -> list[asyncpg.Record]:
        connection = await asyncpg.connect(self.url)
        try:
            return list(await connection.fetch(query, *values))
        finally:
            await connection.close()

    async def status(self, order_id: str) -> str:
        """Return the order's status and its reason, separated by a space."""
        order = await self.queries.load(order_id)
        assert order is not None
        return f"{order.status} {order.reason}".strip()

    async def event_types(self, order_id: str) -> list[str]:
        return [event.type for event in await self.queries.get_events(order_id)]

    async def choreography_state(self, order_id: str) -> str:
        """Return the status and last event of an order's choreographed checkout, or "none" if it has none."""
        rows = await self.rows("SELECT status, last_event FROM choreographies WHERE order_id = $1", order_id)
        return f"{rows[0][0]} {rows[0][1]}".strip() if rows else "none"

    async def choreography_log(self, order_id: str) -> list[str]:
        rows = await self.rows(
            "SELECT event, detail FROM choreography_log WHERE order_id = $1 ORDER BY number", order_id
        )
        return [f"{event} {detail}".strip() for event, detail in rows]

    async def outbox_events(self, topic: str = CHECKOUTS_TOPIC) -> list[Message]:
        """Return the order service's outbox events for one topic as protobuf messages, oldest first."""
        rows = await self.rows("SELECT type, data FROM outbox WHERE topic = $1 ORDER BY sequence", topic)
        return [getattr(events_pb2, type_.rpartition(".")[2]).FromString(data) for type_, data in rows]

    async def published_aborts(self) -> list[str]:
        """Return the order id and code of each `CheckoutAborted` event in the outbox."""
        events = [event for event in await self.outbox_events() if isinstance(event, events_pb2.CheckoutAborted)]
        return [f"{event.order_id} {event.code}" for event in events]

    async def wait_for_lock_waiter(self) -> None:
        """Wait until a connection to the database is blocked on a lock."""
        query = "SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND datname = current_database()"
        async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
            while True:
                if await self.rows(query):
                    return
                await asyncio.sleep(0.01)


@asynccontextmanager
async def open_orders(url: str) -> AsyncIterator[OrderHarness]:
    database = Database.open(url, POOL_SIZE, "test")
    orders = OrderHarness(url, database)
    await orders.rows(
        "INSERT INTO catalogue VALUES ('lamp', 'Lamp', 4900, 'EUR', 1), ('rum', 'Rum', 900, 'GBP', 1)"
        " ON CONFLICT DO NOTHING"
    )
    yield orders
    await orders.command_batcher.drain()
    await database.close()


def make_delivery(event: Message, number: int = 1) -> DeliveredEvent:
    """Wrap an order-related event in a `DeliveredEvent`, as a consumer receives it."""
    order_id = getattr(event, "order_id", "") or event.checkout.order_id  # type: ignore[attr-defined]  # has either
    event_type = event.DESCRIPTOR.full_name
    event_id = f"evt-{order_id}-{event_type}-{number}"
    return DeliveredEvent(
        event_id, CHECKOUTS_TOPIC, event_type, "test", order_id, "", TRACEPARENT, event.SerializeToString(), "stream", 1
    )


def stock_deducted(order_id: str) -> DeliveredEvent:
    return make_delivery(events_pb2.StockDeducted(checkout=events_pb2.Checkout(order_id=order_id)))


def shipment_booked(order_id: str) -> DeliveredEvent:
    return make_delivery(events_pb2.ShipmentBooked(order_id=order_id, shipment_id="shp_1"))


def stock_rejected(order_id: str, code: str = "out-of-stock") -> DeliveredEvent:
    return make_delivery(events_pb2.StockRejected(order_id=order_id, code=code, message="no lamps"))


def stock_returned(order_id: str, code: str) -> DeliveredEvent:
    return make_delivery(events_pb2.StockReturned(order_id=order_id, code=code, message="compensated"))


def committed_statuses(commits: Sequence[CommittedChanges]) -> list[str]:
    """Return the id and status of each order in a list of committed changes, such as "o1 confirmed"."""
    return [f"{order.order_id} {order.status}" for committed in commits for order in committed.orders]
