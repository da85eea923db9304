"""Shipping's part of the choreographed checkout: what it hears, what it does about it, and what it says."""

import pytest

from dockyard_contracts.events.v1 import events_pb2
from dockyard_contracts.kernel.v1 import kernel_pb2
from libs.choreography.reactor import UndoRefused
from libs.messaging.event import Delivery
from services.shipping.domain import shipment_id_of
from tests.integration.participant.subjects import heard
from tests.integration.shipping.running_shipping import PLACES, RunningShipping, dispatch


def charged(order_id: str, zone: str = "DE") -> Delivery:
    to = kernel_pb2.Address(name="Ada", street="Quay 1", city="Hamburg", postcode="20457", zone=zone)
    checkout = events_pb2.Checkout(order_id=order_id, customer_id="ada", ship_to=to)
    return heard(events_pb2.PaymentCharged(checkout=checkout, payment_id="pay_1"))


def withdrawn(order_id: str) -> Delivery:
    event = events_pb2.CheckoutAborted(order_id=order_id, code="customer-request", message="changed my mind")
    return heard(event)


async def said(shipping: RunningShipping) -> list[str]:
    """Each event in the outbox in a few words."""
    return [f"{name} {subject} {_more(name, data)}".rstrip() for name, subject, data in await shipping.said()]


def _more(name: str, data: bytes) -> str:
    event = getattr(events_pb2, name).FromString(data)
    assert event.order_id and event.HasField("at")
    return str(getattr(event, "shipment_id", "") or getattr(event, "code", ""))


def booked(order_id: str) -> str:
    return f"ShipmentBooked {order_id} {shipment_id_of(order_id)}"


async def test_a_charged_order_is_booked_and_said_to_be(shipping: RunningShipping) -> None:
    await shipping.hear(charged("o1"))
    assert await said(shipping) == [booked("o1")]
    assert (await shipping.status("o1"), await shipping.booked()) == ("booked", 1)


async def test_who_is_refused_hears_why_and_the_others_are_booked(shipping: RunningShipping) -> None:
    await shipping.hear(charged("o1"), charged("o2", zone="AQ"), charged("o3"))
    assert await said(shipping) == [booked("o1"), "ShipmentRejected o2 zone-not-served", booked("o3")]
    assert await shipping.booked() == 2


async def test_when_every_place_is_taken_the_next_is_refused(shipping: RunningShipping) -> None:
    await shipping.hear(*(charged(f"o{number}") for number in range(PLACES + 1)))
    assert (await said(shipping))[-1] == f"ShipmentRejected o{PLACES} no-capacity"
    assert await shipping.booked() == PLACES


async def test_an_address_that_no_parcel_can_go_to_is_refused(shipping: RunningShipping) -> None:
    await shipping.hear(charged("o1", zone="nowhere"), charged("o2"))
    assert await said(shipping) == ["ShipmentRejected o1 invalid-request", booked("o2")]
    await shipping.hear(withdrawn("o1"))
    assert (await said(shipping))[-1] == "ShipmentCancelled o1 customer-request"


async def test_what_concerns_one_order_happens_in_order_within_a_batch(shipping: RunningShipping) -> None:
    await shipping.hear(charged("o1"), charged("o2"), withdrawn("o1"), withdrawn("o3"), charged("o3"))
    assert sorted(await said(shipping)) == sorted(
        [
            booked("o1"),
            booked("o2"),
            "ShipmentCancelled o3 customer-request",
            "ShipmentCancelled o1 customer-request",
            "ShipmentRejected o3 already-compensated",
        ]
    )
    assert await shipping.booked() == 1


async def test_a_checkout_that_goes_back_when_its_parcel_has_left_is_loud(shipping: RunningShipping) -> None:
    await shipping.hear(charged("o1"))
    await shipping.confirm_orders("o1")
    await shipping.execute(dispatch("d1", shipment_id_of("o1")))
    before = await said(shipping)
    with pytest.raises(UndoRefused):
        await shipping.hear(withdrawn("o1"))
    assert (await said(shipping), await shipping.status("o1")) == (before, "dispatched")
