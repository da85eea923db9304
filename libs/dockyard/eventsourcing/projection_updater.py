"""Transactional updates of a CQRS read model and its event position, setting aside streams whose events fail.

The read model and its position in the event store are committed together. An event that cannot be applied blocks only
its own stream, which is quarantined. Quarantined streams are retried with exponential backoff, and whenever a replica
starts, because a new version may contain a fix. A stream that keeps killing the process stays quarantined until the
projection is rebuilt. See docs/patterns/cqrs.md.
"""

from collections.abc import Collection, Sequence
from functools import partial
from itertools import groupby

from dockyard.db.connection import Connection
from dockyard.db.database import Database
from dockyard.db.errors import DATABASE_ERRORS, sqlstate, translate_errors
from dockyard.errors import HandlerTimeoutError, InDoubtError, UnavailableError
from dockyard.eventsourcing.checkpoint import (
    LIVE_PREFIX,
    SELECT_STATE,
    Checkpoint,
    ProjectionHandler,
    QuarantineStats,
    project_next_events,
    with_prefix,
)
from dockyard.eventsourcing.store import EventPage, PostgresEventStore, StoredEvent
from dockyard.jobs.retry_rule import RetryPolicy
from dockyard.jobs.suspects import UNGUARDED, AttemptGuard
from dockyard.payloads import describe_exception, to_safe_text
from dockyard.process.failpoints import declare_failpoints, failpoint
from dockyard.telemetry.logs import get_logger

log = get_logger(__name__)


class ProjectionUpdater:
    """An updater that applies batches of stored events to one read model and saves the position it has reached.

    A failure delays one event stream or the whole read model, but no event is ever skipped. With a `guard`, the first
    batch is applied stream by stream, because one of its streams may have killed the previous process.
    """

    def __init__(
        self,
        database: Database,
        name: str,
        stream_types: Collection[str],
        apply: ProjectionHandler,
        prefix: str = LIVE_PREFIX,
        *,
        guard: AttemptGuard | None = None,
    ) -> None:
        self._statement = partial(with_prefix, prefix=prefix)
        self._database = database
        self._checkpoint = Checkpoint(name, stream_types, prefix)
        self._stream_types = stream_types
        self._name = name
        self._apply = apply
        self._guard = guard
        declare_failpoints(f"projection.before-commit:{name}", f"projection.after-commit:{name}")
        self._is_first_batch = True
        # The errors of streams whose handler has ended its transaction, as a timeout does. The next one records them.
        self._unrecorded: dict[str, Exception] = {}

    async def _advance_in(self, connection: Connection, apply: ProjectionHandler) -> tuple[EventPage, QuarantineStats]:
        if self._is_first_batch:
            await connection.execute(self._statement(INSERT_CHECKPOINT), {"name": self._name})
            await connection.execute(self._statement(MARK_ALL_DUE), {"name": self._name})
        page = await project_next_events(connection, self._checkpoint, apply)
        return page, self._checkpoint.quarantine

    async def _advance(self, apply: ProjectionHandler) -> tuple[EventPage, QuarantineStats]:
        async with self._database.transaction(is_background=True) as connection:
            page, quarantine = await self._advance_in(connection, apply)
            if page.events:
                failpoint(f"projection.before-commit:{self._name}")
        if page.events:
            failpoint(f"projection.after-commit:{self._name}")
        # The errors from a retry of quarantined streams are left for the next retry.
        for event in page.events:
            self._unrecorded.pop(event.stream_id, None)
        return page, quarantine

    async def advance(self) -> tuple[EventPage, QuarantineStats]:
        """Apply the next batch of events to the read model, then retry the event streams that failed earlier, if due.

        An error caused by one event sets its stream aside (quarantine) for a later retry. All other errors propagate.
        """
        is_per_stream = self._unrecorded or (self._is_first_batch and self._guard)
        try:
            page, quarantine = await self._advance(self._apply_per_stream if is_per_stream else self._apply)
        except Exception as error:
            if not _is_poison_event_error(error):
                raise
            log.info("projection batch failed; applying each stream separately", extra={"projection": self._name})
            page, quarantine = await self._advance(self._apply_per_stream)
        self._is_first_batch = False
        if quarantine.is_due:
            await self._retry_quarantined()
        return page, quarantine

    async def advance_within(self, connection: Connection) -> EventPage:
        """Apply the next batch of events to the read model inside the caller's transaction.

        The transaction must be allowed to wait for locks. Quarantined streams are not retried.
        """
        page, _ = await self._advance_in(connection, self._apply_per_stream)
        return page

    async def load_state(self) -> tuple[EventPage, QuarantineStats]:
        """Return the read model's event position and statistics on its failed streams, without applying events.

        The returned page is empty and never reports a blocking writer. The replica that applies events reports that.
        """
        async with self._database.read() as connection:
            rows = await connection.execute(self._statement(SELECT_STATE), {"name": self._name})
        newest, position, *quarantine = rows.one()
        return EventPage((), position, newest, newest), QuarantineStats(*quarantine)

    async def _apply_per_stream(self, connection: Connection, events: Sequence[StoredEvent]) -> None:
        """Apply events in their global order, and quarantine each stream from the point at which it fails."""
        failed: set[str] = set()
        for stream_id, consecutive in groupby(events, key=lambda event: event.stream_id):
            if stream_id not in failed and not await self._apply_or_quarantine(connection, stream_id, [*consecutive]):
                failed.add(stream_id)

    async def _retry_quarantined(self) -> None:
        """Retry applying failed event streams to the read model, if due, and unblock those that succeed."""
        async with self._database.transaction(is_background=True) as connection:
            position = await self._checkpoint.lock(connection)
            due = await connection.execute(
                self._statement(SELECT_DUE), {"name": self._name, "limit": RETRY_BATCH_SIZE_MAX}
            )
            for stream_id, from_position, attempts in due:
                events = await self._load_stream(connection, stream_id)
                unapplied = [event for event in events if from_position <= event.position <= position]
                if not unapplied or await self._apply_or_quarantine(connection, stream_id, unapplied, attempts):
                    await connection.execute(
                        self._statement(RELEASE_STREAM), {"name": self._name, "stream_id": stream_id}
                    )
                    log.info(
                        "projection released a quarantined stream",
                        extra={"projection": self._name, "stream_id": stream_id},
                    )
        self._unrecorded.clear()

    async def _load_stream(self, connection: Connection, stream_id: str) -> Sequence[StoredEvent]:
        """Load the events with this stream id, of every stream type that the projection reads, in global order."""
        events: list[StoredEvent] = []
        for stream_type in self._stream_types:
            events += (await PostgresEventStore(connection).load(stream_type, [stream_id])).get(stream_id, ())
        return sorted(events, key=lambda event: event.position)

    async def _apply_or_quarantine(
        self, connection: Connection, stream_id: str, events: Sequence[StoredEvent], failures: int = 0
    ) -> bool:
        """Apply one event stream's events to the read model; on failure, set the stream aside and return False."""
        error = self._unrecorded.get(stream_id) or await self._try_stream(connection, stream_id, events)
        if error is not None:
            extra = {"projection": self._name, "stream_id": stream_id}
            log.error("projection quarantined a stream", extra=extra, exc_info=error)
            reason = to_safe_text(describe_exception(error), REASON_LENGTH_MAX)
            params = {"stream_id": stream_id, "reason": reason, "from_position": events[0].position}
            values = {**params, "name": self._name, "delay_seconds": RETRY.delay_seconds(failures + 2)}
            await connection.execute(self._statement(QUARANTINE_STREAM), values)
        return error is None

    async def _try_stream(
        self, connection: Connection, stream_id: str, events: Sequence[StoredEvent]
    ) -> Exception | None:
        """Apply one stream's events in a savepoint, and return the error if they have caused one."""
        work = f"projection {self._name}, stream {stream_id}, position {events[0].position}"
        try:
            with translate_errors(self._database.name):
                async with (self._guard or UNGUARDED)(work), connection.savepoint():
                    await self._apply(connection, events)
                    await connection.run(CHECK_CONSTRAINTS)
        except Exception as error:
            if not _is_poison_event_error(error):
                raise
            if connection.is_closed:
                self._unrecorded[stream_id] = error
                raise
            return error
        return None


# A quarantined stream is retried without a limit.
RETRY = RetryPolicy(first_delay_seconds=1.0, delay_seconds_max=3600.0)
# Maximum number of quarantined streams retried in one transaction.
RETRY_BATCH_SIZE_MAX = 20
REASON_LENGTH_MAX = 500
# The SQLSTATE classes that show a mismatch between the code and the database, which no single event causes.
SCHEMA_SQLSTATES = ("0A", "3F", "42")
# Makes a deferred constraint fail in the savepoint of the stream that violates it, and not at the commit.
CHECK_CONSTRAINTS = "SET CONSTRAINTS ALL IMMEDIATE; SET CONSTRAINTS ALL DEFERRED"

# In these statements, `{prefix}` selects the live checkpoint and quarantine, or a rebuild's copies of them.
INSERT_CHECKPOINT = "INSERT INTO {prefix}projections (name, sequence) VALUES (:name, 0) ON CONFLICT DO NOTHING"
QUARANTINE_STREAM = """
    INSERT INTO {prefix}quarantined_streams AS earlier (projection, stream_id, reason, from_position, retry_at)
    VALUES (:name, :stream_id, :reason, :from_position, now() + make_interval(secs => :delay_seconds))
    ON CONFLICT (projection, stream_id) DO UPDATE
       SET reason = excluded.reason, attempts = earlier.attempts + 1, retry_at = excluded.retry_at
"""
SELECT_DUE = """
    SELECT stream_id, from_position, attempts FROM {prefix}quarantined_streams
     WHERE projection = :name AND retry_at <= now() ORDER BY retry_at LIMIT :limit
"""
MARK_ALL_DUE = "UPDATE {prefix}quarantined_streams SET retry_at = now() WHERE projection = :name"
RELEASE_STREAM = "DELETE FROM {prefix}quarantined_streams WHERE projection = :name AND stream_id = :stream_id"


def _is_poison_event_error(error: Exception) -> bool:
    """Return whether an error in updating a read model may be due to one event: invalid data or a handler bug.

    Database outages, lock timeouts and schema mismatches do not count.
    """
    if isinstance(error, DATABASE_ERRORS):
        return not sqlstate(error).startswith(SCHEMA_SQLSTATES)
    return isinstance(error, HandlerTimeoutError) or not isinstance(error, UnavailableError | InDoubtError)
