"""Order events as JSON in the event store and as protobuf CloudEvents on the streams."""

from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from typing import Any

import msgspec
from google.protobuf.message import Message
from msgspec.structs import replace

from dockyard_contracts.events.v1 import events_pb2
from dockyard_contracts.kernel.v1 import kernel_pb2
from libs.choreography.events import CHECKOUTS_TOPIC
from libs.eventsourcing.codec import EventCodec
from libs.eventsourcing.store import Recorded
from libs.messaging.event import OutgoingEvent
from libs.runtime.clock import Ids
from libs.runtime.messages import message_of, timestamp
from services.order import domain
from services.order.ports import Appended

CODEC: EventCodec[domain.Event] = EventCodec({name: event for event, name in domain.EVENT_NAMES.items()})
ORDERS_TOPIC = "orders"
SOURCE = "/services/order"
# What is raised of events that this process does not know: a newer one may have written them.
UNREADABLE = (LookupError, AssertionError, msgspec.MsgspecError)


def order_of(events: Sequence[Recorded]) -> domain.Order:
    """The order that its stored events, oldest first, add up to, and where its newest one is. Raises UNREADABLE."""
    order = domain.fold(CODEC.decode(event.type, event.data) for event in events)
    return replace(order, position=events[-1].position)


def integration_events(append: Appended, ids: Ids, checkout_seconds: float) -> list[OutgoingEvent]:
    """What the world is told of these events; a coordinator's own affairs stay inside.

    A checkout that nobody coordinates may stand still for `checkout_seconds`.
    """
    messages = ((event, PUBLISHED.get(type(event))) for event in append.events)
    return [
        OutgoingEvent(
            id=ids.new("evt"),
            topic=CHECKOUTS_TOPIC if isinstance(message, events_pb2.CheckoutAborted) else ORDERS_TOPIC,
            type=message.DESCRIPTOR.full_name,
            source=SOURCE,
            subject=append.after.order_id,
            time=event.at,
            traceparent=append.traceparent,
            data=_within(checkout_seconds, message).SerializeToString(),
        )
        for event, publish in messages
        if publish is not None and (message := publish(append.after, event)) is not None
    ]


def _within(checkout_seconds: float, message: Message) -> Message:
    if isinstance(message, events_pb2.OrderPlaced) and message.coordination == domain.CHOREOGRAPHED:
        message.time_left_ms = int(checkout_seconds * 1000)
    return message


def _placed(order: domain.Order, event: domain.OrderPlaced) -> Message | None:
    """Card and address are for those who charge and ship unasked. What was rejected at once begins nothing."""
    unasked = event.coordination == domain.CHOREOGRAPHED
    if unasked and order.decided:
        return None
    return events_pb2.OrderPlaced(
        order_id=order.order_id,
        customer_id=event.customer_id,
        lines=[kernel_pb2.Line(sku=line.sku, quantity=line.quantity) for line in event.lines],
        total=kernel_pb2.Money(minor_units=event.total.minor_units, currency=event.total.currency),
        ship_to=message_of(kernel_pb2.Address, event.ship_to) if unasked else None,
        coordination=event.coordination,
        at=timestamp(event.at),
        card=order.card if unasked else "",
    )


def _confirmed(order: domain.Order, event: domain.OrderConfirmed) -> Message:
    return events_pb2.OrderConfirmed(order_id=order.order_id, at=timestamp(event.at))


def _rejected(order: domain.Order, event: domain.OrderRejected) -> Message:
    return events_pb2.OrderRejected(order_id=order.order_id, reason=event.reason, at=timestamp(event.at))


def _cancelled(order: domain.Order, event: domain.OrderCancelled) -> Message:
    return events_pb2.OrderCancelled(order_id=order.order_id, reason=event.reason, at=timestamp(event.at))


def _shipped(order: domain.Order, event: domain.OrderShipped) -> Message:
    return events_pb2.OrderShipped(order_id=order.order_id, shipment_id=event.shipment_id, at=timestamp(event.at))


def _withdrawn(order: domain.Order, event: domain.CheckoutAborted) -> Message | None:
    """Those who have had effects by themselves must hear it; a coordinator tells its participants."""
    return _withdrawal(order, event.code, event.message, event.at)


def _cancel_requested(order: domain.Order, event: domain.CancelRequested) -> Message | None:
    return _withdrawal(order, domain.CANCEL_REQUESTED, event.reason, event.at)


def _withdrawal(order: domain.Order, code: str, message: str, at: datetime) -> Message | None:
    if order.coordination != domain.CHOREOGRAPHED or order.decided:
        return None
    return events_pb2.CheckoutAborted(order_id=order.order_id, code=code, message=message, at=timestamp(at))


PUBLISHED: Mapping[type[domain.Event], Callable[[domain.Order, Any], Message | None]] = {
    domain.OrderPlaced: _placed,
    domain.OrderConfirmed: _confirmed,
    domain.OrderRejected: _rejected,
    domain.OrderCancelled: _cancelled,
    domain.OrderShipped: _shipped,
    domain.CheckoutAborted: _withdrawn,
    domain.CancelRequested: _cancel_requested,
}
