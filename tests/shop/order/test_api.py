"""Tests of the order service's REST API. The folder `checkout` has the tests of what an order does."""

import re

import pytest

from dockyard.testing import RunningSystem
from tests.shop.support.clients import (
    ADDRESS,
    NO_EFFECTS,
    PRICE_MINOR,
    STOCK,
    UNSERVED_ZONE,
    WAIT,
    Customer,
    Json,
    Staff,
    euros,
    order_body,
    read_json,
    read_problem,
    wait_until,
)


def test_order_is_accepted_at_once_and_priced_from_the_catalogue(
    customer: Customer, sku: str
) -> None:
    orders = customer.http("order")

    response = orders.post("/v1/orders", json=order_body(sku, quantity=3))

    assert response.status_code == 202
    order = read_json(orders.get(response.headers["Location"]))
    assert order["customer_id"] == customer.id
    assert order["total"] == euros(3 * PRICE_MINOR)
    assert order["ship_to"] == ADDRESS


def test_zone_in_lower_case_is_the_same_order(customer: Customer, sku: str) -> None:
    orders = customer.http("order")
    headers = WAIT | {"Idempotency-Key": "zone"}
    lower_case = order_body(sku, zone=ADDRESS["zone"].lower())

    first = orders.post("/v1/orders", json=lower_case, headers=headers)
    repeated = orders.post("/v1/orders", json=order_body(sku), headers=headers)

    assert read_json(first)["ship_to"] == ADDRESS
    assert read_json(repeated) == read_json(first)


def test_key_returns_its_order_again_and_refuses_another(customer: Customer, sku: str) -> None:
    orders = customer.http("order")
    headers = WAIT | {"Idempotency-Key": "first"}

    first = orders.post("/v1/orders", json=order_body(sku), headers=headers)
    repeated = orders.post("/v1/orders", json=order_body(sku), headers=headers)
    other = orders.post("/v1/orders", json=order_body(sku, quantity=2), headers=headers)

    assert read_json(repeated) == read_json(first)
    assert repeated.headers["Idempotent-Replayed"] == "true"
    assert read_problem(other, 422) == "idempotency-key-reused"


@pytest.mark.parametrize(
    "change",
    [
        {"lines": []},
        {"lines": [{"sku": "lamp", "quantity": 0}]},
        {"ship_to": ADDRESS | {"zone": "Germany"}},
        {"coordination": "unknown"},
        {"customer_id": "mallory"},
    ],
    ids=["no lines", "no units", "zone", "mode", "another customer"],
)
def test_invalid_order_is_not_stored(customer: Customer, change: Json) -> None:
    orders = customer.http("order")

    response = orders.post("/v1/orders", json=order_body("lamp") | change)

    assert response.status_code == 422
    assert read_json(orders.get("/v1/orders", params={"up_to_date": True}))["orders"] == []


def test_one_unknown_product_rejects_the_whole_order(
    customer: Customer, staff: Staff, sku: str
) -> None:
    body = order_body(sku)
    body["lines"].append({"sku": "unicorn", "quantity": 1})

    order = customer.order(body)

    assert order["reason"] == "unknown-product"
    assert staff.audit_order(order["order_id"]) == NO_EFFECTS


def test_only_its_customer_and_staff_find_an_order(
    system: RunningSystem, customer: Customer, staff: Staff, sku: str
) -> None:
    order_id = customer.order(order_body(sku))["order_id"]
    path = f"/v1/orders/{order_id}"
    stranger = Customer(system)

    assert staff.http("order").get(path).status_code == 200
    assert system.http("order", user=None).get(path).status_code == 401
    for part in ("", "/history", "/timeline", "/events"):
        assert stranger.http("order").get(path + part).status_code == 404
    assert stranger.cancel(order_id).status_code == 404


def test_orders_come_in_pages_newest_first(customer: Customer, sku: str) -> None:
    order_ids = [customer.order(order_body(sku))["order_id"] for _ in range(3)]
    orders = customer.http("order")

    first = read_json(orders.get("/v1/orders", params={"page_size": 2, "up_to_date": True}))
    last = read_json(orders.get("/v1/orders", params={"page_token": first["next_page_token"]}))

    assert [order["order_id"] for order in first["orders"]] == [order_ids[2], order_ids[1]]
    assert [order["order_id"] for order in last["orders"]] == [order_ids[0]]
    assert last["next_page_token"] == ""


def test_staff_list_orders_by_status_and_date(customer: Customer, staff: Staff, sku: str) -> None:
    placed = [
        customer.order(order_body(sku, card=card)) for card in ("tok_ok", "tok_ok", "tok_declined")
    ]
    query = {"status": "confirmed", "placed_from": placed[1]["placed_at"], "up_to_date": True}

    page = read_json(staff.http("order").get("/v1/orders", params=query))

    assert [order["order_id"] for order in page["orders"]] == [placed[1]["order_id"]]


def test_history_has_each_event_and_each_past_state(customer: Customer, sku: str) -> None:
    path = f"/v1/orders/{customer.order(order_body(sku))['order_id']}"
    orders = customer.http("order")

    history = read_json(orders.get(f"{path}/history"))

    assert [event["type"] for event in history["events"]] == ["OrderPlaced", "OrderConfirmed"]
    assert read_json(orders.get(path, params={"as_of": 1}))["status"] == "pending"


def test_event_stream_ends_with_the_order(customer: Customer, sku: str) -> None:
    order_id = customer.start_order(order_body(sku, card="tok_declined"))

    stream = customer.http("order").get(f"/v1/orders/{order_id}/events")

    assert re.findall(r'"type": ?"(\w+)"', stream.text) == ["OrderPlaced", "OrderRejected"]


def test_timeline_shows_what_each_service_did(
    system: RunningSystem, customer: Customer, sku: str
) -> None:
    order_id = customer.start_order(order_body(sku, zone=UNSERVED_ZONE))
    system.wait_until_settled()

    timeline = read_json(customer.http("order").get(f"/v1/orders/{order_id}/timeline"))

    descriptions = [entry["description"] for entry in timeline["entries"]]
    assert "book-shipment rejected: zone-not-served" in descriptions
    assert {entry["service"] for entry in timeline["entries"]} >= {"inventory", "payment"}
    assert timeline["state"] == "compensated"


def test_product_is_public_and_served_from_a_cache_while_inventory_is_down(
    system: RunningSystem, sku: str
) -> None:
    visitor = system.http("order", user=None)
    system.wait_until_settled()
    # If inventory is slow, a response has no figure for the stock yet.
    wait_until(lambda: read_json(visitor.get(f"/v1/products/{sku}"))["available"] == STOCK)

    system.stop("inventory")

    assert read_json(visitor.get(f"/v1/products/{sku}"))["price"] == euros(PRICE_MINOR)
