"""Tests of `dockyard rebuild-projection`, and of the REST and gRPC admin APIs that rebuild a projection."""

import asyncio
import json
from collections.abc import AsyncIterator

import asyncpg
import grpc
import httpx
import pytest_asyncio

from dockyard.eventsourcing.rebuild import ProjectionRebuilder
from dockyard.grpc.client import call_unary
from dockyard.http.app import create_admin_app
from dockyard.runtime.clock import SystemClock
from order.adapters import order_projection
from order.entrypoints import http_projections
from order.entrypoints.grpc_projections import ProjectionRebuildServicer
from shop.order.v1 import projections_pb2, projections_pb2_grpc
from tests import forked_module_runner
from tests.conftest import DatabaseFactory
from tests.integration.edge.servers import serve_grpc, serve_http
from tests.integration.local.test_platform_cli import clean_environ
from tests.integration.order.harness import MIGRATIONS, OrderHarness, open_orders

COMMAND_TIMEOUT_SECONDS = 60
SERVICE = projections_pb2.DESCRIPTOR.services_by_name["ProjectionService"].full_name


@pytest_asyncio.fixture
async def orders(make_database: DatabaseFactory) -> AsyncIterator[OrderHarness]:
    async with open_orders(await make_database("rebuild", MIGRATIONS)) as orders:
        await orders.place("ord_1")
        yield orders


@pytest_asyncio.fixture
async def admin_api(orders: OrderHarness) -> AsyncIterator[httpx.AsyncClient]:
    rebuild = ProjectionRebuilder(
        orders.url,
        order_projection.PROJECTION_NAME,
        ["Order"],
        ["order_view"],
        order_projection.apply_events,
        SystemClock(),
    )
    async with serve_http(create_admin_app("order", routers=[http_projections.create_router(rebuild)])) as client:
        yield client


async def run_rebuild(admin_api: httpx.AsyncClient, *arguments: str) -> tuple[int, str, str]:
    """Run `dockyard rebuild-projection`, and return its exit code, stdout and stderr."""
    url = str(admin_api.base_url).rstrip("/")
    result = await asyncio.to_thread(
        forked_module_runner.run,
        "dockyard_cli",
        "rebuild-projection",
        *arguments,
        environ=clean_environ(DOCKYARD_ADMIN_URL=url),
        timeout_seconds=COMMAND_TIMEOUT_SECONDS,
    )
    return result.returncode, result.stdout, result.stderr


async def test_command_rebuilds_the_projection_and_prints_its_position(
    orders: OrderHarness, admin_api: httpx.AsyncClient
) -> None:
    code, stdout, _ = await run_rebuild(admin_api)
    assert (code, stdout.partition(" in ")[0]) == (0, "rebuilt the read model up to event 1")
    assert len(await orders.rows("SELECT FROM order_view")) == 1
    code, stdout, _ = await run_rebuild(admin_api, "--json")
    assert (code, json.loads(stdout)["is_done"]) == (0, True)


async def test_concurrent_rebuild_is_rejected_with_exit_code_1(
    orders: OrderHarness, admin_api: httpx.AsyncClient
) -> None:
    # Not a pooled connection, which PostgreSQL closes after a few idle seconds in a transaction.
    reader = await asyncpg.connect(orders.url)
    try:
        await reader.execute("BEGIN; LOCK TABLE order_view IN ACCESS SHARE MODE")
        first = await admin_api.post("/v1/projections/orders/rebuild", headers={"Idempotency-Key": "first"})
        assert first.json() == {"is_done": False, "position": 1, "newest": 1, "quarantined_streams": 0}
        code, _, stderr = await run_rebuild(admin_api, "--json")
    finally:
        await reader.close()
    assert (code, json.loads(stderr)["error"]["code"]) == (1, "rebuild-running")


async def test_rebuild_is_available_over_grpc(orders: OrderHarness) -> None:
    servicer = ProjectionRebuildServicer(
        ProjectionRebuilder(
            orders.url,
            order_projection.PROJECTION_NAME,
            ["Order"],
            ["order_view"],
            order_projection.apply_events,
            SystemClock(),
        )
    )

    def add(server: grpc.aio.Server) -> None:
        projections_pb2_grpc.add_ProjectionServiceServicer_to_server(servicer, server)

    async with serve_grpc(SERVICE, add) as (_, channel):
        request = projections_pb2.RebuildOrderProjectionRequest(idempotency_key="a-run")
        result = await call_unary(
            projections_pb2_grpc.ProjectionServiceStub(channel).RebuildOrderProjection, request, COMMAND_TIMEOUT_SECONDS
        )
    assert (result.is_done, result.position) == (True, 1)
