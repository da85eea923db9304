"""Tests of how a service picks the checkout events that it handles, and which result events it publishes."""

from datetime import UTC, datetime

import pytest
from google.protobuf.message import DecodeError, Message
from msgspec.structs import replace

from dockyard.choreography.event_mapping import build_result_event, match_rules, should_handle
from dockyard.errors import InDoubtError, LockTimeoutError, RejectedError, UnavailableError
from dockyard.messaging.event_envelopes import DeliveredEvent
from inventory.choreography import RULES
from shop.events.v1 import events_pb2

NOON = datetime(2026, 1, 31, 12, tzinfo=UTC)


def make_delivery(event: Message, data: bytes | None = None) -> DeliveredEvent:
    return DeliveredEvent(
        id="evt_1",
        topic="orders",
        type=event.DESCRIPTOR.full_name,
        source="/services/order",
        subject="ord_1",
        time="2026-01-31T12:00:00Z",
        traceparent="",
        data=event.SerializeToString() if data is None else data,
        stream="orders:order:0",
        number=1,
    )


@pytest.mark.parametrize(
    ("event", "is_handled"),
    [
        (events_pb2.OrderPlaced(order_id="ord_1", coordination="choreographed"), True),
        (events_pb2.OrderPlaced(order_id="ord_1", coordination="orchestrated"), False),
        (events_pb2.PaymentRefunded(order_id="ord_1"), True),
        (events_pb2.ShipmentBooked(), False),
        (events_pb2.OrderConfirmed(order_id="ord_1"), False),
    ],
)
def test_service_handles_only_its_rules_and_choreographed_orders(event: Message, is_handled: bool) -> None:
    assert should_handle(RULES, make_delivery(event)) is is_handled
    assert len(match_rules(RULES, [make_delivery(event)])) == is_handled


def test_undecodable_event_raises_instead_of_being_skipped() -> None:
    broken = make_delivery(events_pb2.OrderPlaced(), data=b"\xff")
    assert should_handle(RULES, broken)
    with pytest.raises(DecodeError):
        match_rules(RULES, [broken])


def test_expired_action_events_are_dropped_but_compensations_are_not() -> None:
    placed = events_pb2.OrderPlaced(order_id="ord_1", coordination="choreographed", time_left_ms=30_000)
    for age_seconds, match_count in ((29.0, 1), (30.0, 0)):
        late = replace(make_delivery(placed), age_seconds=age_seconds)
        assert len(match_rules(RULES, [late])) == match_count
    without_deadline = replace(make_delivery(events_pb2.OrderPlaced(coordination="choreographed")), age_seconds=1e6)
    compensation = replace(make_delivery(events_pb2.PaymentRefunded(order_id="ord_1")), age_seconds=1e6)
    assert len(match_rules(RULES, [without_deadline, compensation])) == 2


def test_checkout_deadline_is_propagated_to_the_next_event() -> None:
    placed = events_pb2.OrderPlaced(order_id="ord_1", coordination="choreographed", time_left_ms=30_000)
    (rule_match,) = match_rules(RULES, [make_delivery(placed)])
    deducted = build_result_event(rule_match, None, NOON)
    assert isinstance(deducted, events_pb2.StockDeducted) and deducted.checkout.time_left_ms == 30_000


def test_rejection_is_published_but_retriable_errors_are_raised() -> None:
    """Check that a business rejection becomes an event, while a retriable error is raised.

    Publishing a retriable error as a rejection would compensate the checkout unnecessarily.
    """
    (rule_match,) = match_rules(
        RULES, [make_delivery(events_pb2.OrderPlaced(order_id="ord_1", coordination="choreographed"))]
    )
    rejected = build_result_event(rule_match, RejectedError("no lamps", code="out-of-stock"), NOON)
    assert isinstance(rejected, events_pb2.StockRejected) and rejected.code == "out-of-stock"
    for error in (UnavailableError("unavailable"), LockTimeoutError.for_row("lamp"), InDoubtError("lost")):
        with pytest.raises(type(error)):
            build_result_event(rule_match, error, NOON)
