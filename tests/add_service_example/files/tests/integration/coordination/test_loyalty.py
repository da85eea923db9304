"""Tests that loyalty points are awarded, revoked and limited in every checkout mode that keeps data consistent."""

import pytest

from dockyard.runtime.clock import SystemClock
from dockyard_cli.local.polling import wait_until
from tests.e2e.platform_client import fresh_key
from tests.integration.coordination.harness import SAFE_COORDINATIONS, CoordinationHarness, expect

COMPLETION_TIMEOUT_SECONDS = 60.0


def get_points(harness: CoordinationHarness, customer: str) -> int:
    return int(harness.shop.get("loyalty", f"/v1/customers/{customer}/points").json()["points"])


@pytest.mark.parametrize("coordination", SAFE_COORDINATIONS)
def test_points_are_awarded_and_revoked_on_cancellation(coordination: str, harness: CoordinationHarness) -> None:
    customer = fresh_key("customer")
    order = harness.shop.place(customer=customer, lines={"lamp": 2}, coordination=coordination).json()
    harness.check(coordination, order["order_id"])
    assert (order["status"], get_points(harness, customer)) == ("confirmed", 98)
    harness.cancel(order["order_id"])
    harness.wait_for_status(order["order_id"], "cancelled")
    expect(
        wait_until(lambda: get_points(harness, customer) == 0, SystemClock(), COMPLETION_TIMEOUT_SECONDS),
        "the points of the cancelled order were not revoked",
    )
    harness.check(coordination, order["order_id"])


@pytest.mark.parametrize("coordination", SAFE_COORDINATIONS)
def test_order_rejected_by_loyalty_is_fully_compensated(coordination: str, harness: CoordinationHarness) -> None:
    customer = fresh_key("customer")
    order = harness.shop.place(customer=customer, lines={"buoy": 80}, coordination=coordination).json()
    assert (order["status"], order["reason"]) == ("rejected", "too-many-points")
    harness.check(coordination, order["order_id"])
    assert get_points(harness, customer) == 0
