"""The `external_calls` table: the commands of external actions that have begun and have no result yet.

A row holds everything that is needed to finish its command after a crash, and is deleted when the result is stored. So
is its job. The idempotency record of a step's action serves as the lock of that step.
"""

import math
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from msgspec.structs import replace
from opentelemetry.trace import get_current_span
from sqlalchemy import text

from dockyard.db.batch_sql import (
    boolean_arrays,
    bytea_arrays,
    double_arrays,
    integer_arrays,
    text_arrays,
    text_with_hidden_arrays,
)
from dockyard.db.connection import Connection, Rows
from dockyard.errors import NotRepeatableError
from dockyard.execution_mode import ExecutionMode
from dockyard.idempotency.barrier import BarrierKey, Operation
from dockyard.idempotency.fingerprints import Fingerprint
from dockyard.idempotency.results import NO_EFFECT, PendingAnswer, StoredResult
from dockyard.jobs.table import RESTART_SQL
from dockyard.participant.action import Action
from dockyard.participant.action_command import ActionCommand
from dockyard.participant.external.failures import NotProcessedError
from dockyard.participant.external.plan import ActionStatus, CallKind, StepState
from dockyard.participant.holds import step_columns
from dockyard.payload_notes import Payload, split_note, with_note
from dockyard.payloads import describe_exception, describe_message
from dockyard.resilience.failure_classification import requested_wait_seconds
from dockyard.telemetry.logs import get_logger
from dockyard.telemetry.tracing import format_traceparent

log = get_logger(__name__)

KIND_PREFIX = "call:"

_WRITTEN = """
    transaction_id, step, operation, mode, coordinator, hold_timeout_ms, fingerprint, kind, argument, note, attempted
"""
_WRITTEN_ARRAYS = """
    :transaction_ids, :steps, :operations, :modes, :coordinators, :timeouts_ms, :fingerprints, :kinds, :arguments,
    :notes, :attempted
"""
_WRITTEN_PARAMETERS = (
    *text_arrays(
        "transaction_ids",
        "steps",
        "operations",
        "modes",
        "coordinators",
        "kinds",
        "notes",
        "actions",
        "traceparents",
    ),
    *bytea_arrays("fingerprints", "arguments"),
    *integer_arrays("timeouts_ms"),
    *boolean_arrays("attempted"),
)
COLUMNS = f"""
    {_WRITTEN}, refreshes, pending_until IS NOT NULL, coalesce(pending_until <= now(), false),
    coalesce((SELECT parked FROM dockyard.jobs WHERE id = job_id), false), restarts,
    CASE open_attempts WHEN 0 THEN 'infinity' ELSE extract(epoch FROM now() - attempted_at)::float8 END,
    coalesce(extract(epoch FROM now() - first_attempted_at)::float8, '-infinity'), reference,
    coalesce(extract(epoch FROM throttled_until - now())::float8, 0),
    coalesce(extract(epoch FROM now() - failed_at)::float8, 0), attempts_in_doubt > 0,
    coordinator <> '' AND NOT EXISTS (
        SELECT FROM dockyard.barrier
         WHERE (transaction_id, step) = (external_calls.transaction_id, external_calls.step) AND is_choreographed)
"""  # noqa: S608  # Only a constant is interpolated.
# Restarts the jobs of the commands that wait for another call of the given steps.
_RELEASE = f"""
    UPDATE dockyard.jobs SET {RESTART_SQL}, scheduled_at = now(), due_at = now() WHERE id = ANY(ARRAY(
        SELECT waiting.job_id FROM {{steps}}, LATERAL (
            SELECT job_id FROM dockyard.external_calls
             WHERE (transaction_id, step) = (ended.transaction_id, ended.step) AND kind IS NULL OFFSET 0) AS waiting))
"""  # noqa: S608  # Only a constant is interpolated.
# The first condition is redundant. Without it, a table whose statistics say that it is empty may be read in full.
_IN_STEPS = """
    transaction_id = ANY(:transaction_ids)
    AND (transaction_id, step) IN (SELECT * FROM unnest(:transaction_ids, :steps))
"""

LOCK_STEPS = text_with_hidden_arrays(
    f"""
    SELECT FROM dockyard.barrier WHERE {_IN_STEPS} AND operation = 'do' ORDER BY transaction_id, step FOR UPDATE
    """,  # Only constants are interpolated.
    *text_arrays("transaction_ids", "steps"),
)
# Locks the steps that have unfinished calls. Locking the calls too omits those that the step's last owner has deleted.
LOCK_UNFINISHED = text(
    f"""
    SELECT transaction_id, step, calls.operation, pending_since, pending_message
      FROM dockyard.barrier JOIN dockyard.external_calls AS calls USING (transaction_id, step)
     WHERE {_IN_STEPS} AND barrier.operation = 'do' ORDER BY transaction_id, step FOR UPDATE OF barrier, calls
    """  # noqa: S608  # Only constants are interpolated.
).bindparams(*text_arrays("transaction_ids", "steps"))
# Omits the row with which a compensation blocks an action that never ran.
SELECT_RECORDS = text_with_hidden_arrays(
    f"""
    SELECT transaction_id, step, operation, result,
           EXISTS (SELECT FROM dockyard.holds WHERE (transaction_id, step) = (barrier.transaction_id, barrier.step))
      FROM dockyard.barrier WHERE {_IN_STEPS} AND inserted_by = operation
    """,  # noqa: S608  # Only constants are interpolated.
    *text_arrays("transaction_ids", "steps"),
)
SELECT_CALLS = text_with_hidden_arrays(
    f"SELECT {COLUMNS} FROM dockyard.external_calls WHERE {_IN_STEPS}",  # noqa: S608
    *text_arrays("transaction_ids", "steps"),
)
# Open attempts that are older than `:attempt_seconds` have crashed, and are no longer counted.
UPSERT_CALLS = text_with_hidden_arrays(
    f"""
    WITH new AS (
        SELECT * FROM unnest({_WRITTEN_ARRAYS}, :actions, :traceparents, :new_attempts, :key_ages)
                   AS new ({_WRITTEN}, action, traceparent, new_attempts, key_age)
    ), written AS (
        INSERT INTO dockyard.external_calls ({_WRITTEN}, action, open_attempts, attempts_in_doubt, first_attempted_at)
        SELECT {_WRITTEN}, action, new_attempts, new_attempts,
               CASE WHEN attempted OR key_age > 0 THEN now() - make_interval(secs => key_age) END FROM new
        ON CONFLICT (transaction_id, step, operation) DO UPDATE
           SET (kind, argument, note, attempted)
                 = (excluded.kind, excluded.argument, excluded.note, excluded.attempted),
               attempts_in_doubt = external_calls.attempts_in_doubt + excluded.attempts_in_doubt,
               open_attempts = excluded.open_attempts + CASE
                   WHEN external_calls.attempted_at > now() - make_interval(secs => :attempt_seconds)
                   THEN external_calls.open_attempts ELSE 0 END,
               first_attempted_at = coalesce(external_calls.first_attempted_at, excluded.first_attempted_at),
               attempted_at = CASE excluded.open_attempts WHEN 0 THEN external_calls.attempted_at ELSE now() END
        RETURNING transaction_id, step, operation, job_id
    )
    INSERT INTO dockyard.jobs (id, kind, key, attributes, traceparent, due_at)
    SELECT job_id, '{KIND_PREFIX}' || action, concat_ws(' ', transaction_id, step, operation),
           jsonb_build_object('subject', transaction_id, 'step', step, 'operation', operation), traceparent,
           now() + make_interval(secs => :delay_seconds)
      FROM written JOIN new USING (transaction_id, step, operation)
    ON CONFLICT DO NOTHING
    """,  # noqa: S608  # Only constants are interpolated.
    *_WRITTEN_PARAMETERS,
    *integer_arrays("new_attempts"),
    *double_arrays("key_ages"),
)
# Replaces unfinished calls with their results, and makes the commands due that have waited for them.
# It locks each step and then its call, as `LOCK_UNFINISHED` does.
# The coordinator of a call that was pending or has failed must be told, because its saga may be waiting or parked. A
# call that an event has started publishes its result instead. The retention period of such a call's idempotency record
# starts again, because the call may have been unfinished for longer.
END_CALLS = text_with_hidden_arrays(
    f"""
    WITH ended AS MATERIALIZED (
        SELECT given.*, calls.coordinator, pending_since, pending_message, job_id,
               greatest(pending_until, CASE WHEN failed_at IS NOT NULL
                                              OR (SELECT error <> '' FROM dockyard.jobs WHERE id = job_id)
                                            THEN now() + '24 hours' END) AS tell_until
          FROM unnest(:transaction_ids, :steps, :operations, :results)
               AS given (transaction_id, step, operation, result)
         CROSS JOIN LATERAL (
               SELECT calls.* FROM dockyard.barrier JOIN dockyard.external_calls AS calls USING (transaction_id, step)
                WHERE (transaction_id, step, barrier.operation, calls.operation)
                    = (given.transaction_id, given.step, 'do', given.operation)
                  FOR UPDATE OF barrier, calls) AS calls
    ), deleted AS (
        DELETE FROM dockyard.external_calls AS calls USING ended
         WHERE (calls.transaction_id, calls.step, calls.operation) = (ended.transaction_id, ended.step, ended.operation)
           AND calls.transaction_id = ANY(:transaction_ids)
    ), finished AS (
        DELETE FROM dockyard.jobs WHERE id = ANY(ARRAY(SELECT job_id FROM ended))
    ), released AS (
        {_RELEASE.format(steps="ended")} AND id <> ALL(ARRAY(SELECT job_id FROM ended))
    ), stored AS (
        UPDATE dockyard.barrier
           SET result = CASE barrier.operation WHEN ended.operation THEN ended.result ELSE barrier.result END,
               created_at = CASE WHEN tell_until IS NULL THEN created_at ELSE now() END
          FROM ended
         WHERE (barrier.transaction_id, barrier.step) = (ended.transaction_id, ended.step)
           AND (barrier.operation = ended.operation OR barrier.operation = 'do' AND tell_until IS NOT NULL)
           AND barrier.transaction_id = ANY(:transaction_ids)
    ), told AS (
        INSERT INTO dockyard.jobs (kind, key, attributes)
        SELECT 'wake:coordinator', concat_ws(' ', transaction_id, step, operation),
               jsonb_build_object('coordinator', coordinator, 'seconds', extract(epoch FROM tell_until - now()))
          FROM ended
         WHERE tell_until IS NOT NULL AND coordinator <> '' AND 0 = (
               SELECT count(*) FROM dockyard.deferred_events
                WHERE (transaction_id, step) = (ended.transaction_id, ended.step))
        ON CONFLICT DO NOTHING
    )
    SELECT transaction_id, step, operation, pending_since, pending_message FROM ended
    """,  # noqa: S608  # Only constants are interpolated.
    *text_arrays("transaction_ids", "steps", "operations"),
    *bytea_arrays("results"),
)
RELEASE_WAITING = text(
    _RELEASE.format(steps="unnest(:transaction_ids, :steps) AS ended (transaction_id, step)")
).bindparams(*text_arrays("transaction_ids", "steps"))
RECORD_FAILURE = text(
    """
    WITH call AS (
        UPDATE dockyard.external_calls
           SET failed_at = now(), open_attempts = greatest(open_attempts - :ended, 0),
               attempts_in_doubt = attempts_in_doubt - :not_processed,
               throttled_until = now() + make_interval(secs => nullif(CAST(:wait_seconds AS float8), 0))
         WHERE (transaction_id, step, operation) = (:transaction_id, :step, :operation) RETURNING job_id
    )
    UPDATE dockyard.jobs SET parked = true, error = :final_error, scheduled_at = least(scheduled_at, now())
      FROM call WHERE id = job_id AND :final_error <> ''
    """
)


@dataclass(frozen=True, slots=True, eq=False)
class UnfinishedCall:
    """A row of `external_calls`.

    Attributes:
        command: The command that needs the call.
        kind: The function to call, or None while the command waits for another call of its step.
        argument: The encoded request or result that the function receives.
        attempted: True if the function may have been called before.
        refreshes: How often the action had been refreshed when the row was read.
        is_pending: True if the outside system has answered that it decides later.
        has_timed_out: True if the pending call's deadline had passed when the row was read.
        is_parked: True if no attempt may begin until an operator acts.
        restarts: How often an operator has found that the call had no effect.
        attempt_age_seconds: The time since the last attempt began. Infinite if all attempts are known to have ended.
        key_age_seconds: The time since the first attempt with the call's key began. Minus infinity before that.
        reference: What the first pending answer has stored for the polls.
        throttled_seconds: If positive, the outside system has asked that no attempt begins for this long.
        failure_age_seconds: The time since the last failed attempt, or 0.
        is_in_doubt: True if an earlier attempt is in flight, or may have had an effect. No later failure clears that.
        has_saga: True if a coordinator has sent the command, and repeats it for as long as it wants the result.
    """

    command: ActionCommand
    kind: CallKind | None = None
    argument: Payload[bytes] = field(default=b"", repr=False)
    attempted: bool = False
    refreshes: int = 0
    is_pending: bool = False
    has_timed_out: bool = False
    is_parked: bool = False
    restarts: int = 0
    attempt_age_seconds: float = math.inf
    key_age_seconds: float = -math.inf
    reference: str = ""
    throttled_seconds: float = 0.0
    failure_age_seconds: float = 0.0
    is_in_doubt: bool = False
    has_saga: bool = False

    @property
    def is_unprocessed(self) -> bool:
        """True for an action or a try that has certainly had no effect so far."""
        return self.command.operation is Operation.DO and not self.is_in_doubt

    @property
    def success(self) -> StoredResult:
        """The result to store when a confirm, cancel or compensation has taken effect."""
        return (
            NO_EFFECT if self.kind is CallKind.CANCEL_IN_DOUBT else StoredResult.of(self.argument)
        )


@dataclass(slots=True)
class StepRecords:
    """The idempotency records, the hold and the unfinished calls of one step, each by operation."""

    results: dict[Operation, StoredResult | None] = field(default_factory=dict)
    calls: dict[Operation, UnfinishedCall] = field(default_factory=dict)
    is_held: bool = False

    @property
    def state(self) -> StepState:
        """The summary from which the next call is decided."""
        result = self.results.get(Operation.DO)
        if Operation.DO not in self.results:
            status = ActionStatus.NOT_STARTED
        elif result is None:
            status = ActionStatus.IN_DOUBT
        else:
            status = ActionStatus.REJECTED if result.code else ActionStatus.SUCCEEDED

        started = {
            operation: call.kind for operation, call in self.calls.items() if call.kind is not None
        }
        is_pending = any(call.is_pending for call in self.calls.values())
        is_unprocessed = any(call.is_unprocessed for call in self.calls.values())
        return StepState(
            status,
            self.is_held,
            Operation.UNDO in self.results,
            started,
            is_pending,
            is_unprocessed,
        )


async def lock_steps(connection: Connection, commands: Sequence[ActionCommand]) -> None:
    """Lock the commands' steps until the transaction ends. Only a later statement sees what the last owner wrote."""
    if commands:
        await connection.execute(LOCK_STEPS, step_columns(commands))


async def load_steps(
    connection: Connection, commands: Sequence[ActionCommand]
) -> dict[tuple[str, str], StepRecords]:
    """Return the records of the steps of one action's commands, by `step_key`."""
    steps = {command.step_key: StepRecords() for command in commands}
    if not commands:
        return steps

    values = step_columns(commands)
    rows = await connection.execute(SELECT_RECORDS, values)
    for transaction_id, step, operation, encoded, is_held in rows:
        result = None if encoded is None else StoredResult.decode(encoded)
        records = steps[transaction_id, step]
        records.results[Operation(operation)] = result
        records.is_held = is_held

    for row in await connection.execute(SELECT_CALLS, values):
        call = to_call(commands[0].action, row)
        steps[call.command.step_key].calls[call.command.operation] = call

    return steps


async def load_calls(
    connection: Connection, action: Action[Any, Any], transaction_id: str, step: str
) -> dict[Operation, UnfinishedCall]:
    """Return the unfinished calls of one step, by operation."""
    values = {"transaction_ids": [transaction_id], "steps": [step]}
    rows = await connection.execute(SELECT_CALLS, values)
    return {Operation(row.operation): to_call(action, row) for row in rows}


async def lock_unfinished(
    connection: Connection, commands: Sequence[ActionCommand]
) -> dict[BarrierKey, PendingAnswer | None]:
    """Lock those of the commands' steps that have unfinished calls, and return each call's first pending answer."""
    if not commands:
        return {}

    rows = await connection.execute(LOCK_UNFINISHED, step_columns(commands))
    return _to_pending_answers(rows)


async def end_calls(
    connection: Connection, results: Mapping[ActionCommand, StoredResult]
) -> dict[BarrierKey, PendingAnswer | None]:
    """Replace calls with their results. Return the first pending answer of each call that was still unfinished."""
    if not results:
        return {}

    rows = await connection.execute(END_CALLS, _result_columns(results))
    return _to_pending_answers(rows)


async def save_calls(
    connection: Connection,
    calls: Collection[UnfinishedCall],
    attempt_seconds: float,
    delay_seconds: float,
    *,
    begins_attempt: bool = False,
) -> None:
    """Insert or update unfinished calls. The job of a new one is due after `delay_seconds`.

    With `begins_attempt`, an attempt of each begins, unless it must wait.
    """
    if not calls:
        return

    begins = [
        begins_attempt and bool(call.kind) and not call.is_parked and call.throttled_seconds <= 0
        for call in calls
    ]
    values = {
        **_call_columns(calls),
        "attempted": [call.attempted or is_new for call, is_new in zip(calls, begins, strict=True)],
        "new_attempts": list(map(int, begins)),
        "key_ages": [max(call.key_age_seconds, 0.0) for call in calls],
        "attempt_seconds": attempt_seconds,
        "delay_seconds": delay_seconds,
    }
    await connection.execute(UPSERT_CALLS, values)


async def release_waiting(connection: Connection, commands: Sequence[ActionCommand]) -> None:
    """Make the commands due that have waited for these actions, which are now pending and can be cancelled."""
    if commands:
        await connection.execute(RELEASE_WAITING, step_columns(commands))


async def record_failure(
    connection: Connection, key: BarrierKey, error: Exception, *, ends_attempt: bool
) -> None:
    """Record that an attempt has failed. The call is throttled or parked at once if the error asks for that."""
    values = {
        "transaction_id": key.transaction_id,
        "step": key.step,
        "operation": key.operation.value,
        "ended": int(ends_attempt),
        "not_processed": int(isinstance(error, NotProcessedError)),
        "wait_seconds": requested_wait_seconds(error),
        "final_error": describe_message(error) if isinstance(error, NotRepeatableError) else "",
    }

    if await connection.count(RECORD_FAILURE, values):
        log.error(
            "job became a dead letter",
            extra={"key": f"{key.transaction_id} {key.step}", "error": describe_exception(error)},
        )


def to_call(action: Action[Any, Any], row: Any) -> UnfinishedCall:
    """Convert a row with the columns `COLUMNS`."""
    (
        transaction_id,
        step,
        operation,
        mode,
        coordinator,
        timeout_ms,
        fingerprint,
        kind,
        data,
        note,
        *progress,
    ) = row

    argument = with_note(data, note)
    request = action.request_codec.receive(argument) if operation == Operation.DO else None
    command = ActionCommand(
        action,
        transaction_id,
        Operation(operation),
        request,
        step,
        ExecutionMode(mode),
        coordinator,
        timeout_ms,
    )

    # Another release may give the same request another fingerprint.
    command.claim_request = replace(command.claim_request, fingerprint=Fingerprint(fingerprint))
    return UnfinishedCall(command, CallKind(kind) if kind else None, argument, *progress)


def _to_pending_answers(rows: Rows) -> dict[BarrierKey, PendingAnswer | None]:
    answers = {}
    for transaction_id, step, operation, since, message in rows:
        key = BarrierKey(transaction_id, step, Operation(operation))
        answers[key] = PendingAnswer(since, message) if since else None
    return answers


def _call_columns(calls: Collection[UnfinishedCall]) -> dict[str, list[Any]]:
    commands = [call.command for call in calls]
    arguments = [split_note(call.argument) for call in calls]

    return {
        **_key_columns(commands),
        "actions": [command.action.name for command in commands],
        "traceparents": [
            format_traceparent(get_current_span(command.trace_context)) for command in commands
        ],
        "modes": [command.mode.value for command in commands],
        "coordinators": [command.coordinator for command in commands],
        "timeouts_ms": [command.hold_timeout_ms for command in commands],
        "fingerprints": [command.claim_request.fingerprint.stored for command in commands],
        "kinds": [call.kind.value if call.kind else None for call in calls],
        "arguments": [data for data, _ in arguments],
        "notes": [note or None for _, note in arguments],
    }


def _result_columns(results: Mapping[ActionCommand, StoredResult]) -> dict[str, list[Any]]:
    # The order in which their steps are locked.
    commands = sorted(results, key=lambda command: command.key)
    return {
        **_key_columns(commands),
        "results": [results[command].encode() for command in commands],
    }


def _key_columns(commands: Sequence[ActionCommand]) -> dict[str, list[str]]:
    operations = [command.operation.value for command in commands]
    return step_columns(commands) | {"operations": operations}
