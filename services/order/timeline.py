"""Assembly of an order's timeline from its events, its saga or choreography log, and audit trails."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta

from dockyard.saga import timeline
from dockyard.saga.log import StoredSaga
from dockyard.saga.state_machine import fold
from order.choreography import COMPENSATION_EVENTS, CONSUMED_EVENTS, ChoreographyStage
from order.domain import (
    ABANDONED_AFTER_SECONDS,
    EVENT_NAMES,
    NAIVE,
    CancelRejected,
    CancelRequested,
    CheckoutAborted,
    Order,
    OrderCancelled,
    OrderConfirmed,
    OrderEvent,
    OrderPlaced,
    OrderRejected,
    OrderShipped,
    OrderStatus,
)
from order.read_ports import OrderTimeline, ParticipantTimeline, TimelineEntry, TimelineEntryKind
from order.saga import SAGAS

FULFILLED_STATUSES = frozenset({OrderStatus.CONFIRMED, OrderStatus.SHIPPED})
# These entries carry the time of the query, not the time of an event.
PLACEHOLDER_KINDS = frozenset({TimelineEntryKind.UNAVAILABLE, TimelineEntryKind.PURGED})


@dataclass(frozen=True, slots=True)
class TimestampedOrderEvent:
    """An order event with the time at which it was recorded."""

    at: datetime
    event: OrderEvent


@dataclass(frozen=True, slots=True)
class ChoreographyLogEntry:
    """A log entry of a choreographed checkout: a consumed event, or the parking of the checkout."""

    at: datetime
    event: str
    detail: str


@dataclass(frozen=True, slots=True)
class ChoreographyState:
    """The stored stage, last progress and log of a choreographed checkout."""

    stage: ChoreographyStage
    last_event: str
    last_progress_at: datetime
    parked_reason: str
    messages: Sequence[ChoreographyLogEntry] = ()


@dataclass(frozen=True, slots=True)
class LocalTimelineData:
    """The order service's own data for an order's timeline: its events and its saga or choreography records.

    `trace_id` identifies the request that placed the order.
    """

    order: Order
    trace_id: str
    events: Sequence[TimestampedOrderEvent]
    sagas: Sequence[StoredSaga] = ()
    choreography: ChoreographyState | None = None


@dataclass(frozen=True, slots=True)
class CheckoutProgress:
    """The state of a checkout or cancellation and, if it is unfinished, what it is waiting for and since when."""

    state: str
    waits_for: str = ""
    since: datetime | None = None


def build_timeline(facts: LocalTimelineData, trails: Sequence[ParticipantTimeline], now: datetime) -> OrderTimeline:
    """Merge an order's events, coordination log and participant histories into one timeline, oldest first."""
    entries = [_event_entry(event) for event in facts.events]
    entries += [entry for saga in facts.sagas for entry in _saga_log_entries(saga)]
    if facts.choreography is not None:
        entries += [
            *_published_entries(facts.events),
            *(_consumed_entry(message) for message in facts.choreography.messages),
        ]
    if _is_purged(facts):
        entries.append(purged_placeholder(now, "order"))
    entries += [entry for trail in trails for entry in trail.entries]
    entries.sort(key=lambda entry: entry.at)
    holds = sorted((hold for trail in trails for hold in trail.holds), key=lambda hold: hold.since)
    progress = _get_progress(facts, entries, now)
    return OrderTimeline(
        order_id=facts.order.order_id,
        trace_id=facts.trace_id,
        coordination=facts.order.coordination,
        state=progress.state,
        waits_for=progress.waits_for,
        waits_since=progress.since,
        entries=tuple(entries),
        holds=tuple(holds),
    )


def purged_placeholder(now: datetime, service: str) -> TimelineEntry:
    """Return the placeholder that an order's timeline shows for a service's records that retention has deleted."""
    return TimelineEntry(now, service, "records purged", kind=TimelineEntryKind.PURGED)


def _is_purged(facts: LocalTimelineData) -> bool:
    """Return True if the order had a checkout saga or choreography whose records have been purged."""
    placed, *later = facts.events
    was_rejected_immediately = bool(later) and isinstance(later[0].event, OrderRejected) and later[0].at == placed.at
    has_record = facts.choreography is not None or any(
        saga.instance.saga_id == facts.order.order_id for saga in facts.sagas
    )
    return (
        facts.order.is_decided and facts.order.coordination != NAIVE and not was_rejected_immediately and not has_record
    )


def _get_progress(facts: LocalTimelineData, entries: Sequence[TimelineEntry], now: datetime) -> CheckoutProgress:
    """Return the progress of the order's newest saga, which may be a cancellation, or else of its checkout."""
    if facts.sagas:
        return _saga_progress(facts.sagas[-1])
    if facts.choreography is not None:
        return _choreography_progress(facts.choreography, facts.order)
    if facts.order.coordination == NAIVE:
        last_progress_at = max(entry.at for entry in entries if entry.kind not in PLACEHOLDER_KINDS)
        return _naive_progress(facts.order, last_progress_at, now)
    # The order was rejected when it was placed, or its checkout records have been purged.
    return CheckoutProgress(
        "ended" if _is_purged(facts) and facts.order.status not in FULFILLED_STATUSES else "completed"
    )


def _saga_progress(saga: StoredSaga) -> CheckoutProgress:
    state, awaited = (
        timeline.describe_state(fold(record.entry for record in saga.records)),
        timeline.describe_wait(SAGAS[saga.instance.saga], saga.records),
    )
    if not awaited:
        return CheckoutProgress(state)
    return CheckoutProgress(state, awaited, saga.records[-1].at if saga.records else saga.instance.started_at)


def _choreography_progress(choreography: ChoreographyState, order: Order) -> CheckoutProgress:
    last_event, since = choreography.last_event, choreography.last_progress_at
    match choreography.stage:
        case ChoreographyStage.ENDED:
            return CheckoutProgress("completed" if order.status in FULFILLED_STATUSES else "compensated")
        case ChoreographyStage.PARKED:
            return CheckoutProgress("parked", f"an operator: {choreography.parked_reason}", since)
        case stage:
            is_compensating = stage is ChoreographyStage.ABORTED or last_event in COMPENSATION_EVENTS
            waits_for = f"the next event after {last_event}" if last_event else "the first participant event"
            return CheckoutProgress("compensating" if is_compensating else "running", waits_for, since)


def _naive_progress(order: Order, last_progress_at: datetime, now: datetime) -> CheckoutProgress:
    """Infer the progress of a naive checkout, which has no log, from its order and the time of its last activity.

    After a long inactivity, an unfinished checkout counts as parked for an operator.
    """
    if order.is_decided:
        return CheckoutProgress("completed" if order.status in FULFILLED_STATUSES else "ended")
    if now - last_progress_at < timedelta(seconds=ABANDONED_AFTER_SECONDS):
        return CheckoutProgress("running", "a participant's response", last_progress_at)
    return CheckoutProgress(
        "parked", "an operator: the naive checkout stopped without a decision and will not resume", last_progress_at
    )


def _event_entry(timed: TimestampedOrderEvent) -> TimelineEntry:
    return TimelineEntry(
        timed.at,
        "order",
        EVENT_NAMES[type(timed.event)],
        detail=_event_detail(timed.event),
        kind=TimelineEntryKind.EVENT,
    )


def _event_detail(event: OrderEvent) -> str:
    match event:
        case OrderRejected(reason=code, message=message) | CheckoutAborted(code=code, message=message):
            return f"{code}: {message}" if message else code
        case CancelRequested(reason=reason) | CancelRejected(reason=reason) | OrderCancelled(reason=reason):
            return reason
        case OrderShipped(shipment_id=shipment_id):
            return shipment_id
        case _:
            return ""


def _saga_log_entries(saga: StoredSaga) -> list[TimelineEntry]:
    services = _participants_by_step(saga)
    return [
        TimelineEntry(
            event.at,
            services.get(event.step, "order"),
            event.description,
            event.step,
            event.attempt,
            event.detail,
            TimelineEntryKind.LOG,
        )
        for event in timeline.to_events(saga.records)
    ]


def _participants_by_step(saga: StoredSaga) -> dict[str, str]:
    """Map each step name of a saga to the participant that executes the step."""
    steps = SAGAS[saga.instance.saga].steps
    return {step.name: step.do("", saga.instance.input, {}).participant for step in steps}


def _consumed_entry(message: ChoreographyLogEntry) -> TimelineEntry:
    """Convert a choreography log entry to a timeline entry, described as "received <event>" or "parked"."""
    description = f"received {message.event}" if message.event in CONSUMED_EVENTS else message.event.lower()
    return TimelineEntry(message.at, "order", description, detail=message.detail, kind=TimelineEntryKind.MESSAGE)


def _published_entries(events: Sequence[TimestampedOrderEvent]) -> Iterator[TimelineEntry]:
    """Yield a timeline entry for each event that the order published during its choreographed checkout."""
    for timed in events:
        event = timed.event
        if isinstance(event, OrderConfirmed | OrderRejected | OrderCancelled):
            return
        if isinstance(event, OrderPlaced | CheckoutAborted | CancelRequested):
            name = EVENT_NAMES[OrderPlaced if isinstance(event, OrderPlaced) else CheckoutAborted]
            yield TimelineEntry(timed.at, "order", f"published {name}", kind=TimelineEntryKind.MESSAGE)
