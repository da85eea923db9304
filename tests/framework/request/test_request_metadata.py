"""Tests of how a request's deadline, priority and client disconnect reach handlers over HTTP and gRPC."""

import asyncio
from collections.abc import Sequence

import grpc
import httpx
import pytest
from fastapi import APIRouter
from google.protobuf.empty_pb2 import Empty

from dockyard.batching.batcher import Batcher
from dockyard.clock import SystemClock
from dockyard.grpc.client import call_unary
from dockyard.http.app import create_admin_app, create_app
from dockyard.request.metadata import (
    Priority,
    RequestMetadata,
    current_request,
    use_request_metadata,
)
from dockyard.telemetry import metrics, names
from shop.inventory.v1 import inventory_pb2
from tests.support.socket_servers import serve_grpc, serve_http
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

SERVICE = inventory_pb2.DESCRIPTOR.services_by_name["InventoryService"].full_name


class GatedSampleService:
    """Example service that processes one request at a time, and blocks each until `release` is set."""

    def __init__(self) -> None:
        self.loaded: list[str] = []
        self.requests: dict[str, RequestMetadata] = {}
        self.request_arrived = asyncio.Condition()
        self.release = asyncio.Event()
        self._batcher: Batcher[str, None] = Batcher("load ships", self._load, max_batch_size=1)

    def router(self) -> APIRouter:
        routes = APIRouter(prefix="/v1")

        @routes.api_route("/ships/{name}", methods=["GET", "POST"])
        async def load(name: str) -> None:
            async with self.request_arrived:
                self.requests[name] = current_request()
                self.request_arrived.notify_all()
            await self._batcher.submit(name)

        return routes

    async def _load(self, ships: Sequence[str]) -> Sequence[None]:
        self.loaded += ships
        await self.release.wait()
        return [None] * len(ships)

    async def wait_for_request(self, name: str) -> None:
        async with asyncio.timeout(WAIT_TIMEOUT_SECONDS), self.request_arrived:
            await self.request_arrived.wait_for(lambda: name in self.requests)


def request_count(status: int) -> float:
    labels = {"method": "POST", "route": "/v1/ships/{name}", "status": str(status)}
    return metrics.REGISTRY.get_sample_value(f"{names.METRIC_HTTP_REQUESTS}_total", labels) or 0


async def test_queued_work_is_dropped_after_the_client_disconnects() -> None:
    service = GatedSampleService()
    disconnects_before = request_count(499)
    async with (
        serve_http(create_app("quay", "Loads ships.", service.router())) as client,
        asyncio.TaskGroup() as group,
    ):
        first = group.create_task(client.post("/v1/ships/Mary"))
        await service.wait_for_request("Mary")
        async with httpx.AsyncClient(base_url=client.base_url) as other_client:
            abandoned = group.create_task(other_client.post("/v1/ships/Celeste"))
            await service.wait_for_request("Celeste")
            abandoned.cancel()
        last = group.create_task(client.post("/v1/ships/Rose"))
        await service.wait_for_request("Rose")
        async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
            while not service.requests["Celeste"].client.is_disconnected:  # noqa: ASYNC110  (no event to wait for)
                await asyncio.sleep(0.001)
        service.release.set()
        assert (await first).status_code == (await last).status_code == 200
    assert service.loaded == ["Mary", "Rose"]
    assert request_count(499) == disconnects_before + 1


@pytest.mark.parametrize(
    ("method", "headers", "seconds", "priority"),
    [
        ("GET", {}, None, Priority.NORMAL),
        ("GET", {"Prefer": "wait=20", "Priority": "u=7"}, 20, Priority.SHEDDABLE),
        ("POST", {"Prefer": "wait=20"}, None, Priority.NORMAL),
        ("GET", {"Priority": "u=0"}, None, Priority.NORMAL),
    ],
)
async def test_headers_set_a_read_deadline_and_can_only_lower_priority(
    method: str, headers: dict[str, str], seconds: float | None, priority: Priority
) -> None:
    service = GatedSampleService()
    service.release.set()
    async with serve_http(create_app("quay", "Loads ships.", service.router())) as client:
        assert (await client.request(method, "/v1/ships/Mary", headers=headers)).is_success
    request = service.requests["Mary"]
    assert request.priority is priority
    remaining = request.deadline - SystemClock().monotonic()
    assert (
        remaining == float("inf")
        if seconds is None
        else seconds - WAIT_TIMEOUT_SECONDS < remaining <= seconds
    )


async def test_admin_requests_have_critical_priority() -> None:
    service = GatedSampleService()
    service.release.set()
    app = create_admin_app("quay")
    app.include_router(service.router())
    async with serve_http(app) as client:
        assert (await client.get("/v1/ships/Mary")).is_success
    assert service.requests["Mary"].priority is Priority.CRITICAL


async def test_grpc_call_propagates_priority_attempt_and_deadline() -> None:
    seen: list[RequestMetadata] = []

    async def record_context(request: object, context: object) -> Empty:
        seen.append(current_request())
        return Empty()

    def add(server: grpc.aio.Server) -> None:
        handler = grpc.unary_unary_rpc_method_handler(
            record_context, Empty.FromString, Empty.SerializeToString
        )
        server.add_generic_rpc_handlers(
            [grpc.method_handlers_generic_handler(SERVICE, {"Notice": handler})]
        )

    async with serve_grpc(SERVICE, add) as (_, peer):
        method = peer.unary_unary(f"/{SERVICE}/Notice", Empty.SerializeToString, Empty.FromString)
        with use_request_metadata(RequestMetadata(priority=Priority.SHEDDABLE, attempt=2)):
            await call_unary(method, Empty(), WAIT_TIMEOUT_SECONDS)
        now = SystemClock().monotonic()
    (request,) = seen
    assert (request.priority, request.attempt) == (Priority.SHEDDABLE, 2)
    assert now < request.deadline <= now + WAIT_TIMEOUT_SECONDS + 1
