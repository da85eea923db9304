"""The order service's own part of an order's timeline: its events, and the progress of a naive checkout.

The framework adds the saga logs, a choreography's progress and the participants' audit trails.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from typing import NamedTuple

from dockyard import RecordedEvent, format_error
from dockyard.admin import Timeline, TimelineEntry, TimelineEntryKind
from order import domain
from order.domain import ABANDONED_AFTER_SECONDS, CHOREOGRAPHED, NAIVE, Order

NAIVE_ABANDONED = "the naive checkout stopped without a decision and will not resume"


class _Progress(NamedTuple):
    state: str
    waits_for: str = ""
    since: datetime | None = None


def build_timeline(order: Order, events: Sequence[RecordedEvent], now: datetime, *, has_record: bool) -> Timeline:
    """Return an order's events as a timeline, with a placeholder if the record of its checkout has been purged."""
    entries = [*_event_entries(events, is_choreographed=has_record and order.coordination == CHOREOGRAPHED)]
    was_recorded = order.coordination != NAIVE and not _was_rejected_at_once(order, events)
    is_purged = order.is_decided and was_recorded and not has_record
    if is_purged:
        entries.append(TimelineEntry(now, "order", "records purged", kind=TimelineEntryKind.PURGED))
    progress = _order_progress(order, events, now)
    return Timeline(
        transaction_id=order.id,
        trace_id=events[0].trace_id,
        kind=order.coordination,
        state=progress.state,
        waits_for=progress.waits_for,
        waits_since=progress.since,
        entries=tuple(entries),
    )


def _was_rejected_at_once(order: Order, events: Sequence[RecordedEvent]) -> bool:
    return any(isinstance(event.data, domain.OrderRejected) and event.data.at == order.placed_at for event in events)


def has_confirmation(events: Sequence[RecordedEvent]) -> bool:
    """Return whether an order's checkout has completed, even if the order was cancelled afterwards."""
    return any(isinstance(event.data, domain.OrderConfirmed) for event in events)


def _order_progress(order: Order, events: Sequence[RecordedEvent], now: datetime) -> _Progress:
    """Infer the progress of a checkout that has no log from its order alone."""
    if order.is_decided:
        failed = "failed" if order.coordination == domain.NAIVE else "compensated"
        return _Progress("completed" if has_confirmation(events) else failed)
    if now - order.updated_at < timedelta(seconds=ABANDONED_AFTER_SECONDS):
        return _Progress("running", "a participant's response", order.updated_at)
    return _Progress("parked", f"nothing: {NAIVE_ABANDONED}", order.updated_at)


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
            return reason
        case domain.OrderShipped(shipment_id=shipment_id):
            return shipment_id
        case _:
            return ""


def _event_entries(events: Sequence[RecordedEvent], *, is_choreographed: bool) -> Iterator[TimelineEntry]:
    """Yield an entry for each event of an order, and for the message that it published in a choreographed checkout."""
    is_published = is_choreographed
    for event in events:
        entry = TimelineEntry(event.recorded_at, "order", event.type, detail=_describe(event.data))
        if isinstance(event.data, domain.OrderConfirmed | domain.OrderRejected | domain.OrderCancelled):
            is_published = False  # The checkout has ended.
        if not is_published or isinstance(event.data, domain.PaymentConfirmationRequested):
            yield entry
        elif isinstance(event.data, domain.CancelRequested):
            yield entry
            yield replace(entry, description="published CheckoutAborted", detail="", kind=TimelineEntryKind.MESSAGE)
        else:
            yield replace(entry, description=f"published {event.type}", kind=TimelineEntryKind.MESSAGE)
