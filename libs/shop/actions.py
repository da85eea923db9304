"""The actions that the shop's participants perform for a checkout."""

from dockyard import Action
from shop.inventory.v1.inventory_pb2 import DeductStock, StockDeducted
from shop.money import Money
from shop.payment.v1.payment_pb2 import ChargeCard, Charged
from shop.shipping.v1.shipping_pb2 import BookShipment, ShipmentBooked


def _describe_charge(charged: Charged) -> str:
    amount = Money(charged.amount.minor_units, charged.amount.currency)
    return str(amount) if amount.minor_units else "nothing: the order is free"


DEDUCT_STOCK = Action(
    "inventory",
    "deduct-stock",
    request=DeductStock,
    result=StockDeducted,
    resource="stock",
    describe=lambda deducted: ", ".join(f"{line.quantity} x {line.sku}" for line in deducted.lines),
)

CHARGE = Action(
    "payment",
    "charge",
    request=ChargeCard,
    result=Charged,
    resource="payment",
    describe=_describe_charge,
)
# While a charge is pending, this key of its `details` has the address of the page on which the customer confirms it.
CONFIRMATION_URL = "confirmation_url"

BOOK_SHIPMENT = Action(
    "shipping",
    "book-shipment",
    request=BookShipment,
    result=ShipmentBooked,
    resource="shipment",
    describe=lambda booking: f"{booking.carrier_id} on {booking.ship_date}",
)
