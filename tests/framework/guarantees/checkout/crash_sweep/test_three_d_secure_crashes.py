"""Tests of crash recovery on each path through 3-D Secure: a crash changes neither the outcome nor the ledger."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.framework.guarantees.checkout.confirmations import press, read_outcome, wait_for_page
from tests.framework.guarantees.checkout.crash_sweep.three_d_secure_paths import PATHS, WAIT_CRASHES
from tests.framework.guarantees.checkout.harness import CoordinationHarness
from tests.support.summary_sections import KILLED

SAMPLE = {
    ("orchestrated", "asked", "order", "saga.after-write:Suspended"),
    ("choreographed", "confirmed", "payment", "payment.commit.after"),
}


def _marks(case: tuple[str, ...]) -> list[pytest.MarkDecorator]:
    if case in SAMPLE:
        return [pytest.mark.xdist_group("orchestrated")]  # With test_three_d_secure.py.
    return [pytest.mark.sweep, pytest.mark.xdist_group(case[0])]


@pytest.mark.parametrize(
    ("mode", "name", "service", "failpoint"),
    [pytest.param(*case, marks=_marks(case)) for case in WAIT_CRASHES],
)
def test_outcome_is_unchanged_by_a_crash(
    harness: CoordinationHarness,
    record_property: Callable[[str, object], None],
    mode: str,
    name: str,
    service: str,
    failpoint: str,
) -> None:
    path = PATHS[name]

    def play_customer() -> str:
        order_id = harness.place(harness.make_request(mode, card=path.card))
        if path.act:
            url = wait_for_page(harness, order_id)
            if not path.crashes_first:
                harness.services[service].arm(failpoint)
            harness.cancel(order_id) if path.act == "cancel" else press(harness, url, path.act)
        return order_id

    if path.crashes_first:
        harness.services[service].arm(failpoint)
    with ThreadPoolExecutor() as pool:
        customer = pool.submit(play_customer)
        try:
            assert harness.services[service].wait_killed(), f"{failpoint} was not reached"
        finally:
            harness.restart(service)
    order_id = customer.result()

    assert read_outcome(harness, order_id) == path.outcome
    harness.check(mode, order_id)
    record_property(KILLED, f"{mode:14} {name:10} {service:10} {failpoint}")
