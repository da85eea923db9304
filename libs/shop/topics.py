"""The shop's topics. An event's key is its order id, or a SKU in the catalogue."""

import os

from dockyard import Topic
from shop.events.v1 import events_pb2 as events

# With a Kafka cluster, the order service exports its events, and the inventory service imports deliveries.
HAS_KAFKA = any(os.getenv(f"DOCKYARD_KAFKA_{name}") for name in ("SERVERS", "SERVERS_FILE"))

CATALOGUE = Topic(
    "catalogue", events=[events.ProductListed], publishers=["inventory"], subscribers=["order"]
)

SHIPMENTS = Topic(
    "shipments", events=[events.ShipmentDispatched], publishers=["shipping"], subscribers=["order"]
)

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
    # Shipping releases the parcels of confirmed orders.
    subscribers=["shipping", *(["order"] if HAS_KAFKA else [])],
    # A reader gets all past orders too.
    readers=["reports"],
)
