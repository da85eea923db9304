"""A test that the shop's `prefetch` hooks and its group commit are only optimisations."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from dockyard.audit import audit
from dockyard_cli.local.options import PlatformOptions
from shop.service_names import MESSAGING_SERVICES
from shop_cli.audit.runner import guarantees
from tests.framework.guarantees.checkout.harness import SAFE_COORDINATIONS
from tests.support.platform_client import UNSERVED_ADDRESS, PlatformClient
from tests.support.platform_factory import PlatformFactory
from tests.support.waiting import WAIT_TIMEOUT_SECONDS


@pytest.mark.sweep
def test_concurrent_orders_are_correct_without_prefetch_and_group_commit(
    start_platform: PlatformFactory,
) -> None:
    def order(mode: str, status: str) -> None:
        placed = shop.place(
            coordination=mode, ship_to=UNSERVED_ADDRESS if status == "rejected" else None, wait=0
        )
        order_id = placed.raise_for_status().json()["order_id"]
        if status == "cancelled":
            shop.wait_for_status(order_id, "confirmed")
            shop.post("order", f"/v1/orders/{order_id}/cancel", {}).raise_for_status()
        shop.wait_for_status(order_id, status)

    statuses = ["confirmed", "rejected", "cancelled"] * 3
    options = PlatformOptions(
        entry_points=dict.fromkeys(
            MESSAGING_SERVICES, ("tests.framework.with_shop.end_to_end.without_tuning",)
        )
    )
    with start_platform(options) as platform, closing(PlatformClient(platform)) as shop:
        shop.open()
        for mode in SAFE_COORDINATIONS:
            with ThreadPoolExecutor(len(statuses)) as customers:
                list(customers.map(order, [mode] * len(statuses), statuses))
        report = asyncio.run(
            audit(platform.database_urls, [guarantees], settle_seconds=WAIT_TIMEOUT_SECONDS)
        )
    assert [*report.violations, *report.in_flight] == []
