"""Personal data in the tables of unfinished work: sagas, calls, timers and messages.

An erasure is rare. It therefore searches these tables, and writing to them costs nothing extra.
"""

import re
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass
from typing import Any

import msgspec
from google.protobuf.message import Message
from sqlalchemy import LargeBinary, bindparam, text

from dockyard.db.batch_sql import text_arrays
from dockyard.db.database import Database
from dockyard.errors import InvalidRequestError
from dockyard.eventsourcing.store import MAX_PAGE_BYTES
from dockyard.messaging.event_queue import SUBJECT_SQL, TYPE_SQL
from dockyard.payload_notes import Noted
from dockyard.payloads import codec_for
from dockyard.personal_data import clear_values, find_values

# A page also ends with the row at which it reaches `MAX_PAGE_BYTES`.
PAGE_SIZE = 200


@dataclass(frozen=True, slots=True)
class WorkTable:
    """A table whose rows have a payload.

    Attributes:
        rows: A query with the columns `id`, `type`, `key` (the default subject) and `data`.
        waits_for: Describes a row whose payload must not change, so that the erasure waits for it.
        overwrite: The statement that replaces the payload and the note of the row `:id`, if the erasure need not wait.
        is_json: True if even a protobuf message is stored as JSON.
    """

    rows: str
    waits_for: str = ""
    overwrite: str = ""
    is_json: bool = False


# The text of an error may quote the payload. A replica that runs the job has read its payload, so a new attempt number
# discards that attempt's writes and its error. A delivery keeps its lease, because its call may be in flight.
JOBS = WorkTable(
    f"""
    SELECT id, coalesce(split_part(attributes->>'stream', ':', 1) || ':' || {TYPE_SQL}, kind) AS type,
           {SUBJECT_SQL} AS key, data, note
      FROM dockyard.jobs
    """,  # noqa: S608  (a constant)
    overwrite="""
        UPDATE dockyard.jobs
           SET data = :data, note = nullif(:note, ''),
               error = CASE error WHEN '' THEN '' ELSE 'personal data was erased' END,
               attempt = attempt + 1, open_attempts = 0,
               due_at = CASE WHEN open_attempts > 0 AND kind NOT LIKE 'external:%' THEN now() ELSE due_at END
         WHERE id = :id
    """,
)
# A repeated command or call must be the same as the first.
SAGAS = WorkTable(
    """
    SELECT saga_id AS id, saga AS type, split_part(saga_id, '/', 1) AS key, convert_to(input::text, 'UTF8') AS data
      FROM dockyard.sagas WHERE status IN ('running', 'compensating') OR status = 'waiting' OR status = 'parked'
    """,
    waits_for="the saga {key} to end",
    is_json=True,
)
EXTERNAL_CALLS = WorkTable(
    """
    SELECT concat_ws(' ', transaction_id, step, operation) AS id, action AS type, transaction_id AS key,
           argument AS data
      FROM dockyard.external_calls
    """,
    waits_for="a call of {key} to an outside system",
)
DEFERRED_EVENTS = WorkTable(
    """
    SELECT concat_ws(' ', transaction_id, step, operation) AS id, cause AS type, transaction_id AS key, data
      FROM dockyard.deferred_events
    """,
    waits_for="a call of {key} to an outside system",
)
# The relay deletes a row only after it has removed the entry from Redis.
OUTBOX = WorkTable(
    "SELECT sequence AS id, topic || ':' || type AS type, subject AS key, data FROM dockyard.outbox",
    waits_for="all subscribers to read the messages of {key}",
)


async def erase_or_find(
    database: Database, table: WorkTable, types: Mapping[str, type], subject: str
) -> str:
    """Erase a subject's fields from a table's payloads, or return what the erasure must wait for, if anything.

    `types` has the payload types with marked fields, by the name in the rows.
    """
    async for row in _find_candidates(database, table, types, subject):
        erased = _erase(types[row.type], row.data, row.key, subject, is_json=table.is_json)
        if erased is None:
            continue

        if table.waits_for:
            return table.waits_for.format(key=row.key)
        if not await _overwrite(database, table, row.id, types[row.type], subject):
            return (
                f"another search of the jobs of {row.key}, one of which may have left a successor"
            )

    return ""


async def _find_candidates(
    database: Database, table: WorkTable, types: Mapping[str, type], subject: str
) -> AsyncIterator[Any]:
    """Yield the rows that mention a subject."""
    if not types:
        return

    # Search for the longest part of the subject that JSON does not escape. It is the same in JSON and in protobuf.
    needle = max(re.split(r'["\\\x00-\x1f\x7f]', subject), key=len).encode()
    values: dict[str, Any] = {"types": list(types), "subject": subject, "needle": needle}

    while True:
        query = f"""
            SELECT * FROM (
                SELECT *, sum(octet_length(data)) OVER (ORDER BY id ROWS UNBOUNDED PRECEDING) AS total_bytes
                  FROM ({table.rows}) AS work
                 WHERE type = ANY(:types) AND (key = :subject OR position(:needle IN data) > 0)
                       {"AND id > :after" if "after" in values else ""}
                 ORDER BY id LIMIT {PAGE_SIZE}) AS measured
             WHERE total_bytes - octet_length(data) < {MAX_PAGE_BYTES} ORDER BY id
        """  # noqa: S608  (constants)
        statement = text(query).bindparams(
            *text_arrays("types"), bindparam("needle", type_=LargeBinary)
        )

        async with database.read() as connection:
            rows = list(await connection.execute(statement, values))
        for row in rows:
            yield row

        if not rows or (len(rows) < PAGE_SIZE and rows[-1].total_bytes < MAX_PAGE_BYTES):
            return
        values["after"] = rows[-1].id


async def _overwrite(
    database: Database, table: WorkTable, row_id: int, payload_type: type, subject: str
) -> bool:
    """Erase a row under its lock, because another transaction may have changed it. Return False if it is gone."""
    lock = text(f"SELECT * FROM ({table.rows}) AS work WHERE id = :id FOR UPDATE")  # noqa: S608  (a constant)
    async with database.transaction() as connection:
        rows = await connection.execute(lock, {"id": row_id})
        for row in rows:
            erased = _erase(payload_type, row.data, row.key, subject, is_json=table.is_json)
            if erased is not None:
                note = _rewrite_note(payload_type, erased, row.note) if row.note else ""
                values = {"id": row_id, "data": erased, "note": note}
                await connection.execute(text(table.overwrite), values)
    return bool(rows)


def _rewrite_note(payload_type: type, erased: bytes, note: str) -> str:
    """Return a payload's note without what it said about the erased values, such as their time zones."""
    codec = codec_for(payload_type)
    try:
        return codec.write_note(codec.decode(Noted(erased, note)), erased)
    except InvalidRequestError:
        return ""


def _erase(
    payload_type: type, data: bytes, key: str, subject: str, *, is_json: bool
) -> bytes | None:
    """Return a payload without a subject's fields, or None if it has none. The fields of a newer release stay."""
    codec = codec_for(payload_type)
    is_binary = issubclass(payload_type, Message) and not is_json

    try:
        payload = codec.decode(data) if is_binary else msgspec.json.decode(data)
        values = find_values(payload_type, codec.to_json(payload) if is_binary else payload, key)
    except InvalidRequestError, TypeError, msgspec.DecodeError:
        return None  # A malformed message has no fields.

    values = [value for value in values if value.subject == subject]
    if not values:
        return None

    clear_values(payload, values)
    return codec.encode(payload) if is_binary else msgspec.json.encode(payload)
