"""The record of the events that projections cannot apply, in the table `quarantined_streams`.

A row names a stream's first event that is not applied. If that event lies after the checkpoint, the projection has
stopped at it. Otherwise the projection has gone on, and the stream is quarantined. So a release that turns `quarantine`
on or off understands the rows of the release before.
"""

from dataclasses import dataclass

from dockyard.db.connection import Connection
from dockyard.eventsourcing.checkpoint import LIVE_PREFIX, with_prefix

# In these statements, `{prefix}` selects the live table, or a rebuild's copy of it.
RECORD_FAILURE = """
    INSERT INTO {prefix}quarantined_streams AS earlier (projection, stream_id, reason, from_position, retry_at)
    VALUES (:name, :stream_id, :reason, :from_position, now() + make_interval(secs => :delay_seconds))
    ON CONFLICT (projection, stream_id) DO UPDATE
       SET reason = excluded.reason, attempts = earlier.attempts + 1, retry_at = excluded.retry_at,
           from_position = excluded.from_position
"""
SELECT_FIRST_FAILURE = """
    SELECT from_position, coalesce(type, ''), failed.stream_id, reason, attempts, retry_at <= now()
      FROM {prefix}quarantined_streams AS failed LEFT JOIN dockyard.events ON sequence = from_position
     WHERE projection = :name ORDER BY from_position LIMIT 1
"""
SELECT_DUE_STREAMS = """
    SELECT stream_id, from_position, attempts FROM {prefix}quarantined_streams
     WHERE projection = :name AND from_position <= :position AND retry_at <= now() ORDER BY retry_at LIMIT :limit
"""
MARK_ALL_DUE = "UPDATE {prefix}quarantined_streams SET retry_at = now() WHERE projection = :name"
DELETE_FAILURE = (
    "DELETE FROM {prefix}quarantined_streams WHERE projection = :name AND stream_id = :stream_id"
)


@dataclass(frozen=True, slots=True)
class UnappliedEvent:
    """An event that a projection has failed to apply, with its latest error. `is_due` refers to its next retry."""

    position: int
    type: str
    aggregate_id: str
    error: str
    attempts: int
    is_due: bool


async def find_first_failure(
    connection: Connection, name: str, prefix: str = LIVE_PREFIX
) -> UnappliedEvent | None:
    """Return the earliest event that a projection has failed to apply, if there is one."""
    rows = await connection.execute(with_prefix(SELECT_FIRST_FAILURE, prefix), {"name": name})
    row = rows.one_or_none()
    return None if row is None else UnappliedEvent(*row)
