"""The contract of the choreographed checkout: its steps, and the events with which each step reports its outcome.

Each participant's `choreography.py` names the events to which it reacts. The key of each event is the order's id. See
docs/explanation/coordination.md.
"""

from datetime import datetime

import msgspec

from dockyard.choreography import Choreography, ChoreographyStep
from shop.actions import BOOK_SHIPMENT, CHARGE, DEDUCT_STOCK
from shop.checkout import Checkout


class ForwardEvent(msgspec.Struct, frozen=True):
    """An event that triggers the next step, and passes the checkout's data on to it."""

    checkout: Checkout


class OrderPlaced(ForwardEvent, frozen=True):
    """The order service has stored an order, whose choreographed checkout now starts.

    This is neither the stored event `order.domain.OrderPlaced`, nor `events_pb2.OrderPlaced`, which announces the
    orders of every mode on the topic `orders`.
    """


class StockDeducted(ForwardEvent, frozen=True):
    """Inventory has deducted the order's stock."""


class PaymentCharged(ForwardEvent, frozen=True):
    """Payment has charged the card. From here on, the checkout has no card."""

    payment_id: str = ""


class ShipmentBooked(ForwardEvent, frozen=True):
    """Shipping has booked a carrier. From here on, the checkout has no address."""

    shipment_id: str = ""


class PaymentPending(msgspec.Struct, frozen=True):
    """The payment waits for the customer's confirmation (3-D Secure). At `expires_at` the checkout is aborted."""

    confirmation_url: str
    expires_at: datetime


class FailureEvent(msgspec.Struct, frozen=True):
    """An event that triggers the compensation of the previous step, and says why the checkout has failed."""

    code: str
    message: str


class StockRejected(FailureEvent, frozen=True):
    """Inventory has rejected the order."""


class PaymentRejected(FailureEvent, frozen=True):
    """Payment has rejected the order."""


class ShipmentRejected(FailureEvent, frozen=True):
    """Shipping has rejected the order."""


class CheckoutAborted(FailureEvent, frozen=True):
    """The customer has cancelled the order, or its deadline has passed. The last step is compensated first."""


class ShipmentCancelled(FailureEvent, frozen=True):
    """No shipment is booked for the order."""


class PaymentRefunded(FailureEvent, frozen=True):
    """The card is not charged for the order."""


class StockReturned(FailureEvent, frozen=True):
    """No stock is deducted for the order."""


CHOREOGRAPHED_CHECKOUT = Choreography(
    "checkouts",
    starter="order",
    started=OrderPlaced,
    aborted=CheckoutAborted,
    steps=[
        ChoreographyStep(
            DEDUCT_STOCK,
            completed=StockDeducted,
            rejected=StockRejected,
            compensated=StockReturned,
        ),
        ChoreographyStep(
            CHARGE,
            completed=PaymentCharged,
            rejected=PaymentRejected,
            compensated=PaymentRefunded,
            pending=PaymentPending,
        ),
        ChoreographyStep(
            BOOK_SHIPMENT,
            completed=ShipmentBooked,
            rejected=ShipmentRejected,
            compensated=ShipmentCancelled,
        ),
    ],
)
