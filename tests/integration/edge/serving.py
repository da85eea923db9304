"""Entrances on real sockets."""

import asyncio
import gc
import socket
import warnings
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress

import grpc
import httpx
from starlette.types import ASGIApp

from libs.edge.grpc import create_server
from libs.edge.grpc_client import channel
from libs.edge.http_server import HttpOptions, HttpServer
from libs.edge.serve import Entrances, Loop
from libs.runtime.connections import Connections
from tests.waiting import HANGS_SECONDS

HTTP_OPTIONS = HttpOptions(drain_seconds=5.0, body_timeout_seconds=HANGS_SECONDS)
# What each side of an HTTP/2 connection begins with, here with nothing in it.
SETTINGS = bytes([0, 0, 0, 4, 0, 0, 0, 0, 0])
ORDINARY_CONNECTIONS = Connections()


@asynccontextmanager
async def serve_http(app: ASGIApp, options: HttpOptions = HTTP_OPTIONS) -> AsyncIterator[httpx.AsyncClient]:
    """Serve the application on a free port as a service does, and yield a client for it."""
    listener = socket.create_server(("127.0.0.1", 0))
    server = HttpServer(app, listener, options)
    port = listener.getsockname()[1]
    async with asyncio.TaskGroup() as group:
        await server.start(group)
        await server.wait_until_started()
        try:
            async with httpx.AsyncClient(base_url=f"http://127.0.0.1:{port}", timeout=HANGS_SECONDS) as client:
                yield client
        finally:
            await server.stop()


@asynccontextmanager
async def serve_grpc(
    name: str, add_servicers: Callable[[grpc.aio.Server], None], connections: Connections = ORDINARY_CONNECTIONS
) -> AsyncIterator[tuple[str, grpc.aio.Channel]]:
    """The address of a server on a free port, and a channel to it."""
    server, serving = create_server([name], add_servicers, connections)
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    await serving(True)
    try:
        async with channel(f"127.0.0.1:{port}") as peer:
            yield f"127.0.0.1:{port}", peer
    finally:
        await server.stop(0)


@asynccontextmanager
async def serve_admin(entrances: Entrances) -> AsyncIterator[tuple[httpx.AsyncClient, grpc.aio.Channel]]:
    """A client and a channel for operators."""
    assert entrances.admin_grpc is not None
    server, _ = entrances.admin_grpc
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    try:
        async with serve_http(entrances.admin_app) as client, channel(f"127.0.0.1:{port}") as peer:
            yield client, peer
    finally:
        await server.stop(0)


@asynccontextmanager
async def serve_entrances(
    entrances: Entrances, options: HttpOptions = HTTP_OPTIONS
) -> AsyncIterator[tuple[httpx.AsyncClient, grpc.aio.Channel]]:
    """A client and a channel of a service that runs as its process runs it; what it has begun ends before it does."""
    assert entrances.grpc is not None
    server, _ = entrances.grpc
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    try:
        async with asyncio.TaskGroup() as group:
            loops = [group.create_task(_run(loop)) for loop in entrances.loops]
            try:
                async with (
                    serve_http(entrances.app, options) as client,
                    channel(f"127.0.0.1:{port}") as peer,
                ):
                    yield client, peer
            finally:
                for loop in loops:
                    loop.cancel()
    finally:
        await server.stop(0)
        for drain in entrances.drain:
            await drain()
        _forget_connections()


def _forget_connections() -> None:
    """A loop that is cancelled while it opens a connection leaves that to the garbage collector."""
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", ResourceWarning)
        gc.collect()


async def _run(loop: Loop) -> None:
    await loop()


@contextmanager
def closed_port() -> Iterator[int]:
    """A port that nobody listens on, and nobody else takes meanwhile."""
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        yield taken.getsockname()[1]


@asynccontextmanager
async def standing_still() -> AsyncIterator[tuple[int, list[socket.socket]]]:
    """The port of a gRPC server that greets whoever comes, and says nothing more; and the connections to it."""
    connections: list[socket.socket] = []

    async def greet(listener: socket.socket) -> None:
        with suppress(OSError):
            while True:
                connection, _ = await asyncio.get_running_loop().sock_accept(listener)
                connections.append(connection)
                await asyncio.get_running_loop().sock_sendall(connection, SETTINGS)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setblocking(False)
        async with asyncio.TaskGroup() as group:
            group.create_task(greet(listener))
            yield listener.getsockname()[1], connections
            # Nobody comes any more, and whoever accepts hears that.
            listener.shutdown(socket.SHUT_RDWR)
    for connection in connections:
        connection.close()
