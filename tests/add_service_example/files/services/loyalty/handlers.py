"""Loyalty commands and their batch handler, which runs them in one transaction with separate results."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

import msgspec

from dockyard.errors import DockyardError, LockTimeoutError, RejectedError
from dockyard.participant.barrier import BarrierKey, ExecutionMode, Operation
from dockyard.participant.commands import ParticipantCommand, build_claim_request, get_transaction_id
from dockyard.participant.stored_results import StoredResult, rejection_result
from loyalty.domain import Award, AwardStatus, confirm_or_undo, create_award
from loyalty.ports import UnitOfWork
from shop.money import Money

AWARD_POINTS = "award-points"


@dataclass(frozen=True, slots=True)
class AwardPoints:
    """Command data for awarding or holding the loyalty points of an order.

    `lease_ms` is how long points are held before the service queries the transaction's outcome.
    """

    customer_id: str
    amount: Money
    lease_ms: int = 0


@dataclass(frozen=True, slots=True)
class ConfirmOrUndo:
    """Marker for a command that confirms or revokes awarded points. The command's idempotency key says which."""


LoyaltyAction = AwardPoints | ConfirmOrUndo


class LoyaltyResult(msgspec.Struct, frozen=True):
    """Result of a loyalty command. `points` is 0 if there was nothing to confirm or revoke."""

    points: int = 0


CommandOutcome = StoredResult[LoyaltyResult] | DockyardError


def build_award_command(
    transaction_id: str, action: AwardPoints, mode: ExecutionMode = ExecutionMode.IMMEDIATE
) -> ParticipantCommand[LoyaltyAction]:
    """Build the command to award points. Raise `InvalidRequestError` for a malformed transaction id."""
    payload = msgspec.json.encode((action.customer_id, action.amount.minor_units, action.amount.currency))
    return ParticipantCommand(
        build_claim_request(BarrierKey(transaction_id, AWARD_POINTS, Operation.DO), payload, mode), action
    )


def build_completion_command(
    transaction_id: str, operation: Operation, mode: ExecutionMode = ExecutionMode.IMMEDIATE
) -> ParticipantCommand[LoyaltyAction]:
    """Build the command that confirms or revokes a transaction's award of points."""
    return ParticipantCommand(
        build_claim_request(BarrierKey(transaction_id, AWARD_POINTS, operation), b"", mode), ConfirmOrUndo()
    )


def build_prepared_result(command: ParticipantCommand[LoyaltyAction]) -> LoyaltyResult:
    """Build the empty result for a retried loyalty award that is already prepared for two-phase commit.

    The prepared row cannot be read until it commits, so the result has no points.
    """
    return LoyaltyResult()


async def handle_batch(
    unit: UnitOfWork, commands: Sequence[ParticipantCommand[LoyaltyAction]], points_max: int
) -> list[CommandOutcome]:
    """Apply a batch of loyalty commands in one unit of work, and return their outcomes in order."""
    transaction_ids = {get_transaction_id(command) for command in commands if isinstance(command.effect, ConfirmOrUndo)}
    awards, contended = await unit.awards.lock(transaction_ids)
    decisions = [_handle_command(command, awards, contended, points_max) for command in commands]
    changed = [(award, lease_ms) for _, award, lease_ms in decisions if award is not None]
    await unit.awards.save([award for award, _ in changed], [lease_ms for _, lease_ms in changed])
    return [outcome for outcome, _, _ in decisions]


def _handle_command(
    command: ParticipantCommand[LoyaltyAction], awards: Mapping[str, Award], contended: Collection[str], points_max: int
) -> tuple[CommandOutcome, Award | None, int | None]:
    """Return a loyalty command's outcome, the award to save (if any), and its lease in ms if it is a hold."""
    key, transaction_id = command.claim_request.key, get_transaction_id(command)
    if transaction_id in contended:
        return LockTimeoutError.for_row(transaction_id), None, None
    try:
        if isinstance(command.effect, ConfirmOrUndo):
            award = confirm_or_undo(awards.get(transaction_id), key.operation)
            return StoredResult(LoyaltyResult(award.points if award else 0)), award, None
        action = command.effect
        award = create_award(transaction_id, action.customer_id, action.amount, command.claim_request.mode, points_max)
    except RejectedError as error:
        return rejection_result(error), None, None
    return (
        StoredResult(LoyaltyResult(award.points)),
        award,
        action.lease_ms if award.status is AwardStatus.HELD else None,
    )
