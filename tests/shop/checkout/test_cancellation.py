"""Tests that a cancellation reverses an order at any time before its parcel is dispatched."""

import pytest

from dockyard.testing import RunningSystem
from tests.shop.support.clients import (
    NO_EFFECTS,
    ONE_UNIT_SOLD,
    Customer,
    Staff,
    order_being_charged,
    order_body,
    read_json,
    read_problem,
)
from tests.shop.support.settings import MODES


@pytest.mark.parametrize("mode", MODES)
def test_confirmed_order_is_reversed_once(
    customer: Customer, staff: Staff, sku: str, mode: str
) -> None:
    order = customer.order(order_body(sku, mode=mode))
    assert order["status"] == "confirmed"

    cancelled = read_json(customer.cancel(order["order_id"]))
    again = read_json(customer.cancel(order["order_id"]))

    assert cancelled["status"] == "cancelled"
    assert cancelled["reason"] == "rain"
    assert again == cancelled
    assert staff.audit_order(order["order_id"]) == NO_EFFECTS


@pytest.mark.parametrize("mode", MODES)
def test_order_is_reversed_while_its_card_is_being_charged(
    system: RunningSystem, customer: Customer, staff: Staff, sku: str, mode: str
) -> None:
    with order_being_charged(system, customer, order_body(sku, mode=mode)) as order_id:
        assert customer.cancel(order_id, wait=False).status_code == 202

    assert staff.audit_order(order_id) == NO_EFFECTS
    assert customer.get_order(order_id)["status"] == "cancelled"


def test_shipped_order_cannot_be_cancelled(
    system: RunningSystem, customer: Customer, staff: Staff, sku: str
) -> None:
    order_id = customer.order(order_body(sku))["order_id"]
    staff.dispatch(order_id)
    system.wait_until_settled()

    assert read_problem(customer.cancel(order_id), 409) == "already-shipped"
    assert customer.get_order(order_id)["status"] == "shipped"
    assert staff.audit_order(order_id) == ONE_UNIT_SOLD
