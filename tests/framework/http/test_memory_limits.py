"""Tests of the memory budgets of the gRPC and HTTP servers, with clients that stall, flood or never read."""

import asyncio
import select
import socket
from collections.abc import AsyncIterator
from contextlib import AbstractContextManager, asynccontextmanager, suppress
from dataclasses import replace
from typing import Any

import grpc
import pytest
from fastapi import APIRouter, Request, Response
from grpc_health.v1 import health_pb2

from dockyard import Caller
from dockyard.clock import SystemClock
from dockyard.errors import UnauthenticatedError
from dockyard.grpc.server import MAX_BATCH_REQUEST_BYTES, create_server
from dockyard.http.app import create_app
from dockyard.network.sockets import GrpcServerConnectionOptions
from dockyard.participant import servicer
from dockyard.request.memory_budget import MIB
from dockyard.timeouts import FixedTimeouts
from dockyard.v1 import participant_pb2, participant_pb2_grpc
from tests.framework.participant.echo_commands import command
from tests.support.hostile_clients import (
    GrpcAttack,
    Http2Connection,
    grpc_message,
    open_connections,
)
from tests.support.socket_servers import HTTP_OPTIONS, serve_grpc, serve_http
from tests.support.tokens import allow_all
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until

SERVICE = servicer.PARTICIPANT_SERVICE
MEMORY_BYTES = 2 * MIB
UNFINISHED = grpc_message(bytes(200_000))[:-1]
EVE, ADA = [("user", "eve")], [("user", "ada")]


async def authorise(_method: str, context: Any) -> Caller:
    metadata = dict(context.invocation_metadata())
    if "user" not in metadata:
        raise UnauthenticatedError("send a token")
    return Caller(metadata["user"], is_service="service" in metadata)


def add_servicers(server: grpc.aio.Server) -> None:
    async def pad(request: Any, _: Any) -> bytes:
        return bytes(int(request.service))

    async def echo(requests: AsyncIterator[bytes], context: Any) -> None:
        async for request in requests:
            await context.write(request)

    handlers: dict[str, Any] = {
        "Pad": grpc.unary_unary_rpc_method_handler(pad, health_pb2.HealthCheckRequest.FromString),
        "Echo": grpc.stream_stream_rpc_method_handler(echo),
    }
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("test.Memory", handlers)])


@asynccontextmanager
async def in_thread(attack: AbstractContextManager[Any]) -> AsyncIterator[Any]:
    """Start a blocking attack while the event loop serves it."""
    connections = await asyncio.to_thread(attack.__enter__)
    try:
        yield connections
    finally:
        attack.__exit__(None, None, None)


@pytest.fixture
async def served() -> AsyncIterator[tuple[int, grpc.aio.Channel]]:
    # Otherwise the deadline would also end the calls.
    timeouts = FixedTimeouts(first_message_seconds=3600)
    options = GrpcServerConnectionOptions(timeouts=timeouts, memory_bytes=MEMORY_BYTES)
    async with serve_grpc(SERVICE, add_servicers, options, authorise) as (address, channel):
        yield int(address.rpartition(":")[2]), channel


async def pad(channel: grpc.aio.Channel, size: int, metadata: Any) -> Any:
    method: Any = channel.unary_unary("/test.Memory/Pad")
    return await method(padding_request(size), metadata=metadata, timeout=WAIT_TIMEOUT_SECONDS)


def count_open_calls(connections: list[Http2Connection]) -> int:
    for connection in connections:
        if select.select([connection.socket], [], [], 0)[0]:
            connection.advance()
    return sum(len(connection.sent) for connection in connections)


def padding_request(size: int) -> bytes:
    return health_pb2.HealthCheckRequest(service=str(size)).SerializeToString()


@pytest.mark.parametrize("method", ["Pad", "Echo"])
@pytest.mark.parametrize(("metadata", "code"), [((), "UNAUTHENTICATED"), (ADA, "UNAVAILABLE")])
async def test_a_call_without_a_message_is_refused_or_times_out(
    method: str, metadata: Any, code: str
) -> None:
    timeouts = FixedTimeouts(first_message_seconds=0.05 if metadata else 3600)
    options = GrpcServerConnectionOptions(timeouts=timeouts)
    async with serve_grpc(SERVICE, add_servicers, options, authorise) as (_, channel):
        call: Any = channel.stream_stream(f"/test.Memory/{method}")(
            metadata=metadata, timeout=WAIT_TIMEOUT_SECONDS
        )
        assert (await call.code()).name == code


@pytest.mark.parametrize(
    ("attack", "max_open_calls"),
    [
        (GrpcAttack("grpc.health.v1.Health/Check", UNFINISHED, calls=30), 8),
        (GrpcAttack("grpc.health.v1.Health/Check", grpc_message(b""), calls=30), 8),
        (GrpcAttack("test.Memory/Pad", UNFINISHED, EVE, calls=30), 11),
        (GrpcAttack("test.Memory/Pad", grpc_message(padding_request(1)), EVE, calls=30), 11),
        (GrpcAttack("test.Memory/Echo", UNFINISHED, EVE, calls=16), 3),
        (GrpcAttack("test.Memory/Echo", UNFINISHED, [*EVE, ("service", "yes")], calls=16), 16),
    ],
    ids=["anonymous", "anonymous-unread", "user", "user-unread", "user-streams", "service-streams"],
)
async def test_calls_are_limited_over_all_connections_and_leave_room_for_other_users(
    served: tuple[int, grpc.aio.Channel], attack: GrpcAttack, max_open_calls: int
) -> None:
    port, channel = served
    async with in_thread(attack.hold(port)) as connections:

        async def is_limited() -> bool:
            return await asyncio.to_thread(count_open_calls, connections) <= max_open_calls

        await until(is_limited)
        assert await pad(channel, 3, ADA) == bytes(3)

    async def has_room_again() -> bool:
        with suppress(grpc.aio.AioRpcError):
            return bool(await pad(channel, MIB, EVE))
        return False

    await until(has_room_again)


async def test_an_unread_large_response_uses_up_its_callers_share(
    served: tuple[int, grpc.aio.Channel],
) -> None:
    port, channel = served
    async with in_thread(
        GrpcAttack("test.Memory/Pad", grpc_message(padding_request(MIB // 2)), EVE, 1, 1).hold(port)
    ):

        async def is_refused() -> bool:
            try:
                await pad(channel, 1, EVE)
            except grpc.aio.AioRpcError as error:
                return error.code() is grpc.StatusCode.RESOURCE_EXHAUSTED
            return False

        await until(is_refused)
        assert await pad(channel, 1, ADA) == bytes(1)


async def test_a_health_watcher_that_does_not_read_cannot_block_the_shutdown() -> None:
    server, set_serving = create_server([], lambda _: None, allow_all)
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    async with in_thread(
        GrpcAttack("grpc.health.v1.Health/Watch", grpc_message(b""), (), 1, 1).hold(port)
    ):
        await asyncio.wait_for(set_serving(False), WAIT_TIMEOUT_SECONDS)
    await server.stop(0)


async def test_a_command_stream_stops_reading_while_large_commands_run(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(servicer, "MAX_IN_FLIGHT_BYTES", MIB)
    started, finish = [], asyncio.Event()

    async def execute(*arguments: Any) -> bytes:
        started.append(arguments)
        await finish.wait()
        return b""

    large = command("large")
    large.MergeFrom(participant_pb2.Command(request=bytes(200_000)))
    requests = [
        participant_pb2.ExecuteRequest(commands=[large], first_sequence=number)
        for number in range(20)
    ]
    no_trail: Any = None
    participant = servicer.ParticipantServicer(execute, no_trail, SystemClock(), 0.2)
    async with serve_grpc(
        SERVICE, participant.add_to, max_request_bytes=MAX_BATCH_REQUEST_BYTES
    ) as (_, channel):
        call: Any = participant_pb2_grpc.ParticipantServiceStub(channel).Execute(
            iter(requests), timeout=WAIT_TIMEOUT_SECONDS
        )
        assert (await call.read()).pending_sequences
        assert 0 < len(started) <= 3
        finish.set()
        while await call.read() is not grpc.aio.EOF:
            pass
        assert len(started) == len(requests)


class Piers:
    """An HTTP application with an upload, a large response, and a route that waits for `finish`."""

    def __init__(self) -> None:
        self.finish = asyncio.Event()
        self.waiting_count = 0
        routes = APIRouter()

        @routes.post("/upload", max_body_size=8 * MIB)
        async def upload(request: Request) -> int:
            return len(await request.body())

        @routes.get("/large")
        async def download() -> Response:
            return Response(bytes(MIB))

        @routes.get("/wait")
        async def wait() -> None:
            self.waiting_count += 1
            await self.finish.wait()

        options = replace(HTTP_OPTIONS, memory_bytes=MEMORY_BYTES, body_timeout_seconds=3600)
        self.serving = serve_http(create_app("piers", "Piers.", routes), options)


UPLOAD = b"POST /upload HTTP/1.1\r\nHost: example\r\nContent-Length: 200001\r\n"
WAIT = b"GET /wait HTTP/1.1\r\nHost: example\r\nAuthorization: eve\r\n\r\n"


def count_open(connections: list[socket.socket]) -> int:
    """Count the connections that the server has not closed. Sending on a closed one fails at the second attempt."""
    count = 0
    for connection in connections:
        with suppress(ConnectionError):
            connection.send(b"a")
            count += 1
    return count


@pytest.mark.parametrize(
    "start",
    [
        UPLOAD.replace(b"200001", b"900000") + b"\r\n" + bytes(200_000),
        UPLOAD + b"Padding: " + b"a" * 25_000,
        UPLOAD + b"a:b\r\n" * 1000 + b"\r\n",
        b"GET /large HTTP/1.1\r\nHost: example\r\n\r\n",
    ],
    ids=["unfinished-body", "unfinished-headers", "many-headers", "unread-response"],
)
async def test_stalled_http_clients_are_disconnected_and_others_are_served(start: bytes) -> None:
    async with (
        Piers().serving as client,
        in_thread(open_connections(client.base_url.port or 0, [start] * 100)) as held,
    ):

        async def are_some_closed() -> bool:
            # If all requests arrive at once, only 32 are admitted. The others get 429, and their idle connections stay.
            return count_open(held) < 75

        await until(are_some_closed)
        assert (await client.get("/readyz")).is_success


async def test_an_upload_may_be_larger_than_the_budget() -> None:
    async with Piers().serving as client:
        assert (
            await client.post("/upload", content=bytes(3 * MEMORY_BYTES))
        ).json() == 3 * MEMORY_BYTES


@pytest.mark.parametrize("spelling", ["eve", "Bearer{spaces}head.eve.signature{number}"])
async def test_one_token_cannot_take_the_memory_of_other_callers_or_probes(spelling: str) -> None:
    """A JWT stays valid with other spaces or another spelling of its signature."""
    piers, headers = (
        Piers(),
        [spelling.format(spaces=" " * number, number=number) for number in range(1, 62)],
    )
    requests = [WAIT.replace(b"eve", header.encode()) for header in headers[1:]]
    async with (
        piers.serving as client,
        in_thread(open_connections(client.base_url.port or 0, requests)),
    ):

        async def is_refused() -> bool:
            return (
                await client.post("/upload", headers={"Authorization": headers[0]})
            ).status_code == 429

        await until(is_refused)
        assert (await client.post("/upload", headers={"Authorization": "ada"})).is_success
        assert (await client.get("/readyz", headers={"Authorization": "eve"})).is_success
        assert piers.waiting_count <= 32
        piers.finish.set()


async def test_bodies_that_a_route_does_not_read_count_against_their_caller() -> None:
    piers, start = Piers(), WAIT.replace(b"\r\n\r\n", b"\r\nContent-Length: 900000\r\n\r\n")
    async with (
        piers.serving as client,
        in_thread(open_connections(client.base_url.port or 0, [start] * 20)) as held,
    ):

        async def are_all_waiting() -> bool:
            return piers.waiting_count == len(held)

        async def are_some_closed() -> bool:
            return count_open(held) < len(held)

        await until(are_all_waiting)
        for connection in held:
            connection.sendall(bytes(60_000))
        await until(are_some_closed)
        piers.finish.set()
