"""The checkout's participants, and the events with which each one reports its step in a choreographed checkout.

The topics, the tools and the tests take their lists from this table. See docs/how-to/add-a-checkout-participant.md.
"""

from dockyard.choreography import Choreography, ChoreographyStep
from shop.actions import BOOK_SHIPMENT, CHARGE, DEDUCT_STOCK
from shop.checkout_events import build_failure
from shop.events.v1 import events_pb2 as events

STEPS = (
    ChoreographyStep(
        DEDUCT_STOCK,
        completed=events.StockDeducted,
        rejected=events.StockRejected,
        compensated=events.StockReturned,
    ),
    ChoreographyStep(
        CHARGE,
        completed=events.PaymentCharged,
        rejected=events.PaymentRejected,
        compensated=events.PaymentRefunded,
        pending=events.PaymentPending,
    ),
    ChoreographyStep(
        BOOK_SHIPMENT,
        completed=events.ShipmentBooked,
        rejected=events.ShipmentRejected,
        compensated=events.ShipmentCancelled,
    ),
)
PARTICIPANTS = tuple(step.action.participant for step in STEPS)

CHOREOGRAPHED_CHECKOUT = Choreography(
    "checkouts",
    starter="order",
    steps=STEPS,
    started=events.OrderPlaced,
    aborted=events.CheckoutAborted,
    build_failure=build_failure,
)
