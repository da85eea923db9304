"""The functions on the choreographed checkout's events that several services share. See docs/coordination.md."""

from datetime import datetime
from typing import TYPE_CHECKING, Any, Protocol

from google.protobuf.timestamp_pb2 import Timestamp

from dockyard import mark_personal
from shop.events.v1 import events_pb2 as events

if TYPE_CHECKING:
    from dockyard import Transaction

mark_personal(events.OrderPlaced, "ship_to", subject="customer_id")
mark_personal(events.Checkout, "ship_to", subject="customer_id")


class CompletedEvent(Protocol):
    """An event that reports a completed step, and passes the order's data on."""

    @property
    def checkout(self) -> events.Checkout: ...


# The events that start a step, and carry the order's data.
ForwardEvent = events.OrderPlaced | CompletedEvent


def to_timestamp(at: datetime) -> Timestamp:
    timestamp = Timestamp()
    timestamp.FromDatetime(at)
    return timestamp


def get_checkout(event: ForwardEvent) -> events.Checkout:
    """Return the order's data from an event that starts a step."""
    if not isinstance(event, events.OrderPlaced):
        return event.checkout
    return events.Checkout(
        order_id=event.order_id,
        customer_id=event.customer_id,
        lines=event.lines,
        total=event.total,
        card=event.card,
        ship_to=event.ship_to,
        cannot_wait=event.cannot_wait,
    )


def build_failure(tx: "Transaction", event_type: type[Any], code: str, message: str) -> object:
    """Build the event that reports a rejected or compensated step, or an abort."""
    return event_type(order_id=tx.id, code=code, message=message, at=to_timestamp(tx.now))
