"""Shared test harness for a saga participant (inventory, payment or shipping), without its HTTP and gRPC servers."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import Any, Generic, TypeVar

import asyncpg

from dockyard.db.database import Database
from dockyard.errors import DockyardError
from dockyard.messaging.event_envelopes import DeliveredEvent
from dockyard.participant.command_dispatcher import CommandDispatcher
from dockyard.participant.commands import IdempotentCommand
from dockyard.participant.hold_resolver import ExpiredHoldResolver
from dockyard.participant.idempotent_batch_handler import IdempotentBatchHandler
from dockyard.participant.prepared_transactions import PreparedTransactionStore
from dockyard.participant.queries import AuditTrailAndHoldQueries
from dockyard.participant.service_assembly import EventHandler, ParticipantResources
from dockyard.participant.transaction_outcome import TransactionOutcome
from dockyard.runtime.clock import Clock, IdGenerator, SystemClock
from dockyard.runtime.settings import ServiceSettings
from tests.waiting import until

LEASE_MS = 60_000
POOL_SIZE = 8

S = TypeVar("S", bound=ServiceSettings)
C = TypeVar("C", bound=IdempotentCommand)
D = TypeVar("D")


def settings_for(settings_type: type[S], url: str, **overrides: Any) -> S:
    """Build test settings for inventory, payment or shipping. The ports are placeholders and are never bound."""
    defaults: dict[str, Any] = {
        "database_url": url,
        "http_port": 1,
        "admin_http_port": 1,
        "database_pool_size": POOL_SIZE,
    }
    return settings_type(**defaults | {"hold_lease_seconds": LEASE_MS / 1000} | overrides)


@asynccontextmanager
async def open_resources(name: str, settings: S, clock: Clock | None = None) -> AsyncIterator[ParticipantResources[S]]:
    """Yield a saga participant's database pools and clock, and roll back leftover prepared transactions on exit."""
    clock = clock or SystemClock()
    database = Database.open(settings.database_url, settings.database_pool_size, "test")
    short_lock_database = Database.open_short_lock_pool(settings.database_url, "test")
    prepared = PreparedTransactionStore(database, name, short_lock_database)
    resources = ParticipantResources(name, settings, database, short_lock_database, prepared, clock, IdGenerator(clock))
    try:
        yield resources
    finally:
        for drain in resources.drain_hooks:
            await drain()
        for transaction_id in await prepared.list_overdue(0.0, 100):
            await prepared.roll_back(transaction_id)
        await short_lock_database.close()
        await database.close()


class StubCoordinator:
    """Stub saga coordinator that reports one fixed outcome for every transaction, and records the requested ids."""

    def __init__(self, outcome: TransactionOutcome) -> None:
        self.outcome = outcome
        self.requested_ids: list[str] = []

    async def resolve(self, transaction_ids: Sequence[str]) -> Sequence[TransactionOutcome]:
        self.requested_ids += transaction_ids
        return [self.outcome] * len(transaction_ids)


class ParticipantHarness:
    """Base test harness with the operations that the inventory, payment and shipping harnesses share."""

    def __init__(
        self,
        resources: ParticipantResources[Any],
        dispatcher: CommandDispatcher[Any, Any],
        queries: AuditTrailAndHoldQueries,
        checkout_handler: EventHandler,
    ) -> None:
        self.url: str = resources.settings.database_url
        self.database = resources.database
        self.prepared = resources.prepared
        self.clock = resources.clock
        self.dispatcher = dispatcher
        self.list_expired_holds = queries.list_expired_holds
        self.get_trail = queries.get_trail
        self.no_effect_condition = queries.no_effect_condition
        self.checkout_handler = checkout_handler

    async def resolve_holds(self, coordinator: StubCoordinator, min_age_seconds: float = 0.0) -> int:
        """Confirm or cancel expired holds and prepared transactions as `coordinator` says; return the count."""

        async def list_overdue_prepared(limit: int) -> Sequence[str]:
            return await self.prepared.list_overdue(min_age_seconds, limit)

        resolvers = [
            ExpiredHoldResolver(find_expired, self.dispatcher.apply_outcome, coordinator, self.clock)
            for find_expired in (list_overdue_prepared, self.list_expired_holds)
        ]
        return sum([await resolver.poll() for resolver in resolvers])

    async def consume(self, *deliveries: DeliveredEvent) -> None:
        """Apply checkout events as a consumer does: in one transaction, then run the after-commit callback."""
        async with self.database.transaction() as connection:
            after_commit = await self.checkout_handler.apply(connection, deliveries)
        if after_commit is not None:
            after_commit()

    async def try_execute(self, command: Any) -> Any:
        """Execute a saga command in the service under test, and return its result or the `DockyardError` it raised."""
        try:
            return await self.dispatcher.execute(command)
        except DockyardError as error:
            return error

    async def rows(self, query: str, *values: Any) -> list[tuple[Any, ...]]:
        return await rows(self.url, query, *values)

    async def published_events(self) -> list[tuple[str, str, bytes]]:
        """Return the type, order id and data of each checkout event in the outbox, oldest first."""
        outbox_rows = await self.rows(
            "SELECT type, subject, data FROM outbox WHERE topic <> 'catalogue' ORDER BY sequence"
        )
        return [(type_.rpartition(".")[2], subject, data) for type_, subject, data in outbox_rows]

    async def wait_for_lock_waiter(self, unless_done: "asyncio.Task[Any] | None" = None) -> None:
        """Wait until a database connection is blocked on a lock, or until the task `unless_done` has finished."""

        async def has_lock_waiter() -> bool:
            is_done = unless_done is not None and unless_done.done()
            return is_done or bool(await self.rows("SELECT FROM pg_locks WHERE NOT granted"))

        await until(has_lock_waiter)

    async def wait_for_expired_hold(self) -> None:
        """Wait until a hold (a TCC reservation) has expired according to the database clock."""
        await until(lambda: self.list_expired_holds(1))


class BatchParticipantHarness(ParticipantHarness, Generic[C, D]):
    """Test harness for a saga participant that executes each batch of commands in one database transaction."""

    handler: IdempotentBatchHandler[Any, C, D]

    async def execute(self, *commands: C) -> list[D | DockyardError]:
        return list(await self.handler.execute(commands))

    async def execute_for_codes(self, *commands: C) -> list[str]:
        return codes(await self.execute(*commands))

    async def execute_overlapping(self, first: C, second: C) -> list[str]:
        """Start a second saga command before the first commits, and return "done" or the error code for each."""
        async with asyncio.TaskGroup() as group, self.handler.units.open() as unit:
            first_codes = codes(await self.handler.execute_in_unit(unit, [first]))
            waiting = group.create_task(self.execute_for_codes(second))
            await self.wait_for_lock_waiter(waiting)
        return first_codes + waiting.result()


async def rows(url: str, query: str, *values: Any) -> list[tuple[Any, ...]]:
    connection = await asyncpg.connect(url)
    try:
        return [tuple(row) for row in await connection.fetch(query, *values)]
    finally:
        await connection.close()


def codes(outcomes: Sequence[object]) -> list[str]:
    return [code(outcome) for outcome in outcomes]


def code(outcome: object) -> str:
    return outcome.code if isinstance(outcome, DockyardError) else "done"
