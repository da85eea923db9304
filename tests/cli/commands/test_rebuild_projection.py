"""Tests of `dockyard rebuild-projection`, and of the admin API that rebuilds a projection."""

import asyncio
import json
from collections.abc import AsyncIterator

import asyncpg
import httpx
import pytest_asyncio

from tests.framework.eventsourcing.trips import TripService, run_trips
from tests.support.cli_processes import run_cli
from tests.support.socket_servers import serve_http
from tests.support.temp_databases import DatabaseFactory
from tests.support.tokens import ISSUER, bearer


@pytest_asyncio.fixture
async def trips(make_database: DatabaseFactory) -> AsyncIterator[TripService]:
    url = await make_database("rebuild", seed_sql=["SELECT 1"])
    async with run_trips(url, background_tasks=False) as trips:
        await trips.request("t1")
        yield trips


@pytest_asyncio.fixture
async def admin_api(trips: TripService) -> AsyncIterator[httpx.AsyncClient]:
    async with serve_http(trips.service.admin_app) as client:
        client.headers.update(bearer("olga", "operator"))
        yield client


async def run_rebuild(admin_api: httpx.AsyncClient, *arguments: str) -> tuple[int, str, str]:
    """Run `dockyard rebuild-projection`, and return its exit code, stdout and stderr."""
    url = str(admin_api.base_url).rstrip("/")
    environ = {"DOCKYARD_ADMIN_URL": url, "DOCKYARD_TOKEN": ISSUER.issue("olga", ["operator"])}
    result = await asyncio.to_thread(
        run_cli, "rebuild-projection", "trip_view", *arguments, **environ
    )
    return result.returncode, result.stdout, result.stderr


async def test_command_rebuilds_the_projection_and_prints_its_position(
    trips: TripService, admin_api: httpx.AsyncClient
) -> None:
    code, stdout, _ = await run_rebuild(admin_api)
    assert (code, stdout.partition(" in ")[0]) == (0, "rebuilt the read model up to event 1")
    assert len(await trips.rows("SELECT FROM trip_rows")) == 1
    code, stdout, _ = await run_rebuild(admin_api, "--json")
    assert (code, json.loads(stdout)["is_done"]) == (0, True)


async def test_concurrent_rebuild_is_rejected_with_exit_code_1(
    trips: TripService, admin_api: httpx.AsyncClient
) -> None:
    # Not a pooled connection, which PostgreSQL closes after a few idle seconds in a transaction.
    reader = await asyncpg.connect(trips.url)
    try:
        await reader.execute("BEGIN; LOCK TABLE trip_rows IN ACCESS SHARE MODE")
        first = await admin_api.post(
            "/v1/projections/trip_view/rebuild", headers={"Idempotency-Key": "first"}
        )
        assert first.json() == {
            "is_done": False,
            "position": 1,
            "newest": 1,
            "quarantined_streams": 0,
        }
        code, _, stderr = await run_rebuild(admin_api, "--json")
    finally:
        await reader.close()
    assert (code, json.loads(stderr)["error"]["code"]) == (1, "rebuild-running")
