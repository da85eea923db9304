"""Tests that send malformed, oversized and slow requests as raw bytes to a real server."""

import asyncio
import socket
from contextlib import ExitStack
from dataclasses import replace
from typing import Annotated

import pytest
import uvloop
from fastapi import APIRouter, Depends, FastAPI, Header
from pydantic import Field

from dockyard.http.app import create_app
from dockyard.http.idempotency_header import idempotency_key
from dockyard.http.json_bodies import JsonLimits, RequestBody, StrictJsonRoute
from dockyard.http.limits import MAX_BODY_BYTES, MAX_HEADER_BYTES
from dockyard.http.problem_details import PROBLEM_MEDIA_TYPE, Problem
from dockyard.http.server import ACCEPTS_PER_ITERATION
from dockyard.resilience.admission import AdmissionController
from dockyard.resilience.admission_http import install_early_refusal
from tests.framework.http.raw_http_cases import (
    CASE_GROUPS,
    CHUNKED,
    JSON,
    PIER_JSON,
    RawHttpCases,
    chunked,
    get,
    post,
)
from tests.framework.http.raw_http_client import connect, receive, send, statuses
from tests.support.fakes.manual_clock import ManualClock
from tests.support.socket_servers import HTTP_OPTIONS, serve_http
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, work_for

MEGABYTE = b"a" * 1_000_000


class SampleRequestBody(RequestBody):
    name: Annotated[str, Field(max_length=20)]
    metres: int


@pytest.fixture
def app() -> FastAPI:
    routes = APIRouter(prefix="/v1", route_class=StrictJsonRoute)

    @routes.post("/piers", status_code=201)
    async def build(pier: SampleRequestBody) -> int:
        return pier.metres

    @routes.post("/harbours", status_code=201, max_body_size=2 * MAX_BODY_BYTES)
    async def build_large(pier: SampleRequestBody) -> int:
        return pier.metres

    @routes.get("/piers/{name}")
    async def show(name: str) -> str:
        return name

    @routes.get("/headers")
    async def echo(
        key: Annotated[str, Depends(idempotency_key)], prefer: Annotated[str, Header()] = ""
    ) -> list[str]:
        return [key, prefer]

    app = create_app("example", "Piers.", routes)
    app.state.json_limits = JsonLimits(max_keys=32)
    return app


def parse_problem(received: bytes) -> Problem:
    head, _, body = received.partition(b"\r\n\r\n")
    assert b"content-type: " + PROBLEM_MEDIA_TYPE.encode() in head
    return Problem.model_validate_json(body)


@pytest.mark.parametrize("cases", CASE_GROUPS.values(), ids=CASE_GROUPS)
async def test_an_unusual_request_gets_its_status_and_the_server_keeps_serving(
    app: FastAPI, cases: RawHttpCases
) -> None:
    actual = {}
    async with serve_http(app) as client:
        for description, (request, expected) in cases.items():
            async with connect(client) as connection:
                await send(connection, [request])
                actual[description] = statuses(await receive(connection, len(expected)))
        assert (await client.get("/healthz")).status_code == 200
    assert actual == {description: expected for description, (_, expected) in cases.items()}


@pytest.mark.parametrize(
    ("start", "status"),
    [
        (get()[:-2] + b"Pier: ", 400),
        (get(b"/v1/piers", JSON, b"Content-Length: 200000000", method=b"POST"), 413),
        (get(b"/nowhere", b"Content-Length: 200000000", method=b"POST"), 413),
        (chunked(b"%x\r\n" % 200_000_000), 413),
        (get(b"/nowhere", CHUNKED, method=b"POST") + b"%x\r\n" % 200_000_000, 404),
    ],
    ids=["header", "body", "unused body", "chunked body", "unused chunked body"],
)
async def test_a_huge_request_is_rejected_without_being_read(
    app: FastAPI, start: bytes, status: int
) -> None:
    async with serve_http(app) as client:
        async with connect(client) as connection:
            assert not await send(connection, [start, *[MEGABYTE] * 200])
            assert statuses(await receive(connection)) == [status]
        assert (await client.get("/healthz")).status_code == 200


async def test_an_early_rejection_keeps_the_connection_unless_the_body_is_large(
    app: FastAPI,
) -> None:
    controller = AdmissionController(
        "piers", max_concurrency=1, max_latency_seconds=3600, clock=ManualClock()
    )
    app.state.admission_controller = controller
    install_early_refusal(app, ["POST /v1/piers"])
    huge = get(b"/v1/piers", JSON, b"Content-Length: 200000000", method=b"POST")
    async with controller.slot(), serve_http(app) as client, connect(client) as connection:
        await send(connection, [post(PIER_JSON)])
        assert statuses(await receive(connection, 1)) == [429]
        assert not await send(connection, [huge, *[MEGABYTE] * 200])
        assert statuses(await receive(connection)) == [429]


async def test_oversized_headers_return_431_with_httptools(app: FastAPI) -> None:
    async with serve_http(app, replace(HTTP_OPTIONS, parser="httptools")) as client:
        response = await client.get("/healthz", headers={"X-Padding": "a" * MAX_HEADER_BYTES})
    assert (response.status_code, response.json()["code"]) == (431, "headers-too-large")


@pytest.mark.parametrize(
    ("path", "limit"), [(b"/v1/piers", MAX_BODY_BYTES), (b"/v1/harbours", 2 * MAX_BODY_BYTES)]
)
async def test_a_route_can_raise_the_body_limit(
    app: FastAPI, caplog: pytest.LogCaptureFixture, path: bytes, limit: int
) -> None:
    async with serve_http(app) as client, connect(client) as connection:
        largest = await client.post(
            path.decode(),
            content=PIER_JSON.ljust(limit),
            headers={"Content-Type": "application/json"},
        )
        await send(
            connection, [get(path, JSON, b"Content-Length: %d" % (limit + 1), method=b"POST")]
        )
        problem = parse_problem(await receive(connection))
    assert largest.status_code == 201
    assert (problem.status, problem.code) == (413, "body-too-large")
    assert str(limit) in problem.detail
    assert not [record for record in caplog.records if record.exc_info]


async def test_an_unfinished_body_times_out_and_the_connection_is_closed(app: FastAPI) -> None:
    options = replace(HTTP_OPTIONS, body_timeout_seconds=0.05)
    async with serve_http(app, options) as client, connect(client) as connection:
        await send(connection, [post(PIER_JSON)[:-9]])
        problem = parse_problem(await receive(connection))
    assert (problem.status, problem.code) == (408, "request-timeout")


@pytest.mark.real_timeouts
async def test_a_large_upload_may_take_longer_than_the_body_timeout(app: FastAPI) -> None:
    pieces = [b" " * (2 * MAX_BODY_BYTES - len(PIER_JSON)), PIER_JSON]
    head = get(b"/v1/harbours", JSON, b"Content-Length: %d" % sum(map(len, pieces)), method=b"POST")
    options = replace(HTTP_OPTIONS, body_timeout_seconds=2)
    async with serve_http(app, options) as client, connect(client) as connection:
        await send(connection, [head + pieces[0]])
        await work_for(options.body_timeout_seconds + 0.5)
        await send(connection, pieces[1:])
        assert statuses(await receive(connection, 1)) == [201]


async def test_a_client_that_expects_100_continue_gets_it(app: FastAPI) -> None:
    async with serve_http(app) as client, connect(client) as connection:
        await send(connection, [post(PIER_JSON, b"Expect: 100-continue").removesuffix(PIER_JSON)])
        assert statuses(await receive(connection, 1)) == [100]
        await send(connection, [PIER_JSON])
        assert statuses(await receive(connection, 1)) == [201]


async def test_repeated_headers_are_combined_and_two_idempotency_keys_are_rejected(
    app: FastAPI,
) -> None:
    lines = [("Idempotency-Key", "1"), ("Prefer", "respond-async"), ("Prefer", "wait=5")]
    async with serve_http(app) as client:
        same = await client.get("/v1/headers", headers=[*lines, ("Idempotency-Key", "1")])
        different = await client.get("/v1/headers", headers=[*lines, ("Idempotency-Key", "2")])
    assert same.json() == ["1", "respond-async, wait=5"]
    assert (different.status_code, different.json()["code"]) == (400, "idempotency-key-invalid")


def test_waiting_connections_are_accepted_together_on_uvloop(app: FastAPI) -> None:
    arrived: list[None] = []
    arrived_one_iteration_later: asyncio.Queue[int] = asyncio.Queue()

    @app.get("/arrivals")
    async def arrive() -> None:
        arrived.append(None)
        asyncio.get_running_loop().call_soon(
            lambda: arrived_one_iteration_later.put_nowait(len(arrived))
        )

    async def connect_at_once() -> int:
        async with serve_http(app) as client:
            with ExitStack() as stack:
                for _ in range(ACCEPTS_PER_ITERATION):
                    connection = socket.create_connection(
                        (client.base_url.host, client.base_url.port)
                    )
                    stack.enter_context(connection).sendall(get(b"/arrivals"))
                return await asyncio.wait_for(
                    arrived_one_iteration_later.get(), WAIT_TIMEOUT_SECONDS
                )

    assert uvloop.run(connect_at_once()) > 2
