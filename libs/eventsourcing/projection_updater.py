"""A view is brought up to the events: what it shows and the position it has reached are one transaction.

An event that a view cannot digest stops its own stream only. The stream is set aside, with whatever follows in it, and
tried again: after a while, and by every process that starts, for that may know what the last one did not.
"""

from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass

from sqlalchemy import Double, bindparam, text

from libs.eventsourcing.position import LAST_POSITION_SQL
from libs.eventsourcing.store import EventPage, PostgresEventStore, RecordedEvent
from libs.kernel.errors import DockyardError
from libs.runtime.connection import Connection
from libs.runtime.database import Database
from libs.runtime.database_errors import DATABASE_ERRORS, sqlstate
from libs.runtime.sql import LockingQuery, text_arrays
from libs.telemetry.logs import get_logger

PROJECTIONS_DDL = (
    """
    CREATE TABLE projections (
        name text COLLATE "C" PRIMARY KEY,
        sequence bigint NOT NULL
    ) WITH (fillfactor = 50)
    """,
    """
    CREATE TABLE quarantined_streams (
        projection text COLLATE "C" NOT NULL,
        stream_id text COLLATE "C" NOT NULL,
        reason text COLLATE "C" NOT NULL,
        attempts int NOT NULL DEFAULT 1,
        since timestamptz NOT NULL DEFAULT now(),
        retry_at timestamptz NOT NULL,
        PRIMARY KEY (projection, stream_id)
    )
    """,
)

# One transaction applies at most this many events.
BATCH_SIZE_MAX = 500
# A stream that was set aside is tried again after a second, then after twice as long each time.
RETRY_DELAY_SECONDS_MAX = 3600.0
# Streams tried again in one transaction.
RETRY_BATCH_SIZE_MAX = 20
REASON_LENGTH_MAX = 500
# What is said of data that the server, or the driver before it, does not take; all else is not about one event.
BAD_DATA_SQLSTATES = ("22", "23")

log = get_logger(__name__)

INSERT_CHECKPOINT = text("INSERT INTO projections (name, sequence) VALUES (:name, 0) ON CONFLICT DO NOTHING")
# Where the view is, and the streams that it goes on without: how many, for how long the oldest one, and whether any is
# due again. The lock keeps a second process from feeding the same view.
STATE_SQL = """
    SELECT name, sequence, count, seconds, is_due
      FROM projections CROSS JOIN LATERAL (
            SELECT count(*) AS count, coalesce(extract(epoch FROM now() - min(since)), 0)::float AS seconds,
                   coalesce(min(retry_at) <= now(), false) AS is_due
              FROM quarantined_streams WHERE projection = projections.name) AS aside
     WHERE name = ANY(:names)
"""
LOCK_STATE = LockingQuery(
    STATE_SQL,
    text_arrays("names"),
    of="projections",
)
SELECT_STATE = text(f"SELECT {LAST_POSITION_SQL}, state.* FROM ({STATE_SQL}) AS state").bindparams(  # noqa: S608
    *text_arrays("names")
)
ADVANCE_CHECKPOINT = text("UPDATE projections SET sequence = :sequence WHERE name = :name")

SELECT_QUARANTINED = text(
    "SELECT stream_id FROM quarantined_streams WHERE projection = :name AND stream_id = ANY(:stream_ids)"
).bindparams(*text_arrays("stream_ids"))
QUARANTINE_STREAM = text(
    """
    INSERT INTO quarantined_streams (projection, stream_id, reason, retry_at)
    VALUES (:name, :stream_id, :reason, now() + interval '1 second')
    ON CONFLICT (projection, stream_id) DO UPDATE
       SET reason = excluded.reason, attempts = quarantined_streams.attempts + 1,
           retry_at = now() + make_interval(secs => least(2.0 ^ least(quarantined_streams.attempts, 30), :seconds_max))
    """
).bindparams(bindparam("seconds_max", RETRY_DELAY_SECONDS_MAX, type_=Double))
SELECT_DUE = text(
    "SELECT stream_id FROM quarantined_streams WHERE projection = :name AND retry_at <= now() ORDER BY retry_at LIMIT :limit"
)
MARK_ALL_DUE = text("UPDATE quarantined_streams SET retry_at = now() WHERE projection = :name")
RELEASE_STREAM = text("DELETE FROM quarantined_streams WHERE projection = :name AND stream_id = :stream_id")

# Brings the view up to these events, in order, and leaves alone what it has already. Raises anything at all for an
# event that it cannot digest.
ProjectionHandler = Callable[[Connection, Sequence[RecordedEvent]], Awaitable[None]]


@dataclass(frozen=True, slots=True)
class QuarantineStats:
    """Streams that a view goes on without."""

    count: int = 0
    oldest_age_seconds: float = 0.0
    is_due: bool = False


class ProjectionUpdater:
    """Feeds one view, a batch at a time. Whatever fails delays a stream, or the view: an event is never skipped."""

    def __init__(self, database: Database, name: str, apply: ProjectionHandler) -> None:
        self._database = database
        self._name = name
        self._apply = apply
        self._is_first_run = True

    async def load_state(self) -> tuple[EventPage, QuarantineStats]:
        """How far the view is, whoever feeds it; who keeps him waiting is his to say."""
        async with self._database.read() as connection:
            ((newest, _, position, *quarantine),) = await connection.execute(SELECT_STATE, {"names": [self._name]})
        return EventPage((), position, newest, newest), QuarantineStats(*quarantine)

    async def advance(self) -> tuple[EventPage, QuarantineStats]:
        """Applies the next events, and tries what was set aside where that is due. Raises what is not one stream's
        fault."""
        try:
            page, quarantine = await self._advance(self._apply)
        except DockyardError:
            raise
        except Exception as error:
            if not _is_poison_event_error(error):
                raise
            log.info("events could not be applied together; trying stream by stream", extra={"projection": self._name})
            page, quarantine = await self._advance(self._apply_per_stream)
        self._is_first_run = False
        if quarantine.is_due:
            await self._retry_quarantined()
        return page, quarantine

    async def advance_within(self, connection: Connection) -> EventPage:
        """The same as a part of the caller's transaction, which must be able to wait for locks."""
        page, _ = await self._advance_in(connection, self._apply_per_stream)
        return page

    async def _advance(self, apply: ProjectionHandler) -> tuple[EventPage, QuarantineStats]:
        async with self._database.transaction() as connection:
            return await self._advance_in(connection, apply)

    async def _advance_in(self, connection: Connection, apply: ProjectionHandler) -> tuple[EventPage, QuarantineStats]:
        position, quarantine = await self._lock_checkpoint(connection)
        page = await PostgresEventStore(connection).read_after(position, BATCH_SIZE_MAX)
        quarantined = (
            await self._find_quarantined(connection, {event.stream_id for event in page.events})
            if quarantine.count
            else ()
        )
        events = [event for event in page.events if event.stream_id not in quarantined]
        if events:
            await apply(connection, events)
        if page.reached > position:
            await connection.execute(ADVANCE_CHECKPOINT, {"name": self._name, "sequence": page.reached})
        return page, quarantine

    async def _lock_checkpoint(self, connection: Connection) -> tuple[int, QuarantineStats]:
        if self._is_first_run:
            await connection.execute(INSERT_CHECKPOINT, {"name": self._name})
            await connection.execute(MARK_ALL_DUE, {"name": self._name})
        ((_, position, *quarantine),), _ = await LOCK_STATE.lock_rows(
            connection, {"names": [self._name]}, wait_for_locks=True
        )
        return position, QuarantineStats(*quarantine)

    async def _find_quarantined(self, connection: Connection, stream_ids: Collection[str]) -> Collection[str]:
        """Those of these streams that are set aside."""
        params = {"name": self._name, "stream_ids": list(stream_ids)}
        return set((await connection.execute(SELECT_QUARANTINED, params)).column())

    async def _apply_per_stream(self, connection: Connection, events: Sequence[RecordedEvent]) -> None:
        """Stream by stream; one that cannot be applied is set aside."""
        streams: dict[str, list[RecordedEvent]] = {}
        for event in events:
            streams.setdefault(event.stream_id, []).append(event)
        for stream_id, stream_events in streams.items():
            await self._apply_or_quarantine(connection, stream_id, stream_events)

    async def _retry_quarantined(self) -> None:
        """Applies streams that were set aside, up to where the view is; from there on they go with it if they can."""
        async with self._database.transaction() as connection:
            position, _ = await self._lock_checkpoint(connection)
            due = (await connection.execute(SELECT_DUE, {"name": self._name, "limit": RETRY_BATCH_SIZE_MAX})).column()
            for stream_id, events in (await PostgresEventStore(connection).load(due)).items():
                if await self._apply_or_quarantine(
                    connection, stream_id, [event for event in events if event.position <= position]
                ):
                    await connection.execute(RELEASE_STREAM, {"name": self._name, "stream_id": stream_id})
                    log.info("stream goes on", extra={"projection": self._name, "stream_id": stream_id})

    async def _apply_or_quarantine(
        self, connection: Connection, stream_id: str, events: Sequence[RecordedEvent]
    ) -> bool:
        """Whether these events of one stream could be applied; it is set aside if not."""
        try:
            async with connection.savepoint():
                await self._apply(connection, events)
        except Exception as error:
            if not _is_poison_event_error(error):
                raise
            log.exception("stream set aside", extra={"projection": self._name, "stream_id": stream_id})
            reason = f"{type(error).__name__}: {error}"[:REASON_LENGTH_MAX]
            await connection.execute(QUARANTINE_STREAM, {"name": self._name, "stream_id": stream_id, "reason": reason})
            return False
        return True


def _is_poison_event_error(error: Exception) -> bool:
    """Whether it can be one event's fault: a bug or its data, not a database that is away, busy or of another shape."""
    if isinstance(error, DATABASE_ERRORS):
        return sqlstate(error).startswith(BAD_DATA_SQLSTATES)
    return not isinstance(error, DockyardError)
