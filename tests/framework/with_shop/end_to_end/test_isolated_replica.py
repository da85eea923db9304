"""End-to-end tests of an order service replica that cannot reach inventory."""

import json
from collections.abc import Iterator
from contextlib import closing

import pytest

from dockyard.clock import SystemClock
from dockyard.saga.coordinator.isolation_detector import CHECK_INTERVAL_SECONDS, CHECKS_UNTIL_CHANGE
from dockyard.testing.fault_proxy import FaultProxyNetwork
from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.polling import wait_until
from dockyard_cli.system import HOST
from shop_cli.audit.report import audit_databases
from tests.support.platform_client import PlatformClient, open_shop
from tests.support.platform_factory import PlatformFactory
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

CLOCK = SystemClock()
REPLICAS = ("order", "order-2")
PEERS_VARIABLE = "DOCKYARD_ORDER_PEERS"

pytestmark = [pytest.mark.real_timeouts, pytest.mark.xdist_group("isolated-replica")]


@pytest.fixture(scope="module")
def shop(start_platform: PlatformFactory) -> Iterator[PlatformClient]:
    with (
        start_platform(PlatformOptions(replicas={"order": 2})) as platform,
        open_shop(platform) as shop,
    ):
        yield shop


@pytest.fixture(scope="module")
def network(shop: PlatformClient) -> Iterator[FaultProxyNetwork]:
    """Route each order replica's calls to inventory through a proxy of its own."""
    peers = json.loads(shop.platform.environment("order")[PEERS_VARIABLE])
    inventory = (HOST, int(peers["inventory"].rpartition(":")[2]))
    with closing(
        FaultProxyNetwork({(name, "inventory"): inventory for name in REPLICAS})
    ) as network:
        for name in REPLICAS:
            address = f"{HOST}:{network.get_port(name, 'inventory')}"
            shop.platform.restart(
                name, {PEERS_VARIABLE: json.dumps(peers | {"inventory": address})}
            )
        yield network


def find_ready(shop: PlatformClient) -> set[str]:
    return {name for name in REPLICAS if shop.get(name, "/readyz").is_success}


def wait_until_ready(shop: PlatformClient, *names: str) -> None:
    assert wait_until(lambda: find_ready(shop) == {*names}, CLOCK, WAIT_TIMEOUT_SECONDS), (
        find_ready(shop)
    )


def assert_stay_ready(shop: PlatformClient, *names: str) -> None:
    seconds = 3 * CHECKS_UNTIL_CHANGE * CHECK_INTERVAL_SECONDS
    assert not wait_until(lambda: find_ready(shop) != {*names}, CLOCK, seconds)


def place_order(shop: PlatformClient, replica: str) -> str:
    return str(shop.post(replica, "/v1/orders", shop.body()).raise_for_status().json()["order_id"])


@pytest.mark.sweep_except("cut")
@pytest.mark.parametrize("fault", ["cut", "freeze"])
def test_an_isolated_replica_hands_over_its_orders_and_takes_no_more(
    shop: PlatformClient, network: FaultProxyNetwork, fault: str
) -> None:
    with getattr(network, fault)("inventory", sources=["order-2"]):
        stuck = place_order(shop, "order-2")
        wait_until_ready(shop, "order")
        refused = shop.post("order-2", "/v1/orders", shop.body())
        assert (refused.status_code, refused.json()["code"]) == (503, "replica-isolated")
        shop.wait_for_status(stuck, "confirmed")
        assert_stay_ready(shop, "order")
    wait_until_ready(shop, *REPLICAS)
    shop.wait_for_status(place_order(shop, "order-2"), "confirmed")


@pytest.mark.sweep
def test_all_replicas_stay_ready_while_none_reaches_inventory(
    shop: PlatformClient, network: FaultProxyNetwork
) -> None:
    with network.cut("inventory"):
        assert_stay_ready(shop, *REPLICAS)


@pytest.mark.sweep
def test_no_replica_is_isolated_while_inventory_is_frozen_and_only_one_has_orders(
    shop: PlatformClient, network: FaultProxyNetwork
) -> None:
    with network.freeze("inventory"):
        order_id = place_order(shop, "order-2")
        assert_stay_ready(shop, *REPLICAS)
    shop.wait_for_status(order_id, "confirmed")


@pytest.mark.sweep
def test_an_isolated_replica_returns_when_the_other_is_cut_off_too(
    shop: PlatformClient, network: FaultProxyNetwork
) -> None:
    with network.cut("inventory", sources=["order-2"]):
        wait_until_ready(shop, "order")
        with network.cut("inventory", sources=["order"]):
            wait_until_ready(shop, *REPLICAS)
            assert shop.get("order-2", "/v1/orders").is_success


@pytest.mark.sweep_except("sample")
@pytest.mark.parametrize("suite", ["sample", "sweep"])
async def test_the_audit_finds_no_violations_afterwards(shop: PlatformClient, suite: str) -> None:
    report = await audit_databases(shop.platform.database_urls, CLOCK, WAIT_TIMEOUT_SECONDS, print)
    assert (report.settled, report.violations) == (True, ())
