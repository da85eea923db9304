"""The search for personal data that was stored before its field was marked.

Each search remembers how far it has come, under a digest of the marks. It therefore reads a row only once, and starts
again when a release adds a mark. A function searches one page, and returns False if that was the last one.
"""

import hashlib
from collections.abc import Mapping, Sequence

import msgspec
from sqlalchemy import text

from dockyard.context.framework_context import FrameworkContext
from dockyard.db.batch_sql import bigint_arrays, text_arrays
from dockyard.db.connection import Connection
from dockyard.eventsourcing.events import EventCodec
from dockyard.eventsourcing.position import SELECT_WATERMARK
from dockyard.eventsourcing.store import MAX_PAGE_BYTES
from dockyard.personal_data import PersonalValue, find_values, marked_fields

# A page also ends with the row at which it reaches `MAX_PAGE_BYTES`.
EVENTS_PER_PAGE = 1000
SAGAS_PER_PAGE = 5000

LOCK_PROGRESS = text(
    """
    INSERT INTO dockyard.personal_data_searches AS searches (marks, reached) VALUES (:marks, '')
    ON CONFLICT (marks) DO UPDATE SET reached = searches.reached RETURNING reached
    """
)
SAVE_PROGRESS = text(
    "UPDATE dockyard.personal_data_searches SET reached = :reached WHERE marks = :marks"
)
FORGET_SAGA_PROGRESS = text(
    "DELETE FROM dockyard.personal_data_searches WHERE marks LIKE 'sagas %'"
)
_MARKED_EVENTS = """
    dockyard.events WHERE sequence > :after AND sequence <= :last AND stream_type || ' ' || type = ANY(:types)
"""
# Reads no event behind the one that it returns.
SELECT_END_OF_FULL_PAGE = text(
    f"""
    SELECT sequence FROM (
        SELECT sequence, sum(octet_length(data::text)) OVER (ORDER BY sequence ROWS UNBOUNDED PRECEDING) AS bytes
          FROM {_MARKED_EVENTS}) AS measured
     WHERE bytes >= :max_bytes ORDER BY sequence LIMIT 1
    """  # noqa: S608  (a constant)
).bindparams(*text_arrays("types"))
SELECT_EVENTS = text(
    f"SELECT sequence, stream_type, stream_id, type, schema_version, data::text FROM {_MARKED_EVENTS}"  # noqa: S608
).bindparams(*text_arrays("types"))
# The value stays in the event, so the row needs only one that is not NULL.
INSERT_VALUES = text(
    """
    INSERT INTO dockyard.personal_data (sequence, subject, path, value)
    SELECT sequence, subject, ARRAY(SELECT jsonb_array_elements_text(path::jsonb)), 'null'
      FROM unnest(:sequences, :subjects, :paths) AS found (sequence, subject, path)
    ON CONFLICT DO NOTHING
    """
).bindparams(*bigint_arrays("sequences"), *text_arrays("subjects", "paths"))
# Does what the end of a saga would have done, had it started with these sensitive fields. `:fields` has them by name.
# Only the inputs that it rewrites count as bytes.
UPDATE_SAGAS = text(
    """
    WITH candidates AS (
        SELECT saga_id, sensitive, input,
               ARRAY(SELECT jsonb_array_elements_text(marks -> saga)) COLLATE "C" AS fields
          FROM dockyard.sagas, CAST(CAST(:fields AS text) AS jsonb) AS marks
         WHERE saga_id > :after ORDER BY saga_id LIMIT :limit
    ), cut AS MATERIALIZED (
        SELECT saga_id FROM (
            SELECT saga_id, sum(octet_length(input::text)) OVER (ORDER BY saga_id ROWS UNBOUNDED PRECEDING) AS bytes
              FROM candidates WHERE NOT sensitive @> fields) AS measured
         WHERE bytes >= :max_bytes ORDER BY saga_id LIMIT 1
    ), page AS (
        SELECT saga_id, fields FROM candidates WHERE saga_id <= ALL (TABLE cut)
    ), updated AS (
        UPDATE dockyard.sagas SET sensitive = sensitive || fields,
                         input = CASE status WHEN 'ended' THEN input - fields ELSE input END,
                         note = CASE status WHEN 'ended' THEN NULL ELSE note END
          FROM page WHERE sagas.saga_id = page.saga_id AND NOT sensitive @> fields
        RETURNING sagas.saga_id, status
    ), items AS (
        UPDATE dockyard.saga_log SET entry = entry - 'requests' - 'notes' - 'details'
         WHERE saga_id IN (SELECT saga_id FROM updated WHERE status = 'ended')
           AND entry->>'type' IN ('ItemsDecided', 'StepPending')
    )
    SELECT max(saga_id), count(*) = :limit OR EXISTS (TABLE cut) FROM page
    """
)


class UpcasterError(Exception):
    """An error raised when an older event cannot be searched. Its message names the event, and quotes no data."""


async def search_events(connection: Connection, aggregates: Mapping[str, EventCodec]) -> bool:
    """Give each plain value in an event a row in `personal_data`, through which it can be read as erased.

    Raises:
        UpcasterError: If an upcaster fails. The event may have any subject's data, so the search stays before it.
    """
    marks = {}
    for aggregate, codec in aggregates.items():
        for name in codec.versions:
            if fields := marked_fields(codec.get_class(name)):
                marks[f"{aggregate} {name}"] = fields
    if not marks:
        return False

    progress = {"marks": _digest("events", marks)}
    after = int(await connection.scalar(LOCK_PROGRESS, progress) or 0)
    rows = await connection.execute(SELECT_WATERMARK)
    settled, _ = rows.one()
    last = max(after, min(after + EVENTS_PER_PAGE, settled))

    page = {"after": after, "last": last, "types": list(marks)}
    cut = await connection.scalar(SELECT_END_OF_FULL_PAGE, page | {"max_bytes": MAX_PAGE_BYTES})
    last = cut or last

    events = await connection.execute(SELECT_EVENTS, page | {"last": last})
    found = [
        (sequence, value)
        for sequence, aggregate, *event in events
        for value in _find_plain_values(aggregates[aggregate], *event)
        if value.subject and value.is_indexable
    ]

    columns = {
        "sequences": [sequence for sequence, _ in found],
        "subjects": [value.subject for _, value in found],
        "paths": [msgspec.json.encode(value.path).decode() for _, value in found],
    }
    await connection.execute(INSERT_VALUES, columns)
    await connection.execute(SAVE_PROGRESS, progress | {"reached": str(last)})
    return bool(last < settled)


def _find_plain_values(
    codec: EventCodec, stream_id: str, name: str, version: int, data: str
) -> list[PersonalValue]:
    """Find an event's values. One that an upcaster moves has no known place, so it gets an empty path."""
    found = find_values(codec.get_class(name), msgspec.json.decode(data), stream_id)
    if version >= codec.versions[name]:
        return found

    try:
        current = codec.upcast(name, version, data)
    except Exception as error:  # An upcaster may raise anything.
        raise UpcasterError(f"version {version} of {name} ({type(error).__name__})") from error

    upcast_values = find_values(codec.get_class(name), current, stream_id)
    moved = {value.subject for value in upcast_values} - {value.subject for value in found}
    return found + [PersonalValue(subject, (), None) for subject in moved]


async def search_sagas(connection: Connection, fields: Mapping[str, Sequence[str]]) -> bool:
    """Remove the marked fields from the inputs of ended sagas, and have the other sagas remove them when they end."""
    if not fields:
        return False

    progress = {"marks": _digest("sagas", fields)}
    after = await connection.scalar(LOCK_PROGRESS, progress)
    values = {
        "fields": msgspec.json.encode(fields).decode(),
        "after": after,
        "limit": SAGAS_PER_PAGE,
        "max_bytes": MAX_PAGE_BYTES,
    }
    rows = await connection.execute(UPDATE_SAGAS, values)
    last, is_full = rows.one()

    await connection.execute(SAVE_PROGRESS, progress | {"reached": last or after})
    return bool(is_full)


async def restart_saga_search(context: FrameworkContext) -> None:
    """Forget the searched sagas at startup. An earlier release may have added unmarked ones, with any id."""
    await context.database.execute_write(FORGET_SAGA_PROGRESS, {})


def _digest(table: str, marks: Mapping[str, object]) -> str:
    encoded = msgspec.json.encode(marks, order="sorted")
    return f"{table} {hashlib.sha256(encoded).hexdigest()[:16]}"
