"""Tests that an order's timeline merges its history from all services and says what the order is waiting for."""

from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from dockyard.saga.log import LogRecord, SagaInstance, StoredSaga
from dockyard.saga.log_entries import (
    AnyLogEntry,
    Ended,
    FaultKind,
    Parked,
    PivotDecided,
    Started,
    StepDone,
    StepFailed,
    StepRejected,
    UndoDecided,
)
from order.choreography import ChoreographyStage
from order.domain import (
    CHOREOGRAPHED,
    NAIVE,
    ORCHESTRATED,
    TCC,
    TWO_PHASE,
    Address,
    CancelRequested,
    CheckoutAborted,
    OrderConfirmed,
    OrderEvent,
    OrderPlaced,
    OrderRejected,
    PricedLine,
    fold,
)
from order.read_ports import HoldInterval, OrderTimeline, ParticipantTimeline, TimelineEntry, TimelineEntryKind
from order.saga import CANCELLATION, CHECKOUT_SAGAS, CancellationSagaInput, to_checkout_input
from order.timeline import (
    ChoreographyLogEntry,
    ChoreographyState,
    LocalTimelineData,
    TimestampedOrderEvent,
    build_timeline,
)
from shop.money import Money

NOON = datetime(2026, 1, 31, 12, tzinfo=UTC)
LATER = NOON + timedelta(seconds=20)
ADDRESS = Address("Ada", "Quay 1", "Hamburg", "20457", "DE")
LAMPS = (PricedLine("lamp", 2, Money(4900, "EUR")),)


def at(ms: int) -> datetime:
    return NOON + timedelta(milliseconds=ms)


def make_facts(coordination: str, *later_events: OrderEvent, **fields: Any) -> LocalTimelineData:
    placed = OrderPlaced("ord_1", "ada", LAMPS, Money(9800, "EUR"), ADDRESS, coordination, NOON)
    events: tuple[OrderEvent, ...] = (placed, *later_events)
    return LocalTimelineData(fold(events), "", [TimestampedOrderEvent(event.at, event) for event in events], **fields)


def make_saga(coordination: str, *entries: AnyLogEntry) -> StoredSaga:
    order = make_facts(coordination).order
    instance = SagaInstance("ord_1", CHECKOUT_SAGAS[coordination].name, 1, to_checkout_input(order), "", NOON)
    return StoredSaga(instance, "", [LogRecord(seq, at(10 * seq), entry) for seq, entry in enumerate(entries, 1)])


def summarise(timeline: OrderTimeline) -> list[tuple[int, str, str, TimelineEntryKind]]:
    start = timeline.entries[0].at
    return [
        (round((entry.at - start) / timedelta(milliseconds=1)), entry.service, entry.description, entry.kind)
        for entry in timeline.entries
    ]


def test_events_saga_log_and_trails_are_merged_by_time() -> None:
    checkout = make_saga(
        ORCHESTRATED,
        Started(),
        StepDone("place-order"),
        StepDone("deduct-stock"),
        StepRejected("charge", "card-declined", "no"),
        UndoDecided("charge", "card-declined", "no"),
        Ended("compensated"),
    )
    stock = TimelineEntry(at(25), "inventory", "stock deducted", "deduct-stock", kind=TimelineEntryKind.EFFECT)
    card = TimelineEntry(at(35), "payment", "request rejected: card-declined", "charge", kind=TimelineEntryKind.EFFECT)
    rejected = OrderRejected("card-declined", "no", at(55))
    timeline = build_timeline(
        make_facts(ORCHESTRATED, rejected, sagas=[checkout]),
        [ParticipantTimeline([card]), ParticipantTimeline([stock])],
        LATER,
    )
    assert summarise(timeline) == [
        (0, "order", "OrderPlaced", TimelineEntryKind.EVENT),
        (10, "order", "saga started", TimelineEntryKind.LOG),
        (20, "order", "place-order done", TimelineEntryKind.LOG),
        (25, "inventory", "stock deducted", TimelineEntryKind.EFFECT),
        (30, "inventory", "deduct-stock done", TimelineEntryKind.LOG),
        (35, "payment", "request rejected: card-declined", TimelineEntryKind.EFFECT),
        (40, "payment", "charge rejected: card-declined", TimelineEntryKind.LOG),
        (50, "payment", "compensation started: card-declined", TimelineEntryKind.LOG),
        (55, "order", "OrderRejected", TimelineEntryKind.EVENT),
        (60, "order", "saga ended: compensated", TimelineEntryKind.LOG),
    ]
    assert (timeline.coordination, timeline.state, timeline.waits_for, timeline.waits_since) == (
        ORCHESTRATED, "compensated", "", None,
    )  # fmt: skip
    assert [entry.detail for entry in timeline.entries if entry.description == "OrderRejected"] == ["card-declined: no"]


def test_holds_are_listed_by_start_time() -> None:
    held = HoldInterval("stock held", "inventory", at(12), at(40))
    authorised = HoldInterval("funds held on the card", "payment", at(11), None)
    timeline = build_timeline(
        make_facts(TCC, sagas=[make_saga(TCC, Started())]),
        [ParticipantTimeline([], [held]), ParticipantTimeline([], [authorised])],
        LATER,
    )
    assert timeline.holds == (authorised, held)


def test_unavailable_service_appears_as_a_placeholder() -> None:
    missing = TimelineEntry(
        LATER, "payment", "unavailable", detail="connection refused", kind=TimelineEntryKind.UNAVAILABLE
    )
    timeline = build_timeline(
        make_facts(ORCHESTRATED, sagas=[make_saga(ORCHESTRATED, Started())]), [ParticipantTimeline([missing])], LATER
    )
    assert [entry.description for entry in timeline.entries] == ["OrderPlaced", "saga started", "unavailable"]


@pytest.mark.parametrize(
    ("final_event", "state"),
    [(OrderConfirmed(at(50)), "completed"), (OrderRejected("card-declined", "no", at(50)), "ended")],
)
@pytest.mark.parametrize("coordination", [ORCHESTRATED, CHOREOGRAPHED])
def test_purged_checkout_appears_as_a_placeholder(coordination: str, final_event: OrderEvent, state: str) -> None:
    timeline = build_timeline(make_facts(coordination, final_event), [], LATER)
    assert (timeline.state, summarise(timeline)[-1]) == (
        state,
        (20_000, "order", "records purged", TimelineEntryKind.PURGED),
    )


def test_immediately_rejected_order_has_no_purged_placeholder() -> None:
    timeline = build_timeline(make_facts(ORCHESTRATED, OrderRejected("unknown-product", "no", NOON)), [], LATER)
    assert (timeline.state, len(timeline.entries)) == ("completed", 2)


TWO_FAILURES = (
    StepFailed("hold-stock", 1, FaultKind.UNAVAILABLE, "down"),
    StepFailed("hold-stock", 2, FaultKind.UNAVAILABLE, "down"),
)


@pytest.mark.parametrize(
    ("coordination", "entries", "state", "waits_for"),
    [
        (ORCHESTRATED, (StepDone("place-order"),), "running", "deduct-stock (attempt 1)"),
        (
            ORCHESTRATED,
            (StepDone("place-order"), StepFailed("deduct-stock", 1, FaultKind.IN_DOUBT, "no response")),
            "running",
            "deduct-stock (attempt 2)",
        ),
        (
            TCC,
            (StepDone("place-order"), StepDone("hold-payment"), StepDone("hold-shipment"), *TWO_FAILURES),
            "running",
            "hold-stock (attempt 3)",
        ),
        (
            TWO_PHASE,
            (
                StepDone("place-order"),
                StepDone("prepare-stock"),
                StepRejected("prepare-payment", "card-declined", "no"),
                UndoDecided("prepare-payment", "card-declined", "no"),
            ),
            "compensating",
            "the compensation of prepare-stock (attempt 1)",
        ),
    ],
)
def test_unfinished_saga_reports_its_blocker(
    coordination: str, entries: tuple[AnyLogEntry, ...], state: str, waits_for: str
) -> None:
    checkout = make_saga(coordination, Started(), *entries)
    timeline = build_timeline(make_facts(coordination, sagas=[checkout]), [], LATER)
    assert (timeline.state, timeline.waits_for) == (state, waits_for)
    assert timeline.waits_since == checkout.records[-1].at


def test_parked_cancellation_overrides_the_choreography_state() -> None:
    instance = SagaInstance("ord_1/cancel/3", CANCELLATION.name, 1, CancellationSagaInput("ord_1"), "", LATER)
    log: tuple[AnyLogEntry, ...] = (Started(), PivotDecided("cancel-booking"), Parked("refund failed"))
    parked = StoredSaga(instance, "parked", [LogRecord(seq, LATER, entry) for seq, entry in enumerate(log, 1)])
    checkout = ChoreographyState(ChoreographyStage.ENDED, "ShipmentBooked", at(40), "")
    timeline = build_timeline(
        make_facts(CHOREOGRAPHED, OrderConfirmed(at(40)), sagas=[parked], choreography=checkout), [], LATER
    )
    assert (timeline.state, timeline.waits_for, timeline.waits_since) == (
        "parked", "an operator: refund failed", LATER,
    )  # fmt: skip


def test_cancel_request_shows_an_abort_message_only_while_pending() -> None:
    cancel_request = CancelRequested("changed my mind", at(9))
    pending = choreography_timeline(
        ChoreographyState(ChoreographyStage.ABORTED, "CheckoutAborted", at(9), ""), cancel_request
    )
    confirmed = choreography_timeline(
        ChoreographyState(ChoreographyStage.ENDED, "ShipmentBooked", at(8), ""), OrderConfirmed(at(8)), cancel_request
    )
    published = [
        [entry.description for entry in timeline.entries if entry.kind is TimelineEntryKind.MESSAGE]
        for timeline in (pending, confirmed)
    ]
    assert published == [["published OrderPlaced", "published CheckoutAborted"], ["published OrderPlaced"]]


def choreography_timeline(choreography: ChoreographyState, *events: OrderEvent) -> OrderTimeline:
    return build_timeline(make_facts(CHOREOGRAPHED, *events, choreography=choreography), [], LATER)


def test_choreography_lists_published_and_consumed_events() -> None:
    messages = [
        ChoreographyLogEntry(at(30), "StockDeducted", ""),
        ChoreographyLogEntry(at(70), "PaymentRejected", "card-declined"),
        ChoreographyLogEntry(at(90), "Parked", "no event followed"),
    ]
    aborted = CheckoutAborted("checkout-timed-out", "too long", at(60))
    timeline = choreography_timeline(
        ChoreographyState(ChoreographyStage.PARKED, "PaymentRejected", at(90), "", messages), aborted
    )
    assert [
        (entry.description, entry.detail) for entry in timeline.entries if entry.kind is TimelineEntryKind.MESSAGE
    ] == [
        ("published OrderPlaced", ""),
        ("received StockDeducted", ""),
        ("published CheckoutAborted", ""),
        ("received PaymentRejected", "card-declined"),
        ("parked", "no event followed"),
    ]


@pytest.mark.parametrize(
    ("choreography", "state", "waits_for"),
    [
        (ChoreographyState(ChoreographyStage.RUNNING, "", at(5), ""), "running", "the first participant event"),
        (
            ChoreographyState(ChoreographyStage.RUNNING, "StockDeducted", at(5), ""),
            "running",
            "the next event after StockDeducted",
        ),
        (
            ChoreographyState(ChoreographyStage.RUNNING, "PaymentRejected", at(5), ""),
            "compensating",
            "the next event after PaymentRejected",
        ),
        (
            ChoreographyState(ChoreographyStage.ABORTED, "StockDeducted", at(5), ""),
            "compensating",
            "the next event after StockDeducted",
        ),
        (
            ChoreographyState(ChoreographyStage.PARKED, "StockDeducted", at(5), "no response"),
            "parked",
            "an operator: no response",
        ),
    ],
)
def test_unfinished_choreography_reports_its_blocker(
    choreography: ChoreographyState, state: str, waits_for: str
) -> None:
    timeline = choreography_timeline(choreography)
    assert (timeline.state, timeline.waits_for, timeline.waits_since) == (state, waits_for, at(5))


@pytest.mark.parametrize(
    ("events", "state"),
    [
        ((OrderConfirmed(at(9)),), "completed"),
        ((CheckoutAborted("deadline", "too long", at(8)), OrderRejected("deadline", "too long", at(9))), "compensated"),
    ],
)
def test_finished_choreography_has_no_blocker(events: tuple[OrderEvent, ...], state: str) -> None:
    timeline = choreography_timeline(ChoreographyState(ChoreographyStage.ENDED, "StockReturned", at(9), ""), *events)
    assert (timeline.state, timeline.waits_for, timeline.waits_since) == (state, "", None)


CHARGED = TimelineEntry(at(500), "payment", "card charged", "charge", kind=TimelineEntryKind.EFFECT)
UNAVAILABLE_ENTRY = TimelineEntry(LATER, "shipping", "unavailable", kind=TimelineEntryKind.UNAVAILABLE)


@pytest.mark.parametrize(
    ("now", "state", "waits_for"),
    [
        (at(900), "running", "a participant's response"),
        (
            at(61_000),
            "parked",
            "an operator: the naive checkout stopped without a decision and will not resume",
        ),
    ],
)
def test_naive_order_is_blocked_since_its_last_activity(now: datetime, state: str, waits_for: str) -> None:
    timeline = build_timeline(
        make_facts(NAIVE), [ParticipantTimeline([CHARGED]), ParticipantTimeline([UNAVAILABLE_ENTRY])], now
    )
    assert (timeline.state, timeline.waits_for, timeline.waits_since) == (state, waits_for, at(500))


@pytest.mark.parametrize(
    ("event", "state"), [(OrderConfirmed(at(9)), "completed"), (OrderRejected("zone", "no", at(9)), "ended")]
)
def test_decided_naive_order_has_no_blocker(event: OrderEvent, state: str) -> None:
    timeline = build_timeline(make_facts(NAIVE, event), [ParticipantTimeline([CHARGED])], LATER)
    assert (timeline.state, timeline.waits_for, timeline.waits_since) == (state, "", None)


def test_immediately_rejected_order_has_no_blocker() -> None:
    timeline = build_timeline(
        make_facts(CHOREOGRAPHED, OrderRejected("unknown-product", "no", NOON)), [ParticipantTimeline([])], LATER
    )
    assert (timeline.state, timeline.waits_for, timeline.holds) == ("completed", "", ())
