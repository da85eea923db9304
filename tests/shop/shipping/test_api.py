"""Tests of the shipping service's REST and gRPC APIs."""

from dockyard.testing import RunningSystem
from shop.kernel.v1.kernel_pb2 import Address
from shop.schemas import MAX_PAGE_SIZE
from shop.scopes import CARRIERS, DISPATCH
from shop.shipping.v1 import shipping_pb2
from shop.shipping.v1.shipping_pb2_grpc import ShippingServiceStub
from tests.shop.support.clients import (
    ADDRESS,
    SERVED_ZONE,
    Customer,
    Staff,
    order_body,
    read_json,
    read_problem,
)


def test_full_day_moves_a_booking_to_the_next_until_one_is_cancelled(staff: Staff) -> None:
    staff.add_carrier("FI", parcels_per_day=1)
    shipping = staff.http("shipping")
    booking = {"address": ADDRESS | {"zone": "FI"}}

    first = read_json(shipping.post("/v1/shipments", json=booking))
    second = read_json(shipping.post("/v1/shipments", json=booking))
    assert second["ship_date"] > first["ship_date"]

    read_json(shipping.post(f"/v1/bookings/{first['transaction_id']}/cancel"))
    third = read_json(shipping.post("/v1/shipments", json=booking))
    assert third["ship_date"] == first["ship_date"]


def test_shipment_without_a_confirmed_order_cannot_be_dispatched(staff: Staff) -> None:
    staff.add_carrier(SERVED_ZONE)
    shipping = staff.http("shipping")
    shipment = read_json(shipping.post("/v1/shipments", json={"address": ADDRESS}))

    response = shipping.post(f"/v1/shipments/{shipment['shipment_id']}/dispatch")

    assert read_problem(response, 409) == "not-released"


def test_carriers_and_shipments_each_need_their_own_scope(system: RunningSystem) -> None:
    planner = system.http("shipping", scopes=[CARRIERS])
    dispatcher = system.http("shipping", scopes=[DISPATCH])

    assert planner.get("/v1/carriers").status_code == 200
    assert dispatcher.get("/v1/carriers").status_code == 403
    assert dispatcher.get("/v1/shipments/shp_1").status_code == 404
    assert planner.get("/v1/shipments/shp_1").status_code == 403
    assert dispatcher.get("/v1/waiting-shipments").status_code == 200
    assert planner.get("/v1/waiting-shipments").status_code == 403


def list_waiting_orders(staff: Staff) -> list[str]:
    """Return the ids of the orders whose shipments wait, with the first page from REST and the others from gRPC."""
    first = read_json(staff.http("shipping").get("/v1/waiting-shipments", params={"page_size": 1}))
    order_ids = [shipment["transaction_id"] for shipment in first["shipments"]]
    token = first["next_page_token"]

    with staff.channel("shipping") as channel:
        stub = ShippingServiceStub(channel)
        while token:
            request = shipping_pb2.ListWaitingShipmentsRequest(
                page_size=MAX_PAGE_SIZE, page_token=token
            )
            page = stub.ListWaitingShipments(request, metadata=staff.metadata)
            order_ids += [shipment.transaction_id for shipment in page.shipments]
            token = page.next_page_token
    return order_ids


def test_shipment_waits_until_it_is_dispatched_or_cancelled(
    customer: Customer, staff: Staff, sku: str
) -> None:
    order_ids = [customer.order(order_body(sku))["order_id"] for _ in range(4)]
    customer.cancel(order_ids[0])
    staff.dispatch(order_ids[1])

    waiting = list_waiting_orders(staff)

    assert [order_id for order_id in waiting if order_id in order_ids] == order_ids[2:]


def test_grpc_books_and_cancels_a_shipment(staff: Staff) -> None:
    staff.add_carrier(SERVED_ZONE)
    transaction_id = staff.new_transaction_id()
    booking = shipping_pb2.BookShipmentRequest(
        transaction_id=transaction_id, address=Address(**ADDRESS), parcels=1
    )
    cancellation = shipping_pb2.CancelBookingRequest(transaction_id=transaction_id)

    with staff.channel("shipping") as channel:
        stub = ShippingServiceStub(channel)
        booked = stub.BookShipment(booking, metadata=staff.metadata).booked
        stub.CancelBooking(cancellation, metadata=staff.metadata)

        request = shipping_pb2.GetShipmentRequest(shipment_id=booked.shipment_id)
        shipment = stub.GetShipment(request, metadata=staff.metadata).shipment

    assert shipment.transaction_id == transaction_id
    assert shipment.status == shipping_pb2.SHIPMENT_STATUS_CANCELLED
