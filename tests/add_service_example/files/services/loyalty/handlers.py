"""What loyalty's commands do: whatever arrived together is decided together, and each is answered on its own."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

import msgspec

from libs.kernel.errors import DockyardError, LockTimeoutError, RejectedError
from libs.kernel.money import Money
from libs.participant.barrier import BarrierKey, ExecutionMode, Operation
from libs.participant.commands import Command, build_claim_request, get_transaction_id
from libs.participant.results import StoredResult, rejection_result
from services.loyalty.domain import Award, AwardStatus, confirm_or_undo, new_award
from services.loyalty.ports import UnitOfWork

AWARD_POINTS = "award-points"


@dataclass(frozen=True, slots=True)
class AwardPoints:
    """Points that are only held ask after `lease_ms` what became of their order."""

    customer_id: str
    amount: Money
    lease_ms: int = 0


@dataclass(frozen=True, slots=True)
class ConfirmOrUndo:
    """Makes an award final, or takes it back: its key's operation says which."""


LoyaltyAction = AwardPoints | ConfirmOrUndo


class LoyaltyResult(msgspec.Struct, frozen=True):
    """The answer; no points where there was nothing to end."""

    points: int = 0


CommandOutcome = StoredResult[LoyaltyResult] | DockyardError


def build_award_command(
    transaction_id: str, action: AwardPoints, mode: ExecutionMode = ExecutionMode.IMMEDIATE
) -> Command[LoyaltyAction]:
    """The command to award points. Raises Invalid."""
    payload = msgspec.json.encode((action.customer_id, action.amount.minor_units, action.amount.currency))
    return Command(build_claim_request(BarrierKey(transaction_id, AWARD_POINTS, Operation.DO), payload, mode), action)


def build_completion_command(
    transaction_id: str, operation: Operation, mode: ExecutionMode = ExecutionMode.IMMEDIATE
) -> Command[LoyaltyAction]:
    """The command to make final what is held or prepared, or to take points back, however they were awarded."""
    return Command(build_claim_request(BarrierKey(transaction_id, AWARD_POINTS, operation), b"", mode), ConfirmOrUndo())


def build_prepared_result(command: Command[LoyaltyAction]) -> LoyaltyResult:
    """The answer to an award that an earlier try has prepared."""
    return LoyaltyResult()


async def handle_batch(
    unit: UnitOfWork, commands: Sequence[Command[LoyaltyAction]], points_max: int
) -> list[CommandOutcome]:
    transaction_ids = {get_transaction_id(command) for command in commands if isinstance(command.effect, ConfirmOrUndo)}
    awards, contended = await unit.awards.lock(transaction_ids)
    decisions = [_handle_command(command, awards, contended, points_max) for command in commands]
    changed = [(award, lease_ms) for _, award, lease_ms in decisions if award is not None]
    await unit.awards.save([award for award, _ in changed], [lease_ms for _, lease_ms in changed])
    return [outcome for outcome, _, _ in decisions]


def _handle_command(
    command: Command[LoyaltyAction], awards: Mapping[str, Award], contended: Collection[str], points_max: int
) -> tuple[CommandOutcome, Award | None, int | None]:
    """The answer, the award to save, and its lease."""
    key, transaction_id = command.entry.key, get_transaction_id(command)
    if transaction_id in contended:
        return LockTimeoutError.for_row(transaction_id), None, None
    try:
        if isinstance(command.effect, ConfirmOrUndo):
            award = confirm_or_undo(awards.get(transaction_id), key.operation)
            return StoredResult(LoyaltyResult(award.points if award else 0)), award, None
        action = command.effect
        award = new_award(transaction_id, action.customer_id, action.amount, command.entry.mode, points_max)
    except RejectedError as error:
        return rejection_result(error), None, None
    return (
        StoredResult(LoyaltyResult(award.points)),
        award,
        action.lease_ms if award.status is AwardStatus.HELD else None,
    )
