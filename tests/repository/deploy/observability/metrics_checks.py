"""Tests of the alerts and dashboards on the metrics of a running platform, while it is healthy and during outages.

An outage must last a minute to show as lag, so the stage `observability` runs them and CI does not.
"""

import json
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform import LocalPlatform
from order.domain import COORDINATIONS
from shop.service_names import SERVICE_NAMES
from tests.framework.guarantees.checkout.confirmations import WAITING_MODES
from tests.repository.deploy.external_tools import eventually
from tests.repository.deploy.observability.stack_launcher import (
    CONFIG_DIR,
    PrometheusClient,
    run_prometheus,
)
from tests.support.coordination_modes import ALL_MODES
from tests.support.platform_client import UNSERVED_ADDRESS, PlatformClient
from tests.support.port_ranges import private_port_offset

HERE = Path(__file__).parent
# Production has a real payment provider, whose metrics Prometheus cannot read.
SCRAPED = [name for name in SERVICE_NAMES if name != "psp"]
MAX_PANEL_SERIES = 12
OUTAGE_TIMEOUT_SECONDS = 300

pytestmark = pytest.mark.skipif(
    not shutil.which("prometheus"), reason="Prometheus is not installed"
)


@pytest.fixture(scope="module")
def platform(server_directory: Path) -> Iterator[LocalPlatform]:
    """Provide a platform with its own PostgreSQL and Redis, which the tests can stop."""
    platform = LocalPlatform.open(server_directory / "alerts")
    options = PlatformOptions(port_offset=private_port_offset()).with_settings(
        "order",
        coordination_modes=ALL_MODES,
        order_latency_target_seconds=300,
        max_unfinished_orders=100,
        max_failed_orders_per_hour=100,
    )
    try:
        platform.up(options, stop_with_parent=True)
        yield platform
    finally:
        platform.down()


@pytest.fixture(scope="module")
def shop(platform: LocalPlatform) -> Iterator[PlatformClient]:
    shop = PlatformClient(platform)
    shop.open()
    yield shop
    shop.close()


@pytest.fixture
def prometheus(shop: PlatformClient, tmp_path: Path) -> Iterator[PrometheusClient]:
    """Provide a Prometheus that has seen nothing of the earlier tests."""
    addresses = {name: shop.platform.admin_urls[name].removeprefix("http://") for name in SCRAPED}
    with run_prometheus(addresses, tmp_path) as prometheus:
        yield prometheus


@contextmanager
def stopped(platform: LocalPlatform, name: str) -> Iterator[None]:
    platform.stop(name)
    try:
        yield
    finally:
        platform.restart(name)


def wait_for(prometheus: PrometheusClient, query: str) -> None:
    """Wait until `query` has a result, and until Prometheus has evaluated the rules after that."""
    assert eventually(lambda: bool(prometheus.query(query)), OUTAGE_TIMEOUT_SECONDS), query
    prometheus.wait_for_rules()


def wait_for_alerts(prometheus: PrometheusClient, expected: list[tuple[str, str]]) -> None:
    assert eventually(lambda: prometheus.firing_alerts() == expected), prometheus.firing_alerts()


def place_every_kind_of_order(shop: PlatformClient) -> None:
    for mode in COORDINATIONS:
        confirmed = shop.place(coordination=mode).raise_for_status().json()
        shop.post("order", f"/v1/orders/{confirmed['order_id']}/cancel")
        shop.place(coordination=mode, card="tok_declined").raise_for_status()
        shop.place(coordination=mode, ship_to=UNSERVED_ADDRESS).raise_for_status()
        shop.place(coordination=mode, lines={"unknown": 1}).raise_for_status()
        shop.place(
            coordination=mode, card="tok_3ds"
        ).raise_for_status()  # The customer does not react.
    for mode in WAITING_MODES:
        shop.place(coordination=mode, card="tok_flaky").raise_for_status()
        pending = shop.place(coordination=mode, card="tok_flaky", wait=0).raise_for_status().json()
        shop.post("order", f"/v1/orders/{pending['order_id']}/cancel")
        for button in ("confirm", "decline"):
            waiting = shop.place(coordination=mode, card="tok_3ds").json()
            assert not shop.client.post(
                f"{waiting['payment_confirmation']['url']}/{button}"
            ).is_error


def test_a_healthy_run_with_every_kind_of_order_fires_nothing(
    shop: PlatformClient, prometheus: PrometheusClient
) -> None:
    place_every_kind_of_order(shop)
    prometheus.wait_for_scrapes()

    wait_for(
        prometheus,
        "sum(dockyard_orders_placed_total) == sum(dockyard_order_duration_seconds_count)",
    )
    wait_for(prometheus, "dockyard:orders_late:ratio_rate5m < 0.01")
    wait_for(prometheus, "max(dockyard_lag_seconds) == 0")
    assert eventually(lambda: not prometheus.query("ALERTS")), prometheus.query("ALERTS")
    # Without its pending period, ServiceDown fires until the first scrape.
    assert not prometheus.query(
        'max_over_time(ALERTS{alertstate="firing", alertname!="ServiceDown"}[1h])'
    )


def test_every_panel_has_data_and_few_series(
    shop: PlatformClient, prometheus: PrometheusClient
) -> None:
    for mode in COORDINATIONS:
        shop.place(coordination=mode).raise_for_status()
    prometheus.wait_for_scrapes()
    dashboards = [
        json.loads(path.read_text()) for path in sorted((CONFIG_DIR / "dashboards").glob("*.json"))
    ]
    panels = [
        (panel["title"], [re.sub(r"\$__\w+", "5m", target["expr"]) for target in panel["targets"]])
        for dashboard in dashboards
        for panel in dashboard["panels"]
    ]
    # A panel that hides zeros must have data without that filter.
    unfiltered = {
        re.sub(r"^topk\(10, (.*) > 0\)$", r"\1", query)
        for _, queries in panels
        for query in queries
    }

    def find_empty() -> list[str]:
        return [query for query in unfiltered if not prometheus.query(query)]

    assert len(unfiltered) > 40 and eventually(lambda: not find_empty(), 60), find_empty()
    counts = [
        (title, sum(len(prometheus.query(query)) for query in queries)) for title, queries in panels
    ]
    assert not [(title, count) for title, count in counts if count > MAX_PANEL_SERIES]


def test_a_database_outage_pages_once_for_each_service(
    platform: LocalPlatform, prometheus: PrometheusClient
) -> None:
    with stopped(platform, "postgres"):
        wait_for(prometheus, 'min(dockyard_lag_seconds{component="outbox"}) > 60')
        wait_for_alerts(prometheus, [("DatabaseUnavailable", name) for name in sorted(SCRAPED)])
    wait_for_alerts(prometheus, [])


def test_a_redis_outage_pages_once(shop: PlatformClient, prometheus: PrometheusClient) -> None:
    with stopped(shop.platform, "redis"):
        shop.place(card="tok_declined").raise_for_status()
        wait_for(prometheus, 'dockyard_lag_seconds{service="order", component="outbox"} > 60')
        wait_for_alerts(prometheus, [("RedisUnavailable", "")])
    wait_for_alerts(prometheus, [])


def test_a_stopped_service_pages_once(shop: PlatformClient, prometheus: PrometheusClient) -> None:
    with stopped(shop.platform, "shipping"):
        shop.place(
            lines={"unknown": 1}
        ).raise_for_status()  # It has events, but no call to shipping.
        wait_for(prometheus, 'dockyard_lag_seconds{component=~"consumer shipping-.*"} > 60')
        wait_for_alerts(prometheus, [("ServiceDown", "shipping")])
    wait_for_alerts(prometheus, [])


def test_a_provider_outage_is_named_with_one_order(
    shop: PlatformClient, prometheus: PrometheusClient
) -> None:
    alert = 'ALERTS{alertname="HttpPeerUnavailable", alertstate="firing", service="payment", peer="psp"}'
    with stopped(shop.platform, "psp"):
        shop.place(wait=0).raise_for_status()
        wait_for(prometheus, alert)
        wait_for(prometheus, 'ALERTS{alertname="OrderLatencyFastBurn"}')
    wait_for(prometheus, f"absent({alert})")


def test_alert_rules_pass_promtool() -> None:
    for command in (
        ("check", "config", CONFIG_DIR / "prometheus.yml"),
        ("test", "rules", HERE / "alerts_test.yml"),
    ):
        result = subprocess.run(["promtool", *command], capture_output=True, text=True, check=False)
        assert result.returncode == 0, result.stdout + result.stderr
