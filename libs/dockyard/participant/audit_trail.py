"""The audit trail of one distributed transaction at one service, built from its idempotency records.

Every action, confirm and compensation leaves a timestamped row in the `barrier` table, so no separate history table is
needed.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime

import msgspec
from sqlalchemy import text

from dockyard.db.connection import Connection
from dockyard.participant.barrier import ExecutionMode, Operation
from dockyard.participant.postgres_barrier import may_be_purged_sql

ROWS_MAX = 100
# Describe an operation that was rejected or is unfinished. Its label, such as "card charged", would read as a success.
OPERATION_NOUNS = {Operation.DO: "request", Operation.CONFIRM: "confirmation", Operation.UNDO: "compensation"}

# The barrier rows of one transaction in claim order. It omits the rows that only block an action that never ran.
SELECT_EFFECTS = text(
    """
    SELECT step, operation, mode, created_at, result FROM barrier
     WHERE transaction_id = :transaction_id AND NOT (operation = 'do' AND inserted_by = 'undo')
     ORDER BY created_at, step, operation LIMIT :limit
    """
)
SELECT_MAY_BE_PURGED = text(f"SELECT {may_be_purged_sql(':transaction_id')}")
# The rows of a prepared transaction are invisible until it commits, but `pg_prepared_xacts` shows that it exists.
SELECT_PREPARED_AT = text("SELECT prepared FROM pg_prepared_xacts WHERE gid = :gid AND database = current_database()")
SELECT_ACTION_EFFECTS = text(
    """
    SELECT action, step, operation, mode, created_at, result FROM barrier
     WHERE transaction_id = :transaction_id AND NOT (operation = 'do' AND inserted_by = 'undo')
     ORDER BY created_at, step, operation LIMIT :limit
    """
)
# The rows of a prepared transaction are invisible until it commits, but its hold and `pg_prepared_xacts` show it. An
# external action is omitted, because its idempotency record commits before the prepare.
SELECT_PREPARED_STEPS = text(
    """
    SELECT action, step, 'do', 'prepare', prepared, '{}'::bytea
      FROM holds JOIN pg_prepared_xacts ON gid = :gid_prefix || transaction_id || ' ' || step
     WHERE transaction_id = :transaction_id AND database = current_database()
       AND NOT EXISTS (SELECT FROM barrier
                        WHERE (transaction_id, step, inserted_by) = (holds.transaction_id, holds.step, 'do'))
    """
)


@dataclass(frozen=True, slots=True)
class TrailEvent:
    """One event in a service's audit trail of a distributed transaction, such as "stock held"."""

    at: datetime
    description: str
    step: str
    detail: str = ""


@dataclass(frozen=True, slots=True)
class HoldInterval:
    """The period in which a distributed transaction reserved or locked a resource, such as stock.

    `until` is None while the resource is still held.
    """

    description: str
    since: datetime
    until: datetime | None


@dataclass(frozen=True, slots=True)
class ActiveEffect:
    """An audit trail entry for an action, such as a charge, that may be in effect and has not been compensated.

    `final` is false while the action is only reserved or prepared, or has no result yet.
    """

    description: str
    step: str
    final: bool


@dataclass(frozen=True, slots=True)
class AuditTrail:
    """The audit trail of one distributed transaction at one service: what the service did and what is in effect.

    Attributes:
        events: The actions, confirms and compensations, oldest first.
        holds: The periods in which resources were held or locked.
        active_effects: The actions that have not been compensated.
        purged: True if no action is recorded, but its record may have been purged. A later confirm or compensation may
            still be listed.
    """

    events: Sequence[TrailEvent]
    holds: Sequence[HoldInterval]
    active_effects: Sequence[ActiveEffect] = ()
    purged: bool = False


@dataclass(frozen=True, slots=True)
class ActionLabels:
    """The descriptions of an action in audit trails and timelines, such as the output of `dockyard tx show`.

    Attributes:
        done: The action has taken effect, for example "room reserved".
        compensated: The action was compensated.
        held: The try phase of TCC has succeeded.
        prepared: The action is in a prepared transaction.
        confirmed: A hold was confirmed, or a prepared transaction committed.
        cancelled: A hold was cancelled, or a prepared transaction rolled back. Defaults to `compensated`.
        while_held: The period between the try phase and its confirm or cancel. Defaults to `held`.
        while_prepared: The period between a prepare and its commit or rollback.
    """

    done: str
    compensated: str
    held: str = "held"
    prepared: str = "prepared"
    confirmed: str = "confirmed"
    cancelled: str = ""
    while_held: str = ""
    while_prepared: str = "rows locked by a prepared transaction"

    @classmethod
    def default(cls, action: str) -> "ActionLabels":
        """Return descriptions that are built from an action's name."""
        verbs = ("done", "compensated", "held", "prepared", "confirmed", "cancelled")
        return cls(*(f"{action} {verb}" for verb in verbs))


@dataclass(frozen=True, slots=True)
class AuditTrailLabels:
    """The human-readable descriptions that a service uses for one step in audit trails.

    Attributes:
        effects: The description of each (operation, mode). A missing mode falls back to `IMMEDIATE`.
        holds: The description of the held resource, for each mode that holds one.
    """

    effects: Mapping[tuple[Operation, ExecutionMode], str]
    holds: Mapping[ExecutionMode, str]


class _StoredRejectionFields(msgspec.Struct):
    """The error code and message of a command's stored result, for audit trails. Both are empty for a success."""

    code: str = ""
    message: str = ""


@dataclass(frozen=True, slots=True)
class _AuditTrailRow:
    step: str
    operation: Operation
    mode: ExecutionMode
    at: datetime
    rejection: _StoredRejectionFields | None
    has_result: bool


async def read_trail(
    connection: Connection, transaction_id: str, labels: Mapping[str, AuditTrailLabels], gid: str = ""
) -> AuditTrail:
    """Read what a service did for one distributed transaction (its audit trail) from its idempotency records.

    Args:
        connection: A connection to the participant's database.
        transaction_id: Selects the records to read.
        labels: The descriptions, by step name. Other steps are omitted. A prepared transaction is attributed to the
            first step.
        gid: PostgreSQL's name for the transaction while it is prepared. If empty, prepared transactions are ignored.
    """
    rows = await connection.execute(SELECT_EFFECTS, {"transaction_id": transaction_id, "limit": ROWS_MAX})
    effects = [_parse_effect(*row) for row in rows if row[0] in labels]
    events = [_to_event(effect, labels[effect.step]) for effect in effects]
    holds = [hold for effect in effects if (hold := _to_hold_interval(effect, effects, labels[effect.step]))]
    active_effects = [
        active for effect in effects if (active := _to_active_effect(effect, effects, labels[effect.step]))
    ]
    prepared_at = await connection.scalar(SELECT_PREPARED_AT, {"gid": gid}) if gid else None
    if prepared_at is not None:
        step, step_labels = next(iter(labels.items()))
        events.append(TrailEvent(prepared_at, step_labels.effects[Operation.DO, ExecutionMode.PREPARE], step))
        active_effects.append(ActiveEffect(step_labels.effects[Operation.DO, ExecutionMode.PREPARE], step, final=False))
        holds.append(HoldInterval(step_labels.holds[ExecutionMode.PREPARE], prepared_at, None))
    is_known = prepared_at is not None or any(effect.operation is Operation.DO for effect in effects)
    purged = not is_known and bool(await connection.scalar(SELECT_MAY_BE_PURGED, {"transaction_id": transaction_id}))
    return AuditTrail(sorted(events, key=lambda event: event.at), holds, active_effects, purged)


async def read_action_trail(
    connection: Connection, transaction_id: str, labels: Mapping[str, ActionLabels], gid_prefix: str
) -> AuditTrail:
    """Read what a service did for one distributed transaction from its idempotency records.

    Args:
        connection: A connection to the participant's database.
        transaction_id: Selects the records to read.
        labels: The descriptions, by action name. Other records are omitted.
        gid_prefix: The start of the names of the service's prepared transactions.
    """
    rows = [
        *await connection.execute(SELECT_ACTION_EFFECTS, {"transaction_id": transaction_id, "limit": ROWS_MAX}),
        *await connection.execute(SELECT_PREPARED_STEPS, {"transaction_id": transaction_id, "gid_prefix": gid_prefix}),
    ]
    labelled = [(_parse_effect(*row), _expand(labels[action])) for action, *row in rows if action in labels]
    effects = [effect for effect, _ in labelled]
    events = [_to_event(effect, names) for effect, names in labelled]
    holds = [hold for effect, names in labelled if (hold := _to_hold_interval(effect, effects, names))]
    active_effects = [active for effect, names in labelled if (active := _to_active_effect(effect, effects, names))]
    is_known = any(effect.operation is Operation.DO for effect in effects)
    purged = not is_known and bool(await connection.scalar(SELECT_MAY_BE_PURGED, {"transaction_id": transaction_id}))
    return AuditTrail(sorted(events, key=lambda event: event.at), holds, active_effects, purged)


def _expand(labels: ActionLabels) -> AuditTrailLabels:
    cancelled = labels.cancelled or labels.compensated
    return AuditTrailLabels(
        {
            (Operation.DO, ExecutionMode.IMMEDIATE): labels.done,
            (Operation.DO, ExecutionMode.RESERVE): labels.held,
            (Operation.DO, ExecutionMode.PREPARE): labels.prepared,
            (Operation.CONFIRM, ExecutionMode.IMMEDIATE): labels.confirmed,
            (Operation.UNDO, ExecutionMode.IMMEDIATE): labels.compensated,
            (Operation.UNDO, ExecutionMode.RESERVE): cancelled,
            (Operation.UNDO, ExecutionMode.PREPARE): cancelled,
        },
        {ExecutionMode.RESERVE: labels.while_held or labels.held, ExecutionMode.PREPARE: labels.while_prepared},
    )


def _parse_effect(step: str, operation: str, mode: str, at: datetime, result: bytes | None) -> _AuditTrailRow:
    summary = msgspec.json.decode(result, type=_StoredRejectionFields) if result else _StoredRejectionFields()
    rejection = summary if summary.code else None
    return _AuditTrailRow(step, Operation(operation), ExecutionMode(mode), at, rejection, result is not None)


def _label(effect: _AuditTrailRow, labels: AuditTrailLabels) -> str:
    return (
        labels.effects.get((effect.operation, effect.mode)) or labels.effects[effect.operation, ExecutionMode.IMMEDIATE]
    )


def _to_event(effect: _AuditTrailRow, labels: AuditTrailLabels) -> TrailEvent:
    noun, rejection = OPERATION_NOUNS[effect.operation], effect.rejection
    if rejection is not None:
        return TrailEvent(effect.at, f"{noun} rejected: {rejection.code}", effect.step, rejection.message)
    return TrailEvent(effect.at, _label(effect, labels) if effect.has_result else f"{noun} in progress", effect.step)


def _to_active_effect(
    effect: _AuditTrailRow, effects: Sequence[_AuditTrailRow], labels: AuditTrailLabels
) -> ActiveEffect | None:
    """Convert an audit trail row to an `ActiveEffect` if it records an action that is still in effect.

    Returns None for a confirm or a compensation, and for an action that was rejected or compensated. A compensation
    that has no result yet leaves the action in effect.
    """
    if effect.operation is not Operation.DO or effect.rejection is not None:
        return None
    completed = {
        other.operation
        for other in effects
        if other.step == effect.step and other.has_result and other.rejection is None
    }
    if Operation.UNDO in completed:
        return None
    final = effect.mode is ExecutionMode.IMMEDIATE or Operation.CONFIRM in completed
    return ActiveEffect(_label(effect, labels), effect.step, final and effect.has_result)


def _to_hold_interval(
    effect: _AuditTrailRow, effects: Sequence[_AuditTrailRow], labels: AuditTrailLabels
) -> HoldInterval | None:
    """Return the period in which an action kept a resource reserved or locked, until confirmed or compensated.

    Returns None unless the audit trail row is a reserved or prepared action that was not rejected.
    """
    if effect.operation is not Operation.DO or effect.mode is ExecutionMode.IMMEDIATE or effect.rejection is not None:
        return None
    end_times = [other.at for other in effects if other.step == effect.step and other.operation is not Operation.DO]
    return HoldInterval(labels.holds[effect.mode], effect.at, min(end_times, default=None))
