"""`dockyard rebuild-projection` as people and programs run it, and the two entrances at which it is asked for."""

import asyncio
import json
from collections.abc import AsyncIterator

import asyncpg
import grpc
import httpx
import pytest_asyncio

from dockyard_contracts.order.v1 import projections_pb2, projections_pb2_grpc
from libs.edge.grpc_client import call
from libs.edge.http import create_admin_app
from libs.eventsourcing.rebuild import Rebuild
from libs.runtime.clock import SystemClock
from services.order.adapters import view
from services.order.entrypoints import http_views
from services.order.entrypoints.grpc_views import ProjectionServicer
from tests import forked_module
from tests.conftest import MakeDatabase
from tests.integration.edge.serving import serve_grpc, serve_http
from tests.integration.local.test_commands import environ
from tests.integration.order.running_orders import MIGRATIONS, RunningOrders, open_orders

COMMAND_SECONDS = 60
SERVICE = projections_pb2.DESCRIPTOR.services_by_name["ProjectionService"].full_name


@pytest_asyncio.fixture
async def orders(make_database: MakeDatabase) -> AsyncIterator[RunningOrders]:
    async with open_orders(await make_database("rebuild", MIGRATIONS)) as orders:
        await orders.place("ord_1")
        yield orders


@pytest_asyncio.fixture
async def entrance(orders: RunningOrders) -> AsyncIterator[httpx.AsyncClient]:
    rebuild = Rebuild(orders.url, view.VIEW_NAME, view.apply, SystemClock())
    async with serve_http(create_admin_app("order", routers=[http_views.router(rebuild)])) as client:
        yield client


async def run(entrance: httpx.AsyncClient, *arguments: str) -> tuple[int, str, str]:
    """The command's exit code, and what it wrote on both outputs."""
    url = str(entrance.base_url).rstrip("/")
    done = await asyncio.to_thread(
        forked_module.run,
        "dockyard",
        "rebuild-projection",
        *arguments,
        environ=environ(DOCKYARD_ADMIN_URL=url),
        seconds=COMMAND_SECONDS,
    )
    return done.returncode, done.stdout, done.stderr


async def test_one_command_rebuilds_the_view_and_says_how_far_it_got(
    orders: RunningOrders, entrance: httpx.AsyncClient
) -> None:
    code, told, _ = await run(entrance)
    assert (code, told.partition(", after")[0]) == (0, "the new view serves, up to event 1")
    assert len(await orders.rows("SELECT FROM order_view")) == 1
    code, told, _ = await run(entrance, "--json")
    assert (code, json.loads(told)["is_done"]) == (0, True)


async def test_who_comes_second_is_told_and_ends_with_1(orders: RunningOrders, entrance: httpx.AsyncClient) -> None:
    # Not a pooled connection, which PostgreSQL closes after a few idle seconds in a transaction.
    reader = await asyncpg.connect(orders.url)
    try:
        await reader.execute("BEGIN; LOCK TABLE order_view IN ACCESS SHARE MODE")
        first = await entrance.post("/v1/projections/orders/rebuild", headers={"Idempotency-Key": "first"})
        assert first.json() == {"is_done": False, "position": 1, "newest": 1, "quarantined_streams": 0}
        code, _, complaint = await run(entrance, "--json")
    finally:
        await reader.close()
    assert (code, json.loads(complaint)["error"]["code"]) == (1, "rebuild-running")


async def test_it_is_asked_for_over_grpc_as_well(orders: RunningOrders) -> None:
    servicer = ProjectionServicer(Rebuild(orders.url, view.VIEW_NAME, view.apply, SystemClock()))

    def add(server: grpc.aio.Server) -> None:
        projections_pb2_grpc.add_ProjectionServiceServicer_to_server(servicer, server)

    async with serve_grpc(SERVICE, add) as (_, channel):
        request = projections_pb2.RebuildOrderProjectionRequest(idempotency_key="a-run")
        done = await call(
            projections_pb2_grpc.ProjectionServiceStub(channel).RebuildOrderProjection, request, COMMAND_SECONDS
        )
    assert (done.is_done, done.position) == (True, 1)
