"""Tests of the packing service's part in a checkout. The stage `template` runs them in a new shop that has the service.

The order service must allow every mode. The last test leaves a violation, so no other file may share the system.
"""

import pytest

from dockyard.testing import RunningSystem
from tests.shop.support.clients import (
    NO_EFFECTS,
    UNSERVED_ZONE,
    Customer,
    Staff,
    order_body,
    read_json,
)
from tests.shop.support.settings import MODES

NAIVE = "naive"


def find_reservations(system: RunningSystem, order_id: str) -> list[tuple[str, int, str]]:
    system.wait_until_settled()
    query = "SELECT item, quantity, status FROM reservations WHERE transaction_id = :order_id"
    rows = system.query("packing", query, order_id=order_id)
    return [(row.item, row.quantity, row.status) for row in rows]


@pytest.mark.parametrize("mode", [*MODES, NAIVE])
def test_a_confirmed_order_is_reserved_until_it_is_cancelled(
    system: RunningSystem, customer: Customer, sku: str, mode: str
) -> None:
    order_id = customer.order(order_body(sku, quantity=3, mode=mode))["order_id"]

    assert find_reservations(system, order_id) == [("parcel", 3, "confirmed")]
    timeline = read_json(customer.http("order").get(f"/v1/orders/{order_id}/timeline"))
    assert "packing" in {entry["service"] for entry in timeline["entries"]}
    system.audit()

    assert read_json(customer.cancel(order_id))["status"] == "cancelled"
    assert find_reservations(system, order_id) == [("parcel", 3, "cancelled")]


@pytest.mark.parametrize("mode", [*MODES, NAIVE])
def test_the_new_field_reaches_packing(
    system: RunningSystem, customer: Customer, sku: str, mode: str
) -> None:
    order = customer.order(order_body(sku, mode=mode) | {"is_gift": True})

    assert find_reservations(system, order["order_id"]) == [("gift-box", 1, "confirmed")]
    system.audit()


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.usefixtures("sku")
def test_packing_can_reject_an_order(
    system: RunningSystem, customer: Customer, staff: Staff, mode: str
) -> None:
    sku = staff.add_product(on_hand=200)

    order = customer.order(order_body(sku, quantity=101, mode=mode))

    assert order["status"] == "rejected"
    assert order["reason"] == "not-available"
    assert find_reservations(system, order["order_id"]) == []
    assert staff.audit_order(order["order_id"]) == NO_EFFECTS


@pytest.mark.parametrize("mode", MODES)
def test_a_later_rejection_compensates_the_reservation(
    system: RunningSystem, customer: Customer, sku: str, mode: str
) -> None:
    order = customer.order(order_body(sku, quantity=3, zone=UNSERVED_ZONE, mode=mode))

    assert order["reason"] == "zone-not-served"
    # A prepared transaction that is rolled back leaves no row.
    expected = [] if mode == "twophase" else [("parcel", 3, "cancelled")]
    assert find_reservations(system, order["order_id"]) == expected
    system.audit()


def test_the_audit_reports_the_reservation_that_a_naive_checkout_leaves(
    system: RunningSystem, customer: Customer, sku: str
) -> None:
    order = customer.order(order_body(sku, zone=UNSERVED_ZONE, mode=NAIVE))

    assert find_reservations(system, order["order_id"]) == [("parcel", 1, "confirmed")]
    violation = (
        "step-not-compensated: .*: the order is rejected, but reserve-packing is applied in packing"
    )
    with pytest.raises(pytest.fail.Exception, match=violation):
        system.audit()
