"""The shipping service's step in the choreographed checkout."""

from dockyard import Transaction
from shipping.service import service
from shop.actions import BOOK_SHIPMENT
from shop.checkout_events import to_timestamp
from shop.checkout_steps import CHOREOGRAPHED_CHECKOUT
from shop.events.v1 import events_pb2 as events
from shop.shipping.v1.shipping_pb2 import BookShipment, ShipmentBooked


def _shipment_booked(tx: Transaction, event: events.PaymentCharged, booking: ShipmentBooked) -> events.ShipmentBooked:
    return events.ShipmentBooked(order_id=tx.id, shipment_id=booking.shipment_id, at=to_timestamp(tx.now))


service.join(
    CHOREOGRAPHED_CHECKOUT,
    BOOK_SHIPMENT,
    request=lambda event: BookShipment(address=event.checkout.ship_to, parcels=1),
    completed=_shipment_booked,
)
