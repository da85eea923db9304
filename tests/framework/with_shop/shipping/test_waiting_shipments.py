"""Tests of the list of shipments that wait for dispatch, on a filled table, and of its index's migration."""

import shutil
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import asyncpg
import pytest

from dockyard import StartupError
from dockyard.db import schema
from dockyard.http import encode_page_token
from shipping.main import service
from tests.support.query_plans import TableAccess, explain, record_queries
from tests.support.running_service import RunningService, parse_problem, run_service
from tests.support.temp_databases import DatabaseFactory
from tests.support.tokens import called_by
from tests.support.waiting import until

# Every tenth shipment waits. The ship dates are not in the order of the ids.
INSERT_SHIPMENTS = """
    INSERT INTO shipments
    SELECT 'shp_' || to_char(n, 'FM00000'), 'ord_' || n, 'gull', 'DE', date '2026-02-01' + n % 7, 1, '{{}}',
           coalesce((ARRAY['released', 'held', 'booked', 'cancelled'])[n % 10 + 1], 'dispatched'), '', now()
      FROM generate_series(1, {count}) AS n
"""


@pytest.fixture
async def filled(make_database: DatabaseFactory) -> AsyncIterator[RunningService]:
    async with run_service(service, await make_database("shipping", service.migrations)) as running:
        await running.rows(INSERT_SHIPMENTS.format(count=10_000))
        await running.rows("ANALYZE shipments")
        yield running


async def get_page(shipping: RunningService, **query: Any) -> Any:
    response = await shipping.http.get("/v1/waiting-shipments", params=query)
    return response.raise_for_status().json()


async def test_dispatching_a_page_makes_the_next_skip_nothing(filled: RunningService) -> None:
    listed: list[str] = []
    token = ""
    while token or not listed:
        page = await get_page(filled, page_size=200, page_token=token)
        listed += [shipment["shipment_id"] for shipment in page["shipments"]]
        token = page["next_page_token"]
        await filled.rows(
            "UPDATE shipments SET status = 'dispatched' WHERE shipment_id = ANY($1)", listed
        )

    numbers = sorted(range(10, 10_001, 10), key=lambda number: (number % 7, number))
    assert listed == [f"shp_{number:05}" for number in numbers]


async def test_each_page_reads_only_its_own_rows(filled: RunningService) -> None:
    with record_queries("shipments") as queries:
        first = await get_page(filled, page_size=10)
        await get_page(filled, page_size=10, page_token=first["next_page_token"])

    accesses = await explain(filled.url, "shipments", queries)

    assert accesses == [TableAccess({"shipments_waiting"}, rows=11)] * 4


async def test_invalid_page_is_refused(shipping: RunningService) -> None:
    with called_by("ada"):
        keys = ("shp_1", "2026-02-30/shp_1", "2026-02-01/", "2026-02-01/\0")
        tokens = [encode_page_token(key, "waiting-shipments") for key in keys]
        tokens.append(encode_page_token("2026-02-01/shp_1", "carriers"))

    for token in tokens:
        response = await shipping.http.get("/v1/waiting-shipments", params={"page_token": token})
        assert parse_problem(response) == (422, "page-token-invalid")

    response = await shipping.http.get("/v1/waiting-shipments", params={"page_size": 201})
    assert parse_problem(response) == (422, "invalid-request")


async def test_migration_names_a_prepared_transaction_that_blocks_the_index(
    make_database: DatabaseFactory, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr(schema, "LOCK_TIMEOUTS_MS", (50, 50))
    monkeypatch.setattr(schema, "LOCK_RETRY_DELAY_SECONDS", 0.01)
    assert service.migrations
    later = shutil.ignore_patterns("v[!1]*.py", "v1[!_]*.py")
    first_release = shutil.copytree(service.migrations, tmp_path / "migrations", ignore=later)
    url = await make_database("old")
    await schema.migrate(url, first_release)

    connection = await asyncpg.connect(url)
    insert = INSERT_SHIPMENTS.format(count=10)
    await connection.execute(f"BEGIN; {insert}; PREPARE TRANSACTION 'booking'")
    try:
        is_stale = (
            "SELECT prepared < now() - interval '1 s' FROM pg_prepared_xacts WHERE gid = 'booking'"
        )
        await until(lambda: connection.fetchval(is_stale))
        with pytest.raises(StartupError, match=r"\(booking\): keep the previous version running"):
            await schema.migrate(url, service.migrations)
    finally:
        await connection.execute("COMMIT PREPARED 'booking'")
        await connection.close()

    assert await schema.migrate(url, service.migrations)
