"""Tests that the spans of HTTP calls follow OpenTelemetry's conventions, without a service."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import httpx
import pytest
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from dockyard.request.sent_requests import track_requests
from dockyard.resilience import ResilientTransport
from dockyard.telemetry import child_span, names
from dockyard.telemetry.tracing import UNTRACED, use_context
from tests.support.tracing import in_trace
from tests.support.virtual_time import run_in_virtual_time

SAMPLED = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
URL = "https://ada:secret@visas.example.com/secret?key=secret"


def create_client(handler: Any, **options: Any) -> httpx.AsyncClient:
    return httpx.AsyncClient(
        transport=ResilientTransport("visas", httpx.MockTransport(handler), **options)
    )


def list_attribute(spans: InMemorySpanExporter, name: str) -> list[object]:
    return [(span.attributes or {}).get(name) for span in spans.get_finished_spans()]


def list_errors(spans: InMemorySpanExporter) -> list[object]:
    """Return the `error.type` of each failed span, and None for each other span."""
    pairs = zip(spans.get_finished_spans(), list_attribute(spans, names.ERROR_TYPE), strict=True)
    return [None if span.status.is_ok else error_type for span, error_type in pairs]


@pytest.mark.parametrize(
    ("status", "error"), [(200, None), (304, None), (404, "404"), (500, "500")]
)
async def test_a_call_without_a_parent_starts_a_trace(
    status: int, error: str | None, spans: InMemorySpanExporter
) -> None:
    response = await create_client(lambda _: httpx.Response(status)).post(URL)

    (span,) = spans.get_finished_spans()
    assert list_errors(spans) == [error]
    assert f"{span.context.span_id:016x}" in response.request.headers["traceparent"]
    assert "secret" not in span.to_json()


async def test_a_retry_that_succeeds_fails_only_the_earlier_attempts(
    spans: InMemorySpanExporter,
) -> None:
    statuses = [503, 500, 200]

    with in_trace(SAMPLED), child_span("caller"):
        await create_client(lambda _: httpx.Response(statuses.pop(0))).get(URL)

    assert list_errors(spans) == ["503", "500", None, None]
    assert list_attribute(spans, names.HTTP_RESEND_COUNT) == [None, 1, 2, None]


async def test_a_call_that_the_breaker_refuses_is_a_failed_span(
    spans: InMemorySpanExporter,
) -> None:
    def time_out(request: httpx.Request) -> httpx.Response:
        raise httpx.ReadTimeout(URL)

    client = create_client(time_out)
    for _ in range(30):
        with pytest.raises(httpx.TransportError):
            await client.post(URL)

    errors = list_errors(spans)
    assert (len(errors), errors[0], errors[-1]) == (30, "ReadTimeout", "breaker-open")


def test_a_deadline_is_an_error_and_a_cancellation_is_not(
    spans: InMemorySpanExporter,
) -> None:
    async def hang(request: httpx.Request) -> None:
        await asyncio.Event().wait()

    with pytest.raises(httpx.TimeoutException):
        run_in_virtual_time(create_client(hang, deadline_seconds=600).post(URL))
    with pytest.raises(TimeoutError):
        run_in_virtual_time(asyncio.wait_for(create_client(hang).post(URL), 1))

    assert list_errors(spans) == ["deadline-exceeded", None]


async def test_a_broken_body_is_a_failed_span(spans: InMemorySpanExporter) -> None:
    async def stall() -> AsyncIterator[bytes]:
        yield b"half"
        raise httpx.ReadTimeout("")

    with pytest.raises(httpx.ReadTimeout):
        await create_client(lambda _: httpx.Response(200, content=stall())).post(URL)

    assert list_errors(spans) == ["ReadTimeout"]


async def test_an_outside_call_leaves_the_status_to_its_step(spans: InMemorySpanExporter) -> None:
    with track_requests():
        await create_client(lambda _: httpx.Response(503)).post(URL)

    assert (list_errors(spans), list_attribute(spans, names.ERROR_TYPE)) == ([None], ["503"])


async def test_polling_sends_no_placeholder_and_has_no_span(spans: InMemorySpanExporter) -> None:
    client = create_client(lambda _: httpx.Response(200))

    with use_context(UNTRACED):
        first, second = [(await client.get(URL)).request.headers["traceparent"] for _ in range(2)]

    assert first.split("-")[1] != second.split("-")[1]
    assert first.endswith("-00")
    assert spans.get_finished_spans() == ()


async def test_a_header_that_the_caller_forwards_keeps_its_trace(
    spans: InMemorySpanExporter,
) -> None:
    headers = {"traceparent": f"00-{'a' * 32}-{'b' * 16}-01"}
    response = await create_client(lambda _: httpx.Response(200)).get(URL, headers=headers)

    assert "a" * 32 in response.request.headers["traceparent"]


async def test_a_request_that_is_sent_again_starts_a_new_trace(spans: InMemorySpanExporter) -> None:
    client = create_client(lambda _: httpx.Response(200))
    request = client.build_request("GET", URL)

    for _ in range(3):
        await client.send(request)

    assert [span.parent for span in spans.get_finished_spans()] == [None] * 3
