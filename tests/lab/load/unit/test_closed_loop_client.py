"""Tests that the load test client polls pending orders, times out, and checks if naive checkouts are enabled."""

import asyncio
from contextlib import suppress

import msgspec
import pytest

from dockyard.errors import InDoubtError, InvalidRequestError
from lab.load import closed_loop
from lab.load.closed_loop import (
    FinishedOrderResult,
    LoadResults,
    OrderTimeoutError,
    check_coordination_allowed,
    place_over_http,
    run_closed_loop,
)
from lab.load.http_client import HttpConnection
from lab.load.order_generator import UNKNOWN_SKU, GeneratedOrder, generate_orders
from shop.coordination_modes import CoordinationMode
from tests.lab.load.unit.stub_orders import HOST, StubHttpResponse, stub_order_service
from tests.support.fakes.manual_clock import ManualClock
from tests.support.waiting import WAIT_TIMEOUT_SECONDS


def generate_order(coordination: str) -> GeneratedOrder:
    return next(generate_orders("run", ["token"], coordination))


async def place_order(port: int, order: GeneratedOrder, clock: ManualClock) -> str:
    connection = HttpConnection(HOST, port)
    try:
        return (await place_over_http(connection, order, clock)).status
    finally:
        connection.close()


async def test_pending_naive_order_times_out_after_15_seconds() -> None:
    clock, requests = ManualClock(), []

    def respond_pending(request: bytes) -> StubHttpResponse:
        requests.append(request)
        clock.advance(14.9)
        return 202, {"order_id": "ord_1", "status": "pending"}

    async with stub_order_service(respond_pending) as port:
        with pytest.raises(OrderTimeoutError, match="ord_1 is still pending after 15 s"):
            await place_order(port, generate_order(CoordinationMode.NAIVE), clock)
    assert len(requests) == 1
    assert b"Prefer: wait=15\r\n" in requests[0]


@pytest.mark.parametrize(
    "coordination",
    [
        coordination
        for coordination in CoordinationMode
        if coordination is not CoordinationMode.NAIVE
    ],
)
async def test_orders_of_other_modes_are_polled_until_finished(
    coordination: CoordinationMode,
) -> None:
    clock, statuses = ManualClock(), iter(["pending"] * 9 + ["confirmed"])

    def respond_slowly(_: bytes) -> StubHttpResponse:
        clock.advance(20)
        return 200, {"order_id": "ord_1", "status": next(statuses)}

    async with stub_order_service(respond_slowly) as port:
        assert await place_order(port, generate_order(coordination), clock) == "confirmed"


@pytest.mark.parametrize(("outage_seconds", "survives"), [(90, True), (200, False)])
async def test_retries_are_limited_by_time_and_not_by_count(
    outage_seconds: int, survives: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(closed_loop, "RETRY_DELAY_SECONDS", 0)
    clock = ManualClock()
    recovers_at = clock.monotonic() + outage_seconds

    def respond(_: bytes) -> StubHttpResponse:
        clock.advance(0.25)
        if clock.monotonic() < recovers_at:
            return 503, {"code": "unavailable"}
        return 201, {"order_id": "ord_1", "status": "confirmed"}

    async with stub_order_service(respond) as port:
        placing = place_order(port, generate_order(CoordinationMode.ORCHESTRATED), clock)
        if survives:
            assert await placing == "confirmed"
        else:
            with pytest.raises(InDoubtError, match="within 120 s"):
                await placing


async def test_abandoned_request_closes_its_connection() -> None:
    """Otherwise, the next order on that connection would receive the late response."""
    closed = asyncio.Event()

    async def never_respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readline()
        timeout.reschedule(0)
        with suppress(ConnectionError):
            await reader.read()
        writer.close()
        closed.set()

    async with await asyncio.start_server(never_respond, HOST, 0) as server:
        connection = HttpConnection(*server.sockets[0].getsockname())
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(None) as timeout:
                await connection.send(b"GET / HTTP/1.1\r\n\r\n", WAIT_TIMEOUT_SECONDS)
        await asyncio.wait_for(closed.wait(), WAIT_TIMEOUT_SECONDS)


async def test_order_that_exceeds_the_timeout_counts_as_timed_out() -> None:
    async def never_finish(_: GeneratedOrder) -> FinishedOrderResult:
        return await asyncio.Future[FinishedOrderResult]()

    results = LoadResults()
    await run_closed_loop(
        [never_finish], [generate_order("tcc")] * 2, ManualClock(), results, timeout_seconds=0
    )
    assert (results.count, results.timed_out) == (2, 2)


async def test_naive_not_allowed_error_names_the_setting() -> None:
    async with stub_order_service(lambda _: (422, {"code": "coordination-not-allowed"})) as port:
        with pytest.raises(
            InvalidRequestError, match=r"dockyard up --set order\.coordination_modes=.*naive"
        ):
            await check_coordination_allowed(
                HOST, port, CoordinationMode.NAIVE, "token", ManualClock()
            )


async def test_naive_probe_orders_an_unknown_product() -> None:
    requests: list[bytes] = []

    def respond_rejected(request: bytes) -> StubHttpResponse:
        requests.append(request)
        return 201, {"order_id": "ord_1", "status": "rejected"}

    async with stub_order_service(respond_rejected) as port:
        await check_coordination_allowed(HOST, port, CoordinationMode.NAIVE, "token", ManualClock())
    (request,) = requests
    body = msgspec.json.decode(request.partition(b"\r\n\r\n")[2])
    assert body["coordination"] == "naive"
    assert [line["sku"] for line in body["lines"]] == [UNKNOWN_SKU], (
        "the probe must not reach a participant"
    )


async def test_only_naive_mode_is_probed() -> None:
    requests: list[bytes] = []

    def respond_not_allowed(request: bytes) -> StubHttpResponse:
        requests.append(request)
        return 422, {"code": "coordination-not-allowed"}

    async with stub_order_service(respond_not_allowed) as port:
        for coordination in set(CoordinationMode) - {CoordinationMode.NAIVE}:
            await check_coordination_allowed(HOST, port, coordination, "token", ManualClock())
    assert requests == []
