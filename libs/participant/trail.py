"""What a participant did for one transaction, read from its barrier: every effect left a row there, with its time."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime

import msgspec
from sqlalchemy import text

from libs.participant.barrier import ExecutionMode, Operation
from libs.participant.postgres_barrier import is_old
from libs.runtime.connection import Connection

ROWS_MAX = 100

# The effects of one transaction in the order in which they were claimed; a do that its undo ruled out never happened.
EFFECTS = text(
    """
    SELECT step, operation, mode, created_at, result FROM barrier
     WHERE transaction_id = :transaction_id AND NOT (operation = 'do' AND inserted_by = 'undo')
     ORDER BY created_at, step, operation LIMIT :limit
    """
)
IS_OLD = text(f"SELECT {is_old(':transaction_id')}")
# What is prepared cannot be seen, but that it is can.
PREPARED = text("SELECT prepared FROM pg_prepared_xacts WHERE gid = :gid AND database = current_database()")


@dataclass(frozen=True, slots=True)
class Moment:
    """`description` in words: "stock held", "card authorised"."""

    at: datetime
    description: str
    step: str
    detail: str = ""


@dataclass(frozen=True, slots=True)
class Keeping:
    """How long something was kept from others; `until` is None while it still is."""

    description: str
    since: datetime
    until: datetime | None


@dataclass(frozen=True, slots=True)
class Standing:
    """What was done, or may have been, and was not taken back; until it is final it is only held, or prepared."""

    description: str
    step: str
    final: bool


@dataclass(frozen=True, slots=True)
class Trail:
    """`purged`: what was done, if anything was, is not kept any more; what ended it may be."""

    events: Sequence[Moment]
    holds: Sequence[Keeping]
    active_effects: Sequence[Standing] = ()
    purged: bool = False


@dataclass(frozen=True, slots=True)
class Words:
    """How a service speaks of an effect, by operation and mode; and of what it keeps from others meanwhile."""

    effects: Mapping[tuple[Operation, ExecutionMode], str]
    kept: Mapping[ExecutionMode, str]


class _Answer(msgspec.Struct):
    """As much of a kept answer as is told."""

    code: str = ""
    message: str = ""


@dataclass(frozen=True, slots=True)
class _Effect:
    step: str
    operation: Operation
    mode: ExecutionMode
    at: datetime
    refused: _Answer | None
    answered: bool


async def read_trail(connection: Connection, transaction_id: str, words: Mapping[str, Words], gid: str = "") -> Trail:
    """The trail of one transaction, by the words of each step; `gid` is its name while it is prepared."""
    rows = await connection.execute(EFFECTS, {"transaction_id": transaction_id, "limit": ROWS_MAX})
    effects = [_effect(*row) for row in rows if row[0] in words]
    moments = [_moment(effect, words[effect.step]) for effect in effects]
    kept = [keeping for effect in effects if (keeping := _keeping(effect, effects, words[effect.step]))]
    standing = [one for effect in effects if (one := _standing(effect, effects, words[effect.step]))]
    prepared = await connection.scalar(PREPARED, {"gid": gid}) if gid else None
    if prepared is not None:
        step, spoken = next(iter(words.items()))
        moments.append(Moment(prepared, spoken.effects[Operation.DO, ExecutionMode.PREPARE], step))
        standing.append(Standing(spoken.effects[Operation.DO, ExecutionMode.PREPARE], step, final=False))
        kept.append(Keeping(spoken.kept[ExecutionMode.PREPARE], prepared, None))
    is_known = prepared is not None or any(effect.operation is Operation.DO for effect in effects)
    forgotten = not is_known and bool(await connection.scalar(IS_OLD, {"transaction_id": transaction_id}))
    return Trail(sorted(moments, key=lambda moment: moment.at), kept, standing, forgotten)


def _effect(step: str, operation: str, mode: str, at: datetime, answer: bytes | None) -> _Effect:
    kept = msgspec.json.decode(answer, type=_Answer) if answer else _Answer()
    refused = kept if kept.code else None
    return _Effect(step, Operation(operation), ExecutionMode(mode), at, refused, answer is not None)


def _word(effect: _Effect, words: Words) -> str:
    return (
        words.effects.get((effect.operation, effect.mode)) or words.effects[effect.operation, ExecutionMode.IMMEDIATE]
    )


def _moment(effect: _Effect, words: Words) -> Moment:
    what = _word(effect, words)
    if effect.refused is not None:
        return Moment(effect.at, f"{what}: refused {effect.refused.code}", effect.step, effect.refused.message)
    return Moment(effect.at, what if effect.answered else f"{what}: not answered yet", effect.step)


def _standing(effect: _Effect, effects: Sequence[_Effect], words: Words) -> Standing | None:
    """An undo that was begun and not answered has taken nothing back yet."""
    if effect.operation is not Operation.DO or effect.refused is not None:
        return None
    ended = {one.operation for one in effects if one.step == effect.step and one.answered and one.refused is None}
    if Operation.UNDO in ended:
        return None
    final = effect.mode is ExecutionMode.IMMEDIATE or Operation.CONFIRM in ended
    return Standing(_word(effect, words), effect.step, final and effect.answered)


def _keeping(effect: _Effect, effects: Sequence[_Effect], words: Words) -> Keeping | None:
    """From the do until whatever ended it came."""
    if effect.operation is not Operation.DO or effect.mode is ExecutionMode.IMMEDIATE or effect.refused is not None:
        return None
    ends = [one.at for one in effects if one.step == effect.step and one.operation is not Operation.DO]
    return Keeping(words.kept[effect.mode], effect.at, min(ends, default=None))
