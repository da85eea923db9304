"""Which events call for something, and what is said of what came of it."""

from datetime import UTC, datetime

import pytest
from google.protobuf.message import DecodeError, Message
from msgspec.structs import replace

from dockyard_contracts.events.v1 import events_pb2
from libs.choreography.events import concerns, reactions, said
from libs.kernel.errors import InDoubt, Locked, Refused, Unavailable
from libs.messaging.event import Delivery
from services.inventory.choreography import PART

NOON = datetime(2026, 1, 31, 12, tzinfo=UTC)


def delivered(event: Message, data: bytes | None = None) -> Delivery:
    return Delivery(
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
    ("event", "concerned"),
    [
        (events_pb2.OrderPlaced(order_id="ord_1", coordination="choreographed"), True),
        (events_pb2.OrderPlaced(order_id="ord_1", coordination="orchestrated"), False),
        (events_pb2.PaymentRefunded(order_id="ord_1"), True),
        (events_pb2.ShipmentBooked(), False),
        (events_pb2.OrderConfirmed(order_id="ord_1"), False),
    ],
)
def test_a_service_is_concerned_with_what_its_table_names_and_with_orders_that_nobody_coordinates(
    event: Message, concerned: bool
) -> None:
    assert concerns(PART, delivered(event)) is concerned
    assert len(reactions(PART, [delivered(event)])) == concerned


def test_what_cannot_be_read_is_not_passed_over() -> None:
    broken = delivered(events_pb2.OrderPlaced(), data=b"\xff")
    assert concerns(PART, broken)
    with pytest.raises(DecodeError):
        reactions(PART, [broken])


def test_what_comes_after_its_order_gave_up_takes_nothing_and_whatever_gives_back_is_never_too_late() -> None:
    placed = events_pb2.OrderPlaced(order_id="ord_1", coordination="choreographed", time_left_ms=30_000)
    for age_seconds, begun in ((29.0, 1), (30.0, 0)):
        late = replace(delivered(placed), age_seconds=age_seconds)
        assert len(reactions(PART, [late])) == begun
    forever = replace(delivered(events_pb2.OrderPlaced(coordination="choreographed")), age_seconds=1e6)
    back = replace(delivered(events_pb2.PaymentRefunded(order_id="ord_1")), age_seconds=1e6)
    assert len(reactions(PART, [forever, back])) == 2


def test_the_time_that_an_order_waits_travels_with_every_step() -> None:
    placed = events_pb2.OrderPlaced(order_id="ord_1", coordination="choreographed", time_left_ms=30_000)
    (reaction,) = reactions(PART, [delivered(placed)])
    deducted = said(reaction, None, NOON)
    assert isinstance(deducted, events_pb2.StockDeducted) and deducted.checkout.time_left_ms == 30_000


def test_only_an_answer_is_said() -> None:
    """What may be tried again is no refusal: said, it would send the checkout back."""
    (reaction,) = reactions(PART, [delivered(events_pb2.OrderPlaced(order_id="ord_1", coordination="choreographed"))])
    refused = said(reaction, Refused("no lamps", code="out-of-stock"), NOON)
    assert isinstance(refused, events_pb2.StockRejected) and refused.code == "out-of-stock"
    for error in (Unavailable("away"), Locked.by("lamp"), InDoubt("lost")):
        with pytest.raises(type(error)):
            said(reaction, error, NOON)
