"""Tests of the limits that keep one customer from holding stock without paying for it."""

from dockyard.testing import RunningSystem
from tests.shop.support.clients import Customer, order_body, read_json, read_problem
from tests.shop.support.settings import MAX_FAILED_ORDERS_PER_HOUR, MAX_UNFINISHED_ORDERS


def test_customer_with_too_many_unfinished_orders_must_finish_one(
    customer: Customer, sku: str
) -> None:
    body = order_body(sku, card="tok_3ds")
    waiting = [customer.order(body) for _ in range(MAX_UNFINISHED_ORDERS)]

    refusal = customer.http("order").post("/v1/orders", json=order_body(sku))
    assert read_problem(refusal, 429) == "too-many-unfinished-orders"

    for order in waiting:
        read_json(customer.cancel(order["order_id"]))
    assert customer.order(order_body(sku))["status"] == "confirmed"


def test_customer_with_too_many_declined_cards_must_wait(
    system: RunningSystem, customer: Customer, sku: str
) -> None:
    for _ in range(MAX_FAILED_ORDERS_PER_HOUR):
        customer.order(order_body(sku, card="tok_declined"))

    refusal = customer.http("order").post("/v1/orders", json=order_body(sku))

    assert read_problem(refusal, 429) == "too-many-failed-orders"
    assert Customer(system).order(order_body(sku))["status"] == "confirmed"
