"""Choreographed saga: the events to which the shipping service reacts, and those that it publishes.

Shipping is the last step, so it is the first to react to an abort. `inventory/choreography.py` shows the whole flow.
"""

from msgspec.structs import replace

from dockyard import Transaction
from shipping.service import service
from shop.actions import BOOK_SHIPMENT
from shop.choreography import (
    CHOREOGRAPHED_CHECKOUT,
    CheckoutAborted,
    PaymentCharged,
    ShipmentBooked,
    ShipmentCancelled,
    ShipmentRejected,
)
from shop.shipping.v1 import shipping_pb2


def _shipment_booked(
    tx: Transaction, event: PaymentCharged, booking: shipping_pb2.ShipmentBooked
) -> ShipmentBooked:
    checkout = replace(event.checkout, ship_to=None)  # No later step needs the address.
    return ShipmentBooked(checkout, booking.shipment_id)


service.join(
    CHOREOGRAPHED_CHECKOUT,
    BOOK_SHIPMENT,
    reactions={
        # Run `book`, and publish whether a carrier had room.
        PaymentCharged: [ShipmentBooked, ShipmentRejected],
        # The customer has cancelled, or the checkout has stalled: run the compensation, `cancel`.
        CheckoutAborted: [ShipmentCancelled],
    },
    request=lambda event: event.checkout.shipment_request(),
    completed=_shipment_booked,
)
