"""Tests that shipping's REST and gRPC APIs act on the same records, under the same idempotency keys."""

import pytest

from dockyard import ExecutionMode
from dockyard.errors import (
    IdempotencyKeyReusedError,
    InvalidRequestError,
    NotFoundError,
    PermissionDeniedError,
)
from dockyard.grpc.client import call_unary
from shop.scopes import STAFF
from shop.shipping.v1 import shipping_pb2 as pb
from shop.shipping.v1.shipping_pb2_grpc import ShippingServiceStub
from tests.framework.with_shop.shipping.harness import address, book, confirm, confirm_order, status
from tests.support.running_service import RunningService
from tests.support.tokens import sign_in
from tests.support.waiting import WAIT_TIMEOUT_SECONDS as TIMEOUT

ADDRESS = {"name": "Ada", "street": "Quay 1", "city": "Hamburg", "postcode": "20457", "zone": "DE"}


def key(value: str) -> dict[str, str]:
    return {"Idempotency-Key": value}


async def test_carriers_are_created_and_paged(shipping: RunningService) -> None:
    zones = [{"zone": "FR", "parcels_per_day": 1}, {"zone": "DE", "parcels_per_day": 5}]
    carrier = {"carrier_id": "auk", "name": "Auk", "zones": zones}
    assert (
        await shipping.http.post("/v1/carriers", json=carrier, headers=key("k"))
    ).json() == carrier
    first = (await shipping.http.get("/v1/carriers", params={"page_size": 1})).json()

    async with shipping.grpc() as channel:
        stub = ShippingServiceStub(sign_in(channel, "ada", STAFF))
        second = await stub.ListCarriers(
            pb.ListCarriersRequest(page_token=first["next_page_token"])
        )
        for used_key, error in (("k", IdempotencyKeyReusedError), ("new", InvalidRequestError)):
            with pytest.raises(error):
                await call_unary(
                    stub.CreateCarrier, pb.CreateCarrierRequest(idempotency_key=used_key), TIMEOUT
                )

    assert first["carriers"] == [carrier | {"zones": zones[::-1]}]
    assert ([item.carrier_id for item in second.carriers], second.next_page_token) == (["gull"], "")


async def test_shipment_is_booked_once_and_dispatched(shipping: RunningService) -> None:
    body = {"transaction_id": "t1", "address": ADDRESS}
    shipment = (await shipping.http.post("/v1/shipments", json=body, headers=key("k"))).json()
    await confirm_order("t1")

    async with shipping.grpc() as channel:
        stub = ShippingServiceStub(sign_in(channel, "ada", STAFF))
        again = await stub.BookShipment(
            pb.BookShipmentRequest(transaction_id="t1", address=address())
        )
        request = pb.DispatchShipmentRequest(
            idempotency_key="d", shipment_id=shipment["shipment_id"]
        )
        dispatched = (await stub.DispatchShipment(request)).shipment
        with pytest.raises(NotFoundError):
            await call_unary(
                stub.GetShipment, pb.GetShipmentRequest(shipment_id="shp_unknown"), TIMEOUT
            )

    assert again.booked.shipment_id == shipment["shipment_id"]
    assert shipment["label"] == f"GULL-20260201-{shipment['shipment_id'][-12:].upper()}"
    assert (dispatched.status, dispatched.ship_date) == (
        pb.SHIPMENT_STATUS_DISPATCHED,
        "2026-02-01",
    )


async def test_booking_without_a_transaction_id_is_cancelled_by_the_generated_one(
    shipping: RunningService,
) -> None:
    shipment = (
        await shipping.http.post("/v1/shipments", json={"address": ADDRESS}, headers=key("k"))
    ).json()
    cancelled = (
        await shipping.http.post(
            f"/v1/bookings/{shipment['transaction_id']}/cancel", headers=key("c")
        )
    ).json()
    async with shipping.grpc() as channel:
        unknown = await ShippingServiceStub(sign_in(channel, "ada", STAFF)).CancelBooking(
            pb.CancelBookingRequest(transaction_id="t9")
        )

    assert cancelled == {
        "transaction_id": shipment["transaction_id"],
        "shipment_id": shipment["shipment_id"],
    }
    assert unknown.cancelled.shipment_id == ""


async def test_trail_describes_a_held_slot(shipping: RunningService) -> None:
    await book(shipping, "t1", mode=ExecutionMode.RESERVE)
    await confirm(shipping, "t1", mode=ExecutionMode.RESERVE)

    trail = (await shipping.http.get("/v1/transactions/t1/trail")).json()

    assert [event["description"] for event in trail["events"]] == [
        "shipping slot held",
        "booking confirmed",
    ]
    assert [(hold["description"], hold["until"] is not None) for hold in trail["holds"]] == [
        ("capacity held", True)
    ]


async def test_staff_cannot_cancel_an_orders_booking_directly(shipping: RunningService) -> None:
    order_id = shipping.context.ids.new("ord")
    await book(shipping, order_id)

    response = await shipping.http.post(f"/v1/bookings/{order_id}/cancel", headers=key("c"))
    async with shipping.grpc() as channel:
        stub = ShippingServiceStub(sign_in(channel, "ada", STAFF))
        with pytest.raises(PermissionDeniedError, match="coordinator"):
            await call_unary(
                stub.CancelBooking, pb.CancelBookingRequest(transaction_id=order_id), TIMEOUT
            )

    assert (response.status_code, response.json()["code"]) == (403, "coordinated-transaction")
    assert await status(shipping, order_id) == "booked"


async def test_a_purged_key_books_nothing_again_and_its_booking_can_be_cancelled(
    shipping: RunningService,
) -> None:
    shipment = (
        await shipping.http.post("/v1/shipments", json={"address": ADDRESS}, headers=key("k"))
    ).json()
    await shipping.rows("DELETE FROM dockyard.barrier")

    again = await shipping.http.post("/v1/shipments", json={"address": ADDRESS}, headers=key("k"))
    assert (again.status_code, again.json()["code"]) == (409, "idempotency-key-expired")
    cancelled = await shipping.http.post(
        f"/v1/bookings/{shipment['transaction_id']}/cancel", headers=key("c")
    )
    assert cancelled.json()["shipment_id"] == shipment["shipment_id"]
