"""The order service's rules, events and stages in the choreographed checkout.

The order service starts the checkout, tracks the participants' events, and confirms or rejects the order at the end.
See docs/coordination.md.
"""

from enum import StrEnum

from dockyard.choreography.rules import ChoreographyRule, ServiceRules
from order.domain import Order

RULES = ServiceRules(
    "order",
    (
        # An aborted order rejects the confirmation. The `CheckoutAborted` event already triggers all compensations.
        ChoreographyRule(on="ShipmentBooked", effect="confirm-order"),
        ChoreographyRule(on="StockRejected", effect="reject-order"),
        ChoreographyRule(on="StockReturned", effect="reject-order"),
    ),
)
# `CheckoutAborted` is published when the customer cancels, the deadline passes or an operator compensates.
PUBLISHED_EVENTS = ("OrderPlaced", "CheckoutAborted")
# All participant events are consumed. Those without a rule still show the checkout's progress and direction.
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

# The error code of a checkout that is aborted at its deadline.
CHECKOUT_TIMED_OUT = "checkout-timed-out"
# A checkout is aborted after `DEADLINE_SECONDS` without progress, and parked if its compensation then stalls for
# `COMPENSATION_DEADLINE_FACTOR` times as long. No client waits for that, and participants get time to recover.
DEADLINE_SECONDS = 30.0
COMPENSATION_DEADLINE_FACTOR = 10


class ChoreographyStage(StrEnum):
    """Enum of the stages of a choreographed checkout: running, aborted, parked for an operator, or ended."""

    RUNNING = "running"
    ABORTED = "aborted"
    PARKED = "parked"
    ENDED = "ended"


def get_stage(order: Order) -> ChoreographyStage:
    """Derive a choreographed checkout's stage (running, aborted or ended, but never parked) from its order."""
    if order.is_decided:
        return ChoreographyStage.ENDED
    return ChoreographyStage.ABORTED if order.abort_code or order.cancel_requested else ChoreographyStage.RUNNING
