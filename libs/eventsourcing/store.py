"""The PostgreSQL event store for event sourcing, and the write side of CQRS.

An aggregate is stored as a stream of events. Each append states the version it expects (optimistic concurrency
control). Projections read all streams in one global order that never skips a committed event.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from datetime import datetime
from typing import Any

import msgspec
from sqlalchemy import text

from libs.eventsourcing.position import POSITIONS_DDL, SELECT_LAST_POSITION, SELECT_WATERMARK
from libs.runtime.connection import Connection
from libs.runtime.sql import integer_arrays, text_arrays, timestamp_arrays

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

# Moves each stream from its expected version on and adds its events; a stream that is elsewhere by now adds nothing
# and is missing from the answer. Streams are taken in order of their ids, so two batches never wait in a circle. An
# event gets its number while its stream is locked: versions and numbers agree.
APPEND = text(
    """
    WITH asked AS (
        SELECT * FROM unnest(:stream_ids, :expected, :counts) AS asked (stream_id, expected, count)
    ), opened AS (
        INSERT INTO event_streams (stream_id, version)
        SELECT stream_id, count FROM asked WHERE expected = 0 ORDER BY stream_id COLLATE "C"
        ON CONFLICT DO NOTHING
        RETURNING stream_id
    ), locked AS (
        SELECT stream_id FROM event_streams JOIN asked USING (stream_id)
         WHERE asked.expected > 0 ORDER BY stream_id COLLATE "C" FOR UPDATE OF event_streams
    ), moved AS (
        UPDATE event_streams SET version = event_streams.version + asked.count
          FROM asked JOIN locked USING (stream_id)
         WHERE event_streams.stream_id = asked.stream_id AND event_streams.version = asked.expected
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

# Whole streams, oldest event first.
LOAD = text(_COLUMNS + " WHERE stream_id = ANY(:stream_ids) ORDER BY stream_id, version").bindparams(
    *text_arrays("stream_ids")
)

# What lies between two positions, in order. The upper one is settled, and was so before this statement began.
READ_BETWEEN = text(_COLUMNS + " WHERE sequence > :after AND sequence <= :settled ORDER BY sequence LIMIT :limit")


class NewEvent(msgspec.Struct, frozen=True):
    """An event to store: its name, its data as JSON, when it happened, and the trace it happened in."""

    type: str
    data: bytes
    recorded_at: datetime
    traceparent: str = ""


class AppendRequest(msgspec.Struct, frozen=True):
    """Events for one stream that must be at `expected_version` now; 0 means it does not exist yet."""

    stream_id: str
    expected_version: int
    events: Sequence[NewEvent]


class AppendResult(msgspec.Struct, frozen=True):
    version: int
    position: int


class VersionConflict(msgspec.Struct, frozen=True):
    """The stream was not where it was expected; nothing was added to it."""

    stream_id: str


class RecordedEvent(msgspec.Struct, frozen=True):
    """A stored event; `position` is its number among all events."""

    position: int
    stream_id: str
    version: int
    type: str
    data: str
    traceparent: str
    recorded_at: datetime


class EventPage(msgspec.Struct, frozen=True):
    """Every event after one position and up to `reached`, in order.

    Up to `settled` nothing new can appear any more; above it, and up to `newest`, somebody is still writing.
    """

    events: Sequence[RecordedEvent]
    reached: int
    settled: int
    newest: int


class PostgresEventStore:
    """The event store inside the caller's transaction."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    async def append(self, appends: Sequence[AppendRequest]) -> Sequence[AppendResult | VersionConflict]:
        if not appends:
            return []
        assert len({append.stream_id for append in appends}) == len(appends), "a stream appears twice in one append"
        assert all(append.events for append in appends), "an append without events"
        rows = await self._connection.execute(APPEND, _append_columns(appends))
        positions = {row[0]: row[1] for row in rows}
        return [_to_append_result(append, positions) for append in appends]

    async def load(self, stream_ids: Collection[str]) -> Mapping[str, Sequence[RecordedEvent]]:
        streams: dict[str, list[RecordedEvent]] = {}
        if stream_ids:
            for event in _to_events(await self._connection.execute(LOAD, {"stream_ids": list(stream_ids)})):
                streams.setdefault(event.stream_id, []).append(event)
        return streams

    async def read_after(self, position: int, limit: int) -> EventPage:
        watermark, last_position = (await self._connection.execute(SELECT_WATERMARK)).one()
        if watermark <= position:
            return EventPage([], position, watermark, last_position)
        params = {"after": position, "settled": watermark, "limit": limit}
        events = _to_events(await self._connection.execute(READ_BETWEEN, params))
        return EventPage(events, events[-1].position if len(events) == limit else watermark, watermark, last_position)

    async def get_last_position(self) -> int:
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


def _to_append_result(append: AppendRequest, positions: Mapping[str, int]) -> AppendResult | VersionConflict:
    position = positions.get(append.stream_id)
    if position is None:
        return VersionConflict(append.stream_id)
    return AppendResult(append.expected_version + len(append.events), position)


def _to_events(rows: Iterable[Any]) -> list[RecordedEvent]:
    return [RecordedEvent(*row) for row in rows]
