"""The shop's topics. An event's key is its order id, except in the catalogue, where it is the SKU."""

from dockyard.messaging import Topic
from shop.events.v1 import events_pb2 as events

CATALOGUE = Topic("catalogue", events=[events.ProductListed], publishers=["inventory"], subscribers=["order"])

SHIPMENTS = Topic("shipments", events=[events.ShipmentDispatched], publishers=["shipping"], subscribers=["order"])

ORDERS = Topic(
    "orders",
    events=[
        events.OrderPlaced,
        events.OrderConfirmed,
        events.OrderRejected,
        events.OrderCancelled,
        events.OrderShipped,
    ],
    publishers=["order"],
    subscribers=["inventory", "shipping"],
)

# The steps of the choreographed checkout that follow `OrderPlaced`.
CHECKOUTS = Topic(
    "checkouts",
    events=[
        events.StockDeducted,
        events.StockRejected,
        events.StockReturned,
        events.PaymentCharged,
        events.PaymentRejected,
        events.PaymentRefunded,
        events.ShipmentBooked,
        events.ShipmentRejected,
        events.ShipmentCancelled,
        events.CheckoutAborted,
    ],
    publishers=["order", "inventory", "payment", "shipping"],
    subscribers=["order", "inventory", "payment", "shipping"],
)

TOPICS = (CATALOGUE, SHIPMENTS, ORDERS, CHECKOUTS)
