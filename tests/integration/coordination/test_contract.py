"""Tests that every coordination mode keeps the checkout guarantees, except the naive mode when something fails."""

import pytest

from tests.integration.coordination.contract_cases import CASES, FAULT_CASES, NAIVE_SAFE_CASES, ContractCase
from tests.integration.coordination.harness import (
    NAIVE,
    SAFE_COORDINATIONS,
    ContractViolationError,
    CoordinationHarness,
)
from tests.integration.order.choreography_harness import EXPIRE_DEADLINES

# An abandoned naive order stays pending for ever, so the tests that expect a failure do not wait long.
ABANDONED_TIMEOUT_SECONDS = 3.0
# CI runs the slow cases only in these modes, and the others in all.
CI_MODES = {
    "hold_expires": ("tcc", "twophase"),
    "mixed_modes_share_a_product": ("tcc",),
    "inventory_outage": ("twophase",),
    "payment_outage": ("orchestrated", "choreographed"),
    "shipping_outage": ("tcc",),
    "coordinator_crash": ("orchestrated",),
    "duplicate_messages": ("orchestrated", "tcc", "twophase"),
}


def _case_id(value: object) -> str:
    return getattr(value, "__name__", str(value))


def _marks(case: ContractCase, coordination: str) -> list[pytest.MarkDecorator]:
    return [] if coordination in CI_MODES.get(case.__name__, SAFE_COORDINATIONS) else [pytest.mark.sweep]


@pytest.mark.parametrize(
    ("case", "coordination"),
    [pytest.param(case, mode, marks=_marks(case, mode)) for case in CASES for mode in SAFE_COORDINATIONS],
    ids=_case_id,
)
def test_coordination_mode_satisfies_the_contract(
    case: ContractCase, coordination: str, harness: CoordinationHarness
) -> None:
    case(harness, coordination)


def test_choreography_that_times_out_before_payment_reports_no_refund(harness: CoordinationHarness) -> None:
    with harness.paused("inventory"):
        order_id = harness.place(harness.make_request("choreographed"))
        harness.rows("order", EXPIRE_DEADLINES, [order_id])
        passed_on = "SELECT FROM dockyard.choreography_events WHERE transaction_id = $1 AND event = 'PaymentRefunded'"
        harness.wait_for_rows("order", passed_on, order_id)
    harness.wait_for_status(order_id, "rejected")

    harness.check("choreographed", order_id)
    descriptions = [entry["description"] for entry in harness.timeline(order_id)["entries"]]
    assert "reacted to shipping's event, passed the compensation on" in descriptions
    assert not [text for text in descriptions if "refund" in text.lower()]


@pytest.mark.sweep_except("rejected_by_shipping", "coordinator_crash")
@pytest.mark.parametrize("case", FAULT_CASES, ids=_case_id)
def test_naive_mode_violates_the_contract_under_faults(
    case: ContractCase, harness: CoordinationHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(harness, "outcome_timeout_seconds", ABANDONED_TIMEOUT_SECONDS)
    with pytest.raises(ContractViolationError) as raised:
        case(harness, NAIVE)
    print(f"naive {_case_id(case)}: {raised.value}")


@pytest.mark.sweep_except("happy_path")
@pytest.mark.parametrize("case", NAIVE_SAFE_CASES, ids=_case_id)
def test_naive_mode_satisfies_the_contract_without_faults(case: ContractCase, harness: CoordinationHarness) -> None:
    # Earlier tests restart services. A naive order never retries, so first wait until every participant is reachable.
    harness.place_and_wait(harness.make_request("orchestrated"))
    case(harness, NAIVE)
