"""The order's part of the choreographed checkout: it begins it, notes what it hears of it, and hears how it ends."""

from enum import StrEnum

from libs.choreography.rules import Part, Rule
from services.order.domain import Order

PART = Part(
    "order",
    (
        # Refused when the checkout was withdrawn meanwhile: that has been said already, and goes back the whole way.
        Rule(on="ShipmentBooked", effect="confirm-order"),
        Rule(on="StockRejected", effect="reject-order"),
        Rule(on="StockReturned", effect="reject-order"),
    ),
)
# Said by the order itself: when it is placed; when its customer, its deadline or an operator takes it back.
BEGINS = ("OrderPlaced", "CheckoutAborted")
# All that the others say. What calls for nothing here still shows that the checkout moves, and where to.
FORWARD = ("StockDeducted", "PaymentCharged", "ShipmentBooked")
BACKWARD = (
    "StockRejected",
    "PaymentRejected",
    "ShipmentRejected",
    "ShipmentCancelled",
    "PaymentRefunded",
    "StockReturned",
)
HEARD = (*FORWARD, *BACKWARD)

# What the deadline's withdrawal says.
TIMED_OUT = "checkout-timed-out"
# How long a checkout may stand still before it is withdrawn; and how many times as long before it is parked, for then
# nobody waits for it any more, and a service that was away takes it back when it returns.
DEADLINE_SECONDS = 30.0
BACK_FACTOR = 10


class Stage(StrEnum):
    """Where a checkout that nobody coordinates is, as far as its order has heard."""

    RUNNING = "running"
    ABORTED = "aborted"
    PARKED = "parked"
    ENDED = "ended"


def stage_of(order: Order) -> Stage:
    """The stage that the order's own events say."""
    if order.decided:
        return Stage.ENDED
    return Stage.ABORTED if order.withdrawn or order.cancel_requested else Stage.RUNNING
