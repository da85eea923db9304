"""The PostgreSQL event store for event sourcing, and the write side of CQRS.

An aggregate is stored as a stream of events. Each append states the version it expects (optimistic concurrency
control). Projections read all streams in one global order that never skips a committed event. See docs/patterns.md.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from datetime import datetime
from typing import Any

import msgspec
from sqlalchemy import text

from dockyard.db.batch_sql import integer_arrays, text_arrays, timestamp_arrays
from dockyard.db.connection import Connection
from dockyard.eventsourcing.position import POSITIONS_DDL, SELECT_LAST_POSITION, SELECT_WATERMARK

EVENTS_DDL = (
    """
    CREATE TABLE event_streams (
        stream_id text COLLATE "C" PRIMARY KEY,
        version int NOT NULL
    ) WITH (fillfactor = 70)
    """,
    """
    CREATE TABLE events (
        sequence bigint GENERATED ALWAYS AS IDENTITY,
        stream_id text COLLATE "C" NOT NULL,
        version int NOT NULL,
        type text COLLATE "C" NOT NULL,
        data jsonb NOT NULL,
        traceparent text COLLATE "C" NOT NULL,
        recorded_at timestamptz NOT NULL,
        PRIMARY KEY (stream_id, version)
    )
    """,
    *POSITIONS_DDL,
)

# Advances each stream from its expected version and inserts its events. A stream at another version gets no events and
# is omitted from the result. Streams are locked in ID order to prevent deadlocks. An event gets its position while its
# stream is locked, so positions increase with versions.
APPEND = text(
    """
    WITH requested AS (
        SELECT * FROM unnest(:stream_ids, :expected, :counts) AS requested (stream_id, expected, count)
    ), opened AS (
        INSERT INTO event_streams (stream_id, version)
        SELECT stream_id, count FROM requested WHERE expected = 0 ORDER BY stream_id COLLATE "C"
        ON CONFLICT DO NOTHING
        RETURNING stream_id
    ), locked AS (
        SELECT stream_id FROM event_streams JOIN requested USING (stream_id)
         WHERE requested.expected > 0 ORDER BY stream_id COLLATE "C" FOR UPDATE OF event_streams
    ), moved AS (
        UPDATE event_streams SET version = event_streams.version + requested.count
          FROM requested JOIN locked USING (stream_id)
         WHERE event_streams.stream_id = requested.stream_id AND event_streams.version = requested.expected
        RETURNING event_streams.stream_id
    ), winners AS (
        SELECT stream_id FROM opened UNION ALL SELECT stream_id FROM moved
    ), added AS (
        INSERT INTO events (stream_id, version, type, data, traceparent, recorded_at)
        SELECT event.stream_id, event.version, event.type, event.data::jsonb, event.traceparent, event.recorded_at
          FROM unnest(:event_stream_ids, :versions, :types, :data, :traceparents, :recorded_at)
               AS event (stream_id, version, type, data, traceparent, recorded_at)
          JOIN winners USING (stream_id)
         ORDER BY event.stream_id COLLATE "C", event.version
        RETURNING stream_id, sequence
    )
    SELECT stream_id, max(sequence) FROM added GROUP BY stream_id
    """
).bindparams(
    *text_arrays("stream_ids", "event_stream_ids", "types", "data", "traceparents"),
    *integer_arrays("expected", "counts", "versions"),
    *timestamp_arrays("recorded_at"),
)

_COLUMNS = "SELECT sequence, stream_id, version, type, data::text, traceparent, recorded_at FROM events"

# Selects complete streams, oldest event first.
LOAD = text(_COLUMNS + " WHERE stream_id = ANY(:stream_ids) ORDER BY stream_id, version").bindparams(
    *text_arrays("stream_ids")
)

# Selects the events between two positions, in order. `settled` must be a watermark read by an earlier statement.
READ_BETWEEN = text(_COLUMNS + " WHERE sequence > :after AND sequence <= :settled ORDER BY sequence LIMIT :limit")


class NewEvent(msgspec.Struct, frozen=True):
    """An event to append to the event store, with its type name, JSON payload, time and trace context."""

    type: str
    data: bytes
    recorded_at: datetime
    traceparent: str = ""


class AppendRequest(msgspec.Struct, frozen=True):
    """A request to append events to one event store stream if it is at `expected_version` (0 for a new stream)."""

    stream_id: str
    expected_version: int
    events: Sequence[NewEvent]


class AppendResult(msgspec.Struct, frozen=True):
    """The result of a successful event store append: the stream's new version and its last event's position."""

    version: int
    position: int


class VersionConflictResult(msgspec.Struct, frozen=True):
    """The result of an event store append that stored nothing because the stream was not at the expected version."""

    stream_id: str


class RecordedEvent(msgspec.Struct, frozen=True):
    """An event read from the event store, with its global `position` and its `version` within its stream."""

    position: int
    stream_id: str
    version: int
    type: str
    data: str
    traceparent: str
    recorded_at: datetime


class EventPage(msgspec.Struct, frozen=True):
    """A batch of consecutive events from the event store, with the positions that show the reader's progress.

    Attributes:
        events: All events after the requested position and up to `reached`, in order.
        reached: The position from which to continue reading.
        settled: The watermark. No new event can appear at or below it.
        newest: The last allocated position. Events above `settled` may still be uncommitted.
    """

    events: Sequence[RecordedEvent]
    reached: int
    settled: int
    newest: int


class PostgresEventStore:
    """An append-only event store in PostgreSQL that runs inside the caller's transaction."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    async def append(self, appends: Sequence[AppendRequest]) -> Sequence[AppendResult | VersionConflictResult]:
        """Append events to several event store streams, each only if it is at its expected version.

        Each request must name a different stream and contain at least one event.

        Returns:
            One result per request, in order. A `VersionConflictResult` does not affect the other requests.
        """
        if not appends:
            return []
        assert len({append.stream_id for append in appends}) == len(appends), (
            "each stream may appear only once per append"
        )
        assert all(append.events for append in appends), "each append request needs at least one event"
        rows = await self._connection.execute(APPEND, _append_columns(appends))
        positions = {row[0]: row[1] for row in rows}
        return [_to_append_result(append, positions) for append in appends]

    async def load(self, stream_ids: Collection[str]) -> Mapping[str, Sequence[RecordedEvent]]:
        """Load all events of each event store stream in `stream_ids`, oldest first, omitting unknown streams."""
        streams: dict[str, list[RecordedEvent]] = {}
        if stream_ids:
            for event in _to_events(await self._connection.execute(LOAD, {"stream_ids": list(stream_ids)})):
                streams.setdefault(event.stream_id, []).append(event)
        return streams

    async def read_after(self, position: int, limit: int) -> EventPage:
        """Read up to `limit` events after an event store position, stopping before any possibly uncommitted one."""
        watermark, last_position = (await self._connection.execute(SELECT_WATERMARK)).one()
        if watermark <= position:
            return EventPage([], position, watermark, last_position)
        params = {"after": position, "settled": watermark, "limit": limit}
        events = _to_events(await self._connection.execute(READ_BETWEEN, params))
        return EventPage(events, events[-1].position if len(events) == limit else watermark, watermark, last_position)

    async def get_last_position(self) -> int:
        """Return the last position allocated in the event store, even if its event is not yet committed."""
        return int(await self._connection.scalar(SELECT_LAST_POSITION) or 0)


def _append_columns(appends: Sequence[AppendRequest]) -> dict[str, list[object]]:
    return {
        "stream_ids": [append.stream_id for append in appends],
        "expected": [append.expected_version for append in appends],
        "counts": [len(append.events) for append in appends],
        **_event_columns(appends),
    }


def _event_columns(appends: Sequence[AppendRequest]) -> dict[str, list[object]]:
    events = [
        (append.stream_id, append.expected_version + number, event)
        for append in appends
        for number, event in enumerate(append.events, start=1)
    ]
    return {
        "event_stream_ids": [stream_id for stream_id, _, _ in events],
        "versions": [version for _, version, _ in events],
        "types": [event.type for _, _, event in events],
        "data": [event.data.decode() for _, _, event in events],
        "traceparents": [event.traceparent for _, _, event in events],
        "recorded_at": [event.recorded_at for _, _, event in events],
    }


def _to_append_result(append: AppendRequest, positions: Mapping[str, int]) -> AppendResult | VersionConflictResult:
    position = positions.get(append.stream_id)
    if position is None:
        return VersionConflictResult(append.stream_id)
    return AppendResult(append.expected_version + len(append.events), position)


def _to_events(rows: Iterable[Any]) -> list[RecordedEvent]:
    return [RecordedEvent(*row) for row in rows]
