"""Serialisation of order events: JSON for the event store, protobuf CloudEvents for the message broker."""

from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from typing import Any

import msgspec
from google.protobuf.message import Message
from msgspec.structs import replace

from dockyard.choreography.event_mapping import CHECKOUTS_TOPIC
from dockyard.eventsourcing.store import StoredEvent
from dockyard.grpc.protobuf_mapping import to_message, to_timestamp
from dockyard.messaging.event_envelopes import OutgoingEvent
from dockyard.runtime.clock import IdGenerator
from order import domain
from order.adapters.json_codec import EventCodec
from order.ports import OrderStreamAppend
from shop.events.v1 import events_pb2
from shop.kernel.v1 import kernel_pb2

CODEC: EventCodec[domain.OrderEvent] = EventCodec({name: event for event, name in domain.EVENT_NAMES.items()})
ORDERS_TOPIC = "orders"
SOURCE = "/services/order"
# Raised for stored events that this replica cannot decode or apply, such as those written by a newer release.
DECODE_ERRORS = (LookupError, AssertionError, msgspec.MsgspecError)


def decode_order(events: Sequence[StoredEvent]) -> domain.Order:
    """Rebuild an order from its stored events, oldest first, and set its position to that of the last event.

    Raises one of `DECODE_ERRORS` if the events cannot be decoded, for example because a newer release wrote them.
    """
    order = domain.fold(CODEC.decode(event.type, event.data) for event in events)
    return replace(order, position=events[-1].position)


def to_integration_events(
    append: OrderStreamAppend, ids: IdGenerator, checkout_timeout_seconds: float
) -> list[OutgoingEvent]:
    """Convert an order's new domain events to the integration events that the outbox publishes to other services.

    Internal events are left out. The `OrderPlaced` event of a choreographed checkout carries `checkout_timeout_seconds`
    as its time left.
    """
    converters = ((event, MESSAGE_CONVERTERS.get(type(event))) for event in append.events)
    return [
        OutgoingEvent(
            id=ids.new("evt"),
            topic=CHECKOUTS_TOPIC if isinstance(message, events_pb2.CheckoutAborted) else ORDERS_TOPIC,
            type=message.DESCRIPTOR.full_name,
            source=SOURCE,
            subject=append.after.order_id,
            time=event.at,
            traceparent=append.traceparent,
            data=_with_time_left(checkout_timeout_seconds, message).SerializeToString(),
        )
        for event, convert in converters
        if convert is not None and (message := convert(append.after, event)) is not None
    ]


def _with_time_left(checkout_timeout_seconds: float, message: Message) -> Message:
    if isinstance(message, events_pb2.OrderPlaced) and message.coordination == domain.CHOREOGRAPHED:
        message.time_left_ms = int(checkout_timeout_seconds * 1000)
    return message


def _placed_message(order: domain.Order, event: domain.OrderPlaced) -> Message | None:
    """Build the `OrderPlaced` integration event, or None for a choreographed order that was rejected at once.

    Only choreographed orders include the card and the address, because their participants receive no commands.
    """
    is_choreographed = event.coordination == domain.CHOREOGRAPHED
    if is_choreographed and order.is_decided:
        return None
    return events_pb2.OrderPlaced(
        order_id=order.order_id,
        customer_id=event.customer_id,
        lines=[kernel_pb2.Line(sku=line.sku, quantity=line.quantity) for line in event.lines],
        total=kernel_pb2.Money(minor_units=event.total.minor_units, currency=event.total.currency),
        ship_to=to_message(kernel_pb2.Address, event.ship_to) if is_choreographed else None,
        coordination=event.coordination,
        at=to_timestamp(event.at),
        card=order.card if is_choreographed else "",
    )


def _confirmed_message(order: domain.Order, event: domain.OrderConfirmed) -> Message:
    return events_pb2.OrderConfirmed(order_id=order.order_id, at=to_timestamp(event.at))


def _rejected_message(order: domain.Order, event: domain.OrderRejected) -> Message:
    return events_pb2.OrderRejected(order_id=order.order_id, reason=event.reason, at=to_timestamp(event.at))


def _cancelled_message(order: domain.Order, event: domain.OrderCancelled) -> Message:
    return events_pb2.OrderCancelled(order_id=order.order_id, reason=event.reason, at=to_timestamp(event.at))


def _shipped_message(order: domain.Order, event: domain.OrderShipped) -> Message:
    return events_pb2.OrderShipped(order_id=order.order_id, shipment_id=event.shipment_id, at=to_timestamp(event.at))


def _aborted_message(order: domain.Order, event: domain.CheckoutAborted) -> Message | None:
    """Build the `CheckoutAborted` integration event, or None unless the checkout is choreographed and pending.

    In the other coordination modes, participants do not react to events.
    """
    return _build_abort_message(order, event.code, event.message, event.at)


def _cancel_requested_message(order: domain.Order, event: domain.CancelRequested) -> Message | None:
    return _build_abort_message(order, domain.CANCEL_REQUESTED, event.reason, event.at)


def _build_abort_message(order: domain.Order, code: str, message: str, at: datetime) -> Message | None:
    if order.coordination != domain.CHOREOGRAPHED or order.is_decided:
        return None
    return events_pb2.CheckoutAborted(order_id=order.order_id, code=code, message=message, at=to_timestamp(at))


MESSAGE_CONVERTERS: Mapping[type[domain.OrderEvent], Callable[[domain.Order, Any], Message | None]] = {
    domain.OrderPlaced: _placed_message,
    domain.OrderConfirmed: _confirmed_message,
    domain.OrderRejected: _rejected_message,
    domain.OrderCancelled: _cancelled_message,
    domain.OrderShipped: _shipped_message,
    domain.CheckoutAborted: _aborted_message,
    domain.CancelRequested: _cancel_requested_message,
}
