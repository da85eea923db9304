"""What happened to an order, in one line of time: its events, its coordinator's log or messages, and what each service
did by its own record."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta

from libs.saga import timeline
from libs.saga.log import Remembered
from services.order.choreography import BACKWARD, HEARD, Stage
from services.order.domain import (
    EVENT_NAMES,
    NAIVE,
    UNMOVED_SECONDS,
    CancelRejected,
    CancelRequested,
    CheckoutAborted,
    Event,
    Order,
    OrderCancelled,
    OrderConfirmed,
    OrderPlaced,
    OrderRejected,
    OrderShipped,
    Status,
)
from services.order.read_model import EntryKind, ServiceTrail, Timeline, TimelineEntry
from services.order.saga import SAGAS

FULFILLED = frozenset({Status.CONFIRMED, Status.SHIPPED})
# They have the time at which they were asked for.
MISSING = frozenset({EntryKind.UNAVAILABLE, EntryKind.PURGED})


@dataclass(frozen=True, slots=True)
class Occurrence:
    """An event of the order, and when it was written down."""

    at: datetime
    event: Event


@dataclass(frozen=True, slots=True)
class Message:
    """An event of a choreographed checkout that the order heard, or that it was parked."""

    at: datetime
    event: str
    detail: str


@dataclass(frozen=True, slots=True)
class Choreography:
    """What the order knows of a checkout that nobody coordinates."""

    stage: Stage
    last_event: str
    last_progress_at: datetime
    parked_reason: str
    messages: Sequence[Message] = ()


@dataclass(frozen=True, slots=True)
class Known:
    """What the order service itself knows of an order. `trace_id` is that of the request that placed it."""

    order: Order
    trace_id: str
    events: Sequence[Occurrence]
    sagas: Sequence[Remembered] = ()
    choreography: Choreography | None = None


@dataclass(frozen=True, slots=True)
class Standing:
    """How far it is: a state, and for an unfinished one what it waits for since when."""

    state: str
    waits_for: str = ""
    since: datetime | None = None


def build_timeline(known: Known, trails: Sequence[ServiceTrail], now: datetime) -> Timeline:
    """The whole story, oldest first: what was said, tried and done, and what is or was kept from others."""
    entries = [_event_entry(event) for event in known.events]
    entries += [entry for saga in known.sagas for entry in _log_entries(saga)]
    if known.choreography is not None:
        entries += [*_said(known.events), *(_heard(message) for message in known.choreography.messages)]
    if _is_forgotten(known):
        entries.append(forgotten(now, "order"))
    entries += [entry for trail in trails for entry in trail.entries]
    entries.sort(key=lambda entry: entry.at)
    kept = sorted((one for trail in trails for one in trail.holds), key=lambda one: one.since)
    standing = _standing(known, entries, now)
    return Timeline(
        order_id=known.order.order_id,
        trace_id=known.trace_id,
        coordination=known.order.coordination,
        state=standing.state,
        waits_for=standing.waits_for,
        waits_since=standing.since,
        entries=tuple(entries),
        holds=tuple(kept),
    )


def forgotten(now: datetime, service: str) -> TimelineEntry:
    """In the place of what a service had to tell of an order that ended long ago."""
    return TimelineEntry(now, service, "not kept any more", kind=EntryKind.PURGED)


def _is_forgotten(known: Known) -> bool:
    """Whether there was a checkout, and nothing is left of it but the order's events."""
    placed, *later = known.events
    was_refused_at_once = bool(later) and isinstance(later[0].event, OrderRejected) and later[0].at == placed.at
    has_record = known.choreography is not None or any(
        saga.instance.saga_id == known.order.order_id for saga in known.sagas
    )
    return known.order.decided and known.order.coordination != NAIVE and not was_refused_at_once and not has_record


def _standing(known: Known, entries: Sequence[TimelineEntry], now: datetime) -> Standing:
    """The newest saga's: a cancellation is one whatever the checkout was; else the checkout's own."""
    if known.sagas:
        return _of_saga(known.sagas[-1])
    if known.choreography is not None:
        return _of_choreography(known.choreography, known.order)
    if known.order.coordination == NAIVE:
        moved = max(entry.at for entry in entries if entry.kind not in MISSING)
        return _of_calls(known.order, moved, now)
    # It was rejected as it was placed, or ended long ago.
    return Standing("ended" if _is_forgotten(known) and known.order.status not in FULFILLED else "completed")


def _of_saga(saga: Remembered) -> Standing:
    state, awaited = timeline.state_of(saga.lines), timeline.awaited(SAGAS[saga.instance.saga], saga.lines)
    if not awaited:
        return Standing(state)
    return Standing(state, awaited, saga.lines[-1].at if saga.lines else saga.instance.started_at)


def _of_choreography(choreography: Choreography, order: Order) -> Standing:
    last, since = choreography.last_event, choreography.last_progress_at
    match choreography.stage:
        case Stage.ENDED:
            return Standing("completed" if order.status in FULFILLED else "undone")
        case Stage.PARKED:
            return Standing("parked", f"an operator: {choreography.parked_reason}", since)
        case stage:
            goes_back = stage is Stage.ABORTED or last in BACKWARD
            waits_for = f"what follows {last}" if last else "its first reaction"
            return Standing("compensating" if goes_back else "running", waits_for, since)


def _of_calls(order: Order, moved: datetime, now: datetime) -> Standing:
    """Nobody knows how far a row of calls is; when nothing has moved for long, nobody makes the next one."""
    if order.decided:
        return Standing("completed" if order.status in FULFILLED else "ended")
    if now - moved < timedelta(seconds=UNMOVED_SECONDS):
        return Standing("running", "the answer to its next call", moved)
    return Standing("parked", "an operator: its calls ended without a decision, nobody goes on with it", moved)


def _event_entry(one: Occurrence) -> TimelineEntry:
    return TimelineEntry(one.at, "order", EVENT_NAMES[type(one.event)], detail=_why(one.event), kind=EntryKind.EVENT)


def _why(event: Event) -> str:
    match event:
        case OrderRejected(reason=code, message=message) | CheckoutAborted(code=code, message=message):
            return f"{code}: {message}" if message else code
        case CancelRequested(reason=reason) | CancelRejected(reason=reason) | OrderCancelled(reason=reason):
            return reason
        case OrderShipped(shipment_id=shipment_id):
            return shipment_id
        case _:
            return ""


def _log_entries(saga: Remembered) -> list[TimelineEntry]:
    services = _services(saga)
    return [
        TimelineEntry(
            moment.at,
            services.get(moment.step, "order"),
            moment.what,
            moment.step,
            moment.attempt,
            moment.detail,
            EntryKind.LOG,
        )
        for moment in timeline.moments(saga.lines)
    ]


def _services(saga: Remembered) -> dict[str, str]:
    """Which service each step is about: the definition says it, given the saga's own input."""
    steps = SAGAS[saga.instance.saga].steps
    return {step.name: step.do(saga.instance.input, {}).participant for step in steps}


def _heard(message: Message) -> TimelineEntry:
    """What is no event is what the order did about its checkout: "parked"."""
    what = f"received {message.event}" if message.event in HEARD else message.event.lower()
    return TimelineEntry(message.at, "order", what, detail=message.detail, kind=EntryKind.MESSAGE)


def _said(events: Sequence[Occurrence]) -> Iterator[TimelineEntry]:
    """What the others were told of a checkout that nobody coordinates, up to its end."""
    for one in events:
        event = one.event
        if isinstance(event, OrderConfirmed | OrderRejected | OrderCancelled):
            return
        if isinstance(event, OrderPlaced | CheckoutAborted | CancelRequested):
            name = EVENT_NAMES[OrderPlaced if isinstance(event, OrderPlaced) else CheckoutAborted]
            yield TimelineEntry(one.at, "order", f"published {name}", kind=EntryKind.MESSAGE)
