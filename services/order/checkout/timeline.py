"""The order service's own part of an order's timeline: its events.

The framework adds the saga logs and the participants' audit trails.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import datetime

from dockyard import RecordedEvent, format_error
from dockyard.admin import Timeline, TimelineEntry, TimelineEntryKind
from dockyard.auth import current_caller
from order import domain
from order.domain import Order

DECIDING_EVENTS = ("OrderConfirmed", "OrderRejected", "OrderCancelled")


def build_timeline(
    order: Order, events: Sequence[RecordedEvent], now: datetime, *, is_purged: bool
) -> Timeline:
    """Return an order's events as a timeline, with a placeholder if the record of its checkout has been purged."""
    entries = [
        TimelineEntry(event.recorded_at, "order", event.type, detail=_describe(event.data))
        for event in events
    ]

    if is_purged and order.is_decided and not _was_rejected_at_once(order, events):
        entries.append(TimelineEntry(now, "order", "records purged", kind=TimelineEntryKind.PURGED))

    # If the checkout has a record, the framework replaces this progress with that of the record.
    outcome = "completed" if has_confirmation(events) else "compensated"
    return Timeline(
        transaction_id=order.id,
        trace_id=events[0].trace_id,
        kind=order.coordination,
        state=outcome if order.is_decided else "running",
        waits_for="" if order.is_decided else "a participant's response",
        waits_since=None if order.is_decided else order.updated_at,
        entries=tuple(entries),
    )


def mark_published(entries: Sequence[TimelineEntry]) -> Iterator[TimelineEntry]:
    """Show the events of a choreographed order as the messages that the order service has published for them."""
    is_running = True
    for entry in entries:
        if entry.description in DECIDING_EVENTS:
            is_running = False

        if not is_running or entry.description == "PaymentConfirmationRequested":
            yield entry
        elif entry.description == "CancelRequested":
            yield entry
            yield replace(
                entry,
                description="published CheckoutAborted",
                detail="",
                kind=TimelineEntryKind.MESSAGE,
            )
        else:
            yield replace(
                entry, description=f"published {entry.description}", kind=TimelineEntryKind.MESSAGE
            )


def has_confirmation(events: Sequence[RecordedEvent]) -> bool:
    """Return whether an order's checkout has completed, even if the order was cancelled afterwards."""
    return any(isinstance(event.data, domain.OrderConfirmed) for event in events)


def may_read_cancel_reason() -> bool:
    """Return False for an operator without the scope for an order's events. The reason is the customer's own text."""
    caller = current_caller()
    return caller.has_scope("operator:events") or not caller.has_scope("operator:read")


def _was_rejected_at_once(order: Order, events: Sequence[RecordedEvent]) -> bool:
    return any(
        isinstance(event.data, domain.OrderRejected) and event.data.at == order.placed_at
        for event in events
    )


def _describe(event: object) -> str:
    match event:
        case (
            domain.OrderRejected(reason=code, message=message)
            | domain.CheckoutAborted(code=code, message=message)
            | domain.CancelRejected(code=code, message=message)
        ):
            # The code comes first, because `order.read.redaction` may remove the message for a customer.
            return f"{format_error(code)}: {message}" if message else format_error(code)
        case domain.CancelRequested(reason=reason) | domain.OrderCancelled(reason=reason):
            return reason if may_read_cancel_reason() else ""
        case domain.OrderShipped(shipment_id=shipment_id):
            return shipment_id
        case _:
            return ""
