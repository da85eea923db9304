"""End-to-end tests with several replicas of each service, where related requests reach different replicas."""

from collections.abc import Iterator

import pytest

from dockyard.clock import SystemClock
from dockyard_cli.local.options import PlatformOptions
from order.checkout.parts import CHECKOUT_SAGAS
from shop.service_names import PARTICIPANTS
from shop_cli.audit.report import audit_databases
from tests.support.platform_client import PlatformClient, fresh_key, open_shop
from tests.support.platform_factory import PlatformFactory
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

CLOCK = SystemClock()
COORDINATION_MODES = (*CHECKOUT_SAGAS, "choreographed")
NEXT_REPLICA = {"order": "order-2", "order-2": "order-3", "order-3": "order"}

pytestmark = pytest.mark.xdist_group("replicas")


@pytest.fixture(scope="module")
def replicated_shop(start_platform: PlatformFactory) -> Iterator[PlatformClient]:
    replicas = {"order": len(NEXT_REPLICA), **dict.fromkeys(PARTICIPANTS, 2)}
    with (
        start_platform(PlatformOptions(replicas=replicas)) as platform,
        open_shop(platform) as shop,
    ):
        yield shop


@pytest.mark.parametrize("coordination", COORDINATION_MODES)
def test_idempotency_and_cancellation_work_across_replicas(
    replicated_shop: PlatformClient, coordination: str
) -> None:
    for process, other_replica in NEXT_REPLICA.items():
        key, body = fresh_key(), replicated_shop.body(coordination=coordination)
        order = replicated_shop.post(process, "/v1/orders", body, key=key, prefer="wait=20").json()
        assert order["status"] == "confirmed"
        repeated = replicated_shop.post(
            other_replica, "/v1/orders", body, key=key, prefer="wait=20"
        ).json()
        assert (repeated["order_id"], repeated["status"]) == (order["order_id"], "confirmed")
        replicated_shop.post(
            other_replica, f"/v1/orders/{order['order_id']}/cancel"
        ).raise_for_status()
        replicated_shop.wait_for_status(order["order_id"], "cancelled")


async def test_the_audit_finds_no_violations_afterwards(replicated_shop: PlatformClient) -> None:
    report = await audit_databases(
        replicated_shop.platform.database_urls, CLOCK, WAIT_TIMEOUT_SECONDS, print
    )
    assert (report.settled, report.violations) == (True, ())
