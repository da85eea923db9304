"""Tests of the differences between the sagas and the modes that place holds."""

import pytest

from dockyard.testing import RunningSystem
from tests.shop.support.clients import (
    NO_EFFECTS,
    STOCK,
    UNSERVED_ZONE,
    Customer,
    Staff,
    order_being_charged,
    order_body,
    wait_until,
)
from tests.shop.support.settings import MODES, WAITING_MODES

HOLDING_MODES = [mode for mode in MODES if mode not in WAITING_MODES]


@pytest.mark.parametrize("mode", WAITING_MODES)
def test_saga_sells_stock_at_once(
    system: RunningSystem, customer: Customer, staff: Staff, sku: str, mode: str
) -> None:
    with order_being_charged(system, customer, order_body(sku, mode=mode)):
        wait_until(lambda: staff.get_product(sku)["on_hand"] < STOCK)
        assert staff.get_product(sku)["sold"] == 1


@pytest.mark.parametrize("mode", HOLDING_MODES)
def test_rejected_order_is_never_charged(
    system: RunningSystem, customer: Customer, sku: str, mode: str
) -> None:
    customer.order(order_body(sku, mode=mode, zone=UNSERVED_ZONE))
    system.wait_until_settled()

    query = "SELECT memo FROM postings JOIN payments USING (payment_id) WHERE account_id = :id"
    assert system.query("payment", query, id=customer.id) == []


@pytest.mark.parametrize("mode", HOLDING_MODES)
def test_card_that_needs_a_confirmation_is_rejected(
    customer: Customer, staff: Staff, sku: str, mode: str
) -> None:
    order = customer.order(order_body(sku, mode=mode, card="tok_3ds"))

    assert order["reason"] == "confirmation-required"
    assert staff.audit_order(order["order_id"]) == NO_EFFECTS
