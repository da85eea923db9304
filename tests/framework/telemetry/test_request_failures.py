"""Tests that a request which fails is counted once, under its whole route, and logged once inside its span."""

import asyncio
import io
import json
import logging
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import suppress
from typing import NoReturn

import httpx
import pytest
import websockets
from fastapi import APIRouter, BackgroundTasks, Depends, FastAPI, Request, Response, WebSocket
from fastapi.responses import StreamingResponse
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from starlette.types import ASGIApp, Receive, Scope, Send
from starlette.websockets import WebSocketDisconnect

from dockyard.http.app import create_app, prepare_apps
from dockyard.telemetry import metrics
from dockyard.telemetry.logs import create_json_handler
from tests.support.socket_servers import serve_http

TRACE_ID = "0af7651916cd43dd8448eb211c80319c"
HEADERS = {"traceparent": f"00-{TRACE_ID}-b7ad6b7169203331-01"}


def crash() -> NoReturn:
    raise ValueError("the crane fell over")


async def crash_at_exit() -> AsyncIterator[None]:
    yield
    crash()


def crash_before_routing(app: ASGIApp) -> ASGIApp:
    async def middleware(scope: Scope, receive: Receive, send: Send) -> None:
        if "/middleware/" in scope.get("path", ""):
            crash()
        await app(scope, receive, send)

    return middleware


def create_routes() -> APIRouter:
    routes = APIRouter()

    @routes.get("/route/{name}")
    async def in_route() -> None:
        crash()

    @routes.get("/middleware/{name}")
    async def behind_middleware() -> None: ...

    @routes.get("/dependency/{name}", dependencies=[Depends(crash_at_exit)])
    async def in_dependency() -> None: ...

    @routes.get("/background/{name}")
    async def in_background(tasks: BackgroundTasks) -> None:
        tasks.add_task(crash)

    @routes.get("/download/{name}")
    async def in_download() -> StreamingResponse:
        async def lines() -> AsyncIterator[str]:
            yield "first line"
            crash()

        return StreamingResponse(lines())

    @routes.get("/cancelled/{name}")
    async def after_cancelled_future() -> None:
        future = asyncio.Future[None]()
        future.cancel()
        await future

    @routes.get("/broadcast/{name}")
    async def in_broadcast() -> None:
        raise WebSocketDisconnect

    @routes.websocket("/socket/group/{stage}")
    async def in_task_group(socket: WebSocket) -> None:
        await socket.accept()
        async with asyncio.TaskGroup() as group:
            group.create_task(socket.receive_text())

    @routes.websocket("/socket/{stage}")
    async def in_socket(socket: WebSocket, stage: str) -> None:
        if stage != "handshake":
            await socket.accept()
            await socket.receive_text()
        crash()

    return routes


def create_quay() -> FastAPI:
    """Create an application that has the failing routes in an included router, and in a mounted application."""
    included = APIRouter()
    included.include_router(create_routes(), prefix="/v1")
    app = create_app("quay", "Loads ships.", included)

    mounted = FastAPI()
    mounted.include_router(create_routes(), prefix="/v2")
    app.mount("/ports/{port}", mounted)

    app.add_middleware(crash_before_routing)
    prepare_apps(app)
    return app


def count_requests() -> Counter[tuple[str, int]]:
    counts: Counter[tuple[str, int]] = Counter()
    for family in metrics.HTTP_REQUESTS.collect():
        for sample in family.samples:
            if sample.name.endswith("_total"):
                counts[sample.labels["route"], int(sample.labels["status"])] += int(sample.value)
    return counts


async def visit(app: FastAPI, path: str) -> tuple[list[dict[str, str]], Counter[tuple[str, int]]]:
    """Send one request, stop the server, and return the errors that it has logged and the requests it has counted."""
    stream = io.StringIO()
    handler = create_json_handler("quay", stream)
    handler.setLevel(logging.WARNING)
    before = count_requests()

    logging.getLogger().addHandler(handler)
    try:
        async with serve_http(app) as client:
            if "/socket/" in path:
                await talk(str(client.base_url.copy_with(scheme="ws", path=path)))
            else:
                with suppress(httpx.RemoteProtocolError):
                    await client.get(path, headers=HEADERS)
    finally:
        logging.getLogger().removeHandler(handler)

    return list(map(json.loads, stream.getvalue().splitlines())), count_requests() - before


async def talk(url: str) -> None:
    with suppress(websockets.InvalidStatus, websockets.ConnectionClosedError):
        async with websockets.connect(url, additional_headers=HEADERS, proxy=None) as socket:
            if not url.endswith("/leave"):
                await socket.send("hello")
                await socket.recv()


@pytest.mark.parametrize(
    ("prefix", "template"), [("/v1", "/v1"), ("/ports/oslo/v2", "/ports/{port}/v2")]
)
@pytest.mark.parametrize(
    ("path", "route", "status"),
    [
        ("/route/puffin", "/route/{name}", 500),
        ("/middleware/puffin", "/middleware/{name}", 500),
        ("/download/puffin", "/download/{name}", 500),
        ("/socket/handshake", "/socket/{stage}", 500),
        ("/socket/open", "/socket/{stage}", 500),
        # The client has received a complete response.
        ("/dependency/puffin", "/dependency/{name}", 200),
        ("/background/puffin", "/background/{name}", 200),
    ],
)
async def test_a_failure_is_counted_and_logged_once(
    prefix: str, template: str, path: str, route: str, status: int, spans: InMemorySpanExporter
) -> None:
    (line,), counted = await visit(create_quay(), prefix + path)

    (span,) = spans.get_finished_spans()
    assert (line["trace_id"], line["span_id"]) == (TRACE_ID, f"{span.context.span_id:016x}")
    assert "the crane fell over" in line["exception"]
    assert line["path"] == template + route
    assert counted == {(template + route, status): 1}


@pytest.mark.parametrize("route", ["/v1/cancelled", "/v1/broadcast"])
async def test_an_error_that_only_looks_like_a_disconnect_is_a_failure(route: str) -> None:
    (line,), counted = await visit(create_quay(), f"{route}/puffin")

    assert line["trace_id"] == TRACE_ID
    assert counted == {(route + "/{name}", 500): 1}


@pytest.mark.parametrize("route", ["/v1/socket", "/v1/socket/group"])
async def test_a_client_that_leaves_a_websocket_is_no_failure(route: str) -> None:
    assert await visit(create_quay(), f"{route}/leave") == ([], {(route + "/{stage}", 101): 1})


@pytest.mark.parametrize("path", ["/v1/route/puffin", "/v1/background/puffin"])
async def test_an_exception_handler_that_fails_is_logged_in_the_trace(path: str) -> None:
    app = create_quay()

    @app.exception_handler(Exception)
    async def report(_request: Request, _error: Exception) -> Response:
        raise LookupError("the pager is broken")

    lines, counted = await visit(app, path)

    assert [line["trace_id"] for line in lines] == [TRACE_ID] * 2
    assert "the pager is broken" in lines[1]["exception"]
    assert counted.total() == 1


async def test_the_client_of_a_broken_download_sees_that_it_is_incomplete() -> None:
    app = create_app("quay", "Loads ships.", create_routes())
    async with serve_http(app) as client:
        with pytest.raises(httpx.RemoteProtocolError):
            await client.get("/download/puffin")


async def test_the_error_response_of_a_mounted_application_has_the_trace_id() -> None:
    async with serve_http(create_quay()) as client:
        response = await client.get("/ports/oslo/v2/route/puffin", headers=HEADERS)

    assert (response.status_code, response.json()["trace_id"]) == (500, TRACE_ID)
