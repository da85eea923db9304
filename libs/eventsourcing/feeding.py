"""A view is brought up to the events: what it shows and the position it has reached are one transaction.

An event that a view cannot digest stops its own stream only. The stream is set aside, with whatever follows in it, and
tried again: after a while, and by every process that starts, for that may know what the last one did not.
"""

from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass

from sqlalchemy import Double, bindparam, text

from libs.eventsourcing.position import NEWEST_NUMBER
from libs.eventsourcing.store import PostgresEventStore, Recorded, Stretch
from libs.kernel.errors import DockyardError
from libs.runtime.connection import Connection
from libs.runtime.database import Database
from libs.runtime.database_failures import DATABASE_ERRORS, sqlstate
from libs.runtime.sql import Locking, texts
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
BATCH_ROWS_MAX = 500
# A stream that was set aside is tried again after a second, then after twice as long each time.
RETRY_SECONDS_MAX = 3600.0
# Streams tried again in one transaction.
RETRIED_ROWS_MAX = 20
REASON_LETTERS_MAX = 500
# What is said of data that the server, or the driver before it, does not take; all else is not about one event.
BAD_DATA_STATES = ("22", "23")

log = get_logger(__name__)

ENSURE = text("INSERT INTO projections (name, sequence) VALUES (:name, 0) ON CONFLICT DO NOTHING")
# Where the view is, and the streams that it goes on without: how many, for how long the oldest one, and whether any is
# due again. The lock keeps a second process from feeding the same view.
STATE = """
    SELECT name, sequence, count, seconds, is_due
      FROM projections CROSS JOIN LATERAL (
            SELECT count(*) AS count, coalesce(extract(epoch FROM now() - min(since)), 0)::float AS seconds,
                   coalesce(min(retry_at) <= now(), false) AS is_due
              FROM quarantined_streams WHERE projection = projections.name) AS aside
     WHERE name = ANY(:names)
"""
LOCK = Locking(
    STATE,
    texts("names"),
    of="projections",
)
SEEN = text(f"SELECT {NEWEST_NUMBER}, state.* FROM ({STATE}) AS state").bindparams(*texts("names"))  # noqa: S608
ADVANCE = text("UPDATE projections SET sequence = :sequence WHERE name = :name")

WHICH = text(
    "SELECT stream_id FROM quarantined_streams WHERE projection = :name AND stream_id = ANY(:stream_ids)"
).bindparams(*texts("stream_ids"))
SET_ASIDE = text(
    """
    INSERT INTO quarantined_streams (projection, stream_id, reason, retry_at)
    VALUES (:name, :stream_id, :reason, now() + interval '1 second')
    ON CONFLICT (projection, stream_id) DO UPDATE
       SET reason = excluded.reason, attempts = quarantined_streams.attempts + 1,
           retry_at = now() + make_interval(secs => least(2.0 ^ least(quarantined_streams.attempts, 30), :seconds_max))
    """
).bindparams(bindparam("seconds_max", RETRY_SECONDS_MAX, type_=Double))
DUE = text(
    "SELECT stream_id FROM quarantined_streams WHERE projection = :name AND retry_at <= now() ORDER BY retry_at LIMIT :limit"
)
ALL_DUE = text("UPDATE quarantined_streams SET retry_at = now() WHERE projection = :name")
TAKE_BACK = text("DELETE FROM quarantined_streams WHERE projection = :name AND stream_id = :stream_id")

# Brings the view up to these events, in order, and leaves alone what it has already. Raises anything at all for an
# event that it cannot digest.
Apply = Callable[[Connection, Sequence[Recorded]], Awaitable[None]]


@dataclass(frozen=True, slots=True)
class Aside:
    """Streams that a view goes on without."""

    count: int = 0
    oldest_seconds: float = 0.0
    is_due: bool = False


class Feeding:
    """Feeds one view, a batch at a time. Whatever fails delays a stream, or the view: an event is never skipped."""

    def __init__(self, database: Database, name: str, apply: Apply) -> None:
        self._database = database
        self._name = name
        self._apply = apply
        self._is_new = True

    async def seen(self) -> tuple[Stretch, Aside]:
        """How far the view is, whoever feeds it; who keeps him waiting is his to say."""
        async with self._database.read() as connection:
            ((newest, _, reached, *aside),) = await connection.execute(SEEN, {"names": [self._name]})
        return Stretch((), reached, newest, newest), Aside(*aside)

    async def advance(self) -> tuple[Stretch, Aside]:
        """Applies the next events, and tries what was set aside where that is due. Raises what is not one stream's
        fault."""
        try:
            stretch, aside = await self._advance(self._apply)
        except DockyardError:
            raise
        except Exception as error:
            if not _is_of_an_event(error):
                raise
            log.info("events could not be applied together; trying stream by stream", extra={"projection": self._name})
            stretch, aside = await self._advance(self._feed_each)
        self._is_new = False
        if aside.is_due:
            await self._retry()
        return stretch, aside

    async def advance_within(self, connection: Connection) -> Stretch:
        """The same as a part of the caller's transaction, which must be able to wait for locks."""
        stretch, _ = await self._advance_in(connection, self._feed_each)
        return stretch

    async def _advance(self, feed: Apply) -> tuple[Stretch, Aside]:
        async with self._database.transaction() as connection:
            return await self._advance_in(connection, feed)

    async def _advance_in(self, connection: Connection, feed: Apply) -> tuple[Stretch, Aside]:
        position, aside = await self._locked(connection)
        stretch = await PostgresEventStore(connection).read_after(position, BATCH_ROWS_MAX)
        without = await self._which(connection, {event.stream_id for event in stretch.events}) if aside.count else ()
        events = [event for event in stretch.events if event.stream_id not in without]
        if events:
            await feed(connection, events)
        if stretch.reached > position:
            await connection.execute(ADVANCE, {"name": self._name, "sequence": stretch.reached})
        return stretch, aside

    async def _locked(self, connection: Connection) -> tuple[int, Aside]:
        if self._is_new:
            await connection.execute(ENSURE, {"name": self._name})
            await connection.execute(ALL_DUE, {"name": self._name})
        ((_, position, *aside),), _ = await LOCK.rows(connection, {"names": [self._name]}, waits=True)
        return position, Aside(*aside)

    async def _which(self, connection: Connection, stream_ids: Collection[str]) -> Collection[str]:
        """Those of these streams that are set aside."""
        wanted = {"name": self._name, "stream_ids": list(stream_ids)}
        return set((await connection.execute(WHICH, wanted)).column())

    async def _feed_each(self, connection: Connection, events: Sequence[Recorded]) -> None:
        """Stream by stream; one that cannot be applied is set aside."""
        streams: dict[str, list[Recorded]] = {}
        for event in events:
            streams.setdefault(event.stream_id, []).append(event)
        for stream_id, own in streams.items():
            await self._try(connection, stream_id, own)

    async def _retry(self) -> None:
        """Applies streams that were set aside, up to where the view is; from there on they go with it if they can."""
        async with self._database.transaction() as connection:
            position, _ = await self._locked(connection)
            due = (await connection.execute(DUE, {"name": self._name, "limit": RETRIED_ROWS_MAX})).column()
            for stream_id, events in (await PostgresEventStore(connection).load(due)).items():
                if await self._try(connection, stream_id, [event for event in events if event.position <= position]):
                    await connection.execute(TAKE_BACK, {"name": self._name, "stream_id": stream_id})
                    log.info("stream goes on", extra={"projection": self._name, "stream_id": stream_id})

    async def _try(self, connection: Connection, stream_id: str, events: Sequence[Recorded]) -> bool:
        """Whether these events of one stream could be applied; it is set aside if not."""
        try:
            async with connection.savepoint():
                await self._apply(connection, events)
        except Exception as error:
            if not _is_of_an_event(error):
                raise
            log.exception("stream set aside", extra={"projection": self._name, "stream_id": stream_id})
            reason = f"{type(error).__name__}: {error}"[:REASON_LETTERS_MAX]
            await connection.execute(SET_ASIDE, {"name": self._name, "stream_id": stream_id, "reason": reason})
            return False
        return True


def _is_of_an_event(error: Exception) -> bool:
    """Whether it can be one event's fault: a bug or its data, not a database that is away, busy or of another shape."""
    if isinstance(error, DATABASE_ERRORS):
        return sqlstate(error).startswith(BAD_DATA_STATES)
    return not isinstance(error, DockyardError)
