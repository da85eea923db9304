"""Tests that a crash changes no order's outcome. Each crash is a SIGKILL of a real process.

A sweep runs its scenario once for each crash point, and the audit after each run.
It tries only a few of the points. To try all of them, pass `--crash-sample 1000` to pytest.
"""

import pytest

from dockyard.testing import RunningSystem
from shop.checkout import PARTICIPANTS
from tests.shop.support.clients import (
    ONE_UNIT_SOLD,
    SERVED_ZONE,
    UNSERVED_ZONE,
    Customer,
    Staff,
    order_being_charged,
    order_body,
    read_json,
    wait_until,
)
from tests.shop.support.settings import MODES

DEFAULT_CRASH_SAMPLE = 2


@pytest.fixture
def sample(pytestconfig: pytest.Config) -> int:
    """Return the number of points at which a sweep crashes."""
    return pytestconfig.getoption("--crash-sample") or DEFAULT_CRASH_SAMPLE


@pytest.mark.parametrize("mode", MODES)
def test_order_is_confirmed_after_its_coordinator_is_killed(
    system: RunningSystem, customer: Customer, staff: Staff, sku: str, mode: str
) -> None:
    with order_being_charged(system, customer, order_body(sku, mode=mode)) as order_id:
        system.kill("order")

    assert staff.audit_order(order_id) == ONE_UNIT_SOLD
    assert customer.get_order(order_id)["status"] == "confirmed"


@pytest.mark.parametrize("mode", MODES)
def test_order_is_confirmed_after_payment_is_killed_during_the_charge(
    system: RunningSystem, customer: Customer, staff: Staff, sku: str, mode: str
) -> None:
    with order_being_charged(system, customer, order_body(sku, mode=mode)) as order_id:
        system.kill("payment")

    assert staff.audit_order(order_id) == ONE_UNIT_SOLD
    assert customer.get_order(order_id)["status"] == "confirmed"


@pytest.mark.parametrize("participant", PARTICIPANTS)
def test_order_waits_for_a_participant_that_is_down(
    system: RunningSystem, customer: Customer, staff: Staff, sku: str, participant: str
) -> None:
    system.wait_until_settled()  # The order service must know the product before inventory stops.
    system.stop(participant)

    order_id = customer.start_order(order_body(sku))
    assert customer.get_order(order_id)["status"] == "pending"
    system.restart(participant)

    assert staff.audit_order(order_id) == ONE_UNIT_SOLD
    assert customer.get_order(order_id)["status"] == "confirmed"


@pytest.mark.parametrize("mode", MODES)
def test_checkout_survives_every_crash(
    system: RunningSystem, staff: Staff, mode: str, sample: int
) -> None:
    staff.add_carrier(SERVED_ZONE)
    sku = staff.add_product(on_hand=10_000)

    def confirm_one_order_and_reject_another() -> None:
        customer = Customer(system)
        confirmed = customer.order(order_body(sku, mode=mode))
        rejected = customer.order(order_body(sku, mode=mode, zone=UNSERVED_ZONE))

        assert customer.wait_for_outcome(confirmed["order_id"])["status"] == "confirmed"
        assert customer.wait_for_outcome(rejected["order_id"])["reason"] == "zone-not-served"

    system.crash_everywhere(confirm_one_order_and_reject_another, sample=sample)


def test_cancellation_survives_every_crash(system: RunningSystem, sku: str, sample: int) -> None:
    def cancel_an_order() -> None:
        customer = Customer(system)
        order_id = customer.order(order_body(sku))["order_id"]
        read_json(customer.cancel(order_id))

        wait_until(lambda: customer.get_order(order_id)["status"] == "cancelled")

    system.crash_everywhere(cancel_an_order, sample=sample)
