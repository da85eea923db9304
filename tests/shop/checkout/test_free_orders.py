"""Tests that an order with a total of zero has every effect but the charge, in every mode."""

import pytest

from dockyard.testing import RunningSystem
from tests.shop.support.clients import (
    NO_EFFECTS,
    ONE_UNIT_GIVEN,
    ONE_UNIT_SOLD,
    UNSERVED_ZONE,
    Customer,
    Staff,
    euros,
    order_body,
    read_json,
)
from tests.shop.support.settings import MODES


def has_payments(system: RunningSystem, customer: Customer) -> bool:
    query = "SELECT 1 FROM payments WHERE account_id = :account_id"
    return bool(system.query("payment", query, account_id=customer.id))


@pytest.mark.parametrize("mode", MODES)
def test_free_order_is_confirmed_and_cancelled_without_a_payment(
    system: RunningSystem, customer: Customer, staff: Staff, free_sku: str, mode: str
) -> None:
    # The provider would decline this card.
    order = customer.order(order_body(free_sku, mode=mode, card="tok_declined"))

    assert order["status"] == "confirmed"
    assert order["total"] == euros(0)
    assert staff.audit_order(order["order_id"]) == ONE_UNIT_GIVEN

    assert read_json(customer.cancel(order["order_id"]))["status"] == "cancelled"
    assert staff.audit_order(order["order_id"]) == NO_EFFECTS
    assert not has_payments(system, customer)


@pytest.mark.parametrize("mode", MODES)
def test_rejected_free_order_is_compensated(
    customer: Customer, staff: Staff, free_sku: str, mode: str
) -> None:
    order = customer.order(order_body(free_sku, mode=mode, zone=UNSERVED_ZONE))

    assert order["reason"] == "zone-not-served"
    assert staff.audit_order(order["order_id"]) == NO_EFFECTS


def test_order_with_a_free_line_is_charged_for_its_other_lines(
    customer: Customer, staff: Staff, sku: str, free_sku: str
) -> None:
    body = order_body(free_sku)
    body["lines"].append({"sku": sku, "quantity": 1})

    order = customer.order(body)

    assert staff.audit_order(order["order_id"]) == ONE_UNIT_SOLD


def test_timeline_says_that_nothing_was_charged(customer: Customer, free_sku: str) -> None:
    order_id = customer.order(order_body(free_sku))["order_id"]

    timeline = read_json(customer.http("order").get(f"/v1/orders/{order_id}/timeline"))

    details = [entry["detail"] for entry in timeline["entries"] if entry["service"] == "payment"]
    assert details == ["nothing: the order is free"]
