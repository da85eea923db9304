"""The `jobs` table: how a transaction adds, replaces, cancels and finishes jobs.

The jobs of one kind and key run in order. Only the first has a due time, so a claim never reads those behind it. A
worker's claim increments `attempt`, and the worker's later writes require that number, which fences a late worker.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Any

import msgspec
from opentelemetry.trace import Span
from sqlalchemy import text

from dockyard.context.unit_of_work import UnitOfWork
from dockyard.db.batch_sql import (
    bigint_arrays,
    bytea_arrays,
    double_arrays,
    integer_arrays,
    text_arrays,
    timestamp_arrays,
)
from dockyard.db.connection import Connection
from dockyard.payloads import to_safe_text

MAX_ERROR_LENGTH = 1000
# The advisory lock that a job's transaction holds: a 16-bit tag, followed by the job's id.
RUNNING_LOCK_SQL = "(17495::bigint << 48) + id"
# True for the jobs with the given ids whose attempts are still the given ones.
IS_CURRENT_SQL = "id = ANY(:ids) AND (id, attempt) IN (SELECT * FROM unnest(:ids, :attempts))"
IDENTITY_PARAMETERS = (*bigint_arrays("ids"), *integer_arrays("attempts"))
# The assignments that give a job a fresh start, and fence an attempt that is running.
RESTART_SQL = "attempt = attempt + 1, open_attempts = 0, parked = false, error = '', failures = 0, failing_since = NULL"

# Serialises the additions to a key with the removal of its first job, so that a key always has one job that is due.
LOCK_KEYS = text(
    """
    SELECT pg_advisory_xact_lock(hashtext(:kind), hash)
      FROM (SELECT DISTINCT hashtext(key) AS hash FROM unnest(:keys) AS key ORDER BY hash) AS sorted
    """
).bindparams(*text_arrays("keys"))
APPEND = text(
    """
    INSERT INTO dockyard.jobs (kind, key, data, note, attributes, traceparent, error, parked, open_attempts, due_at)
    SELECT CAST(:kind AS text), key, data, nullif(note, ''), attributes::jsonb, traceparent, :error, :parked,
           :interruptions,
           CASE WHEN row_number() OVER (PARTITION BY key ORDER BY place) = 1
                 AND NOT EXISTS (SELECT FROM dockyard.jobs WHERE (kind, key) = (:kind, new.key) AND due_at IS NOT NULL)
                THEN now() END
      FROM unnest(:keys, :data, :notes, :attributes, :traceparents) WITH ORDINALITY
           AS new (key, data, note, attributes, traceparent, place)
     ORDER BY place
    """
).bindparams(*text_arrays("keys", "notes", "attributes", "traceparents"), *bytea_arrays("data"))
SELECT_USED_KEYS = text(
    "SELECT key FROM dockyard.jobs WHERE kind = :kind AND key = ANY(:keys) AND due_at IS NOT NULL"
).bindparams(*text_arrays("keys"))
# Unlike a row lock, this does not make a cancellation wait for the handler.
BEGIN = text(
    f"SELECT pg_advisory_xact_lock({RUNNING_LOCK_SQL}) FROM dockyard.jobs WHERE {IS_CURRENT_SQL}"  # noqa: S608
).bindparams(*IDENTITY_PARAMETERS)
LOCK_CURRENT = text(f"SELECT FROM dockyard.jobs WHERE {IS_CURRENT_SQL} FOR UPDATE").bindparams(
    *IDENTITY_PARAMETERS
)
DELETE_CURRENT = text(f"DELETE FROM dockyard.jobs WHERE {IS_CURRENT_SQL}").bindparams(  # noqa: S608
    *IDENTITY_PARAMETERS
)
# With an equality, the planner may walk the primary key past all jobs of another key. Without the id, the search would
# pass all the finished jobs of its key, whose index entries stay while another transaction has an old snapshot.
PROMOTE = text(
    """
    UPDATE dockyard.jobs SET due_at = now()
     WHERE due_at IS NULL AND id = ANY(ARRAY(
           SELECT (SELECT CASE WHEN (kind, key) = (:kind, ended.key) THEN id END FROM dockyard.jobs
                    WHERE (kind, key, id) >= (:kind, ended.key, ended.min_id) ORDER BY kind, key, id LIMIT 1)
             FROM unnest(:keys, :min_ids) AS ended (key, min_id)))
    """
).bindparams(*text_arrays("keys"), *bigint_arrays("min_ids"))
# A replacement updates its predecessor's row, so a cancellation that waits for that row's lock deletes the replacement.
# The delay is in seconds, because an interval's day has 23 or 25 hours when the session's time zone changes its offset.
REPLACE = text(
    """
    WITH changes AS (
        SELECT *, greatest(at, statement_timestamp() + make_interval(secs => seconds), statement_timestamp()) AS due_at
          FROM unnest(:kinds, :keys, :data, :notes, :times, :seconds, :traceparents)
               AS change (kind, key, data, note, at, seconds, traceparent)
    ), cancelled AS (
        DELETE FROM dockyard.jobs USING changes
         WHERE (jobs.kind, jobs.key) = (changes.kind, changes.key) AND changes.data IS NULL
    )
    INSERT INTO dockyard.jobs (kind, key, scheduled_at, due_at, data, note, traceparent)
    SELECT kind, key, due_at, due_at, data, nullif(note, ''), traceparent FROM changes
     WHERE data IS NOT NULL ORDER BY kind, key
    ON CONFLICT (kind, key) WHERE due_at IS NOT NULL DO UPDATE
       SET id = excluded.id, scheduled_at = excluded.due_at, due_at = excluded.due_at, data = excluded.data,
           note = excluded.note, traceparent = excluded.traceparent, open_attempts = 0, failures = 0,
           failing_since = NULL, error = '', parked = false, added_at = excluded.added_at
    """
).bindparams(
    *text_arrays("kinds", "keys", "notes", "traceparents"),
    *bytea_arrays("data"),
    *timestamp_arrays("times"),
    *double_arrays("seconds"),
)


class JobSupersededError(Exception):
    """An error that rolls back the handler of a job that was replaced, cancelled or claimed again."""


@dataclass(frozen=True, slots=True)
class NewJob:
    """A job to append to the queue of its key. `attributes` describe `data`, and contain no personal data."""

    key: str
    data: bytes
    attributes: Mapping[str, Any] = field(default_factory=dict)
    traceparent: str = ""
    note: str = ""


@dataclass(slots=True)
class Job:
    """A job that this replica has claimed.

    Attributes:
        level: The level of suspicion, which rises with each attempt in a row that began and never ended.
        failures: The failed attempts that have counted.
        failing_seconds: The time since the first failed attempt.
        age_seconds: The time from the job's creation to this claim.
        note: What `data` has lost, or "". See `dockyard.payload_notes`.
        claimed_at: A monotonic time before the claim, from which its lease can be measured.
        span: The span of this attempt, if its kind makes one. The attempt's failure is logged in it.
    """

    id: int
    attempt: int
    kind: str
    key: str
    data: bytes = field(repr=False)
    traceparent: str
    level: int
    failures: int
    failing_seconds: float
    age_seconds: float
    note: str = field(default="", repr=False)
    attributes: Mapping[str, Any] = field(kw_only=True)
    claimed_at: float = field(kw_only=True)
    span: Span | None = field(default=None, kw_only=True, compare=False, repr=False)


@dataclass(frozen=True, slots=True)
class JobReplacement:
    """A job that replaces the only job of its key. Without `data`, it only deletes that job.

    Attributes:
        finishes: The job of this key that the transaction runs. If it is superseded, the transaction fails.
    """

    kind: str
    key: str
    data: bytes | None = None
    at: datetime | None = None
    after: timedelta | None = None
    traceparent: str = ""
    finishes: Job | None = None
    note: str = ""


def replace_job(unit: UnitOfWork, replacement: JobReplacement) -> None:
    """Buffer a replacement. It follows the unit's other writes, so that all transactions lock jobs after other rows."""
    unit.defer(_write_last, replacement)


async def append_jobs(
    connection: Connection,
    kind: str,
    jobs: Sequence[NewJob],
    error: str = "",
    *,
    parked: bool = False,
    interruptions: int = 0,
) -> None:
    """Add jobs behind those of their keys, which stay locked until the commit. So call this late in a transaction."""
    if not jobs:
        return

    keys = {"kind": kind, "keys": [job.key for job in jobs]}
    values = {
        "data": [job.data for job in jobs],
        "notes": [job.note for job in jobs],
        "attributes": [msgspec.json.encode(job.attributes).decode() for job in jobs],
        "traceparents": [job.traceparent for job in jobs],
        "error": to_safe_text(error, MAX_ERROR_LENGTH),
        "parked": parked,
        "interruptions": interruptions,
    }

    await connection.execute(LOCK_KEYS, keys)
    await connection.execute(APPEND, keys | values)


async def find_used_keys(connection: Connection, kind: str, keys: Collection[str]) -> set[str]:
    """Return those of the keys that have a job."""
    rows = await connection.execute(SELECT_USED_KEYS, {"kind": kind, "keys": sorted(keys)})
    return set(rows.column())


async def begin_jobs(connection: Connection, jobs: Sequence[Job]) -> None:
    """Keep other replicas from claiming jobs until this transaction ends. Raises `JobSupersededError`."""
    current = await connection.execute(BEGIN, identify(jobs))
    if len(current) < len(jobs):
        raise JobSupersededError


async def finish_jobs(connection: Connection, jobs: Sequence[Job]) -> bool:
    """Delete jobs of one kind, and make their successors due. Return False if any of them was superseded."""
    kind = jobs[0].kind
    keys = [job.key for job in jobs]

    count = await connection.count(DELETE_CURRENT, identify(jobs))
    await promote_successors(connection, kind, keys, min_ids=[job.id for job in jobs])
    return count == len(jobs)


async def promote_successors(
    connection: Connection, kind: str, keys: Sequence[str], *, min_ids: Sequence[int] = ()
) -> None:
    """Make the first job of each key due, after this transaction has deleted its predecessor.

    `min_ids` may have, for each key, the id of a job that has been its first.
    """
    values = {"kind": kind, "keys": keys}
    await connection.execute(LOCK_KEYS, values)
    await connection.execute(PROMOTE, {**values, "min_ids": min_ids or [0] * len(keys)})


def identify(jobs: Sequence[Job]) -> dict[str, list[int]]:
    """Return the parameters of `IS_CURRENT_SQL`."""
    return {"ids": [job.id for job in jobs], "attempts": [job.attempt for job in jobs]}


async def _write_last(unit: UnitOfWork, replacements: list[JobReplacement]) -> None:
    for replacement in replacements:
        unit.defer(_write, replacement)


async def _write(unit: UnitOfWork, replacements: list[JobReplacement]) -> None:
    finished = [item.finishes for item in replacements if item.finishes]
    if finished:
        current = await unit.connection.execute(LOCK_CURRENT, identify(finished))
        if len(current) < len(finished):
            raise JobSupersededError

    latest = {(item.kind, item.key): item for item in replacements}.values()
    values = {
        "kinds": [item.kind for item in latest],
        "keys": [item.key for item in latest],
        "data": [item.data for item in latest],
        "notes": [item.note for item in latest],
        "times": [item.at for item in latest],
        "seconds": [item.after.total_seconds() if item.after else 0.0 for item in latest],
        "traceparents": [item.traceparent for item in latest],
    }
    await unit.connection.execute(REPLACE, values)
