"""The export of the orders' events to Kafka, without the customer, the address and the card."""

from dataclasses import dataclass
from datetime import UTC, datetime

from dockyard.kafka import KafkaBridge
from order.service import service
from shop.events.v1 import events_pb2
from shop.topics import ORDERS

STATUSES = {
    events_pb2.OrderPlaced: "placed",
    events_pb2.OrderConfirmed: "confirmed",
    events_pb2.OrderRejected: "rejected",
    events_pb2.OrderCancelled: "cancelled",
    events_pb2.OrderShipped: "shipped",
}


@dataclass(frozen=True)
class OrderStatusChanged:
    """The public event of a change to an order."""

    order_id: str
    status: str
    at: datetime


def to_public(
    event: events_pb2.OrderPlaced
    | events_pb2.OrderConfirmed
    | events_pb2.OrderRejected
    | events_pb2.OrderCancelled
    | events_pb2.OrderShipped,
) -> OrderStatusChanged:
    return OrderStatusChanged(event.order_id, STATUSES[type(event)], event.at.ToDatetime(UTC))


kafka = KafkaBridge(service)
kafka.export(ORDERS, *STATUSES, to="shop.orders", convert=to_public)
