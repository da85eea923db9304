"""A platform that remembers for a few seconds: under orders of every style nothing grows but the books."""

import asyncio
from collections.abc import Iterator
from itertools import product

import httpx
import pytest

from dockyard.audit.run import audit_databases
from dockyard.local.options import Options
from dockyard.local.platform import Platform
from libs.runtime.clock import SystemClock
from libs.runtime.purge import DAY_SECONDS
from libs.topology import SERVICES, TALKING
from tests.conftest import StartPlatform
from tests.e2e.conftest import LONG_TIMEOUTS, opened
from tests.e2e.shop import Shop
from tests.integration.participant.insides import rows
from tests.waiting import HANGS_SECONDS, until

# Longer than an order takes on a busy machine.
KEPT_SECONDS = 10
STYLES = ("orchestrated", "choreographed", "tcc", "twophase")
CARDS = ("tok_ok", "tok_ok", "tok_declined", "tok_lost_response")
FORGOTTEN = {
    "order": ("barrier", "sagas", "saga_log", "choreographies", "choreography_log", "outbox"),
    **dict.fromkeys(("inventory", "payment", "shipping"), ("barrier", "outbox")),
}


@pytest.fixture(scope="module")
def forgetful(start_platform: StartPlatform) -> Iterator[Shop]:
    days = str(KEPT_SECONDS / DAY_SECONDS)
    soon = {
        "IDEMPOTENCY_KEY_RETENTION_DAYS": days,
        "TRANSACTION_HISTORY_RETENTION_DAYS": days,
        "PURGE_INTERVAL_SECONDS": "0.5",
    }
    environ = {
        one.name: {f"{one.prefix}{name}": value for name, value in soon.items()}
        for one in SERVICES
        if one.name in TALKING
    }
    environ["order"] |= LONG_TIMEOUTS["order"]
    # Two of each at the same rows.
    replicas = {"order": 2, "payment": 2}
    with start_platform(Options(environ=environ, replicas=replicas)) as platform, opened(platform) as shop:
        yield shop


async def order(shop: Shop, times: int) -> dict[str, str]:
    """Customers of every style and with every card, all at once; how each order was coordinated."""
    wanted = list(product(STYLES, CARDS)) * times
    answers = await asyncio.gather(
        *(asyncio.to_thread(shop.place, coordination=style, card=card) for style, card in wanted)
    )
    return {one.json()["order_id"]: style for one, (style, _) in zip(answers, wanted, strict=True)}


async def left(platform: Platform) -> dict[str, int]:
    """Rows that are to be forgotten, where there are any."""
    found: dict[str, int] = {}
    for service, tables in FORGOTTEN.items():
        counts = " UNION ALL ".join(f"SELECT '{service} {table}', count(*) FROM {table}" for table in tables)  # noqa: S608
        found |= dict(await rows(platform.database_urls[service], counts))
    return {table: count for table, count in found.items() if count}


@pytest.mark.sweep
async def test_nothing_grows_but_the_books_and_they_are_in_order(forgetful: Shop) -> None:
    platform = forgetful.platform

    async def is_all_forgotten() -> bool:
        return not await left(platform)

    placed = await order(forgetful, 2)
    # In the middle of purging what is old by then, and of orders under way.
    for killed in ("order", "payment"):
        platform.kill(killed)
        placed |= await order_again(forgetful)
    assert await left(platform)
    await until(is_all_forgotten, every_seconds=1)

    report = await audit_databases(platform.database_urls, SystemClock(), HANGS_SECONDS, print)
    assert (report.settled, report.violations, report.checked["sagas"]) == (True, (), 0)
    assert report.checked["orders"] >= len(placed)

    # The books alone know what there is to be taken back.
    confirmed = {style: order_id for order_id, style in placed.items() if status(forgetful, order_id) == "confirmed"}
    assert confirmed.keys() == set(STYLES)
    for order_id in confirmed.values():
        assert "not kept any more" in timeline(forgetful, order_id)
        forgetful.post("order", f"/v1/orders/{order_id}/cancel", {}).raise_for_status()
        forgetful.eventually(order_id, "cancelled")
    report = await audit_databases(platform.database_urls, SystemClock(), HANGS_SECONDS, print)
    assert (report.settled, report.violations) == (True, ())
    await until(is_all_forgotten, every_seconds=1)


async def order_again(shop: Shop) -> dict[str, str]:
    """Once whoever was killed is back."""

    async def is_back() -> bool:
        try:
            return (await asyncio.to_thread(shop.place)).is_success
        except httpx.HTTPError:
            return False

    await until(is_back)
    return await order(shop, 1)


def status(shop: Shop, order_id: str) -> str:
    return str(shop.get("order", f"/v1/orders/{order_id}").json()["status"])


def timeline(shop: Shop, order_id: str) -> list[str]:
    return [one["description"] for one in shop.get("order", f"/v1/orders/{order_id}/timeline").json()["entries"]]
