"""Tests that a rolling restart under traffic fails no request."""

import asyncio
import signal
from collections import Counter
from collections.abc import Iterator
from functools import partial

import httpx
import pytest

from dockyard.clock import SystemClock
from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform import LocalPlatform
from shop.service_names import SERVICE_NAMES
from shop_cli.audit.report import audit_databases
from tests.framework.with_shop.end_to_end.background_traffic import (
    BackgroundTrafficStats,
    background_traffic,
)
from tests.support.platform_client import PlatformClient, fresh_key, open_shop
from tests.support.platform_factory import PlatformFactory
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until


@pytest.fixture(scope="module")
def restart_platform(start_platform: PlatformFactory) -> Iterator[LocalPlatform]:
    """Yield a separate platform whose audit covers only the traffic during the restarts."""
    with start_platform(PlatformOptions()) as platform, open_shop(platform):
        yield platform


@pytest.mark.xdist_group("shared-platform")
async def test_a_waiting_request_gets_a_response_during_shutdown(shop: PlatformClient) -> None:
    customer = fresh_key("waiting")
    shop.platform.kill("payment", signal.SIGSTOP)
    try:
        async with asyncio.TaskGroup() as group:
            waiting = group.create_task(asyncio.to_thread(shop.place, customer=customer, wait=60))
            orders = shop.url("order", "/v1/orders")
            async with httpx.AsyncClient(timeout=WAIT_TIMEOUT_SECONDS, trust_env=False) as client:

                async def is_accepted() -> bool:
                    return bool(
                        (await client.get(orders, headers=shop.user(customer))).json()["orders"]
                    )

                await until(is_accepted)
            await asyncio.to_thread(shop.platform.rolling_restart, "order")
    finally:
        shop.platform.kill("payment", signal.SIGCONT)
    response = waiting.result()
    assert (response.status_code, response.json()["status"]) == (202, "pending")
    shop.wait_for_status(response.json()["order_id"], "confirmed")


async def every_client_was_served(stats: BackgroundTrafficStats, before: Counter[str]) -> bool:
    return bool(stats.failed) or before.keys() <= (stats.succeeded - before).keys()


@pytest.mark.sweep
async def test_a_rolling_restart_of_every_service_loses_no_request(
    restart_platform: LocalPlatform,
) -> None:
    async with background_traffic(restart_platform) as stats:
        for name in SERVICE_NAMES:
            await asyncio.to_thread(restart_platform.rolling_restart, name)
            await until(partial(every_client_was_served, stats, stats.succeeded.copy()))
            assert not stats.failed, name
    assert not stats.failed
    report = await audit_databases(
        restart_platform.database_urls, SystemClock(), WAIT_TIMEOUT_SECONDS, print
    )
    assert (report.settled, report.violations) == (True, ())
