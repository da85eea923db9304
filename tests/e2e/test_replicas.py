"""Several processes of every service, and callers who meet any of them."""

import signal
from collections.abc import Iterator
from functools import partial

import pytest

from dockyard.audit.run import audit_databases
from dockyard.local.options import Options
from dockyard.local.waiting import wait_until
from libs.runtime.clock import SystemClock
from libs.topology import PARTICIPANTS
from services.order.saga import CHECKOUTS
from tests.conftest import StartPlatform
from tests.e2e.conftest import opened
from tests.e2e.shop import Shop, fresh_key
from tests.waiting import HANGS_SECONDS, eventually

CLOCK = SystemClock()
STYLES = (*CHECKOUTS, "choreographed")
ELSEWHERE = {"order": "order-2", "order-2": "order-3", "order-3": "order"}


@pytest.fixture(scope="module")
def crowd(start_platform: StartPlatform) -> Iterator[Shop]:
    replicas = {"order": len(ELSEWHERE), **dict.fromkeys(PARTICIPANTS, 2)}
    with start_platform(Options(replicas=replicas)) as platform, opened(platform) as shop:
        yield shop


@pytest.mark.parametrize("style", STYLES)
def test_an_order_is_one_order_whichever_processes_are_asked(crowd: Shop, style: str) -> None:
    for process, elsewhere in ELSEWHERE.items():
        key, body = fresh_key(), crowd.body(coordination=style)
        order = crowd.post(process, "/v1/orders", body, key=key, prefer="wait=20").json()
        assert order["status"] == "confirmed"
        repeated = crowd.post(elsewhere, "/v1/orders", body, key=key, prefer="wait=20").json()
        assert (repeated["order_id"], repeated["status"]) == (order["order_id"], "confirmed")
        crowd.post(elsewhere, f"/v1/orders/{order['order_id']}/cancel").raise_for_status()
        crowd.eventually(order["order_id"], "cancelled")


def test_a_running_order_hears_of_its_cancellation_whoever_was_told(crowd: Shop) -> None:
    """While payment stands still nobody can have confirmed it."""
    for process in ("payment", "payment-2"):
        crowd.platform.kill(process, signal.SIGSTOP)
    try:
        order_id = crowd.post("order-2", "/v1/orders", crowd.body()).json()["order_id"]
        crowd.post("order-3", f"/v1/orders/{order_id}/cancel").raise_for_status()
    finally:
        for process in ("payment", "payment-2"):
            crowd.platform.kill(process, signal.SIGCONT)
    crowd.eventually(order_id, "cancelled")


def confirms_an_order(shop: Shop, process: str, key: str) -> None:
    response = shop.post(process, "/v1/orders", shop.body(), key=key, prefer="wait=20")
    assert response.json()["status"] == "confirmed", response.text


def test_others_go_on_with_the_orders_of_a_process_that_stands_still_and_it_changes_nothing(crowd: Shop) -> None:
    for process, elsewhere in ELSEWHERE.items():
        # Its card takes a second and a half.
        order_id = crowd.post(process, "/v1/orders", crowd.body(card="tok_slow")).json()["order_id"]
        crowd.platform.kill(process, signal.SIGSTOP)
        try:

            def is_confirmed(order_id: str = order_id, elsewhere: str = elsewhere) -> bool:
                return bool(crowd.get(elsewhere, f"/v1/orders/{order_id}").json()["status"] == "confirmed")

            assert wait_until(is_confirmed, CLOCK, HANGS_SECONDS)
        finally:
            crowd.platform.kill(process, signal.SIGCONT)
        # The process may have to replace connections that timed out, and its lease, before it accepts an order.
        eventually(partial(confirms_an_order, crowd, process, fresh_key()))


async def test_nothing_is_wrong_afterwards(crowd: Shop) -> None:
    report = await audit_databases(crowd.platform.database_urls, CLOCK, HANGS_SECONDS, print)
    assert (report.settled, report.violations) == (True, ())
