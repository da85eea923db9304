"""The audit trail of one distributed transaction at one service, built from its idempotency records.

Every action, confirm and compensation leaves a timestamped row in the `barrier` table, so no separate history table is
needed. The same models are the REST response, and what a coordinator decodes from the gRPC response.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

from sqlalchemy import text

from dockyard.core.execution_mode import ExecutionMode
from dockyard.db.connection import Connection
from dockyard.execution.barrier import Operation
from dockyard.execution.postgres_barrier import may_be_purged_sql
from dockyard.execution.results import NO_EFFECT, StoredResult
from dockyard.v1 import participant_pb2

ROWS_MAX = 100
# Describe an operation that was rejected or is unfinished. Its label, such as "room reserved", would read as a success.
OPERATION_NOUNS = {Operation.DO: "request", Operation.CONFIRM: "confirmation", Operation.UNDO: "compensation"}

# The barrier rows of one transaction in claim order. It omits the rows that only block an action that never ran.
SELECT_EFFECTS = text(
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
SELECT_MAY_BE_PURGED = text(f"SELECT {may_be_purged_sql(':transaction_id')}")


@dataclass(frozen=True, slots=True)
class TrailEvent:
    """One event in a service's audit trail of a distributed transaction, such as "room held"."""

    at: datetime
    description: str
    step: str
    detail: str = ""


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
        nothing_to_undo: An action that had not taken effect was compensated or cancelled. Defaults to
            "nothing to undo for <step>".
    """

    done: str
    compensated: str
    held: str = "held"
    prepared: str = "prepared"
    confirmed: str = "confirmed"
    cancelled: str = ""
    while_held: str = ""
    while_prepared: str = "rows locked by a prepared transaction"
    nothing_to_undo: str = ""

    @classmethod
    def default(cls, step: str) -> "ActionLabels":
        """Return descriptions that are built from a step's name, and differ from those of the coordinator's log."""
        verbs = ("done", "compensated", "held", "prepared", "confirmed", "cancelled")
        done, compensated, held, prepared, confirmed, cancelled = (f"recorded {step} as {verb}" for verb in verbs)
        return cls(done, compensated, held, prepared, confirmed, cancelled, while_held=f"{step} held")


@dataclass(frozen=True, slots=True)
class _Effect:
    """One idempotency record, or one prepared transaction. `result` is None while the command is in progress."""

    labels: ActionLabels
    step: str
    operation: Operation
    mode: ExecutionMode
    at: datetime
    result: StoredResult | None

    @property
    def is_rejected(self) -> bool:
        return self.result is not None and bool(self.result.code)

    @property
    def label(self) -> str:
        labels, is_immediate = self.labels, self.mode is ExecutionMode.IMMEDIATE
        match self.operation:
            case Operation.DO if is_immediate:
                return labels.done
            case Operation.DO:
                return labels.held if self.mode is ExecutionMode.RESERVE else labels.prepared
            case Operation.CONFIRM:
                return labels.confirmed
            case _:
                return labels.compensated if is_immediate else labels.cancelled or labels.compensated


async def read_trail(
    connection: Connection, transaction_id: str, labels: Mapping[str, ActionLabels | None], gid_prefix: str
) -> AuditTrail:
    """Read what a service did for one distributed transaction from its idempotency records.

    Args:
        connection: A connection to the participant's database.
        transaction_id: Selects the records to read.
        labels: The descriptions, by action name, or None for the default ones. Other records are omitted.
        gid_prefix: The start of the names of the service's prepared transactions.
    """
    rows = [
        *await connection.execute(SELECT_EFFECTS, {"transaction_id": transaction_id, "limit": ROWS_MAX}),
        *await connection.execute(SELECT_PREPARED_STEPS, {"transaction_id": transaction_id, "gid_prefix": gid_prefix}),
    ]
    effects = [_parse_effect(labels[action], row) for action, *row in rows if action in labels]
    actions = [effect for effect in effects if effect.operation is Operation.DO]
    accepted = [action for action in actions if not action.is_rejected]
    return AuditTrail(
        transaction_id=transaction_id,
        events=sorted((_to_event(effect, actions) for effect in effects), key=lambda event: event.at),
        holds=[_to_hold_interval(action, effects) for action in accepted if action.mode is not ExecutionMode.IMMEDIATE],
        active_effects=[active for action in accepted if (active := _to_active_effect(action, effects))],
        purged=not actions and bool(await connection.scalar(SELECT_MAY_BE_PURGED, {"transaction_id": transaction_id})),
    )


def _parse_effect(labels: ActionLabels | None, row: Sequence[Any]) -> _Effect:
    step, operation, mode, at, stored = row
    result = None if stored is None else StoredResult.decode(stored)
    return _Effect(labels or ActionLabels.default(step), step, Operation(operation), ExecutionMode(mode), at, result)


def _to_event(effect: _Effect, actions: Sequence[_Effect]) -> TrailEvent:
    noun = OPERATION_NOUNS[effect.operation]
    if effect.result is None:
        return TrailEvent(effect.at, f"{noun} in progress", effect.step)
    if effect.is_rejected:
        return TrailEvent(effect.at, f"{noun} rejected: {effect.result.code}", effect.step, effect.result.message)
    if effect.operation is not Operation.UNDO or effect.result != NO_EFFECT:
        return TrailEvent(effect.at, effect.label, effect.step)
    if effect.mode is ExecutionMode.PREPARE and all(action.step != effect.step for action in actions):
        # A rollback also removes the action's record, so it looks the same as if nothing had been prepared.
        return TrailEvent(effect.at, f"{effect.step} rolled back, if it was prepared", effect.step)
    return TrailEvent(effect.at, effect.labels.nothing_to_undo or f"nothing to undo for {effect.step}", effect.step)


def _to_active_effect(action: _Effect, effects: Sequence[_Effect]) -> ActiveEffect | None:
    """Describe an action that was not rejected, or return None if its compensation has succeeded."""
    completed = {
        other.operation
        for other in effects
        if other.step == action.step and other.result is not None and not other.is_rejected
    }
    if Operation.UNDO in completed:
        return None
    final = action.mode is ExecutionMode.IMMEDIATE or Operation.CONFIRM in completed
    return ActiveEffect(action.label, action.step, final and action.result is not None)


def _to_hold_interval(action: _Effect, effects: Sequence[_Effect]) -> HoldInterval:
    """Return the period from a try or a prepare to its confirm or compensation."""
    labels = action.labels
    description = labels.while_prepared if action.mode is ExecutionMode.PREPARE else labels.while_held or labels.held
    end_times = [other.at for other in effects if other.step == action.step and other.operation is not Operation.DO]
    return HoldInterval(description, action.at, min(end_times, default=None))


def trail_to_proto(trail: AuditTrail) -> participant_pb2.Trail:
    """Convert a transaction's audit trail to its protobuf message.

    A reservation or lock that has not ended gets `until_unix_ms` 0.
    """
    return participant_pb2.Trail(
        events=[
            participant_pb2.TrailEvent(
                at_unix_ms=_unix_ms(item.at), description=item.description, step=item.step, detail=item.detail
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
            participant_pb2.ActiveEffect(description=item.description, step=item.step, final=item.final)
            for item in trail.active_effects
        ],
        purged=trail.purged,
    )


def trail_from_proto(transaction_id: str, message: participant_pb2.Trail) -> AuditTrail:
    """Convert a protobuf message to a transaction's audit trail."""
    return AuditTrail(
        transaction_id=transaction_id,
        events=[
            TrailEvent(_from_unix_ms(item.at_unix_ms), item.description, item.step, item.detail)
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
        active_effects=[ActiveEffect(item.description, item.step, item.final) for item in message.active_effects],
        purged=message.purged,
    )


def _unix_ms(at: datetime) -> int:
    return round(at.timestamp() * 1000)


def _from_unix_ms(unix_ms: int) -> datetime:
    return datetime.fromtimestamp(unix_ms / 1000, UTC)
