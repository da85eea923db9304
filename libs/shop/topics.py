"""The shop's topics. An event's key is its order id, a SKU in the catalogue, or the id of an erasure's saga."""

import os
from dataclasses import dataclass

from dockyard import Topic
from shop.checkout_steps import CHOREOGRAPHED_CHECKOUT
from shop.events.v1 import events_pb2 as events

# With a Kafka cluster, the order service exports its events, and the inventory service imports deliveries.
HAS_KAFKA = "DOCKYARD_KAFKA_SERVERS" in os.environ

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
    # Shipping releases the parcels of confirmed orders.
    subscribers=["shipping", *(["order"] if HAS_KAFKA else [])],
)

CHECKOUTS = CHOREOGRAPHED_CHECKOUT.topic


@dataclass(frozen=True)
class CartErasureRequested:
    """A request to delete all carts of a customer. The key is the id of the saga that waits for it."""

    customer_id: str


@dataclass(frozen=True)
class CartsErased:
    """The response to `CartErasureRequested`, with the same key."""


# With these events, the order service need not call the cart service.
ERASURES = Topic(
    "erasures",
    events=[CartErasureRequested, CartsErased],
    publishers={"order": [CartErasureRequested], "cart": [CartsErased]},
    subscribers=["cart", "order"],
)

TOPICS = (CATALOGUE, SHIPMENTS, ORDERS, CHECKOUTS, ERASURES)
