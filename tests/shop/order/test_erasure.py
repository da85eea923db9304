"""Tests of the erasure of a customer's personal data."""

from datetime import timedelta

from dockyard.testing import RunningSystem
from tests.shop.support.clients import (
    ADDRESS,
    ONE_UNIT_SOLD,
    WAIT,
    Customer,
    Staff,
    order_body,
    read_json,
    read_problem,
)


def test_erasure_removes_the_address_everywhere_and_keeps_the_amounts(
    system: RunningSystem, customer: Customer, staff: Staff, sku: str
) -> None:
    order_id = customer.order(order_body(sku))["order_id"]
    staff.dispatch(order_id)
    system.wait_until_settled()

    erasure = read_json(customer.http("order").delete("/v1/customers/me", headers=WAIT))

    assert erasure["status"] == "completed"
    assert staff.audit_order(order_id) == ONE_UNIT_SOLD
    assert staff.get_order(order_id)["ship_to"] is None

    history = read_json(staff.http("order").get(f"/v1/orders/{order_id}/history"))
    assert ADDRESS["street"] not in str(history)

    query = "SELECT address::text FROM shipments WHERE transaction_id = :order_id"
    ((address,),) = system.query("shipping", query, order_id=order_id)
    assert address == "{}"


def test_erasure_waits_for_an_open_order_and_refuses_new_ones(
    system: RunningSystem, customer: Customer, sku: str
) -> None:
    orders = customer.http("order")
    order_id = customer.order(order_body(sku))["order_id"]

    path = orders.delete("/v1/customers/me").headers["Location"]
    system.wait_until_settled()

    assert read_json(orders.get(path))["open_order_ids"] == [order_id]
    refusal = orders.post("/v1/orders", json=order_body(sku))
    assert read_problem(refusal, 409) == "erasure-in-progress"

    read_json(customer.cancel(order_id))
    system.advance(timedelta(minutes=2))
    assert read_json(orders.get(path))["status"] == "completed"


def test_customer_cannot_erase_another(system: RunningSystem, customer: Customer) -> None:
    body = {"customer_id": customer.id}

    assert Customer(system).http("order").post("/v1/erasures", json=body).status_code == 403
