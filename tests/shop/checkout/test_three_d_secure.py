"""Tests of orders that wait for their customer to confirm the payment (3-D Secure)."""

from datetime import timedelta

import pytest

from dockyard.testing import RunningSystem
from tests.shop.support.clients import (
    NO_EFFECTS,
    ONE_UNIT_SOLD,
    SERVED_ZONE,
    UNSERVED_ZONE,
    Customer,
    Staff,
    order_body,
    read_json,
)
from tests.shop.support.settings import WAITING_MODES

pytestmark = pytest.mark.parametrize("mode", WAITING_MODES)


def test_order_holds_its_stock_until_the_customer_confirms(
    customer: Customer, staff: Staff, sku: str, mode: str
) -> None:
    order = customer.order(order_body(sku, mode=mode, card="tok_3ds"))

    waiting = staff.audit_order(order["order_id"])
    assert order["status"] == "pending"
    assert waiting.units_taken == 1
    assert waiting.charged_minor == 0

    customer.answer_bank(order, "confirm")

    assert customer.wait_for_outcome(order["order_id"])["status"] == "confirmed"
    assert staff.audit_order(order["order_id"]) == ONE_UNIT_SOLD


@pytest.mark.parametrize(
    ("button", "zone", "reason"),
    [
        ("decline", SERVED_ZONE, "confirmation-declined"),
        ("confirm", UNSERVED_ZONE, "zone-not-served"),
    ],
)
def test_order_that_fails_after_the_wait_is_compensated(
    customer: Customer, staff: Staff, sku: str, mode: str, button: str, zone: str, reason: str
) -> None:
    order = customer.order(order_body(sku, mode=mode, card="tok_3ds", zone=zone))

    customer.answer_bank(order, button)

    assert customer.wait_for_outcome(order["order_id"])["reason"] == reason
    assert staff.audit_order(order["order_id"]) == NO_EFFECTS


def test_abandoned_order_is_rejected_and_a_late_confirmation_charges_nothing(
    system: RunningSystem, customer: Customer, staff: Staff, sku: str, mode: str
) -> None:
    order = customer.order(order_body(sku, mode=mode, card="tok_3ds"))

    system.advance(timedelta(minutes=16))
    assert customer.get_order(order["order_id"])["reason"] == "wait-timed-out"

    customer.answer_bank(order, "confirm")
    assert staff.audit_order(order["order_id"]) == NO_EFFECTS


def test_cancellation_refunds_a_simultaneous_confirmation(
    customer: Customer, staff: Staff, sku: str, mode: str
) -> None:
    # With this card, the customer confirms just before the cancellation reaches the provider.
    order = customer.order(order_body(sku, mode=mode, card="tok_3ds:race"))

    cancelled = read_json(customer.cancel(order["order_id"]))

    assert cancelled["status"] == "cancelled"
    assert staff.audit_order(order["order_id"]) == NO_EFFECTS


def test_large_order_may_not_hold_its_stock_for_a_confirmation(
    customer: Customer, staff: Staff, mode: str
) -> None:
    sku = staff.add_product(on_hand=11)

    order = customer.order(order_body(sku, quantity=11, mode=mode, card="tok_3ds"))

    assert order["reason"] == "confirmation-required"
    assert staff.audit_order(order["order_id"]) == NO_EFFECTS
