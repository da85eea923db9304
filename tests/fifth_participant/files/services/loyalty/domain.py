"""How many points an order earns, and what becomes of them."""

from collections.abc import Mapping
from enum import StrEnum

import msgspec
from msgspec.structs import replace

from libs.kernel.errors import Refused
from libs.kernel.money import Money
from libs.participant.barrier import ExecutionMode, Operation

# An order earns one point for so much.
MINOR_UNITS_PER_POINT = 100


class Status(StrEnum):
    HELD = "held"
    AWARDED = "awarded"
    TAKEN_BACK = "taken-back"


# What is prepared is seen only when its order is confirmed.
BEGINNINGS: Mapping[ExecutionMode, Status] = {
    ExecutionMode.IMMEDIATE: Status.AWARDED,
    ExecutionMode.RESERVE: Status.HELD,
    ExecutionMode.PREPARE: Status.AWARDED,
}


class Award(msgspec.Struct, frozen=True):
    transaction_id: str
    customer_id: str
    points: int
    status: Status


def award(transaction_id: str, customer_id: str, amount: Money, mode: ExecutionMode, points_max: int) -> Award:
    """Raises Refused when it would be more than an order may earn."""
    points = amount.minor_units // MINOR_UNITS_PER_POINT
    if points > points_max:
        raise Refused(f"an order earns at most {points_max} points, not {points}", code="too-many-points")
    return Award(transaction_id, customer_id, points, BEGINNINGS[mode])


def ended(given: Award | None, operation: Operation) -> Award | None:
    """What confirming, or taking back, makes of an award; None where there is none any more. Raises Refused."""
    if given is None and operation is Operation.CONFIRM:
        raise Refused("there is nothing held or prepared to confirm", code="hold-not-found")
    if given is None or given.status is Status.TAKEN_BACK:
        return None
    return replace(given, status=Status.AWARDED if operation is Operation.CONFIRM else Status.TAKEN_BACK)
