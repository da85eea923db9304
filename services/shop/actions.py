"""The actions that the shop's participants perform for a checkout."""

from dockyard import Action
from shop.inventory.v1.inventory_pb2 import DeductStock, StockDeducted
from shop.payment.v1.payment_pb2 import ChargeCard, Charged
from shop.shipping.v1.shipping_pb2 import BookShipment, ShipmentBooked

DEDUCT_STOCK = Action("inventory", "deduct-stock", request=DeductStock, result=StockDeducted, resource="stock")
CHARGE = Action("payment", "charge", request=ChargeCard, result=Charged, resource="payment")
BOOK_SHIPMENT = Action("shipping", "book-shipment", request=BookShipment, result=ShipmentBooked, resource="shipment")
