"""Context managers that run HTTP and gRPC servers on real sockets for tests."""

import asyncio
import secrets
import socket
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress

import grpc
import httpx
from starlette.types import ASGIApp

from dockyard.grpc.client import create_channel
from dockyard.grpc.methods import Authoriser
from dockyard.grpc.server import MAX_REQUEST_BYTES, create_server
from dockyard.http.server import HttpServer, HttpServerOptions
from dockyard.network.sockets import GrpcServerConnectionOptions
from dockyard.timeouts import FixedTimeouts
from tests.support.tokens import allow_all
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

HTTP_OPTIONS = HttpServerOptions(
    drain_seconds=5.0,
    body_timeout_seconds=WAIT_TIMEOUT_SECONDS,
    allowed_hosts=("127.0.0.1", "example"),
)
# An empty SETTINGS frame. Each side of an HTTP/2 connection starts by sending one.
HTTP2_SETTINGS_FRAME = bytes([0, 0, 0, 4, 0, 0, 0, 0, 0])
DEFAULT_CONNECTION_OPTIONS = GrpcServerConnectionOptions()


def _listen_on_unused_port() -> socket.socket:
    """Listen above Linux's ephemeral ports. The gRPC clients of earlier tests may still reconnect to one of those."""
    for _ in range(100):
        with suppress(OSError):
            return socket.create_server(("127.0.0.1", secrets.choice(range(61_000, 65_536))))
    raise RuntimeError("no port above 61000 is free")


@asynccontextmanager
async def serve_http(
    app: ASGIApp, options: HttpServerOptions = HTTP_OPTIONS
) -> AsyncIterator[httpx.AsyncClient]:
    """Serve an ASGI application on a free port with the production HTTP server, and yield a client for it."""
    listener = _listen_on_unused_port()
    server = HttpServer(app, listener, options)
    port = listener.getsockname()[1]
    async with asyncio.TaskGroup() as group:
        await server.start(group)
        await server.wait_until_started()
        try:
            async with httpx.AsyncClient(
                base_url=f"http://127.0.0.1:{port}", timeout=WAIT_TIMEOUT_SECONDS
            ) as client:
                yield client
        finally:
            await server.stop()


@asynccontextmanager
async def serve_grpc(
    name: str,
    add_servicers: Callable[[grpc.aio.Server], None],
    connection_options: GrpcServerConnectionOptions = DEFAULT_CONNECTION_OPTIONS,
    authorise: Authoriser = allow_all,
    max_request_bytes: int = MAX_REQUEST_BYTES,
) -> AsyncIterator[tuple[str, grpc.aio.Channel]]:
    """Run a gRPC server on a free port, and yield its address and a channel to it."""
    server, set_serving = create_server(
        [name], add_servicers, authorise, connection_options, max_request_bytes
    )
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    await set_serving(True)

    timeouts = FixedTimeouts(
        connect_seconds=WAIT_TIMEOUT_SECONDS, client_ping_seconds=WAIT_TIMEOUT_SECONDS
    )
    try:
        async with create_channel(f"127.0.0.1:{port}", timeouts=timeouts) as peer:
            yield f"127.0.0.1:{port}", peer
    finally:
        await server.stop(0)


@contextmanager
def closed_port() -> Iterator[int]:
    """Yield a port that refuses connections. The port stays bound, so that no other process can take it."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield reserved.getsockname()[1]


@asynccontextmanager
async def unresponsive_grpc_server() -> AsyncIterator[tuple[int, list[socket.socket]]]:
    """Run a server that starts the HTTP/2 handshake and then stays silent; yield its port and connections."""
    connections: list[socket.socket] = []

    async def accept_and_send_settings(listener: socket.socket) -> None:
        with suppress(OSError):
            while True:
                connection, _ = await asyncio.get_running_loop().sock_accept(listener)
                connections.append(connection)
                await asyncio.get_running_loop().sock_sendall(connection, HTTP2_SETTINGS_FRAME)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setblocking(False)
        async with asyncio.TaskGroup() as group:
            group.create_task(accept_and_send_settings(listener))
            yield listener.getsockname()[1], connections
            # Shutting down the listener makes the pending accept fail, which ends the task.
            listener.shutdown(socket.SHUT_RDWR)
    for connection in connections:
        connection.close()
