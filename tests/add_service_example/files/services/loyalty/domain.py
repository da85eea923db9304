"""How many points an order earns, and what becomes of them."""

from collections.abc import Mapping
from enum import StrEnum

import msgspec
from msgspec.structs import replace

from libs.kernel.errors import RejectedError
from libs.kernel.money import Money
from libs.participant.barrier import ExecutionMode, Operation

# An order earns one point for so much.
MINOR_UNITS_PER_POINT = 100


class AwardStatus(StrEnum):
    HELD = "held"
    AWARDED = "awarded"
    TAKEN_BACK = "taken-back"


# What is prepared is seen only when its order is confirmed.
INITIAL_STATUS: Mapping[ExecutionMode, AwardStatus] = {
    ExecutionMode.IMMEDIATE: AwardStatus.AWARDED,
    ExecutionMode.RESERVE: AwardStatus.HELD,
    ExecutionMode.PREPARE: AwardStatus.AWARDED,
}


class Award(msgspec.Struct, frozen=True):
    transaction_id: str
    customer_id: str
    points: int
    status: AwardStatus


def new_award(transaction_id: str, customer_id: str, amount: Money, mode: ExecutionMode, points_max: int) -> Award:
    """Raises Refused when it would be more than an order may earn."""
    points = amount.minor_units // MINOR_UNITS_PER_POINT
    if points > points_max:
        raise RejectedError(f"an order earns at most {points_max} points, not {points}", code="too-many-points")
    return Award(transaction_id, customer_id, points, INITIAL_STATUS[mode])


def confirm_or_undo(award: Award | None, operation: Operation) -> Award | None:
    """What confirming, or taking back, makes of an award; None where there is none any more. Raises Refused."""
    if award is None and operation is Operation.CONFIRM:
        raise RejectedError("there is nothing held or prepared to confirm", code="hold-not-found")
    if award is None or award.status is AwardStatus.TAKEN_BACK:
        return None
    return replace(award, status=AwardStatus.AWARDED if operation is Operation.CONFIRM else AwardStatus.TAKEN_BACK)
