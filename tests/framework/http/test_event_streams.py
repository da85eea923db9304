"""Tests of how the HTTP server treats a route with server-sent events."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace
from typing import Annotated

import pytest
from fastapi import APIRouter, Depends, FastAPI
from fastapi.sse import EventSourceResponse
from prometheus_client import REGISTRY

from dockyard.clock import SystemClock
from dockyard.http.app import create_app
from tests.support.socket_servers import HTTP_OPTIONS, serve_http
from tests.support.waiting import WAIT_TIMEOUT_SECONDS


def create_endless_app(path: str, released: asyncio.Event) -> FastAPI:
    """Create an application whose stream never ends. It sets `released` when a request frees its resources."""
    routes = APIRouter()

    async def hold() -> AsyncIterator[None]:
        try:
            yield
        finally:
            released.set()

    @routes.get(path, response_class=EventSourceResponse)
    async def stream(_: Annotated[None, Depends(hold)]) -> AsyncIterator[str]:
        while True:
            yield "a" * 100_000

    return create_app("harbour", "Streams.", routes)


async def test_head_returns_the_headers_and_stops_the_stream(
    caplog: pytest.LogCaptureFixture,
) -> None:
    released = asyncio.Event()
    async with (
        serve_http(create_endless_app("/head", released)) as client,
        asyncio.timeout(WAIT_TIMEOUT_SECONDS),
    ):
        assert (await client.head("/head")).headers["Content-Type"].startswith("text/event-stream")
        await released.wait()
        assert (await client.get("/healthz")).status_code == 200
    assert [record.message for record in caplog.records if record.levelname == "ERROR"] == []


async def test_a_client_that_never_reads_is_dropped_and_its_wait_is_not_latency(
    caplog: pytest.LogCaptureFixture,
) -> None:
    released, clock = asyncio.Event(), SystemClock()
    options = replace(HTTP_OPTIONS, body_timeout_seconds=0.2)
    async with serve_http(create_endless_app("/unread", released), options) as client:
        started_at = clock.monotonic()
        async with client.stream("GET", "/unread"), asyncio.timeout(WAIT_TIMEOUT_SECONDS):
            seconds_until_headers = clock.monotonic() - started_at
            await released.wait()

    assert [record.message for record in caplog.records if record.exc_info] == []
    labels = {"method": "GET", "route": "/unread"}
    recorded = REGISTRY.get_sample_value("dockyard_http_request_duration_seconds_sum", labels)
    assert recorded and recorded <= seconds_until_headers
