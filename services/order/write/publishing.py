"""Transactional outbox: other services learn of a change to an order if and only if that change commits.

Publishing after the commit would lose the message in a crash. Publishing before it could announce an order that is
then rolled back. So the message takes three steps:

1. The transaction that stores the order's event calls `announce`, below, and inserts the message into the table
   `dockyard.outbox`. Its key is the order's id, so the messages of one order arrive in the order of their commits.
2. A background relay sends the table's rows to the topic `orders`, a Redis stream. It keeps them until the subscribers
   have read them, so an outage of Redis only delays a message. It may send a row twice.
3. Each subscriber records in its table `dockyard.inbox` how far it has read, and so skips a duplicate. Shipping is a
   subscriber: on `OrderConfirmed` it releases the parcel, in `release_shipments` of `shipping/commands.py`.

The same function gives the topic its history. The reports service reads all past events through it.
"""

from google.protobuf.message import Message

from dockyard.grpc import to_message
from order import domain
from order.service import service
from shop.events.v1 import events_pb2
from shop.topics import ORDERS

# For each stored event that changes an order's status, the protobuf message that announces it. Other services know only
# the messages, which leave out the address and the customer's reason for a cancellation.
MESSAGE_TYPES = {
    domain.OrderPlaced: events_pb2.OrderPlaced,
    domain.OrderConfirmed: events_pb2.OrderConfirmed,
    domain.OrderRejected: events_pb2.OrderRejected,
    domain.OrderCancelled: events_pb2.OrderCancelled,
    domain.OrderShipped: events_pb2.OrderShipped,
}


# Raise the version when a message gains a field, so that the readers rebuild their tables. No checkout waits for a
# message, so with `lazy` the relay may hold it for 250 ms to send a larger batch.
@service.history(ORDERS, of=domain.Order, version=1, lazy=True)
def announce(order_id: str, event: domain.OrderEvent) -> Message | None:
    """Return an event's message, if it has one. This runs for each event, so no handler can forget to publish."""
    message_type = MESSAGE_TYPES.get(type(event))
    if message_type is None:
        return None

    if isinstance(event, domain.OrderPlaced):
        prices = [line for line in event.lines if line.unit_price is not None]
        return to_message(events_pb2.OrderPlaced, event, unit_prices=prices)
    if isinstance(event, domain.OrderCancelled):
        return to_message(events_pb2.OrderCancelled, event, order_id=order_id, reason=None)

    message: Message = to_message(message_type, event, order_id=order_id)
    return message
