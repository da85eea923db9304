"""The checkout's participants, and the events with which each one reports its step in a choreographed checkout.

The topics, the order service's tracking, the tools and the tests take their lists from this table. It does not say
which event triggers a step: each service declares that in its own rules.
See docs/how-to/add-a-checkout-participant.md.
"""

from typing import Any, NamedTuple

from dockyard import Action
from shop.actions import BOOK_SHIPMENT, CHARGE, DEDUCT_STOCK
from shop.events.v1 import events_pb2 as events


class CheckoutStep(NamedTuple):
    """A participant's action, and the type of the event that reports each of its outcomes."""

    action: Action[Any, Any]
    completed: type[Any]
    rejected: type[Any]
    compensated: type[Any]


# In the order in which a checkout runs them.
STEPS = (
    CheckoutStep(DEDUCT_STOCK, events.StockDeducted, events.StockRejected, events.StockReturned),
    CheckoutStep(CHARGE, events.PaymentCharged, events.PaymentRejected, events.PaymentRefunded),
    CheckoutStep(BOOK_SHIPMENT, events.ShipmentBooked, events.ShipmentRejected, events.ShipmentCancelled),
)

PARTICIPANTS = tuple(step.action.participant for step in STEPS)
# The events that report a step without an outcome yet. Only the order service consumes them.
PENDING_EVENTS = (events.PaymentPending,)
# Only its participant may publish each of these.
EVENTS_BY_PARTICIPANT: dict[str, tuple[type[Any], ...]] = {step.action.participant: step[1:] for step in STEPS}
EVENTS_BY_PARTICIPANT[CHARGE.participant] += PENDING_EVENTS
PARTICIPANT_EVENTS = tuple(event for own in EVENTS_BY_PARTICIPANT.values() for event in own)

# The order service publishes the first two. It confirms or rejects the order on the others.
INITIAL_EVENTS = (events.OrderPlaced, events.CheckoutAborted)
CONFIRMING_EVENTS = (STEPS[-1].completed,)
REJECTING_EVENTS = (STEPS[0].rejected, STEPS[0].compensated)
