"""What loyalty's commands do: whatever arrived together is decided together, and each is answered on its own."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

import msgspec

from libs.kernel.errors import DockyardError, Locked, Refused
from libs.kernel.money import Money
from libs.participant.answers import Answer, refusal
from libs.participant.barrier import ExecutionMode, Key, Operation
from libs.participant.commands import Command, entry_of, transaction_of
from services.loyalty.domain import Award, Status, award, ended
from services.loyalty.ports import UnitOfWork

AWARD_POINTS = "award-points"


@dataclass(frozen=True, slots=True)
class Give:
    """Points that are only held ask after `lease_ms` what became of their order."""

    customer_id: str
    amount: Money
    lease_ms: int = 0


@dataclass(frozen=True, slots=True)
class End:
    """Makes an award final, or takes it back: its key's operation says which."""


Effect = Give | End


class Done(msgspec.Struct, frozen=True):
    """The answer; no points where there was nothing to end."""

    points: int = 0


Answered = Answer[Done] | DockyardError


def giving(transaction_id: str, give: Give, mode: ExecutionMode = ExecutionMode.IMMEDIATE) -> Command[Effect]:
    """The command to award points. Raises Invalid."""
    asked = msgspec.json.encode((give.customer_id, give.amount.minor_units, give.amount.currency))
    return Command(entry_of(Key(transaction_id, AWARD_POINTS, Operation.DO), asked, mode), give)


def ending(transaction_id: str, operation: Operation, mode: ExecutionMode = ExecutionMode.IMMEDIATE) -> Command[Effect]:
    """The command to make final what is held or prepared, or to take points back, however they were awarded."""
    return Command(entry_of(Key(transaction_id, AWARD_POINTS, operation), b"", mode), End())


def prepared_before(command: Command[Effect]) -> Done:
    """The answer to an award that an earlier try has prepared."""
    return Done()


async def work(unit: UnitOfWork, commands: Sequence[Command[Effect]], points_max: int) -> list[Answered]:
    ends = {transaction_of(command) for command in commands if isinstance(command.effect, End)}
    found, kept = await unit.awards.lock(ends)
    decided = [_decide(command, found, kept, points_max) for command in commands]
    changed = [(one, lease_ms) for _, one, lease_ms in decided if one is not None]
    await unit.awards.save([one for one, _ in changed], [lease_ms for _, lease_ms in changed])
    return [answer for answer, _, _ in decided]


def _decide(
    command: Command[Effect], found: Mapping[str, Award], kept: Collection[str], points_max: int
) -> tuple[Answered, Award | None, int | None]:
    """The answer, the award to save, and its lease."""
    key, transaction_id = command.entry.key, transaction_of(command)
    if transaction_id in kept:
        return Locked.by(transaction_id), None, None
    try:
        if isinstance(command.effect, End):
            given = ended(found.get(transaction_id), key.operation)
            return Answer(Done(given.points if given else 0)), given, None
        give = command.effect
        given = award(transaction_id, give.customer_id, give.amount, command.entry.mode, points_max)
    except Refused as error:
        return refusal(error), None, None
    return Answer(Done(given.points)), given, give.lease_ms if given.status is Status.HELD else None
