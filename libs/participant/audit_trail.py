"""What a participant did for one transaction, read from its barrier: every effect left a row there, with its time."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime

import msgspec
from sqlalchemy import text

from libs.participant.barrier import ExecutionMode, Operation
from libs.participant.postgres_barrier import may_be_purged_sql
from libs.runtime.connection import Connection

ROWS_MAX = 100

# The effects of one transaction in the order in which they were claimed; a do that its undo ruled out never happened.
SELECT_EFFECTS = text(
    """
    SELECT step, operation, mode, created_at, result FROM barrier
     WHERE transaction_id = :transaction_id AND NOT (operation = 'do' AND inserted_by = 'undo')
     ORDER BY created_at, step, operation LIMIT :limit
    """
)
SELECT_MAY_BE_PURGED = text(f"SELECT {may_be_purged_sql(':transaction_id')}")
# What is prepared cannot be seen, but that it is can.
SELECT_PREPARED_AT = text("SELECT prepared FROM pg_prepared_xacts WHERE gid = :gid AND database = current_database()")


@dataclass(frozen=True, slots=True)
class TrailEvent:
    """`description` in words: "stock held", "card authorised"."""

    at: datetime
    description: str
    step: str
    detail: str = ""


@dataclass(frozen=True, slots=True)
class HoldInterval:
    """How long something was kept from others; `until` is None while it still is."""

    description: str
    since: datetime
    until: datetime | None


@dataclass(frozen=True, slots=True)
class ActiveEffect:
    """What was done, or may have been, and was not taken back; until it is final it is only held, or prepared."""

    description: str
    step: str
    final: bool


@dataclass(frozen=True, slots=True)
class AuditTrail:
    """`purged`: what was done, if anything was, is not kept any more; what ended it may be."""

    events: Sequence[TrailEvent]
    holds: Sequence[HoldInterval]
    active_effects: Sequence[ActiveEffect] = ()
    purged: bool = False


@dataclass(frozen=True, slots=True)
class TrailLabels:
    """How a service speaks of an effect, by operation and mode; and of what it keeps from others meanwhile."""

    effects: Mapping[tuple[Operation, ExecutionMode], str]
    holds: Mapping[ExecutionMode, str]


class _ResultSummary(msgspec.Struct):
    """As much of a kept answer as is told."""

    code: str = ""
    message: str = ""


@dataclass(frozen=True, slots=True)
class _RecordedEffect:
    step: str
    operation: Operation
    mode: ExecutionMode
    at: datetime
    rejection: _ResultSummary | None
    has_result: bool


async def read_trail(
    connection: Connection, transaction_id: str, labels: Mapping[str, TrailLabels], gid: str = ""
) -> AuditTrail:
    """The trail of one transaction, by the words of each step; `gid` is its name while it is prepared."""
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


def _parse_effect(step: str, operation: str, mode: str, at: datetime, result: bytes | None) -> _RecordedEffect:
    summary = msgspec.json.decode(result, type=_ResultSummary) if result else _ResultSummary()
    rejection = summary if summary.code else None
    return _RecordedEffect(step, Operation(operation), ExecutionMode(mode), at, rejection, result is not None)


def _label(effect: _RecordedEffect, labels: TrailLabels) -> str:
    return (
        labels.effects.get((effect.operation, effect.mode)) or labels.effects[effect.operation, ExecutionMode.IMMEDIATE]
    )


def _to_event(effect: _RecordedEffect, labels: TrailLabels) -> TrailEvent:
    label = _label(effect, labels)
    if effect.rejection is not None:
        return TrailEvent(effect.at, f"{label}: refused {effect.rejection.code}", effect.step, effect.rejection.message)
    return TrailEvent(effect.at, label if effect.has_result else f"{label}: not answered yet", effect.step)


def _to_active_effect(
    effect: _RecordedEffect, effects: Sequence[_RecordedEffect], labels: TrailLabels
) -> ActiveEffect | None:
    """An undo that was begun and not answered has taken nothing back yet."""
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
    effect: _RecordedEffect, effects: Sequence[_RecordedEffect], labels: TrailLabels
) -> HoldInterval | None:
    """From the do until whatever ended it came."""
    if effect.operation is not Operation.DO or effect.mode is ExecutionMode.IMMEDIATE or effect.rejection is not None:
        return None
    end_times = [other.at for other in effects if other.step == effect.step and other.operation is not Operation.DO]
    return HoldInterval(labels.holds[effect.mode], effect.at, min(end_times, default=None))
