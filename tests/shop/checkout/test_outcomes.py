"""The checkout's contract in every mode: an order has all of its effects, once, or none of them."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from dockyard.testing import RunningSystem
from tests.shop.support.clients import (
    NO_EFFECTS,
    ONE_UNIT_SOLD,
    SERVED_ZONE,
    STOCK,
    UNSERVED_ZONE,
    WAIT,
    Customer,
    Json,
    Staff,
    order_body,
    read_json,
)
from tests.shop.support.settings import MODES

pytestmark = pytest.mark.parametrize("mode", MODES)

FULL_ZONE = "IS"


def test_confirmed_order_has_all_its_effects(
    customer: Customer, staff: Staff, sku: str, mode: str
) -> None:
    order = customer.order(order_body(sku, mode=mode))

    assert order["status"] == "confirmed"
    assert order["coordination"] == mode
    assert staff.audit_order(order["order_id"]) == ONE_UNIT_SOLD


REJECTIONS: dict[str, Json] = {
    "out-of-stock": {"quantity": STOCK + 1},
    "card-declined": {"card": "tok_declined"},
    "zone-not-served": {"zone": UNSERVED_ZONE},
    "no-capacity": {"zone": FULL_ZONE},
}


@pytest.mark.parametrize("reason", REJECTIONS)
def test_rejected_order_is_compensated(
    customer: Customer, staff: Staff, sku: str, mode: str, reason: str
) -> None:
    staff.add_carrier(FULL_ZONE, parcels_per_day=0)

    order = customer.order(order_body(sku, mode=mode, **REJECTIONS[reason]))

    assert order["status"] == "rejected"
    assert order["reason"] == reason
    assert staff.audit_order(order["order_id"]) == NO_EFFECTS


def test_card_is_charged_once_if_the_providers_response_is_lost(
    customer: Customer, staff: Staff, sku: str, mode: str
) -> None:
    order = customer.order(order_body(sku, mode=mode, card="tok_lost_response"))

    assert order["status"] == "confirmed"
    assert staff.audit_order(order["order_id"]) == ONE_UNIT_SOLD


def test_concurrent_requests_with_one_key_place_one_order(
    customer: Customer, staff: Staff, sku: str, mode: str
) -> None:
    orders = customer.http("order")
    body = order_body(sku, mode=mode)
    headers = WAIT | {"Idempotency-Key": "first"}

    with ThreadPoolExecutor() as threads:
        responses = list(
            threads.map(lambda _: orders.post("/v1/orders", json=body, headers=headers), range(3))
        )

    # A request that overlaps with the first one may be told to retry.
    accepted = [read_json(response) for response in responses if response.status_code != 409]
    (order_id,) = {order["order_id"] for order in accepted}
    assert staff.audit_order(order_id) == ONE_UNIT_SOLD


def test_only_one_customer_gets_the_last_unit(
    system: RunningSystem, staff: Staff, mode: str
) -> None:
    staff.add_carrier(SERVED_ZONE)
    body = order_body(staff.add_product(on_hand=1), mode=mode)

    with ThreadPoolExecutor() as threads:
        orders = list(threads.map(lambda _: Customer(system).order(body), range(3)))

    assert sorted(order["status"] for order in orders) == ["confirmed", "rejected", "rejected"]
    assert {order["reason"] for order in orders} == {"", "out-of-stock"}
    system.audit()
