"""The audit trail of one distributed transaction at one service, built from its idempotency records.

Every action, confirm and compensation leaves a timestamped row in the `barrier` table, so no separate history table is
needed. The same models are the REST response, and what a coordinator decodes from the gRPC response.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from enum import StrEnum
from typing import Annotated, Any

from fastapi import APIRouter
from pydantic import Field
from sqlalchemy import text

from dockyard.auth.identity import is_restricted_operator
from dockyard.auth.routes import READING_OPERATORS
from dockyard.context.framework_context import FrameworkContext
from dockyard.db.connection import Rows
from dockyard.errors import DockyardError, format_rejection
from dockyard.execution_mode import ExecutionMode
from dockyard.idempotency.barrier import Operation
from dockyard.idempotency.postgres_barrier import may_be_purged_sql
from dockyard.idempotency.results import CANCELLED_IN_DOUBT, PendingAnswer, StoredResult
from dockyard.participant.action import ActionLabels
from dockyard.participant.action_command import OPERATIONS_FROM_PROTO, OPERATIONS_TO_PROTO
from dockyard.participant.registered_actions import ParticipantRuntime, RegisteredAction
from dockyard.participant.two_phase import gid_prefix
from dockyard.v1 import participant_pb2
from dockyard.validation import TRANSACTION_ID

# A saga's `for_each` can leave three records for each of 1,000 items.
MAX_ROWS = 4000
# Describe an operation that was rejected or is unfinished. Its label, such as "room reserved", would read as a success.
OPERATION_NOUNS = {
    Operation.DO: "{}",
    Operation.CONFIRM: "confirmation of {}",
    Operation.UNDO: "undo of {}",
}

# The barrier rows of one distributed transaction in claim order. It omits the rows that only block an action that never
# ran.
SELECT_EFFECTS = text(
    """
    SELECT action, step, operation, mode, created_at, result FROM dockyard.barrier
     WHERE transaction_id = :transaction_id AND NOT (operation = 'do' AND inserted_by = 'undo')
     ORDER BY created_at, step, operation LIMIT :limit
    """
)
SELECT_PENDING = text(
    "SELECT step, pending_since, pending_message FROM dockyard.external_calls"
    " WHERE transaction_id = :transaction_id AND pending_since IS NOT NULL"
)
# The calls to outside systems that are parked, and what operators have done about such calls.
SELECT_REPAIRS = text(
    """
    SELECT coalesce(failed_at, failing_since, created_at), step, operation, 'parked', error, failures
      FROM dockyard.external_calls JOIN dockyard.jobs ON id = job_id
     WHERE transaction_id = :transaction_id AND parked
    UNION ALL
    SELECT at, message->>'step', message->>'operation',
           CASE action_type WHEN 'retry' THEN 'retried' ELSE 'resolved as ' || action_type END || ' by ' || operator,
           justification, 0
      FROM dockyard.message_actions
     WHERE message->>'subject' = :transaction_id AND message->>'kind' = 'call'
     LIMIT 100
    """
)
# The rows of a prepared transaction are invisible until it commits, but its hold and `pg_prepared_xacts` show it. An
# external action is omitted, because its idempotency record commits before the prepare.
SELECT_PREPARED_STEPS = text(
    """
    SELECT action, step, 'do', 'prepare', prepared, result
      FROM dockyard.holds JOIN pg_prepared_xacts ON gid = :gid_prefix || transaction_id || ' ' || step
     WHERE transaction_id = :transaction_id AND database = current_database()
       AND NOT EXISTS (SELECT FROM dockyard.barrier
                        WHERE (transaction_id, step, inserted_by) = (holds.transaction_id, holds.step, 'do'))
    """
)
SELECT_MAY_BE_PURGED = text(f"SELECT {may_be_purged_sql(':transaction_id')}")

TransactionId = Annotated[
    str,
    TRANSACTION_ID,
    Field(description="The id of a distributed transaction.", examples=["example-1"]),
]


class TrailOutcome(StrEnum):
    """The kinds of outcome of a command at a participant.

    Attributes:
        PENDING: The command has not finished.
        APPLIED: It has taken effect.
        REJECTED: It was rejected, and has no effect.
        NO_EFFECT: It succeeded, and there was nothing to undo or to confirm.
        UNKNOWN: It has finished, and the participant cannot tell whether it changed anything.
    """

    PENDING = "pending"
    APPLIED = "applied"
    REJECTED = "rejected"
    NO_EFFECT = "no-effect"
    UNKNOWN = "unknown"


OUTCOMES_TO_PROTO = {
    TrailOutcome.PENDING: participant_pb2.TRAIL_OUTCOME_UNSPECIFIED,
    TrailOutcome.APPLIED: participant_pb2.TRAIL_OUTCOME_APPLIED,
    TrailOutcome.REJECTED: participant_pb2.TRAIL_OUTCOME_REJECTED,
    TrailOutcome.NO_EFFECT: participant_pb2.TRAIL_OUTCOME_NO_EFFECT,
    TrailOutcome.UNKNOWN: participant_pb2.TRAIL_OUTCOME_UNKNOWN,
}
OUTCOMES_FROM_PROTO = {proto_value: outcome for outcome, proto_value in OUTCOMES_TO_PROTO.items()}


@dataclass(frozen=True, slots=True)
class TrailEvent:
    """One event in a service's audit trail of a distributed transaction, such as "room held".

    `at` is the time at which the command finished, or at which it started if it is still in progress. If `attempt` is
    not 0, the event is that failed attempt of a call to an outside system, and not the command's outcome.
    """

    at: datetime
    description: str
    step: str
    detail: str = ""
    operation: Operation = Operation.DO
    outcome: TrailOutcome = TrailOutcome.PENDING
    attempt: int = 0


@dataclass(frozen=True, slots=True)
class HoldInterval:
    """The period in which a distributed transaction reserved or locked a resource, such as a room.

    `until` is None while the resource is still held.
    """

    description: str
    since: datetime
    until: datetime | None


@dataclass(frozen=True, slots=True)
class ActiveEffect:
    """An audit trail entry for an action, such as a booking, that may be in effect and has not been compensated.

    `final` is false while the action is only reserved or prepared, or has no result yet.
    """

    description: str
    step: str
    final: bool


@dataclass(frozen=True, slots=True)
class AuditTrail:
    """The audit trail of one distributed transaction at one service: what the service did and what is in effect.

    Attributes:
        transaction_id: The id of the distributed transaction.
        events: The actions, confirms and compensations, oldest first.
        holds: The periods in which resources were held or locked.
        active_effects: The actions that have not been compensated.
        purged: True if no action is recorded, but its record may have been purged. A later confirm or compensation may
            still be listed.
    """

    transaction_id: str
    events: Sequence[TrailEvent]
    holds: Sequence[HoldInterval]
    active_effects: Sequence[ActiveEffect] = ()
    purged: bool = False


async def read_trail(context: FrameworkContext, transaction_id: str) -> AuditTrail:
    """Return what a service's actions did for a distributed transaction. The trail of an unknown id is empty."""
    values = {"transaction_id": transaction_id}
    async with context.database.read() as connection:
        committed = await connection.execute(SELECT_EFFECTS, values | {"limit": MAX_ROWS})
        prepared = await connection.execute(
            SELECT_PREPARED_STEPS, values | {"gid_prefix": gid_prefix(context.name)}
        )
        pending_rows = await connection.execute(SELECT_PENDING, values)
        pending = {step: PendingAnswer(*answer) for step, *answer in pending_rows}

        steps = _group_by_step(context, committed, prepared, pending)
        events = [event for item in steps for event in item.to_events()]
        if any(item.action.is_external for item in steps):
            repairs = await connection.execute(SELECT_REPAIRS, values)
            events += [_to_repair_event(*row) for row in repairs]

        holds = [item.to_hold_interval() for item in steps]
        effects = [item.to_active_effect() for item in steps]
        has_action = any(Operation.DO in item.records for item in steps)
        is_purged = not has_action and bool(await connection.scalar(SELECT_MAY_BE_PURGED, values))

        return AuditTrail(
            transaction_id=transaction_id,
            events=sorted(events, key=lambda event: event.at),
            holds=[hold for hold in holds if hold],
            active_effects=[effect for effect in effects if effect],
            purged=is_purged,
        )


@dataclass(frozen=True, slots=True)
class _CommandRecord:
    """One idempotency record, or one prepared transaction. `result` is None while the command is in progress."""

    mode: ExecutionMode
    claimed_at: datetime
    result: StoredResult | None

    @property
    def at(self) -> datetime:
        finished_at = self.result.finished_at if self.result else None
        return finished_at or self.claimed_at

    @property
    def has_succeeded(self) -> bool:
        return self.result is not None and not self.result.code

    @property
    def has_effect(self) -> bool:
        return self.result is not None and self.result.payload is not None


@dataclass(frozen=True, slots=True)
class _StepRecords:
    """The records of one step, by operation. What a command did depends on the step's other records."""

    step: str
    action: RegisteredAction[Any, Any]
    records: dict[Operation, _CommandRecord]
    pending: PendingAnswer | None

    @property
    def labels(self) -> ActionLabels:
        verbs = ("done", "compensated", "held", "prepared", "confirmed", "cancelled")
        return self.action.labels or ActionLabels(**{verb: f"{self.step} {verb}" for verb in verbs})

    def to_events(self) -> Iterator[TrailEvent]:
        for operation, record in self.records.items():
            failed = f"outside call for {OPERATION_NOUNS[operation].format(self.step)} failed"
            failed_attempts = record.result.failed_attempts if record.result else ()
            for attempt in failed_attempts:
                yield TrailEvent(
                    attempt.at,
                    failed,
                    self.step,
                    attempt.message,
                    operation,
                    attempt=attempt.number,
                )

            pending = record.result.pending if record.result else self.pending
            if pending and operation is Operation.DO:
                yield TrailEvent(pending.at, f"{self.step} pending", self.step, pending.message)
                if record.result is None:
                    continue

            outcome, description, detail = self._describe(operation, record)
            yield TrailEvent(record.at, description, self.step, detail, operation, outcome)

    def to_active_effect(self) -> ActiveEffect | None:
        """Describe the action if it may be in effect, and its compensation has not succeeded."""
        action = self.records.get(Operation.DO)
        undo = self.records.get(Operation.UNDO)
        if action is None or (undo and undo.has_succeeded):
            return None

        if action.result is None:
            state = "pending" if self.pending else "in progress"
            return ActiveEffect(f"{self.step} {state}", self.step, final=False)
        if not action.has_succeeded:
            return None

        final = action.mode is ExecutionMode.IMMEDIATE or self._is_confirmed()
        return ActiveEffect(self._label(Operation.DO), self.step, final)

    def to_hold_interval(self) -> HoldInterval | None:
        """Return the period from a successful try or prepare to its confirm or cancel."""
        action = self.records.get(Operation.DO)
        labels = self.labels
        if action is None or not action.has_effect or action.mode is ExecutionMode.IMMEDIATE:
            return None

        held = (
            labels.while_prepared
            if action.mode is ExecutionMode.PREPARE
            else labels.while_held or labels.held
        )

        end_times = [
            record.at
            for record in self.records.values()
            if record is not action and record.has_effect
        ]
        return HoldInterval(held, action.at, min(end_times, default=None))

    def _describe(
        self, operation: Operation, record: _CommandRecord
    ) -> tuple[TrailOutcome, str, str]:
        """Return the outcome, the description and the detail of a command."""
        noun = OPERATION_NOUNS[operation].format(self.step)
        result = record.result

        if result is None:
            return TrailOutcome.PENDING, f"{noun} in progress", ""
        if _is_cancelled_in_doubt(record):
            return TrailOutcome.UNKNOWN, f"{noun} abandoned", result.message
        if result.code:
            return TrailOutcome.REJECTED, format_rejection(noun, result.code), result.message
        if operation is Operation.CONFIRM and not self._is_confirmed():
            return TrailOutcome.NO_EFFECT, f"nothing to confirm for {self.step}", ""
        if result.payload is None:
            return *self._describe_empty_undo(record), ""
        return TrailOutcome.APPLIED, self._label(operation), self._describe_result(result.payload)

    def _describe_empty_undo(self, undo: _CommandRecord) -> tuple[TrailOutcome, str]:
        action = self.records.get(Operation.DO)
        if action and _is_cancelled_in_doubt(action):
            return TrailOutcome.UNKNOWN, f"{self.step} cancelled, if it was held"
        if action is None and undo.mode is ExecutionMode.PREPARE and not self.action.is_external:
            # A rollback also removes the action's record, so it looks the same as if nothing had been prepared.
            return TrailOutcome.UNKNOWN, f"{self.step} rolled back, if it was prepared"
        return TrailOutcome.NO_EFFECT, f"nothing to undo for {self.step}"

    def _describe_result(self, payload: bytes) -> str:
        contract = self.action.action
        try:
            return contract.describe_result(contract.result_codec.receive(payload))
        except DockyardError:  # Another release has stored it.
            return ""

    def _label(self, operation: Operation) -> str:
        labels = self.labels
        mode = self.records[operation].mode
        match operation:
            case Operation.DO if mode is ExecutionMode.IMMEDIATE:
                return labels.done
            case Operation.DO:
                return labels.held if mode is ExecutionMode.RESERVE else labels.prepared
            case Operation.CONFIRM:
                return labels.confirmed
            case Operation.UNDO:
                return labels.cancelled if self._was_only_held() else labels.compensated

    def _is_confirmed(self) -> bool:
        action = self.records.get(Operation.DO)
        confirm = self.records.get(Operation.CONFIRM)
        needed_confirm = action is None or action.mode is not ExecutionMode.IMMEDIATE
        return needed_confirm and confirm is not None and confirm.has_effect

    def _was_only_held(self) -> bool:
        """Return whether the action made a hold that was not confirmed. The mode of the undo does not tell."""
        action = self.records.get(Operation.DO)
        if action is None or action.mode is ExecutionMode.IMMEDIATE or self._is_confirmed():
            return False
        # In the service's own database, the record of a prepare exists only if its transaction has committed.
        return action.mode is ExecutionMode.RESERVE or self.action.is_external


def _is_cancelled_in_doubt(record: _CommandRecord) -> bool:
    return record.result is not None and record.result.code == CANCELLED_IN_DOUBT.code


def _group_by_step(
    context: FrameworkContext, committed: Rows, prepared: Rows, pending: Mapping[str, PendingAnswer]
) -> list[_StepRecords]:
    """Group the rows of the barrier and of prepared transactions, omitting those of actions that are not declared."""
    actions = context.get(ParticipantRuntime).actions
    rows: list[tuple[Any, ...]] = [
        (*columns, None if stored is None else StoredResult.decode(stored))
        for *columns, stored in committed
    ]
    rows += [(*columns, StoredResult(payload)) for *columns, payload in prepared]

    by_step: dict[str, _StepRecords] = {}
    for action, step, operation, mode, claimed_at, result in rows:
        if action not in actions:
            continue

        if step not in by_step:
            by_step[step] = _StepRecords(step, actions[action], {}, pending.get(step))
        record = _CommandRecord(ExecutionMode(mode), claimed_at, result)
        by_step[step].records[Operation(operation)] = record

    return list(by_step.values())


def _to_repair_event(
    at: datetime, step: str, operation: str, what: str, detail: str, attempt: int
) -> TrailEvent:
    noun = OPERATION_NOUNS[Operation(operation)].format(step)
    return TrailEvent(
        at, f"outside call for {noun} {what}", step, detail, Operation(operation), attempt=attempt
    )


def trail_for_caller(trail: AuditTrail) -> AuditTrail:
    """Return an audit trail without its commands' results, unless the caller may see what users have written."""
    if not is_restricted_operator():
        return trail

    events = [
        replace(event, detail="") if event.outcome is TrailOutcome.APPLIED else event
        for event in trail.events
    ]
    return replace(trail, events=events)


def trail_to_proto(trail: AuditTrail) -> participant_pb2.Trail:
    """Convert a distributed transaction's audit trail to its protobuf message.

    A reservation or lock that has not ended gets `until_unix_ms` 0.
    """
    return participant_pb2.Trail(
        events=[
            participant_pb2.TrailEvent(
                at_unix_ms=_unix_ms(item.at),
                description=item.description,
                step=item.step,
                detail=item.detail,
                operation=OPERATIONS_TO_PROTO[item.operation],
                outcome=OUTCOMES_TO_PROTO[item.outcome],
                attempt=item.attempt,
            )
            for item in trail.events
        ],
        holds=[
            participant_pb2.HoldInterval(
                description=item.description,
                since_unix_ms=_unix_ms(item.since),
                until_unix_ms=0 if item.until is None else _unix_ms(item.until),
            )
            for item in trail.holds
        ],
        active_effects=[
            participant_pb2.ActiveEffect(
                description=item.description, step=item.step, final=item.final
            )
            for item in trail.active_effects
        ],
        purged=trail.purged,
    )


def trail_from_proto(transaction_id: str, message: participant_pb2.Trail) -> AuditTrail:
    """Convert a protobuf message to a distributed transaction's audit trail."""
    return AuditTrail(
        transaction_id=transaction_id,
        events=[
            TrailEvent(
                _from_unix_ms(item.at_unix_ms),
                item.description,
                item.step,
                item.detail,
                OPERATIONS_FROM_PROTO.get(item.operation, Operation.DO),
                OUTCOMES_FROM_PROTO.get(item.outcome, TrailOutcome.PENDING),
                item.attempt,
            )
            for item in message.events
        ],
        holds=[
            HoldInterval(
                item.description,
                since=_from_unix_ms(item.since_unix_ms),
                until=_from_unix_ms(item.until_unix_ms) if item.until_unix_ms else None,
            )
            for item in message.holds
        ],
        active_effects=[
            ActiveEffect(item.description, item.step, item.final) for item in message.active_effects
        ],
        purged=message.purged,
    )


def _unix_ms(at: datetime) -> int:
    return round(at.timestamp() * 1000)


def _from_unix_ms(unix_ms: int) -> datetime:
    return datetime.fromtimestamp(unix_ms / 1000, UTC)


def trail_router(get_context: Callable[[], FrameworkContext]) -> APIRouter:
    """Create the route that returns the audit trail of a distributed transaction."""
    router = APIRouter(prefix="/v1", tags=["audit trail"])

    @router.get("/transactions/{transaction_id:path}/trail", dependencies=READING_OPERATORS)
    async def get_trail(transaction_id: TransactionId) -> AuditTrail:
        """Get what this service did for a distributed transaction, including how long it held or locked resources."""
        return trail_for_caller(await read_trail(get_context(), transaction_id))

    return router


async def read_trail_message(
    context: FrameworkContext, transaction_id: str
) -> participant_pb2.Trail:
    """Return an audit trail as the gRPC API sends it."""
    return trail_to_proto(await read_trail(context, transaction_id))
