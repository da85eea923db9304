"""The order's part of the choreographed checkout: it begins it, notes what it hears of it, and hears how it ends."""

from enum import StrEnum

from libs.choreography.rules import ChoreographyRule, ServiceRules
from services.order.domain import Order

RULES = ServiceRules(
    "order",
    (
        # Refused when the checkout was withdrawn meanwhile: that has been said already, and goes back the whole way.
        ChoreographyRule(on="ShipmentBooked", effect="confirm-order"),
        ChoreographyRule(on="StockRejected", effect="reject-order"),
        ChoreographyRule(on="StockReturned", effect="reject-order"),
    ),
)
# Said by the order itself: when it is placed; when its customer, its deadline or an operator takes it back.
PUBLISHED_EVENTS = ("OrderPlaced", "CheckoutAborted")
# All that the others say. What calls for nothing here still shows that the checkout moves, and where to.
FORWARD_EVENTS = ("StockDeducted", "PaymentCharged", "ShipmentBooked")
COMPENSATION_EVENTS = (
    "StockRejected",
    "PaymentRejected",
    "ShipmentRejected",
    "ShipmentCancelled",
    "PaymentRefunded",
    "StockReturned",
)
CONSUMED_EVENTS = (*FORWARD_EVENTS, *COMPENSATION_EVENTS)

# What the deadline's withdrawal says.
CHECKOUT_TIMED_OUT = "checkout-timed-out"
# How long a checkout may stand still before it is withdrawn; and how many times as long before it is parked, for then
# nobody waits for it any more, and a service that was away takes it back when it returns.
DEADLINE_SECONDS = 30.0
COMPENSATION_DEADLINE_FACTOR = 10


class ChoreographyStage(StrEnum):
    """Where a checkout that nobody coordinates is, as far as its order has heard."""

    RUNNING = "running"
    ABORTED = "aborted"
    PARKED = "parked"
    ENDED = "ended"


def get_stage(order: Order) -> ChoreographyStage:
    """The stage that the order's own events say."""
    if order.is_decided:
        return ChoreographyStage.ENDED
    return ChoreographyStage.ABORTED if order.withdrawn or order.cancel_requested else ChoreographyStage.RUNNING
