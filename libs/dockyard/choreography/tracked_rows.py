"""The statements that change tracked choreographies. Deadlines use the database's clock, so all replicas agree."""

from collections.abc import AsyncGenerator

from sqlalchemy import Double, bindparam, text

from dockyard.context.framework_context import FrameworkContext
from dockyard.db.backlog_monitor import BacklogMonitor
from dockyard.db.batch_sql import text_arrays, text_with_hidden_arrays, timestamp_arrays
from dockyard.db.connection import Connection, Row
from dockyard.db.purge import MAX_BATCH_SIZE, SECONDS_PER_DAY, PurgeTask
from dockyard.idempotency.key_purge import start_purge

RUNNING = "running"
WAITING = "waiting"
ABORTED = "aborted"
PARKED = "parked"
ENDED = "ended"

_SECONDS = bindparam("seconds", type_=Double)
_UNDO_SECONDS = bindparam("undo_seconds", type_=Double)

START = text_with_hidden_arrays(
    """
    INSERT INTO dockyard.tracked_choreographies
           (transaction_id, kind, traceparent, started_at, last_progress_at, deadline_at)
    SELECT id, :kind, traceparent, started_at, statement_timestamp(),
           statement_timestamp() + make_interval(secs => :seconds)
      FROM unnest(:ids, :traceparents, :times) AS new (id, traceparent, started_at)
     WHERE NOT EXISTS (SELECT FROM dockyard.sagas WHERE saga_id = id AND saga_id = ANY(:ids))
    ON CONFLICT DO NOTHING
    RETURNING transaction_id, traceparent, deadline_at
    """,
    _SECONDS,
    *text_arrays("ids", "traceparents"),
    *timestamp_arrays("times"),
)

LOCK = text(
    """
    SELECT *, deadline_at <= statement_timestamp() AS is_overdue FROM dockyard.tracked_choreographies
     WHERE transaction_id = :id AND kind = :kind FOR UPDATE
    """
)

# Logs one event for each choreography. The event restarts the deadline, unless a wait continues, and resumes a parked
# choreography. The join drops the events of unknown or purged ones.
RECORD = text_with_hidden_arrays(
    """
    WITH locked AS (
        SELECT transaction_id, traceparent, event, detail, failure_code, status AS old_status,
               CASE WHEN status = 'ended' OR (status = 'waiting' AND event <> ALL(wait_ended_by)) THEN status
                    WHEN failure_code <> '' THEN 'aborted' ELSE 'running' END AS status
          FROM dockyard.tracked_choreographies
          JOIN unnest(:ids, :events, :details) AS new (transaction_id, event, detail) USING (transaction_id)
         WHERE transaction_id = ANY(:ids) AND kind = :kind ORDER BY transaction_id FOR UPDATE OF tracked_choreographies
    ), logged AS (
        INSERT INTO dockyard.choreography_events (transaction_id, at, event, detail)
        SELECT transaction_id, statement_timestamp(), event, detail FROM locked
    ), progressed AS (
        UPDATE dockyard.tracked_choreographies AS tracked
           SET status = locked.status, parked_reason = '', last_event = event, last_progress_at = statement_timestamp(),
               deadline_at = statement_timestamp()
                   + make_interval(secs => CASE locked.status WHEN 'running' THEN :seconds ELSE :undo_seconds END)
          FROM locked
         WHERE tracked.transaction_id = locked.transaction_id AND tracked.transaction_id = ANY(:ids)
           AND locked.status IN ('running', 'aborted')
        RETURNING tracked.transaction_id, deadline_at
    )
    SELECT transaction_id, traceparent, status, old_status, failure_code, deadline_at
      FROM locked LEFT JOIN progressed USING (transaction_id)
    """,
    _SECONDS,
    _UNDO_SECONDS,
    *text_arrays("ids", "events", "details"),
)

COUNT_EVENTS = text(
    "SELECT count(*) FROM dockyard.choreography_events WHERE transaction_id = :id AND event = ANY(:events)"
).bindparams(*text_arrays("events"))
WAIT = text(
    """
    UPDATE dockyard.tracked_choreographies
       SET status = 'waiting', waits_for = :waits_for, wait_ended_by = :ended_by, deadline_at = :deadline_at,
           last_progress_at = statement_timestamp()
     WHERE transaction_id = :id
    RETURNING transaction_id, traceparent, deadline_at
    """
).bindparams(*text_arrays("ended_by"))

ABORT = text(
    """
    UPDATE dockyard.tracked_choreographies
       SET status = 'aborted', parked_reason = '', last_event = :event, last_progress_at = statement_timestamp(),
           failure_code = coalesce(nullif(failure_code, ''), :code),
           aborted_at = coalesce(aborted_at, statement_timestamp()),
           deadline_at = statement_timestamp() + make_interval(secs => :undo_seconds)
     WHERE transaction_id = :id AND status <> 'ended'
    RETURNING transaction_id, traceparent, deadline_at
    """
).bindparams(_UNDO_SECONDS)

PARK = text(
    """
    WITH logged AS (
        INSERT INTO dockyard.choreography_events (transaction_id, at, event, detail)
        VALUES (:id, statement_timestamp(), 'Parked', :reason))
    UPDATE dockyard.tracked_choreographies
       SET status = 'parked', parked_reason = :reason, last_progress_at = statement_timestamp()
     WHERE transaction_id = :id
    """
)

END = text(
    """
    UPDATE dockyard.tracked_choreographies
       SET status = 'ended', parked_reason = '', last_progress_at = statement_timestamp(), failure_code = code,
           outcome = CASE code WHEN '' THEN 'completed' ELSE 'compensated' END
      FROM unnest(:ids, :codes) AS ended (id, code)
     WHERE transaction_id = id AND transaction_id = ANY(:ids) AND kind = :kind AND status <> 'ended'
    """
).bindparams(*text_arrays("ids", "codes"))

# Lag is measured from the earliest deadline, at which the choreography should have been aborted or parked.
CHOREOGRAPHY_BACKLOG = text(
    """
    SELECT 'choreographies', coalesce(extract(epoch FROM now() - min(deadline_at)), 0)::float8, count(*),
           (SELECT count(*) FROM dockyard.tracked_choreographies WHERE status = 'parked')
      FROM dockyard.tracked_choreographies WHERE status IN ('running', 'aborted')
    """
)
PURGE = text(
    """
    WITH old AS (
        SELECT transaction_id FROM dockyard.tracked_choreographies
         WHERE status = 'ended' AND last_progress_at < now() - make_interval(secs => :seconds)
         ORDER BY last_progress_at LIMIT :limit FOR UPDATE SKIP LOCKED
    ), deleted_events AS (
        DELETE FROM dockyard.choreography_events WHERE transaction_id = ANY(ARRAY(TABLE old))
    )
    DELETE FROM dockyard.tracked_choreographies WHERE transaction_id = ANY(ARRAY(TABLE old))
    """
)


async def lock(connection: Connection, kind: str, transaction_id: str) -> Row | None:
    """Lock a choreography, and return its row if it exists."""
    rows = await connection.execute(LOCK, {"id": transaction_id, "kind": kind})
    return next(iter(rows), None)


def start_maintenance(context: FrameworkContext) -> PurgeTask:
    """Start the backlog metrics and the purge of ended choreographies, and return the latter."""
    seconds = context.settings.transaction_history_retention_days * SECONDS_PER_DAY
    values = {"seconds": seconds, "limit": MAX_BATCH_SIZE}

    async def steps() -> AsyncGenerator[int]:
        count = MAX_BATCH_SIZE
        while count == MAX_BATCH_SIZE:
            async with context.database.transaction() as connection:
                count = await connection.count(PURGE, values)
            yield count

    monitor = BacklogMonitor(context.database, [CHOREOGRAPHY_BACKLOG], context.clock)
    context.add_poller(monitor.run)
    return start_purge(context, "choreographies", steps)
