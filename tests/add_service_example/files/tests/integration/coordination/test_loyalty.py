"""What loyalty adds to the contract of every style: it can refuse, and what it did is taken back."""

import pytest

from dockyard.local.polling import wait_until
from libs.runtime.clock import SystemClock
from tests.e2e.shop import fresh_key
from tests.integration.coordination.harness import SAFE_COORDINATIONS, ContractHarness, expect

COMPLETION_TIMEOUT_SECONDS = 60.0


def get_points(trial: ContractHarness, customer: str) -> int:
    return int(trial.shop.get("loyalty", f"/v1/customers/{customer}/points").json()["points"])


@pytest.mark.parametrize("coordination", SAFE_COORDINATIONS)
def test_points_are_awarded_and_revoked_on_cancellation(coordination: str, trial: ContractHarness) -> None:
    customer = fresh_key("customer")
    order = trial.shop.place(customer=customer, lines={"lamp": 2}, coordination=coordination).json()
    trial.check(coordination, order["order_id"])
    assert (order["status"], get_points(trial, customer)) == ("confirmed", 98)
    trial.cancel(order["order_id"])
    trial.wait_for_status(order["order_id"], "cancelled")
    expect(
        wait_until(lambda: get_points(trial, customer) == 0, SystemClock(), COMPLETION_TIMEOUT_SECONDS),
        "it keeps its points",
    )
    trial.check(coordination, order["order_id"])


@pytest.mark.parametrize("coordination", SAFE_COORDINATIONS)
def test_order_rejected_by_loyalty_is_fully_compensated(coordination: str, trial: ContractHarness) -> None:
    customer = fresh_key("customer")
    order = trial.shop.place(customer=customer, lines={"buoy": 80}, coordination=coordination).json()
    assert (order["status"], order["reason"]) == ("rejected", "too-many-points")
    trial.check(coordination, order["order_id"])
    assert get_points(trial, customer) == 0
