"""Transactions of the order service on PostgreSQL: event streams, catalogue copy, sagas, outbox, barrier."""

from collections.abc import AsyncIterator, Callable, Collection, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

from msgspec.structs import replace

from libs.eventsourcing.store import Append, NewEvent, PostgresEventStore, Recorded, WrongVersion
from libs.eventsourcing.store import Appended as Stored
from libs.kernel.money import Money
from libs.messaging.outbox import Outbox
from libs.participant.barrier import Barrier
from libs.participant.postgres_barrier import PostgresBarrier
from libs.runtime.clock import Clock, Ids
from libs.runtime.connection import Connection
from libs.runtime.database import Database
from libs.runtime.failpoints import declare, failpoint
from libs.saga.log import Instance, Tail
from libs.saga.postgres_log import add_lines, start_rows
from services.order.adapters.catalogue import PRICES, keep
from services.order.adapters.choreographies import IS_OVERDUE, PostgresChoreographies
from services.order.adapters.codec import CODEC, UNREADABLE, integration_events, order_of
from services.order.choreography import DEADLINE_SECONDS
from services.order.domain import Order
from services.order.ports import Appended, ListedProduct, SagaStart
from services.order.saga import SAGAS

declare("order.commit.before", "order.commit.after")


@dataclass(slots=True)
class Committed:
    """What a transaction did, told to whoever acts on it once it is durable."""

    orders: list[Order] = field(default_factory=list)
    sagas: list[Instance] = field(default_factory=list)
    changes: list[Appended] = field(default_factory=list)


class PostgresOrders:
    """Event streams keyed by order id, and the outbox rows that go with them."""

    def __init__(self, connection: Connection, ids: Ids, committed: Committed, checkout_seconds: float) -> None:
        self._connection = connection
        self._checkout_seconds = checkout_seconds
        self._store = PostgresEventStore(connection)
        self._ids = ids
        self._committed = committed

    async def load(self, order_ids: Collection[str]) -> Mapping[str, Order]:
        streams = await self._store.load(sorted(order_ids))
        return {order_id: order_of(events) for order_id, events in streams.items()}

    async def unreadable(self, order_ids: Collection[str]) -> Collection[str]:
        """Those of these orders whose events this process does not know."""
        streams = await self._store.load(sorted(order_ids))
        return {order_id for order_id, events in streams.items() if not _is_readable(events)}

    async def append(self, appends: Sequence[Appended]) -> Sequence[Order | None]:
        if not appends:
            return []
        outcomes = await self._store.append(
            [
                Append(
                    append.after.order_id,
                    append.version,
                    [NewEvent(*CODEC.encode(event), event.at, append.traceparent) for event in append.events],
                )
                for append in appends
            ]
        )
        stored = [append for append, outcome in zip(appends, outcomes, strict=True) if isinstance(outcome, Stored)]
        await Outbox(self._connection).add(
            [event for append in stored for event in integration_events(append, self._ids, self._checkout_seconds)]
        )
        self._committed.changes.extend(stored)
        orders = [_stored(append.after, outcome) for append, outcome in zip(appends, outcomes, strict=True)]
        self._committed.orders.extend(order for order in orders if order is not None)
        return orders


def _is_readable(events: Sequence[Recorded]) -> bool:
    try:
        order_of(events)
    except UNREADABLE:
        return False
    return True


def _stored(order: Order, outcome: Stored | WrongVersion) -> Order | None:
    return replace(order, position=outcome.position) if isinstance(outcome, Stored) else None


class PostgresCatalogue:
    """The local copy of the catalogue, inside the caller's transaction."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    async def prices(self, skus: Collection[str]) -> Mapping[str, Money]:
        rows = await self._connection.execute(PRICES, {"skus": list(skus)}) if skus else ()
        return {sku: Money(price_minor, currency) for sku, price_minor, currency in rows}

    async def keep(self, products: Collection[ListedProduct]) -> None:
        await keep(self._connection, products)


class PostgresSagas:
    """Saga rows of this transaction; the executor runs them once they are durable."""

    def __init__(self, connection: Connection, clock: Clock, committed: Committed, runner: int) -> None:
        self._connection = connection
        self._clock = clock
        self._committed = committed
        self._runner = runner

    async def start(self, starts: Sequence[SagaStart]) -> None:
        if not starts:
            return
        now = self._clock.now()
        instances = [
            Instance(
                start.saga_id,
                start.saga,
                SAGAS[start.saga].version,
                start.input,
                start.traceparent,
                now,
                start.trace_context,
                self._runner,
            )
            for start in starts
        ]
        await start_rows(self._connection, instances)
        self._committed.sagas.extend(instances)

    async def write(self, tails: Sequence[Tail]) -> None:
        if tails:
            await add_lines(self._connection, tails)


class PostgresUnitOfWork:
    """One transaction of the order service."""

    def __init__(
        self,
        connection: Connection,
        clock: Clock,
        ids: Ids,
        deadline_seconds: float,
        runner: int,
        barrier: Barrier,
    ) -> None:
        self.committed = committed = Committed()
        self.orders = PostgresOrders(connection, ids, committed, deadline_seconds)
        self.catalogue = PostgresCatalogue(connection)
        self.sagas = PostgresSagas(connection, clock, committed, runner)
        self.choreographies = PostgresChoreographies(connection, deadline_seconds)
        self.barrier = barrier


class PostgresUnitsOfWork:
    """Opens transactions, and tells a listener what each one committed.

    A choreographed checkout may stand still for `choreography_seconds`. `runner` says under which token this process
    runs sagas now; with 0 they are left to others.
    """

    def __init__(
        self,
        database: Database,
        clock: Clock,
        ids: Ids,
        on_commit: Callable[[Committed], None] = lambda _: None,
        *,
        choreography_seconds: float = DEADLINE_SECONDS,
        runner: Callable[[], int] = lambda: 0,
        barrier: Callable[[Connection], Barrier] = PostgresBarrier,
    ) -> None:
        self._database = database
        self._clock = clock
        self._ids = ids
        self.on_commit = on_commit
        self._choreography_seconds = choreography_seconds
        self._runner = runner
        self._barrier = barrier

    @asynccontextmanager
    async def open(self) -> AsyncIterator[PostgresUnitOfWork]:
        async with self._database.transaction() as connection:
            unit = self.joining(connection)
            yield unit
            failpoint("order.commit.before")
        failpoint("order.commit.after")
        self.tell(unit)

    def joining(self, connection: Connection) -> PostgresUnitOfWork:
        """The tables of a transaction that somebody else began and commits; then `tell` is to be called."""
        return PostgresUnitOfWork(
            connection,
            self._clock,
            self._ids,
            self._choreography_seconds,
            self._runner(),
            self._barrier(connection),
        )

    def tell(self, unit: PostgresUnitOfWork) -> None:
        self.on_commit(unit.committed)

    async def is_anything_overdue(self) -> bool:
        async with self._database.read() as connection:
            return bool(await connection.scalar(IS_OVERDUE))
