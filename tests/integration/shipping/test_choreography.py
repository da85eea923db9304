"""Tests of the events that the shipping service consumes and publishes in a choreographed checkout."""

import pytest

from dockyard.choreography.event_handler import CompensationRejectedError
from dockyard.messaging.event_envelopes import DeliveredEvent
from shipping.domain import derive_shipment_id
from shop.events.v1 import events_pb2
from shop.kernel.v1 import kernel_pb2
from tests.integration.participant.participant_adapters import to_delivery
from tests.integration.shipping.harness import TOTAL_CAPACITY, ShippingHarness, dispatch


def payment_charged(order_id: str, zone: str = "DE") -> DeliveredEvent:
    ship_to = kernel_pb2.Address(name="Ada", street="Quay 1", city="Hamburg", postcode="20457", zone=zone)
    checkout = events_pb2.Checkout(order_id=order_id, customer_id="ada", ship_to=ship_to)
    return to_delivery(events_pb2.PaymentCharged(checkout=checkout, payment_id="pay_1"))


def checkout_aborted(order_id: str) -> DeliveredEvent:
    event = events_pb2.CheckoutAborted(order_id=order_id, code="customer-request", message="changed my mind")
    return to_delivery(event)


async def outbox_summaries(shipping: ShippingHarness) -> list[str]:
    """Return a short summary of each event in the outbox, such as "ShipmentRejected o1 no-capacity"."""
    return [
        f"{name} {subject} {_event_detail(name, data)}".rstrip()
        for name, subject, data in await shipping.published_events()
    ]


def _event_detail(name: str, data: bytes) -> str:
    event = getattr(events_pb2, name).FromString(data)
    assert event.order_id and event.HasField("at")
    return str(getattr(event, "shipment_id", "") or getattr(event, "code", ""))


def booked_summary(order_id: str) -> str:
    return f"ShipmentBooked {order_id} {derive_shipment_id(order_id)}"


async def test_payment_charged_books_a_shipment_and_publishes_the_result(shipping: ShippingHarness) -> None:
    await shipping.consume(payment_charged("o1"))
    assert await outbox_summaries(shipping) == [booked_summary("o1")]
    assert (await shipping.status("o1"), await shipping.booked_parcels()) == ("booked", 1)


async def test_rejection_publishes_its_reason_without_affecting_the_batch(shipping: ShippingHarness) -> None:
    await shipping.consume(payment_charged("o1"), payment_charged("o2", zone="AQ"), payment_charged("o3"))
    assert await outbox_summaries(shipping) == [
        booked_summary("o1"),
        "ShipmentRejected o2 zone-not-served",
        booked_summary("o3"),
    ]
    assert await shipping.booked_parcels() == 2


async def test_booking_is_rejected_when_capacity_is_exhausted(shipping: ShippingHarness) -> None:
    await shipping.consume(*(payment_charged(f"o{number}") for number in range(TOTAL_CAPACITY + 1)))
    assert (await outbox_summaries(shipping))[-1] == f"ShipmentRejected o{TOTAL_CAPACITY} no-capacity"
    assert await shipping.booked_parcels() == TOTAL_CAPACITY


async def test_invalid_address_is_rejected(shipping: ShippingHarness) -> None:
    await shipping.consume(payment_charged("o1", zone="nowhere"), payment_charged("o2"))
    assert await outbox_summaries(shipping) == ["ShipmentRejected o1 invalid-request", booked_summary("o2")]
    await shipping.consume(checkout_aborted("o1"))
    assert (await outbox_summaries(shipping))[-1] == "ShipmentCancelled o1 customer-request"


async def test_events_of_one_order_are_applied_in_sequence_within_a_batch(shipping: ShippingHarness) -> None:
    await shipping.consume(
        payment_charged("o1"),
        payment_charged("o2"),
        checkout_aborted("o1"),
        checkout_aborted("o3"),
        payment_charged("o3"),
    )
    assert sorted(await outbox_summaries(shipping)) == sorted(
        [
            booked_summary("o1"),
            booked_summary("o2"),
            "ShipmentCancelled o3 customer-request",
            "ShipmentCancelled o1 customer-request",
            "ShipmentRejected o3 already-compensated",
        ]
    )
    assert await shipping.booked_parcels() == 1


async def test_aborting_a_dispatched_shipment_raises(shipping: ShippingHarness) -> None:
    await shipping.consume(payment_charged("o1"))
    await shipping.confirm_orders("o1")
    await shipping.execute(dispatch("d1", derive_shipment_id("o1")))
    before = await outbox_summaries(shipping)
    with pytest.raises(CompensationRejectedError):
        await shipping.consume(checkout_aborted("o1"))
    assert (await outbox_summaries(shipping), await shipping.status("o1")) == (before, "dispatched")
