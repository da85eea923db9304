"""The PostgreSQL event store for event sourcing, and the write side of CQRS.

An aggregate is stored as a stream of events. Each append states the version it expects (optimistic concurrency
control). Projections read all streams in one global order that never skips a committed event.
See docs/patterns/event-sourcing.md.
"""

from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from datetime import datetime
from typing import Any

import msgspec
from sqlalchemy import TextClause, text

from dockyard.db.batch_sql import (
    integer_arrays,
    text_arrays,
    text_with_hidden_arrays,
    timestamp_arrays,
)
from dockyard.db.connection import Connection, Row, Values
from dockyard.eventsourcing.position import SELECT_LAST_POSITION, SELECT_WATERMARK
from dockyard.payload_notes import Payload, split_note
from dockyard.personal_data import PersonalValue
from dockyard.request.memory_budget import LOADED_PAYLOADS

# A page of events ends with the one that makes their JSON this large.
MAX_PAGE_BYTES = 4 * 1024 * 1024
# The highest value that the column `version` can hold.
MAX_VERSION = 2**31 - 1

# Appends to each stream only if it has the expected version: a new stream is `opened`, an existing one is `moved` to
# its next version, and only these `winners` get their events `added`. Streams are locked in ID order to prevent
# deadlocks. An event gets its position while its stream is locked, and in the order of the arrays.
_APPEND = """
    WITH requested AS (
        SELECT * FROM unnest(:stream_ids, :stream_types, :expected, :counts)
                      AS requested (stream_id, stream_type, expected, count)
    ), opened AS (
        INSERT INTO dockyard.event_streams (stream_id, stream_type, version)
        SELECT stream_id, stream_type, count FROM requested WHERE expected = 0
         ORDER BY stream_id COLLATE "C", stream_type COLLATE "C"
        ON CONFLICT DO NOTHING
        RETURNING stream_id, stream_type
    ), locked AS (
        SELECT requested.* FROM dockyard.event_streams JOIN requested USING (stream_id, stream_type) WHERE expected > 0
         ORDER BY stream_id COLLATE "C", stream_type COLLATE "C" FOR UPDATE OF event_streams
    ), moved AS (
        UPDATE dockyard.event_streams AS stream SET version = version + count FROM locked
         WHERE (stream.stream_id, stream.stream_type, version) = (locked.stream_id, locked.stream_type, expected)
        RETURNING stream.stream_id, stream.stream_type
    ), winners AS (
        TABLE opened UNION ALL TABLE moved
    ), added AS (
        INSERT INTO dockyard.events
               (stream_id, stream_type, version, type, schema_version, data, note, traceparent, recorded_at)
        SELECT stream_id, stream_type, version, type, schema_version, data::jsonb, nullif(note, '')::jsonb, traceparent,
               recorded_at
          FROM unnest(:event_stream_ids, :event_stream_types, :versions, :types, :schema_versions, :data, :notes,
                      :traceparents, :recorded_at) WITH ORDINALITY
               AS event (stream_id, stream_type, version, type, schema_version, data, note, traceparent, recorded_at,
                         place)
          JOIN winners USING (stream_id, stream_type)
         ORDER BY place
        RETURNING stream_id, stream_type, version, sequence
    ){}
    SELECT stream_type, stream_id, max(sequence) FROM added GROUP BY stream_type, stream_id
"""


class PostgresEventStore:
    """An append-only event store in PostgreSQL that runs inside the caller's transaction.

    A stream is identified by its type, which is the aggregate's name, and its id.
    """

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    async def append(self, appends: Sequence[AppendRequest]) -> Mapping[tuple[str, str], int]:
        """Append events to several event store streams, each only if it is at its expected version.

        Each request must name a different stream and contain at least one event.

        Returns:
            The position of each stream's last event, by type and id. A stream at another version gets no events and is
            left out, which does not affect the others.
        """
        streams = {(append.stream_type, append.stream_id) for append in appends}
        assert len(streams) == len(appends), "each stream may appear only once per append"
        assert all(append.events for append in appends), (
            "each append request needs at least one event"
        )

        statement = APPEND
        params = _append_columns(appends)
        if personal := _personal_rows(appends):
            statement = APPEND_WITH_PERSONAL_DATA
            params["personal"] = msgspec.json.encode(personal).decode()

        rows = await self._connection.execute(statement, params)
        return {(stream_type, stream_id): position for stream_type, stream_id, position in rows}

    async def load(
        self, stream_type: str, stream_ids: Collection[str]
    ) -> Mapping[str, Sequence[StoredEvent]]:
        """Load whole streams at once, whatever their size, oldest event first. Unknown streams are omitted."""
        streams: dict[str, list[StoredEvent]] = {}
        if stream_ids:
            params = {"stream_type": stream_type, "stream_ids": list(stream_ids)}
            for row in await self._connection.execute(LOAD, params):
                event = StoredEvent(*row)
                streams.setdefault(event.stream_id, []).append(event)
        return streams

    async def load_versions(
        self, stream_type: str, stream_id: str, after: int, last: int
    ) -> Sequence[StoredEvent]:
        """Load the events of one stream after version `after`, oldest first, up to version `last` or a full page."""
        params = {"stream_type": stream_type, "stream_id": stream_id, "after": after, "last": last}
        events, _ = await self._select_page(LOAD_VERSIONS, params, limit=max(last - after, 0))
        return events

    async def load_positions(
        self, stream_types: Collection[str], stream_id: str, after: int, last: int, limit: int
    ) -> Sequence[StoredEvent]:
        """Load a page of the events with one stream id after position `after`, in order, up to position `last`."""
        streams = {"stream_types": list(stream_types), "stream_id": stream_id}
        params = streams | {"after": after, "last": last}
        events, _ = await self._select_page(LOAD_POSITIONS, params, limit)
        return events

    async def load_first_pages(
        self, stream_type: str, stream_ids: Collection[str], schema: str | None, limit: int
    ) -> AsyncIterator[FirstPage]:
        """Yield the first page of each stream that exists, from its snapshot of this `schema` if it has one.

        Each has at most `limit` events. Streams share a statement until their events and snapshots fill a page.
        """
        params = {"stream_type": stream_type, "schema": schema}
        limits = {"limit": limit, "max_bytes": MAX_PAGE_BYTES}

        remaining = set(stream_ids)
        while remaining:
            values = {**params, **limits, "stream_ids": list(remaining)}
            pages, is_cut = _to_first_pages(
                await self._connection.execute(LOAD_FIRST_PAGES, values), limit
            )
            remaining = remaining - {page.stream_id for page in pages} if is_cut else set()
            while pages:
                yield pages.pop()

    async def find_versions(
        self, stream_type: str, stream_id: str, version: int | None, time: datetime | None
    ) -> tuple[int | None, int | None]:
        """Return a stream's latest version, and its highest one that is not after `version` or `time`, if any."""
        stream = {"stream_type": stream_type, "stream_id": stream_id}
        limits = {"version": None if version is None else max(0, min(version, MAX_VERSION))}
        rows = await self._connection.execute(SELECT_VERSIONS, {**stream, **limits, "time": time})
        latest, highest = rows.one()
        return latest, highest

    async def find_stream_type(self, position: int) -> str | None:
        """Return the stream type of the event at a position, or None if no event has that position."""
        stream_type: str | None = await self._connection.scalar(
            SELECT_STREAM_TYPE, {"position": position}
        )
        return stream_type

    async def save_snapshots(
        self, stream_type: str, schema: str, snapshots: Mapping[str, Snapshot]
    ) -> None:
        """Replace the snapshots of streams, by stream id. The caller must have appended to these streams."""
        params = {
            "stream_type": stream_type,
            "schema": schema,
            "stream_ids": list(snapshots),
            "versions": [snapshot.version for snapshot in snapshots.values()],
            "states": [snapshot.state for snapshot in snapshots.values()],
        }
        await self._connection.execute(SAVE_SNAPSHOTS, params)

    async def read_after(self, position: int, limit: int) -> EventPage:
        """Read a page of up to `limit` events after a position, stopping before any possibly uncommitted one."""
        rows = await self._connection.execute(SELECT_WATERMARK)
        watermark, last_position = rows.one()
        if watermark <= position:
            return EventPage([], position, watermark, last_position)

        params = {"after": position, "last": watermark}
        events, is_full = await self._select_page(READ_BETWEEN, params, limit)
        reached = events[-1].position if is_full else watermark
        return EventPage(events, reached, watermark, last_position)

    async def read_impersonal(
        self, after: int, last: int, limit: int, max_bytes: int
    ) -> tuple[list[StoredEvent], bool]:
        """Read a page of events up to a watermark, as if all personal data were erased. Also return if it is full."""
        params = {"after": after, "last": last}
        return await self._select_page(READ_IMPERSONAL, params, limit, max_bytes)

    async def get_last_position(self) -> int:
        """Return the last position allocated in the event store, even if its event is not yet committed."""
        return int(await self._connection.scalar(SELECT_LAST_POSITION) or 0)

    async def _select_page(
        self, statement: TextClause, params: Values, limit: int, max_bytes: int | None = None
    ) -> tuple[list[StoredEvent], bool]:
        """Run a statement of `_create_page_query`. Return its events, and whether a limit has ended the page."""
        limits = {"limit": limit, "max_bytes": max_bytes or MAX_PAGE_BYTES}
        rows = await self._connection.execute(statement, {**params, **limits})

        events = [StoredEvent(*columns) for *columns, _ in rows]
        LOADED_PAYLOADS.add(sum(len(event.data) for event in events))
        return events, len(rows) == limit or any(is_cut for *_, is_cut in rows)


class NewEvent(msgspec.Struct, frozen=True):
    """An event to append to the event store, with its type name, JSON payload, time and trace context.

    `personal` has the values that are stored next to the event, so that they can be erased. They are null in `data`.
    The events of one append get their positions by ascending `order`.
    """

    type: str
    data: Payload[bytes]
    recorded_at: datetime
    traceparent: str = ""
    schema_version: int = 1
    personal: Sequence[PersonalValue] = ()
    order: int = 0


class AppendRequest(msgspec.Struct, frozen=True):
    """A request to append events to one event store stream if it is at `expected_version` (0 for a new stream)."""

    stream_type: str
    stream_id: str
    expected_version: int
    events: Sequence[NewEvent]


class Snapshot(msgspec.Struct, frozen=True):
    """The JSON state of an aggregate after the event with `version`."""

    version: int
    state: str


class StoredEvent(msgspec.Struct, frozen=True):
    """A row of the event store, with its global `position` and its `version` within its stream.

    In another service's history, `type` and `data` are those of the event's message, and `data` is bytes.
    """

    position: int
    stream_id: str
    version: int
    type: str
    data: Any
    traceparent: str
    recorded_at: datetime
    stream_type: str
    schema_version: int
    note: str | None = None


class FirstPage(msgspec.Struct):
    """The beginning of what an aggregate is loaded from.

    Attributes:
        stream_id: The aggregate's id.
        state: The JSON state of its snapshot, or None.
        events: Its events from the last one that the snapshot includes, or else from the first.
        has_more: True if a limit has ended the page, so that more events may follow.
    """

    stream_id: str
    state: str | None
    events: list[StoredEvent]
    has_more: bool = False


class EventPage(msgspec.Struct, frozen=True):
    """A batch of consecutive events from the event store, with the positions that show the reader's progress.

    Attributes:
        events: All events after the requested position and up to `reached`, in order.
        reached: The position from which to continue reading.
        settled: The watermark. No new event can appear at or below it.
        newest: The last allocated position. Events above `settled` may still be uncommitted.
        digest: In another service's history, the `digest_event` of the event at `reached`.
    """

    events: Sequence[StoredEvent]
    reached: int
    settled: int
    newest: int
    digest: str = ""


# Fills the `{}` of `_APPEND` if an event has personal data.
_INSERT_PERSONAL_DATA = """, personal AS (
        INSERT INTO dockyard.personal_data (sequence, subject, path, value)
        SELECT sequence, subject, ARRAY(SELECT jsonb_array_elements_text(path)), value
          FROM jsonb_to_recordset(CAST(:personal AS text)::jsonb)
               AS new (stream_id text, stream_type text, version int, subject text, path jsonb, value jsonb)
          JOIN added USING (stream_id, stream_type, version)
    )"""
_APPEND_PARAMS = (
    *text_arrays(
        "stream_ids",
        "stream_types",
        "event_stream_ids",
        "event_stream_types",
        "types",
        "data",
        "notes",
        "traceparents",
    ),
    *integer_arrays("expected", "counts", "versions", "schema_versions"),
    *timestamp_arrays("recorded_at"),
)
APPEND = text_with_hidden_arrays(_APPEND.format(""), *_APPEND_PARAMS)
APPEND_WITH_PERSONAL_DATA = text_with_hidden_arrays(
    _APPEND.format(_INSERT_PERSONAL_DATA), *_APPEND_PARAMS
)

# The fields of `StoredEvent`. A note has a null only for the time zone of a personal value.
_COLUMNS = """
    sequence, stream_id, events.version, type, dockyard.with_personal_data(sequence, data)::text, traceparent,
    recorded_at, stream_type, schema_version,
    CASE WHEN strpos(note::text, 'null') > 0 THEN dockyard.with_personal_data(sequence, note) ELSE note END::text
"""
_EVENT_BYTES = "octet_length(dockyard.with_personal_data(sequence, data)::text)"
_IMPERSONAL_COLUMNS = """
    sequence, stream_id, version, type, data::text, traceparent, recorded_at, stream_type, schema_version, note::text
"""


def _create_page_query(
    order: str, condition: str = "true", columns: str = _COLUMNS, size: str = _EVENT_BYTES
) -> TextClause:
    """Return a statement for one page of the events whose column `order` is above `after`, and at most `last`.

    Its last column is true if the page has reached `max_bytes`. `cut` reads no event behind that point.
    """
    in_range = f"{condition} AND {order} > :after AND {order} <="
    return text(
        f"""
        WITH cut AS MATERIALIZED (
            SELECT {order} FROM (
                SELECT {order}, sum({size}) OVER (ORDER BY {order} ROWS UNBOUNDED PRECEDING) AS bytes
                  FROM (SELECT * FROM dockyard.events WHERE {in_range} :last ORDER BY {order} LIMIT :limit) AS page
                ) AS measured
             WHERE bytes >= :max_bytes ORDER BY {order} LIMIT 1
        )
        SELECT {columns}, EXISTS (TABLE cut) FROM dockyard.events
         WHERE {in_range} coalesce((TABLE cut), :last) ORDER BY {order} LIMIT :limit
        """  # noqa: S608  (constants)
    )


# Selects complete streams, oldest event first.
LOAD = text(
    f"SELECT {_COLUMNS} FROM dockyard.events"  # noqa: S608
    " WHERE stream_id = ANY(:stream_ids) AND stream_type = :stream_type ORDER BY sequence"
).bindparams(*text_arrays("stream_ids"))

# Selects the events of one stream between two versions, oldest first.
LOAD_VERSIONS = _create_page_query(
    "version", "stream_id = :stream_id AND stream_type = :stream_type"
)

# Selects the events with one stream id between two positions, in order.
LOAD_POSITIONS = _create_page_query(
    "sequence", "stream_id = :stream_id AND stream_type = ANY(:stream_types)"
).bindparams(*text_arrays("stream_types"))

# Selects one stream after the other, each from its snapshot onwards, and ends at `cut` like any page. The snapshot's
# state comes with the last event that it includes.
LOAD_FIRST_PAGES = text(
    f"""
    WITH page AS MATERIALIZED (
        SELECT tail.*, CASE WHEN tail.version = snapshots.version THEN snapshots.state END AS state
          FROM unnest(:stream_ids) AS wanted (id)
          LEFT JOIN dockyard.snapshots ON stream_id = id AND stream_type = :stream_type AND schema = :schema
         CROSS JOIN LATERAL (
               SELECT * FROM dockyard.events
                WHERE stream_id = id AND stream_type = :stream_type
                  AND events.version >= coalesce(snapshots.version, 1)
                  AND events.version < coalesce(snapshots.version, 1) + :limit
               ) AS tail
    ), cut AS MATERIALIZED (
        SELECT stream_id, version FROM (
            SELECT stream_id, version, sum({_EVENT_BYTES} + coalesce(octet_length(state::text), 0))
                                       OVER (ORDER BY stream_id, version ROWS UNBOUNDED PRECEDING) AS bytes
              FROM page
            ) AS measured
         WHERE bytes >= :max_bytes ORDER BY stream_id, version LIMIT 1
    )
    SELECT {_COLUMNS}, state::text, EXISTS (TABLE cut) FROM page AS events
     WHERE coalesce((stream_id, version) <= (SELECT stream_id, version FROM cut), true) ORDER BY stream_id, version
    """  # noqa: S608  (constants)
).bindparams(*text_arrays("stream_ids"))

# Timestamps come from different clocks, so a later event may have an earlier time.
SELECT_VERSIONS = text(
    """
    SELECT max(version),
           max(version) FILTER (WHERE coalesce(version <= :version, true) AND coalesce(recorded_at <= :time, true))
      FROM dockyard.events WHERE stream_id = :stream_id AND stream_type = :stream_type
    """
)
SELECT_STREAM_TYPE = text("SELECT stream_type FROM dockyard.events WHERE sequence = :position")
SAVE_SNAPSHOTS = text(
    """
    INSERT INTO dockyard.snapshots (stream_id, stream_type, version, schema, state)
    SELECT stream_id, :stream_type, version, :schema, state::json
      FROM unnest(:stream_ids, :versions, :states) AS new (stream_id, version, state)
    ON CONFLICT (stream_id, stream_type) DO UPDATE
       SET version = excluded.version, schema = excluded.schema, state = excluded.state
    """
).bindparams(*text_arrays("stream_ids", "states"), *integer_arrays("versions"))

# Selects the events between two positions, in order. `last` must be a watermark read by an earlier statement.
READ_BETWEEN = _create_page_query("sequence")
READ_IMPERSONAL = _create_page_query(
    "sequence", columns=_IMPERSONAL_COLUMNS, size="octet_length(data::text)"
)


def _to_first_pages(rows: Sequence[Row], limit: int) -> tuple[list[FirstPage], bool]:
    """Group the rows of `LOAD_FIRST_PAGES` by stream. Also return whether they end at the limit in bytes."""
    pages: list[FirstPage] = []
    size = 0
    for *columns, state, _ in rows:
        event = StoredEvent(*columns)
        if not pages or pages[-1].stream_id != event.stream_id:
            pages.append(FirstPage(event.stream_id, state, []))
        pages[-1].events.append(event)
        pages[-1].has_more = len(pages[-1].events) == limit
        size += len(event.data) + len(state or "")

    is_cut = any(is_cut for *_, is_cut in rows)
    if is_cut:
        pages[-1].has_more = True

    LOADED_PAYLOADS.add(size)
    return pages, is_cut


def _append_columns(appends: Sequence[AppendRequest]) -> dict[str, object]:
    events = [
        (append, append.expected_version + number, event)
        for append in appends
        for number, event in enumerate(append.events, start=1)
    ]
    events.sort(key=lambda item: item[2].order)
    payloads = [split_note(event.data) for _, _, event in events]

    return {
        "stream_ids": [append.stream_id for append in appends],
        "stream_types": [append.stream_type for append in appends],
        "expected": [append.expected_version for append in appends],
        "counts": [len(append.events) for append in appends],
        "event_stream_ids": [append.stream_id for append, _, _ in events],
        "event_stream_types": [append.stream_type for append, _, _ in events],
        "versions": [version for _, version, _ in events],
        "types": [event.type for _, _, event in events],
        "schema_versions": [event.schema_version for _, _, event in events],
        "data": [data.decode() for data, _ in payloads],
        "notes": [note for _, note in payloads],
        "traceparents": [event.traceparent for _, _, event in events],
        "recorded_at": [event.recorded_at for _, _, event in events],
    }


def _personal_rows(appends: Sequence[AppendRequest]) -> list[dict[str, object]]:
    rows: list[dict[str, object]] = []
    for append in appends:
        stream = {"stream_id": append.stream_id, "stream_type": append.stream_type}
        for version, event in enumerate(append.events, start=append.expected_version + 1):
            for value in event.personal:
                rows.append({**stream, "version": version, **value._asdict()})
    return rows
