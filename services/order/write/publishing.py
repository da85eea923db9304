"""Transactional outbox: other services learn of a change to an order if and only if that change commits.

Publishing after the commit would lose the message in a crash. Publishing before it could announce an order that is
then rolled back. So the message takes three steps:

1. `publish`, below, inserts it into the table `dockyard.outbox`, in the transaction that stores the order's event.
2. A background relay sends the table's rows to the topic `orders`, a Redis stream. It keeps them until the subscribers
   have read them, so an outage of Redis only delays a message. It may send a row twice.
3. Each subscriber records in its table `dockyard.inbox` how far it has read, and so skips a duplicate. Shipping is a
   subscriber: on `OrderConfirmed` it releases the parcel, in `release_shipments` of `shipping/commands.py`.
"""

from google.protobuf.message import Message

from dockyard import Transaction
from dockyard.grpc import to_message
from order import domain
from order.service import orders, service
from shop.events.v1 import events_pb2
from shop.topics import ORDERS

# For each stored event that changes an order's status, the protobuf message that announces it. Other services know only
# the messages, which leave out the address.
MESSAGE_TYPES = {
    domain.OrderPlaced: events_pb2.OrderPlaced,
    domain.OrderConfirmed: events_pb2.OrderConfirmed,
    domain.OrderRejected: events_pb2.OrderRejected,
    domain.OrderCancelled: events_pb2.OrderCancelled,
    domain.OrderShipped: events_pb2.OrderShipped,
}

service.publishes(ORDERS)


@orders.on_event
def publish(tx: Transaction, order: domain.Order, event: domain.OrderEvent) -> None:
    """Add an event's message to the outbox. This runs for each new event, so no handler can forget to publish."""
    message_type = MESSAGE_TYPES.get(type(event))
    if message_type is None:
        return

    message: Message = to_message(message_type, event, order_id=order.id)
    tx.publish(
        ORDERS,
        message,
        # The messages of one order arrive in the order of their commits.
        key=order.id,
        # No checkout waits for the message, so the relay may hold it for 250 ms to send a larger batch.
        lazy=True,
    )
