"""The order service's unit of work and repositories on PostgreSQL.

Order events, catalogue rows, sagas, outbox messages and idempotency records commit in one transaction.
"""

from collections.abc import AsyncIterator, Callable, Collection, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

from msgspec.structs import replace

from dockyard.db.connection import Connection
from dockyard.db.database import Database
from dockyard.eventsourcing.store import (
    AppendRequest,
    AppendResult,
    NewEvent,
    PostgresEventStore,
    StoredEvent,
    VersionConflictResult,
)
from dockyard.messaging.outbox import Outbox
from dockyard.participant.barrier import IdempotencyBarrier
from dockyard.participant.postgres_barrier import PostgresBarrier
from dockyard.runtime.clock import Clock, IdGenerator
from dockyard.runtime.failpoints import declare, failpoint
from dockyard.saga.log import LogAppendRequest, SagaInstance
from dockyard.saga.postgres_log import append_records, insert_sagas
from order.adapters.catalogue import SELECT_PRICES, upsert_products
from order.adapters.choreography_repository import HAS_STALLED, PostgresChoreographyRepository
from order.adapters.event_codec import CODEC, DECODE_ERRORS, decode_order, to_integration_events
from order.choreography import DEADLINE_SECONDS
from order.domain import Order
from order.ports import ListedProduct, NewSaga, OrderStreamAppend
from order.saga import SAGAS
from shop.money import Money

declare("order.commit.before", "order.commit.after")


@dataclass(slots=True)
class CommittedChanges:
    """The orders, sagas and events that one database transaction wrote, passed to listeners after it commits."""

    orders: list[Order] = field(default_factory=list)
    sagas: list[SagaInstance] = field(default_factory=list)
    changes: list[OrderStreamAppend] = field(default_factory=list)


class PostgresOrderRepository:
    """Event-sourced order repository that writes events and their outbox messages in one transaction.

    There is one event stream per order id. See event sourcing and transactional outbox in docs/patterns.md.
    """

    def __init__(
        self, connection: Connection, ids: IdGenerator, committed: CommittedChanges, checkout_timeout_seconds: float
    ) -> None:
        self._connection = connection
        self._checkout_timeout_seconds = checkout_timeout_seconds
        self._store = PostgresEventStore(connection)
        self._ids = ids
        self._committed = committed

    async def load(self, order_ids: Collection[str]) -> Mapping[str, Order]:
        streams = await self._store.load("Order", sorted(order_ids))
        return {order_id: decode_order(events) for order_id, events in streams.items()}

    async def find_unreadable(self, order_ids: Collection[str]) -> Collection[str]:
        """Return those of `order_ids` whose stored order events this replica cannot decode."""
        streams = await self._store.load("Order", sorted(order_ids))
        return {order_id for order_id, events in streams.items() if not _is_readable(events)}

    async def append(self, appends: Sequence[OrderStreamAppend]) -> Sequence[Order | None]:
        if not appends:
            return []
        outcomes = await self._store.append(
            "Order",
            [
                AppendRequest(
                    append.after.order_id,
                    append.version,
                    [NewEvent(*CODEC.encode(event), event.at, append.traceparent) for event in append.events],
                )
                for append in appends
            ],
        )
        stored = [
            append for append, outcome in zip(appends, outcomes, strict=True) if isinstance(outcome, AppendResult)
        ]
        await Outbox(self._connection).add(
            [
                event
                for append in stored
                for event in to_integration_events(append, self._ids, self._checkout_timeout_seconds)
            ]
        )
        self._committed.changes.extend(stored)
        orders = [_with_position(append.after, outcome) for append, outcome in zip(appends, outcomes, strict=True)]
        self._committed.orders.extend(order for order in orders if order is not None)
        return orders


def _is_readable(events: Sequence[StoredEvent]) -> bool:
    try:
        decode_order(events)
    except DECODE_ERRORS:
        return False
    return True


def _with_position(order: Order, outcome: AppendResult | VersionConflictResult) -> Order | None:
    return replace(order, position=outcome.position) if isinstance(outcome, AppendResult) else None


class PostgresCatalogueRepository:
    """Repository for the local copy of the product catalogue that works in the caller's transaction."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    async def get_prices(self, skus: Collection[str]) -> Mapping[str, Money]:
        rows = await self._connection.execute(SELECT_PRICES, {"skus": list(skus)}) if skus else ()
        return {sku: Money(price_minor, currency) for sku, price_minor, currency in rows}

    async def upsert(self, products: Collection[ListedProduct]) -> None:
        await upsert_products(self._connection, products)


class PostgresSagaRepository:
    """Repository that writes sagas in the caller's transaction. The executor starts them after the commit."""

    def __init__(self, connection: Connection, clock: Clock, committed: CommittedChanges, fencing_token: int) -> None:
        self._connection = connection
        self._clock = clock
        self._committed = committed
        self._fencing_token = fencing_token

    async def start(self, starts: Sequence[NewSaga]) -> None:
        if not starts:
            return
        now = self._clock.now()
        instances = [
            SagaInstance(
                start.saga_id,
                start.saga,
                SAGAS[start.saga].version,
                start.input,
                start.traceparent,
                now,
                start.trace_context,
                self._fencing_token,
                ("card",),
            )
            for start in starts
        ]
        await insert_sagas(self._connection, instances)
        self._committed.sagas.extend(instances)

    async def append_log(self, log_appends: Sequence[LogAppendRequest]) -> None:
        if log_appends:
            await append_records(self._connection, log_appends)


class PostgresUnitOfWork:
    """Unit of work that binds the order service's repositories and idempotency records to one database transaction."""

    def __init__(
        self,
        connection: Connection,
        clock: Clock,
        ids: IdGenerator,
        deadline_seconds: float,
        fencing_token: int,
        barrier: IdempotencyBarrier,
    ) -> None:
        self.committed = committed = CommittedChanges()
        self.orders = PostgresOrderRepository(connection, ids, committed, deadline_seconds)
        self.catalogue = PostgresCatalogueRepository(connection)
        self.sagas = PostgresSagaRepository(connection, clock, committed, fencing_token)
        self.choreographies = PostgresChoreographyRepository(connection, deadline_seconds)
        self.barrier = barrier


class PostgresUnitOfWorkFactory:
    """Factory that opens units of work and calls `on_commit` with the changes of each committed one.

    A choreographed checkout is overdue after `choreography_deadline_seconds` without progress. `get_fencing_token`
    returns the token under which this replica owns new sagas; 0 leaves them to other replicas.
    """

    def __init__(
        self,
        database: Database,
        clock: Clock,
        ids: IdGenerator,
        on_commit: Callable[[CommittedChanges], None] = lambda _: None,
        *,
        choreography_deadline_seconds: float = DEADLINE_SECONDS,
        get_fencing_token: Callable[[], int] = lambda: 0,
        barrier_factory: Callable[[Connection], IdempotencyBarrier] = PostgresBarrier,
    ) -> None:
        self._database = database
        self._clock = clock
        self._ids = ids
        self.on_commit = on_commit
        self._choreography_deadline_seconds = choreography_deadline_seconds
        self._get_fencing_token = get_fencing_token
        self._barrier_factory = barrier_factory

    @asynccontextmanager
    async def open(self) -> AsyncIterator[PostgresUnitOfWork]:
        async with self._database.transaction() as connection:
            uow = self.join(connection)
            yield uow
            failpoint("order.commit.before")
        failpoint("order.commit.after")
        self.notify_committed(uow)

    def join(self, connection: Connection) -> PostgresUnitOfWork:
        """Create a unit of work in the caller's transaction. Call `notify_committed` after the commit."""
        return PostgresUnitOfWork(
            connection,
            self._clock,
            self._ids,
            self._choreography_deadline_seconds,
            self._get_fencing_token(),
            self._barrier_factory(connection),
        )

    def notify_committed(self, uow: PostgresUnitOfWork) -> None:
        self.on_commit(uow.committed)

    async def has_stalled_checkouts(self) -> bool:
        async with self._database.read() as connection:
            return bool(await connection.scalar(HAS_STALLED))
