"""Services get new processes while people use them, and nobody notices."""

import asyncio
import signal
from collections import Counter
from collections.abc import Iterator
from functools import partial

import httpx
import pytest

from dockyard.audit.run import audit_databases
from dockyard.local.options import Options
from dockyard.local.platform import Platform
from libs.runtime.clock import SystemClock
from libs.topology import NAMES
from tests.conftest import StartPlatform
from tests.e2e.callers import Tally, calling
from tests.e2e.conftest import opened
from tests.e2e.shop import Shop
from tests.waiting import HANGS_SECONDS, until


@pytest.fixture(scope="module")
def renewed(start_platform: StartPlatform) -> Iterator[Platform]:
    """Its processes are others afterwards."""
    with start_platform(Options()) as platform, opened(platform):
        yield platform


async def test_who_waits_for_an_order_that_takes_long_is_answered_when_the_process_leaves(renewed: Platform) -> None:
    shop = Shop(renewed)
    renewed.kill("payment", signal.SIGSTOP)
    try:
        async with asyncio.TaskGroup() as group:
            waiting = group.create_task(asyncio.to_thread(shop.place, customer="grace", wait=60))
            orders = shop.url("order", "/v1/orders?customer=grace")
            async with httpx.AsyncClient(timeout=HANGS_SECONDS, trust_env=False) as client:

                async def is_taken() -> bool:
                    return bool((await client.get(orders)).json()["orders"])

                await until(is_taken)
            await asyncio.to_thread(renewed.renew, "order")
    finally:
        renewed.kill("payment", signal.SIGCONT)
    answer = waiting.result()
    assert (answer.status_code, answer.json()["status"]) == (202, "pending")
    shop.eventually(answer.json()["order_id"], "confirmed")
    shop.close()


async def every_caller_was_served(tally: Tally, before: Counter[str]) -> bool:
    return bool(tally.failed) or before.keys() <= (tally.answered - before).keys()


@pytest.mark.sweep
async def test_a_rolling_restart_of_every_service_loses_no_request(renewed: Platform) -> None:
    async with calling(renewed.addresses) as tally:
        for name in NAMES:
            await asyncio.to_thread(renewed.renew, name)
            await until(partial(every_caller_was_served, tally, tally.answered.copy()))
            assert not tally.failed, name
    assert not tally.failed
    report = await audit_databases(renewed.database_urls, SystemClock(), HANGS_SECONDS, print)
    assert (report.settled, report.violations) == (True, ())
