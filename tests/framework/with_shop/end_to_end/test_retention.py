"""A data retention test: with a retention period of seconds, everything but the business records is purged."""

import asyncio
from collections.abc import Iterator
from itertools import product

import httpx
import pytest

from dockyard.clock import SystemClock
from dockyard.db.purge import SECONDS_PER_DAY
from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform import LocalPlatform
from shop.service_names import MESSAGING_SERVICES, PARTICIPANTS
from shop_cli.audit.report import audit_databases
from tests.support.platform_client import PlatformClient, open_shop
from tests.support.platform_factory import PlatformFactory
from tests.support.running_service import rows
from tests.support.shop_system import SERVICES
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until

# Longer than an order takes on a busy machine.
RETENTION_SECONDS = 10
COORDINATION_MODES = ("orchestrated", "choreographed", "tcc", "twophase")
CARDS = ("tok_ok", "tok_ok", "tok_declined", "tok_lost_response")
PURGED_TABLES = {
    "order": (
        "barrier",
        "sagas",
        "saga_log",
        "tracked_choreographies",
        "choreography_events",
        "outbox",
    ),
    **dict.fromkeys(PARTICIPANTS, ("barrier", "outbox")),
}


@pytest.fixture(scope="module")
def short_retention_shop(start_platform: PlatformFactory) -> Iterator[PlatformClient]:
    days = str(RETENTION_SECONDS / SECONDS_PER_DAY)
    retention = {
        "IDEMPOTENCY_KEY_RETENTION_DAYS": days,
        "TRANSACTION_HISTORY_RETENTION_DAYS": days,
    }
    environ = {
        service.name: {f"{service.env_prefix}{name}": value for name, value in retention.items()}
        for service in SERVICES
        if service.name in MESSAGING_SERVICES
    }
    # Two replicas purge the same rows concurrently.
    replicas = {"order": 2, "payment": 2}
    with (
        start_platform(PlatformOptions(environ=environ, replicas=replicas)) as platform,
        open_shop(platform) as shop,
    ):
        yield shop


async def place_orders(shop: PlatformClient, times: int) -> dict[str, str]:
    """Place `times` orders for each checkout mode and test card, concurrently, and return their modes by order id."""
    combinations = list(product(COORDINATION_MODES, CARDS)) * times
    responses = await asyncio.gather(
        *(
            asyncio.to_thread(shop.place, coordination=coordination, card=card)
            for coordination, card in combinations
        )
    )
    return {
        response.json()["order_id"]: coordination
        for response, (coordination, _) in zip(responses, combinations, strict=True)
    }


async def count_purgeable_rows(platform: LocalPlatform) -> dict[str, int]:
    """Return the row count of each table that the retention purge should empty, omitting those that are empty."""
    row_counts: dict[str, int] = {}
    for service, tables in PURGED_TABLES.items():
        counts = " UNION ALL ".join(
            f"SELECT '{service} {table}', count(*) FROM dockyard.{table}"  # noqa: S608
            for table in tables
        )
        row_counts |= dict(await rows(platform.database_urls[service], counts))
    return {table: count for table, count in row_counts.items() if count}


@pytest.mark.sweep
async def test_only_business_records_remain_after_purging(
    short_retention_shop: PlatformClient,
) -> None:
    platform = short_retention_shop.platform

    async def is_all_purged() -> bool:
        return not await count_purgeable_rows(platform)

    placed = await place_orders(short_retention_shop, 2)
    # Kill the services while purges and orders are in flight.
    for killed in ("order", "payment"):
        platform.kill(killed)
        placed |= await place_orders_after_restart(short_retention_shop)
    assert await count_purgeable_rows(platform)
    await until(is_all_purged, interval_seconds=1)

    report = await audit_databases(
        platform.database_urls, SystemClock(), WAIT_TIMEOUT_SECONDS, print
    )
    assert (report.settled, report.violations, report.counts["sagas"]) == (True, (), 0)
    assert report.counts["orders"] >= len(placed)

    # The business records alone must be enough to cancel an order.
    confirmed = {
        coordination: order_id
        for order_id, coordination in placed.items()
        if status(short_retention_shop, order_id) == "confirmed"
    }
    assert confirmed.keys() == set(COORDINATION_MODES)
    for order_id in confirmed.values():
        assert "records purged" in timeline(short_retention_shop, order_id)
        short_retention_shop.post("order", f"/v1/orders/{order_id}/cancel", {}).raise_for_status()
        short_retention_shop.wait_for_status(order_id, "cancelled")
    report = await audit_databases(
        platform.database_urls, SystemClock(), WAIT_TIMEOUT_SECONDS, print
    )
    assert (report.settled, report.violations) == (True, ())
    await until(is_all_purged, interval_seconds=1)


async def place_orders_after_restart(shop: PlatformClient) -> dict[str, str]:
    """Wait until the platform accepts orders again, then place one for each checkout mode and test card."""

    async def is_available() -> bool:
        try:
            return (await asyncio.to_thread(shop.place)).is_success
        except httpx.HTTPError:
            return False

    await until(is_available)
    return await place_orders(shop, 1)


def status(shop: PlatformClient, order_id: str) -> str:
    return str(shop.get("order", f"/v1/orders/{order_id}").json()["status"])


def timeline(shop: PlatformClient, order_id: str) -> list[str]:
    return [
        entry["description"]
        for entry in shop.get("order", f"/v1/orders/{order_id}/timeline").json()["entries"]
    ]
