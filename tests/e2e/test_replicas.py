"""End-to-end tests with several replicas of each service, where related requests reach different replicas."""

import signal
from collections.abc import Iterator
from functools import partial

import pytest

from dockyard.clock import SystemClock
from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.polling import wait_until
from lab.shop_audit import audit_databases
from order.checkout.coordinator import CHECKOUT_SAGAS
from shop.service_names import PARTICIPANTS
from tests.conftest import PlatformFactory
from tests.e2e.conftest import open_shop
from tests.e2e.platform_client import PlatformClient, fresh_key
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, eventually

CLOCK = SystemClock()
COORDINATION_MODES = (*CHECKOUT_SAGAS, "choreographed")
NEXT_REPLICA = {"order": "order-2", "order-2": "order-3", "order-3": "order"}

pytestmark = pytest.mark.xdist_group("replicas")


@pytest.fixture(scope="module")
def replicated_shop(start_platform: PlatformFactory) -> Iterator[PlatformClient]:
    replicas = {"order": len(NEXT_REPLICA), **dict.fromkeys(PARTICIPANTS, 2)}
    with start_platform(PlatformOptions(replicas=replicas)) as platform, open_shop(platform) as shop:
        yield shop


@pytest.mark.parametrize("coordination", COORDINATION_MODES)
def test_idempotency_and_cancellation_work_across_replicas(replicated_shop: PlatformClient, coordination: str) -> None:
    for process, other_replica in NEXT_REPLICA.items():
        key, body = fresh_key(), replicated_shop.body(coordination=coordination)
        order = replicated_shop.post(process, "/v1/orders", body, key=key, prefer="wait=20").json()
        assert order["status"] == "confirmed"
        repeated = replicated_shop.post(other_replica, "/v1/orders", body, key=key, prefer="wait=20").json()
        assert (repeated["order_id"], repeated["status"]) == (order["order_id"], "confirmed")
        replicated_shop.post(other_replica, f"/v1/orders/{order['order_id']}/cancel").raise_for_status()
        replicated_shop.wait_for_status(order["order_id"], "cancelled")


def test_a_running_order_can_be_cancelled_on_another_replica(replicated_shop: PlatformClient) -> None:
    """Check that an order in progress on one replica can be cancelled through another replica.

    Payment is frozen, so the order cannot be confirmed before the cancellation arrives.
    """
    for process in ("payment", "payment-2"):
        replicated_shop.platform.kill(process, signal.SIGSTOP)
    try:
        order_id = replicated_shop.post("order-2", "/v1/orders", replicated_shop.body()).json()["order_id"]
        replicated_shop.post("order-3", f"/v1/orders/{order_id}/cancel").raise_for_status()
    finally:
        for process in ("payment", "payment-2"):
            replicated_shop.platform.kill(process, signal.SIGCONT)
    replicated_shop.wait_for_status(order_id, "cancelled")


def assert_confirms_an_order(shop: PlatformClient, process: str, key: str) -> None:
    response = shop.post(process, "/v1/orders", shop.body(), key=key, prefer="wait=20")
    assert response.json()["status"] == "confirmed", response.text


def test_replicas_take_over_the_orders_of_a_frozen_process(replicated_shop: PlatformClient) -> None:
    for process, other_replica in NEXT_REPLICA.items():
        # Charging this card takes 1.5 s, so the order is still in flight when its replica freezes.
        order_id = replicated_shop.post(process, "/v1/orders", replicated_shop.body(card="tok_slow")).json()["order_id"]
        replicated_shop.platform.kill(process, signal.SIGSTOP)
        try:

            def is_confirmed(order_id: str = order_id, other_replica: str = other_replica) -> bool:
                return bool(
                    replicated_shop.get(other_replica, f"/v1/orders/{order_id}").json()["status"] == "confirmed"
                )

            assert wait_until(is_confirmed, CLOCK, WAIT_TIMEOUT_SECONDS)
        finally:
            replicated_shop.platform.kill(process, signal.SIGCONT)
        # The process may have to replace connections that timed out, and its lease, before it accepts an order.
        eventually(partial(assert_confirms_an_order, replicated_shop, process, fresh_key()))


async def test_the_audit_finds_no_violations_afterwards(replicated_shop: PlatformClient) -> None:
    report = await audit_databases(replicated_shop.platform.database_urls, CLOCK, WAIT_TIMEOUT_SECONDS, print)
    assert (report.settled, report.violations) == (True, ())
