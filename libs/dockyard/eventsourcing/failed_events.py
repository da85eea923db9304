"""The record of the events that projections cannot apply, in the table `quarantined_streams`.

A row names a stream's first event that is not applied. If that event lies after the checkpoint, the projection has
stopped at it. Otherwise the projection has gone on, and the stream is quarantined. So a release that turns `quarantine`
on or off understands the rows of the release before.
"""

from dataclasses import dataclass

from dockyard.db.connection import Connection
from dockyard.eventsourcing.checkpoint import LIVE_PREFIX, Checkpoint, with_prefix

# How long a stop that the publisher has caused keeps its reason.
REASON_REFRESH_SECONDS = 10.0

# In these statements, `{prefix}` selects the live table, or a rebuild's copy of it.
RECORD_FAILURE = """
    INSERT INTO {prefix}quarantined_streams AS earlier
           (projection, stream_id, event_type, reason, from_position, retry_at)
    VALUES (:name, :stream_id, :event_type, :reason, :from_position, now() + make_interval(secs => :delay_seconds))
    ON CONFLICT (projection, stream_id) DO UPDATE
       SET reason = excluded.reason, attempts = earlier.attempts + 1, retry_at = excluded.retry_at,
           from_position = excluded.from_position, event_type = excluded.event_type
"""
# Only a projection of another service's history records `event_type`.
SELECT_FIRST_FAILURE = """
    SELECT from_position, coalesce(event_type, type, ''), failed.stream_id, reason, attempts, retry_at <= now()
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
DELETE_OTHER_FAILURES = (
    "DELETE FROM {prefix}quarantined_streams WHERE projection = :name AND stream_id <> :stream_id"
)


@dataclass(frozen=True, slots=True)
class UnappliedEvent:
    """An event that a projection has failed to apply, with its latest error. `is_due` refers to its next retry.

    `type` is empty if the publisher of a history has not delivered the event.
    """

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


async def replace_failures(
    connection: Connection, checkpoint: Checkpoint, stream_id: str, position: int, reason: str
) -> None:
    """Record that a projection has stopped because its publisher cannot deliver the event at a position."""
    stream = {"name": checkpoint.name, "stream_id": stream_id}
    await connection.execute(with_prefix(DELETE_OTHER_FAILURES, checkpoint.prefix), stream)

    failure = {
        "event_type": "",
        "reason": reason,
        "from_position": position,
        "delay_seconds": REASON_REFRESH_SECONDS,
    }
    await connection.execute(with_prefix(RECORD_FAILURE, checkpoint.prefix), stream | failure)
