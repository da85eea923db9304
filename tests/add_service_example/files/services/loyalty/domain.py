"""Domain rules of the loyalty service: the points that an order earns, and the status changes of an award."""

from collections.abc import Mapping
from enum import StrEnum

import msgspec
from msgspec.structs import replace

from dockyard.errors import RejectedError
from dockyard.participant.barrier import ExecutionMode, Operation
from shop.money import Money

# An order earns one point per 100 minor units of its total, such as one point per euro.
MINOR_UNITS_PER_POINT = 100


class AwardStatus(StrEnum):
    HELD = "held"
    AWARDED = "awarded"
    REVOKED = "revoked"


# A prepared award can be stored as awarded, because it is invisible until its transaction commits.
INITIAL_STATUS: Mapping[ExecutionMode, AwardStatus] = {
    ExecutionMode.IMMEDIATE: AwardStatus.AWARDED,
    ExecutionMode.RESERVE: AwardStatus.HELD,
    ExecutionMode.PREPARE: AwardStatus.AWARDED,
}


class Award(msgspec.Struct, frozen=True):
    """The loyalty points that a customer earns in one transaction."""

    transaction_id: str
    customer_id: str
    points: int
    status: AwardStatus


def create_award(transaction_id: str, customer_id: str, amount: Money, mode: ExecutionMode, points_max: int) -> Award:
    """Create the award of loyalty points for an amount. Raise `RejectedError` if it exceeds `points_max`."""
    points = amount.minor_units // MINOR_UNITS_PER_POINT
    if points > points_max:
        raise RejectedError(f"an order earns at most {points_max} points, not {points}", code="too-many-points")
    return Award(transaction_id, customer_id, points, INITIAL_STATUS[mode])


def confirm_or_undo(award: Award | None, operation: Operation) -> Award | None:
    """Return a loyalty award with its new status (awarded or revoked), or None if there is nothing to change.

    Raises:
        RejectedError: If the operation is a confirm and there is no award.
    """
    if award is None and operation is Operation.CONFIRM:
        raise RejectedError("the transaction has no held or prepared points to confirm", code="hold-not-found")
    if award is None or award.status is AwardStatus.REVOKED:
        return None
    return replace(award, status=AwardStatus.AWARDED if operation is Operation.CONFIRM else AwardStatus.REVOKED)
