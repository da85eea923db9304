"""The invariants on the framework's own tables, which exist in every service's database."""

from collections.abc import AsyncIterator

from sqlalchemy import text

from dockyard.audit.databases import Databases
from dockyard.audit.findings import AuditWarning, Checked, Finding, InFlight, Violation, invariant
from dockyard.idempotency.postgres_barrier import may_be_purged_sql

# A saga that has logged nothing for this long is stuck, for example because it keeps retrying one step.
MAX_SAGA_IDLE_SECONDS = 600
# A participant asks the coordinator about an expired hold within a second, and about a prepared transaction after 30.
MAX_UNRESOLVED_SECONDS = 60
# By then, a timer has fired or become a dead letter, even if it has waited for a rollout.
MAX_TIMER_OVERDUE_SECONDS = 900

COUNT_SAGAS = text("SELECT count(*) FROM dockyard.sagas")
# Leaves out the sagas that are rightly idle: one that waits and is not yet due to wake up, and one that is queued
# behind an unfinished saga with the same business key (`one_per_key`).
SELECT_UNFINISHED_SAGAS = text(
    """
    SELECT saga_id, status, parked_reason, should_resume,
           extract(epoch FROM now() - CASE WHEN queued_as IS NOT NULL THEN now() WHEN status = 'waiting' THEN wake_at
                                           ELSE greatest(updated_at, log.at) END) AS idle_seconds
      FROM dockyard.sagas,
           LATERAL (SELECT max(at) AS at FROM dockyard.saga_log WHERE saga_log.saga_id = sagas.saga_id) AS log
     WHERE status <> 'ended' AND (status <> 'waiting' OR wake_at <= now()) AND (queued_as IS NULL OR NOT EXISTS (
           SELECT FROM dockyard.sagas AS first WHERE turn = sagas.turn AND status <> 'ended' AND queued_as IS NULL
              AND NOT starts_with(sagas.saga_id, saga_id || '/')))
    """
)
# For each transaction with several sagas, the calls of each action that the logs show as done, and how many of those
# a completed `undo` step was meant to reverse. It counts, so that it does not rely on how keys are built.
SELECT_LOGGED_CALLS = text(
    """
    WITH entries AS (
        SELECT split_part(saga_id, '/', 1) AS transaction_id, saga_id, outcome, entry, step
          FROM dockyard.sagas JOIN dockyard.saga_versions USING (saga, version, steps_hash)
          JOIN dockyard.saga_log USING (saga_id)
          JOIN jsonb_array_elements(steps) AS step ON step->>'name' = split_part(entry->>'step', ':', 1)
         WHERE split_part(saga_id, '/', 1) IN (SELECT split_part(saga_id, '/', 1) FROM dockyard.sagas
                                                WHERE saga_id LIKE '%/%')
           AND (outcome = 'completed' OR step->>'mode' = 'immediate')
    ), undone AS (
        SELECT entry->>'saga_id' AS saga_id, array_agg(concat_ws(' ', step->>'participant', step->>'action',
                                                                 nullif(step->>'key', ''))) AS names
          FROM entries WHERE step->>'operation' = 'undo' AND outcome = 'completed'
           AND saga_id NOT IN (SELECT saga_id FROM entries WHERE entry->>'type' = 'Skipped') GROUP BY 1
    )
    SELECT transaction_id, step->>'participant' AS participant, step->>'action' AS action, count(*) AS done,
           count(*) FILTER (WHERE names && ARRAY[concat_ws(' ', step->>'participant', step->>'action'),
                            concat_ws(' ', step->>'participant', step->>'action', step->>'key')]) AS undone
      FROM entries LEFT JOIN undone USING (saga_id)
     WHERE entry->>'type' = 'StepDone' AND step->>'operation' = 'do' GROUP BY 1, 2, 3
    """
)
SELECT_RECORDED_CALLS = text(
    """
    SELECT transaction_id, done.action, count(*) AS done, count(undo.result) AS undone
      FROM dockyard.barrier AS done
      LEFT JOIN (SELECT * FROM dockyard.barrier WHERE operation = 'undo') AS undo USING (transaction_id, step)
     WHERE transaction_id = ANY(:ids) AND done.inserted_by = 'do' GROUP BY 1, 2
    """
)
SELECT_PURGED = text(
    f"SELECT id FROM unnest(CAST(:ids AS text[])) AS id WHERE {may_be_purged_sql('id')}"  # noqa: S608
)
SELECT_WAITING_SAGAS = text(
    "SELECT saga_id FROM dockyard.sagas WHERE saga_id = ANY(:ids) AND status = 'waiting'"
)
SELECT_UNSETTLED_CHOREOGRAPHIES = text(
    """
    SELECT transaction_id, status, parked_reason, extract(epoch FROM now() - deadline_at) AS overdue_seconds
      FROM dockyard.tracked_choreographies WHERE status <> 'ended' AND (status <> 'waiting' OR deadline_at <= now())
    """
)
SELECT_HOLDS = text(
    """
    SELECT transaction_id, step, extract(epoch FROM now() - expires_at) AS overdue_seconds
      FROM dockyard.holds WHERE mode = 'reserve'
    """
)
COUNT_EXTERNAL_CALLS = text(
    "SELECT count(*) FROM dockyard.jobs WHERE kind LIKE 'call:%' AND scheduled_at <= now() AND NOT parked"
)
COUNT_WAKES = text("SELECT count(*) FROM dockyard.jobs WHERE kind LIKE 'wake:%' AND NOT parked")
SELECT_PREPARED = text(
    """
    SELECT gid, extract(epoch FROM now() - prepared) AS age_seconds
      FROM pg_prepared_xacts WHERE database = current_database()
    """
)
# A message behind a dead letter is not in flight, because it waits for an operator.
COUNT_WAITING_MESSAGES = text(
    """
    SELECT (SELECT count(*) FROM dockyard.outbox WHERE number IS NULL)
         + (SELECT count(*) FROM dockyard.jobs
             WHERE attributes ? 'stream' AND (kind, key) NOT IN (SELECT kind, key FROM dockyard.jobs WHERE parked))
    """
)
SELECT_DUE_TIMERS = text(
    """
    SELECT split_part(kind, ':', 2) AS command, key, extract(epoch FROM now() - scheduled_at) AS overdue_seconds
      FROM dockyard.jobs
     WHERE (kind LIKE 'timer:%' OR kind LIKE 'schedule:%') AND scheduled_at <= now() AND NOT parked
    """
)
SELECT_PUBLISHED = text("SELECT stream, consumed_up_to, last_number FROM dockyard.outbox_streams")
SELECT_CONSUMED = text("SELECT stream, number FROM dockyard.inbox")
# A projection has stopped if a failed event lies after its checkpoint.
SELECT_RUNNING_PROJECTIONS = text(
    """
    SELECT sequence, publisher FROM dockyard.projections
     WHERE NOT EXISTS (SELECT FROM dockyard.quarantined_streams WHERE projection = name AND from_position > sequence)
    """
)
SELECT_NEWEST_EVENT = text("SELECT coalesce(max(sequence), 0) FROM dockyard.events")
SELECT_UNAPPLIED_EVENTS = text(
    """
    SELECT projection, failed.stream_id, reason, coalesce(event_type, type) AS type, from_position,
           from_position > projections.sequence AS is_stopped
      FROM dockyard.quarantined_streams AS failed LEFT JOIN dockyard.projections ON name = projection
      LEFT JOIN dockyard.events ON events.sequence = from_position
    """
)
SELECT_DEAD_LETTERS = text(
    """
    SELECT kind, coalesce(min(attributes->>'subject'), key) AS subject, count(*) AS blocked,
           (array_agg(error ORDER BY id))[1] AS error
      FROM dockyard.jobs GROUP BY kind, key HAVING bool_or(parked)
    """
)
SELECT_FORCED_ACTIONS = text(
    "SELECT transaction_id, action_type, operator, justification FROM dockyard.operator_actions"
    " WHERE forced AND NOT rejected"
)


@invariant
async def sagas_finish(db: Databases) -> AsyncIterator[Finding]:
    """Check that every saga has ended, is making progress, is waiting, or is parked for an operator."""
    for service, session in db.items():
        for saga in await session.execute(SELECT_UNFINISHED_SAGAS):
            if saga.status == "parked":
                yield AuditWarning("parked", (saga.saga_id,), f"{service}: {saga.parked_reason}")
                yield InFlight(f"sagas in {service}", 1 if saga.should_resume else 0)
            elif saga.idle_seconds > MAX_SAGA_IDLE_SECONDS:
                yield Violation(
                    saga.saga_id, f"{saga.status} in {service}, idle for {saga.idle_seconds:.0f} s"
                )
            else:
                yield InFlight(f"sagas in {service}", 1)

    counts = [await session.scalar(COUNT_SAGAS) for session in db.values()]
    yield Checked({"sagas": sum(counts)})


@invariant
async def steps_belong_to_one_saga(db: Databases) -> AsyncIterator[Finding]:
    """Check that the sagas of one transaction share no effect, and that an `undo` has left out no step or item."""
    logged = [row for session in db.values() for row in await session.execute(SELECT_LOGGED_CALLS)]

    for service, session in db.items():
        calls = [row for row in logged if row.participant == service]
        ids = {"ids": [row.transaction_id for row in calls]}
        purged = set(await session.scalars(SELECT_PURGED, ids))
        records = await session.execute(SELECT_RECORDED_CALLS, ids)
        recorded = {(row.transaction_id, row.action): (row.done, row.undone) for row in records}

        for row in calls:
            done, undone = recorded.get((row.transaction_id, row.action), (0, 0))
            if row.transaction_id not in purged and (done < row.done or undone < row.undone):
                claim = f"the sagas have done {row.action} {row.done} times and undone it {row.undone} times"
                yield Violation(
                    row.transaction_id, f"{claim}, but {service} has recorded {done} and {undone}"
                )


@invariant
async def choreographies_finish(db: Databases) -> AsyncIterator[Finding]:
    """Check that every tracked choreography has ended, is within its deadline, or is parked for an operator."""
    for service, session in db.items():
        for row in await session.execute(SELECT_UNSETTLED_CHOREOGRAPHIES):
            if row.status == "parked":
                yield AuditWarning(
                    "parked", (row.transaction_id,), f"{service}: {row.parked_reason}"
                )
            elif row.overdue_seconds > MAX_UNRESOLVED_SECONDS:
                message = (
                    f"{row.status} in {service}, {row.overdue_seconds:.0f} s after its deadline"
                )
                yield Violation(row.transaction_id, message)
            else:
                yield InFlight(f"choreographies in {service}", 1)


@invariant
async def holds_are_resolved(db: Databases) -> AsyncIterator[Finding]:
    """Check that every TCC hold is confirmed or cancelled soon after it expires."""
    for service, session in db.items():
        result = await session.execute(SELECT_HOLDS)
        holds = result.all()

        ids = {"ids": [hold.transaction_id for hold in holds]}
        waiting: set[str] = set()
        for other in db.values():
            waiting.update(await other.scalars(SELECT_WAITING_SAGAS, ids))

        for hold in holds:
            if hold.overdue_seconds > MAX_UNRESOLVED_SECONDS:
                message = f"{hold.step} is still held in {service}, {hold.overdue_seconds:.0f} s after it expired"
                yield Violation(hold.transaction_id, message)
            elif hold.transaction_id not in waiting:
                yield InFlight(f"holds in {service}", 1)


@invariant
async def prepared_transactions_are_resolved(db: Databases) -> AsyncIterator[Finding]:
    """Check that no prepared transaction keeps its locks for long."""
    for service, session in db.items():
        for prepared in await session.execute(SELECT_PREPARED):
            if prepared.age_seconds > MAX_UNRESOLVED_SECONDS:
                yield Violation(
                    prepared.gid, f"prepared in {service} for {prepared.age_seconds:.0f} s"
                )
            else:
                yield InFlight(f"prepared transactions in {service}", 1)


@invariant
async def external_calls_finish(db: Databases) -> AsyncIterator[Finding]:
    """Wait until every call to an external system has a result, is parked, or is pending until its next poll."""
    for service, session in db.items():
        calls = await session.scalar(COUNT_EXTERNAL_CALLS)
        yield InFlight(f"external calls in {service}", calls)

        wakes = await session.scalar(COUNT_WAKES)
        yield InFlight(f"results of pending actions in {service}", wakes)


@invariant
async def messages_are_consumed(db: Databases) -> AsyncIterator[Finding]:
    """Wait until every message is published, and handled by each subscriber that has ever run."""
    published = {
        row.stream: row
        for session in db.values()
        for row in await session.execute(SELECT_PUBLISHED)
    }

    for service, session in db.items():
        unread = 0
        for stream, number in await session.execute(SELECT_CONSUMED):
            if stream in published:
                # A subscriber that was removed from its topic keeps its offsets, but the
                # publisher purges past them.
                offset = max(number, published[stream].consumed_up_to)
                unread += max(0, published[stream].last_number - offset)

        waiting = await session.scalar(COUNT_WAITING_MESSAGES)
        yield InFlight(f"messages in {service}", unread + waiting)


@invariant
async def timers_fire(db: Databases) -> AsyncIterator[Finding]:
    """Check that every timer that is due takes effect or becomes a dead letter."""
    for service, session in db.items():
        for timer in await session.execute(SELECT_DUE_TIMERS):
            if timer.overdue_seconds > MAX_TIMER_OVERDUE_SECONDS:
                yield Violation(
                    timer.key,
                    f"{timer.command} in {service} was due {timer.overdue_seconds:.0f} s ago",
                )
            else:
                yield InFlight(f"timers in {service}", 1)


@invariant
async def projections_are_current(db: Databases) -> AsyncIterator[Finding]:
    """Wait until every projection has reached the newest event, and warn about the events that one cannot apply."""
    newest = {service: await session.scalar(SELECT_NEWEST_EVENT) for service, session in db.items()}

    for service, session in db.items():
        for position, publisher in await session.execute(SELECT_RUNNING_PROJECTIONS):
            # A reader that is ahead of its publisher has yet to notice a restore.
            target = newest.get(publisher or service, position)
            is_lagging = position != target if publisher else position < target
            yield InFlight(f"lagging projections in {service}", int(is_lagging))

        for row in await session.execute(SELECT_UNAPPLIED_EVENTS):
            if row.is_stopped:
                place = f" at {row.type}, position {row.from_position}" if row.type else ""
                message = f"{row.projection} has stopped{place}: {row.reason}"
                yield AuditWarning("stopped-projection", (row.stream_id,), f"{service}: {message}")
            else:
                message = f"not applied to {row.projection}: {row.reason}"
                yield AuditWarning("quarantined", (row.stream_id,), f"{service}: {message}")


@invariant
async def operator_warnings(db: Databases) -> AsyncIterator[Finding]:
    """Warn about dead letters and about actions that an operator has forced, since both may explain violations."""
    counts = {"dead_letters": 0, "forced_actions": 0}
    for service, session in db.items():
        for key in await session.execute(SELECT_DEAD_LETTERS):
            counts["dead_letters"] += key.blocked
            message = f"{service}: {key.blocked} blocked in {key.kind}: {key.error}"
            yield AuditWarning("dead-letters", (key.subject,), message)

        for action in await session.execute(SELECT_FORCED_ACTIONS):
            counts["forced_actions"] += 1
            message = (
                f"{action.operator} forced `{action.action_type}` against the services' records"
            )
            yield AuditWarning(
                "forced-action", (action.transaction_id,), f"{message}: {action.justification}"
            )

    yield Checked(counts)


BUILTIN_INVARIANTS = (
    sagas_finish,
    steps_belong_to_one_saga,
    choreographies_finish,
    holds_are_resolved,
    prepared_transactions_are_resolved,
    external_calls_finish,
    messages_are_consumed,
    timers_fire,
    projections_are_current,
    operator_warnings,
)
