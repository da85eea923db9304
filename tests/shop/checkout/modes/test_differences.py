"""Tests of the differences between the modes, such as the state of the stock while an order is undecided."""

import pytest

from dockyard.testing import RunningSystem
from shop.coordination_modes import CoordinationMode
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

HOLDING_MODES = [CoordinationMode.TCC, CoordinationMode.TWO_PHASE]


@pytest.mark.parametrize(
    ("mode", "counter"),
    [
        (CoordinationMode.ORCHESTRATED, "sold"),
        (CoordinationMode.CHOREOGRAPHED, "sold"),
        (CoordinationMode.TCC, "reserved"),
    ],
)
def test_saga_sells_stock_at_once_and_tcc_only_reserves_it(
    system: RunningSystem, customer: Customer, staff: Staff, sku: str, mode: str, counter: str
) -> None:
    with order_being_charged(system, customer, order_body(sku, mode=mode)):
        wait_until(lambda: staff.get_product(sku)["on_hand"] < STOCK)
        assert staff.get_product(sku)[counter] == 1


def test_two_phase_commit_shows_nothing_until_it_commits(
    system: RunningSystem, customer: Customer, staff: Staff, sku: str
) -> None:
    body = order_body(sku, mode=CoordinationMode.TWO_PHASE)

    with order_being_charged(system, customer, body) as order_id:
        assert staff.get_product(sku)["on_hand"] == STOCK

    assert staff.audit_order(order_id).units_sold == 1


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


def test_naive_mode_is_turned_off(customer: Customer, sku: str) -> None:
    body = order_body(sku, mode=CoordinationMode.NAIVE)

    response = customer.http("order").post("/v1/orders", json=body)

    assert response.status_code == 422
    assert "orchestrated" in response.json()["detail"]
