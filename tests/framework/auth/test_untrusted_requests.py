"""Tests of what a client cannot achieve with its request's metadata, and of rules that would contradict each other."""

from collections.abc import Callable
from typing import Any

import grpc
import pytest
from fastapi import APIRouter
from google.protobuf.empty_pb2 import Empty
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from dockyard import Caller
from dockyard.auth import allow_anyone, allow_users
from dockyard.grpc.client import create_channel
from dockyard.grpc.server import create_server
from dockyard.http.app import create_app
from dockyard.request.metadata import (
    Priority,
    RequestMetadata,
    current_request,
    set_request_metadata,
)
from shop.inventory.v1 import inventory_pb2
from tests.support.socket_servers import serve_http

SERVICE = inventory_pb2.DESCRIPTOR.services_by_name["InventoryService"].full_name


@pytest.mark.parametrize(
    ("caller", "highest"),
    [
        (None, Priority.NORMAL),
        (Caller("ada"), Priority.NORMAL),
        (Caller("order", is_service=True), Priority.CRITICAL),
    ],
)
async def test_only_a_service_can_raise_the_priority_of_a_grpc_call(
    caller: Caller | None, highest: Priority
) -> None:
    seen: list[Priority] = []

    async def authorise(method: str, context: object) -> Caller | None:
        return caller

    async def record_priority(request: object, context: object) -> Empty:
        seen.append(current_request().priority)
        return Empty()

    def add(server: grpc.aio.Server) -> None:
        handler = grpc.unary_unary_rpc_method_handler(
            record_priority, Empty.FromString, Empty.SerializeToString
        )
        server.add_generic_rpc_handlers(
            [grpc.method_handlers_generic_handler(SERVICE, {"Notice": handler})]
        )

    server, _ = create_server([SERVICE], add, authorise)
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    try:
        async with create_channel(f"127.0.0.1:{port}") as channel:
            notice = channel.unary_unary(
                f"/{SERVICE}/Notice", Empty.SerializeToString, Empty.FromString
            )
            for urgency in ("u=0", "u=7"):
                await notice(Empty(), metadata=(("priority", urgency),))
    finally:
        await server.stop(0)

    assert seen == [highest, Priority.SHEDDABLE]


async def test_a_secret_in_a_url_is_neither_traced_nor_logged(
    spans: InMemorySpanExporter, caplog: pytest.LogCaptureFixture
) -> None:
    router = APIRouter()

    @router.get("/passes/{code}")
    async def show_pass(code: str, divisor: int = 1) -> float:
        return 1 / divisor

    @router.get("/ships/{name}")
    async def show_ship(name: str) -> None:
        set_request_metadata(RequestMetadata(caller=Caller("ada")))

    async with serve_http(create_app("quay", "Loads ships.", router)) as client:
        for url in (
            "/passes/secret",
            "/passes/secret?divisor=0",
            "/passes/secret/",
            "/ships/puffin?code=secret",
        ):
            await client.get(url)

    attributes = [span.attributes or {} for span in spans.get_finished_spans()]
    assert [item["url.path"] for item in attributes] == [
        *["/passes/{code}"] * 2,
        "unmatched",
        "/ships/puffin",
    ]
    assert "secret" not in str(attributes)
    assert [vars(record)["path"] for record in caplog.records if record.exc_info] == [
        "/passes/{code}"
    ]


@pytest.mark.parametrize(
    ("outer", "inner"),
    [
        (allow_users(), allow_users("staff")),
        (allow_users("staff"), allow_anyone),
        (allow_anyone, allow_users("staff")),
    ],
)
def test_second_rule_for_clients_is_refused(
    outer: Callable[..., Any], inner: Callable[..., Any]
) -> None:
    """One of the two would be ignored, so the method would look more restricted than it is."""
    with pytest.raises(TypeError, match="already"):
        outer(inner(lambda: None))
