"""Tests that every coordination mode keeps the checkout guarantees, except the naive mode when something fails."""

import pytest

from tests.framework.guarantees.checkout.contract.contract_cases import (
    CASES,
    FAULT_CASES,
    MIXED_MODE_CASES,
    NAIVE_SAFE_CASES,
    ContractCase,
)
from tests.framework.guarantees.checkout.harness import (
    ContractViolationError,
    CoordinationHarness,
)
from tests.support.coordination_modes import CHOREOGRAPHED, NAIVE, ORCHESTRATED, TCC, TWO_PHASE

# tests/quick.txt names cases in all of these, so the list must not shrink with the shop.
MODES = (ORCHESTRATED, CHOREOGRAPHED, TCC, TWO_PHASE)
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
    marks = [] if coordination in CI_MODES.get(case.__name__, MODES) else [pytest.mark.sweep]
    # These orders take turns at a locked row, and must all get it before their holds expire.
    if case in MIXED_MODE_CASES:
        marks.append(pytest.mark.real_timeouts)
    return marks


@pytest.mark.parametrize(
    ("case", "coordination"),
    [pytest.param(case, mode, marks=_marks(case, mode)) for case in CASES for mode in MODES],
    ids=_case_id,
)
def test_coordination_mode_satisfies_the_contract(
    case: ContractCase, coordination: str, harness: CoordinationHarness
) -> None:
    case(harness, coordination)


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
def test_naive_mode_satisfies_the_contract_without_faults(
    case: ContractCase, harness: CoordinationHarness
) -> None:
    # Earlier tests restart services. A naive order never retries, so first wait until every participant is reachable.
    harness.place_and_wait(harness.make_request("orchestrated"))
    case(harness, NAIVE)


def test_a_free_naive_order_is_confirmed_and_cancelled_without_the_provider(
    harness: CoordinationHarness,
) -> None:
    """tests/shop/checkout/test_free_orders.py has the other modes."""
    product = {
        "sku": "sticker",
        "name": "Sticker",
        "price": {"minor_units": 0, "currency": "EUR"},
        "on_hand": 10,
    }
    harness.shop.post("inventory", "/v1/products", {"products": [product]}).raise_for_status()
    # A naive order never retries, so first wait until every participant is reachable.
    harness.place_and_wait(harness.make_request(ORCHESTRATED))

    with harness.paused("psp"):
        order = harness.place_and_wait(harness.make_request(NAIVE, lines={"sticker": 1}))
    assert order["status"] == "confirmed"
    harness.audit([order["order_id"]])

    with harness.paused("psp"):
        harness.cancel(order["order_id"])
        harness.wait_for_status(order["order_id"], "cancelled")
    harness.audit([order["order_id"]])


@pytest.mark.sweep_except(CHOREOGRAPHED)
@pytest.mark.parametrize("coordination", MODES[1:])
def test_an_order_ends_and_can_be_cancelled_after_its_mode_is_turned_off(
    coordination: str, harness: CoordinationHarness
) -> None:
    request = harness.make_request(coordination)
    try:
        with harness.paused("psp"):
            order_id = harness.place(request)
            harness.wait_for_rows(
                "payment", "SELECT status FROM payments WHERE transaction_id = $1", order_id
            )
            harness.restart("order", coordination_modes=ORCHESTRATED)

        assert harness.place_and_wait(request)["status"] == "confirmed"
        harness.cancel(order_id)
        harness.wait_for_status(order_id, "cancelled")
        harness.check(coordination, order_id)
    finally:
        harness.restart("order")
