"""One service's part of an erasure. After a crash or a wait, it starts again."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import timedelta
from functools import partial

from sqlalchemy import text

from dockyard.context.framework_context import FrameworkContext
from dockyard.context.unit_of_work import open_unit
from dockyard.db.connection import Connection
from dockyard.db.errors import translate_errors
from dockyard.erasure import older_data, work_tables
from dockyard.erasure.contract import ErasureRequest, ErasureResult
from dockyard.errors import (
    LockTimeoutError,
    ManualActionRequiredError,
    PendingError,
    RejectedError,
    UnavailableError,
)
from dockyard.eventsourcing.aggregate import Aggregate, definition_of
from dockyard.eventsourcing.loading import HISTORY_UNREADABLE, replay_pages
from dockyard.eventsourcing.rebuild import SCHEMA_PREFIX
from dockyard.eventsourcing.store import PostgresEventStore
from dockyard.eventsourcing.watching import RECENT_SECONDS
from dockyard.handlers.signatures import name_of
from dockyard.handlers.watchdog import Invocation, run_handler
from dockyard.personal_data import marked_fields, marked_keys
from dockyard.process.failpoints import failpoint
from dockyard.telemetry.logs import get_logger
from dockyard.timers.scheduler import KIND_PREFIX
from dockyard.transaction import Transaction

ErasureFunction = Callable[[Transaction, ErasureRequest], Awaitable[None]]

PENDING_TIMEOUT = timedelta(days=30)
# The parts of an attempt's timeout that the search for older data and the wait for transactions may take.
MAX_SEARCH_SECONDS = 2.0
MAX_TRANSACTION_WAIT_SECONDS = 2.0
POLL_INTERVAL_SECONDS = 0.05
STREAMS_PER_PAGE = 200

log = get_logger(__name__)

# The aggregates that have events with the subject's data, erased or not.
_STREAMS = """
    SELECT stream_id, stream_type FROM dockyard.personal_data JOIN dockyard.events USING (sequence)
     WHERE subject = :subject
"""
HAS_VALUES = text(
    "SELECT EXISTS (SELECT FROM dockyard.personal_data WHERE subject = :subject AND value IS NOT NULL)"
)
# Erases whole aggregates, because a partly erased one may not be readable. The arrays keep the plan linear even if the
# subject has far more values than the planner expects.
ERASE_VALUES = text(
    """
    WITH page AS MATERIALIZED (
        SELECT DISTINCT stream_id, stream_type FROM dockyard.events WHERE sequence = ANY(ARRAY(
            SELECT sequence FROM dockyard.personal_data WHERE subject = :subject AND value IS NOT NULL LIMIT :limit))
    ), erased AS (
        UPDATE dockyard.personal_data SET value = NULL
         WHERE subject = :subject AND value IS NOT NULL
           AND sequence = ANY(ARRAY(SELECT sequence FROM dockyard.events JOIN page USING (stream_id, stream_type)))
    )
    SELECT stream_type, array_agg(stream_id) FROM page GROUP BY stream_type
    """
)
DELETE_SNAPSHOTS = text(
    f"DELETE FROM dockyard.snapshots WHERE (stream_id, stream_type) IN ({_STREAMS})"  # noqa: S608
)
LOCK_CHECKPOINTS = text("SELECT FROM dockyard.projections ORDER BY name FOR UPDATE")
# The error of a projection may quote a value. That of a stopped one may quote the row of any aggregate.
CLEAR_PROJECTION_ERRORS = text(
    f"""
    UPDATE dockyard.quarantined_streams SET reason = 'personal data was erased', retry_at = now()
     WHERE stream_id IN (SELECT stream_id FROM ({_STREAMS}) AS streams)
        OR from_position > (SELECT sequence FROM dockyard.projections WHERE name = projection)
    """  # noqa: S608  (a constant)
)
COUNT_PLAIN_EVENTS = text(
    """
    SELECT count(DISTINCT sequence) FROM dockyard.personal_data JOIN dockyard.events USING (sequence)
     WHERE subject = :subject AND data #> path <> 'null'
    """
)
# Runs after the commit that erased the values. Later attempts keep the time, so they wait for no newer transactions.
RECORD_ERASURE_TIME = text(
    """
    UPDATE dockyard.personal_data SET erased_at = clock_timestamp()
     WHERE subject = :subject AND value IS NULL AND erased_at IS NULL
    """
)
SELECT_ERASURE_TIME = text(
    "SELECT max(erased_at) FROM dockyard.personal_data WHERE subject = :subject"
)
HAS_OLDER_TRANSACTION = text(
    """
    SELECT EXISTS (SELECT FROM pg_stat_activity
                    WHERE datname = current_database() AND usename = current_user AND xact_start < :time)
        OR EXISTS (SELECT FROM pg_prepared_xacts WHERE database = current_database() AND prepared < :time)
    """
)
SELECT_REBUILD = text(
    "SELECT substr(nspname, length(:prefix) + 1) FROM pg_namespace WHERE starts_with(nspname, :prefix)"
)


def erasure_failpoints(service: str) -> tuple[str, str]:
    """Return the names of the failpoints after a service has erased its events' data, and after its own function."""
    return f"{service}.erasure.after-events", f"{service}.erasure.after-function"


@dataclass(frozen=True, slots=True)
class StoredTypes:
    """The types of the payloads that a service stores, each by the name under which it is stored.

    A message's name is `topic:type`. A saga has one input for each version. The marks of each apply to all instances of
    the saga, also to those of a version that had no marks.
    """

    aggregates: Mapping[str, type[Aggregate]]
    messages: Mapping[str, type]
    timers: Mapping[str, type]
    sagas: Sequence[tuple[str, type]]
    actions: Mapping[str, type]

    def find_marked(self) -> list[type]:
        """Return the types that have personal data."""
        events = [
            event for cls in self.aggregates.values() for event in definition_of(cls).events.classes
        ]
        requests = [*self.messages.values(), *self.timers.values(), *self.actions.values()]
        inputs = [cls for _, cls in self.sagas]
        return [cls for cls in (*events, *requests, *inputs) if marked_fields(cls)]


class Eraser:
    """The implementation of `erase_action` in a running service. `function` overwrites the service's own copies."""

    def __init__(
        self, context: FrameworkContext, types: StoredTypes, function: ErasureFunction | None
    ) -> None:
        self._context = context
        self._database = context.database
        self._types = types
        self._function = function

    async def erase(self, request: ErasureRequest) -> ErasureResult:
        """Erase a subject's data. Raises `PendingError` while something that has a copy is unfinished."""
        if not request.subject or "\0" in request.subject:
            raise RejectedError("the subject of an erasure must be text without NUL")

        subject = {"subject": request.subject}
        after_events, after_function = erasure_failpoints(self._context.name)

        await self._search_older_data()
        await self._erase_unfinished_work(request.subject)
        while await self._erase_values(request.subject):
            pass
        failpoint(after_events)

        await self._wait_for_readers(request.subject)
        # A handler that had read the data may have passed it on meanwhile.
        await self._erase_unfinished_work(request.subject)

        async with open_unit(self._context, is_background=True) as unit:
            await self._erase_copies(Transaction(unit, request.subject), request)
            plain_events = await unit.connection.scalar(COUNT_PLAIN_EVENTS, subject)
        failpoint(after_function)

        return ErasureResult(plain_events)

    async def _search_older_data(self) -> None:
        events = {name: definition_of(cls).events for name, cls in self._types.aggregates.items()}
        sagas: dict[str, list[str]] = {}
        for name, cls in self._types.sagas:
            if keys := marked_keys(cls):
                sagas[name] = sorted({*sagas.get(name, ()), *keys})

        deadline = self._context.clock.monotonic() + MAX_SEARCH_SECONDS
        for search in (
            partial(older_data.search_events, aggregates=events),
            partial(older_data.search_sagas, fields=sagas),
        ):
            has_more = True
            while has_more:
                try:
                    async with self._database.transaction() as connection:
                        has_more = await search(connection)
                except older_data.UpcasterError as error:
                    raise _waiting_for(f"a release whose upcasters can read {error}") from error

                if has_more and self._context.clock.monotonic() > deadline:
                    raise _waiting_for("the search of older records to end", retry_after_seconds=1)

    async def _erase_unfinished_work(self, subject: str) -> None:
        """Go through the tables in the order in which a payload can move from one to the next."""
        timers = {KIND_PREFIX + name: cls for name, cls in self._types.timers.items()}

        for table, types in (
            (work_tables.JOBS, self._types.messages),
            (work_tables.JOBS, timers),
            *((work_tables.SAGAS, {name: cls}) for name, cls in self._types.sagas),
            (work_tables.EXTERNAL_CALLS, self._types.actions),
            (work_tables.DEFERRED_EVENTS, self._types.messages),
            (work_tables.OUTBOX, self._types.messages),
            (work_tables.JOBS, self._types.messages),  # A service may subscribe to its own events.
        ):
            marked = {name: cls for name, cls in types.items() if marked_fields(cls)}
            unfinished = await work_tables.erase_or_find(self._database, table, marked, subject)
            if unfinished:
                raise _waiting_for(unfinished)

    async def _erase_values(self, subject: str) -> bool:
        """Erase the values in some aggregates' events, and return False if there were none."""
        async with self._database.transaction() as connection:
            values = {"subject": subject, "limit": STREAMS_PER_PAGE}
            erased = list(await connection.execute(ERASE_VALUES, values))
            for name, ids in erased:
                if name in self._types.aggregates:
                    await _check_readable(connection, self._types.aggregates[name], ids)
        return bool(erased)

    async def _wait_for_readers(self, subject: str) -> None:
        """Wait until no transaction or cache can have a value that it read before the erasure."""
        clock = self._context.clock
        deadline = clock.monotonic() + MAX_TRANSACTION_WAIT_SECONDS
        await self._database.execute_write(RECORD_ERASURE_TIME, {"subject": subject})

        async with self._database.read() as connection:
            erased_at = await connection.scalar(SELECT_ERASURE_TIME, {"subject": subject})
            if erased_at is None:
                return

            while await connection.scalar(HAS_OLDER_TRANSACTION, {"time": erased_at}):
                if clock.monotonic() > deadline:
                    raise _waiting_for("a long database transaction to end")
                await clock.sleep(POLL_INTERVAL_SECONDS)

        await clock.sleep(2 * RECENT_SECONDS)

    async def _pause_projections(self, connection: Connection) -> None:
        """Keep projections from copying a value out of a row, to another row or an error, while it is overwritten."""
        try:
            with translate_errors(self._database.name):
                await connection.execute(LOCK_CHECKPOINTS)
        except LockTimeoutError as error:
            raise _waiting_for("a projection to finish its batch", retry_after_seconds=1) from error

    async def _erase_copies(self, tx: Transaction, request: ErasureRequest) -> None:
        connection = tx.connection
        subject = {"subject": request.subject}
        await self._pause_projections(connection)

        if await connection.scalar(HAS_VALUES, subject):
            raise _waiting_for("the subject's records to stop changing")
        if projection := await connection.scalar(SELECT_REBUILD, {"prefix": SCHEMA_PREFIX}):
            raise _waiting_for(
                f"the rebuild of {projection} to end; if it has stopped, start it again"
            )

        await connection.execute(DELETE_SNAPSHOTS, subject)
        await connection.execute(CLEAR_PROJECTION_ERRORS, subject)
        if self._function is None:
            return

        invocation = Invocation(name_of(self._function), partial(self._function, tx, request), None)
        try:
            await run_handler(self._context.settings, connection, invocation)
        except RejectedError as error:
            # A rejection would be final, although a part has been erased.
            raise ManualActionRequiredError(error.message, code=error.code) from error


async def _check_readable(connection: Connection, cls: type[Aggregate], ids: list[str]) -> None:
    """Raise if the erased events cannot be replayed. The rollback then keeps the aggregate readable."""
    store = PostgresEventStore(connection)
    for aggregate_id in ids:
        try:
            await replay_pages(store, cls(aggregate_id))
        except UnavailableError as error:
            if error.code != HISTORY_UNREADABLE:
                raise

            cause = type(error.__cause__).__name__
            raise _waiting_for(
                f"a release in which {cls.__name__} accepts None for erased fields ({cause})"
            ) from error


def _waiting_for(what: str, retry_after_seconds: float | None = None) -> PendingError:
    log.info("erasure is waiting", extra={"waits_for": what})
    return PendingError(
        f"the erasure waits for {what}",
        timeout=PENDING_TIMEOUT,
        retry_after_seconds=retry_after_seconds,
    )
