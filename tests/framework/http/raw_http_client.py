"""An HTTP client that sends and receives raw bytes."""

import asyncio
import re
import socket
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager, suppress

import httpx

from tests.support.waiting import WAIT_TIMEOUT_SECONDS

STATUS_LINE = re.compile(rb"HTTP/1\.1 (\d{3}) ")


@asynccontextmanager
async def connect(client: httpx.AsyncClient) -> AsyncIterator[socket.socket]:
    """Yield a plain socket connected to the test server.

    Unlike an asyncio stream, it can still read a response after a write has failed.
    """
    with socket.socket() as connection:
        connection.setblocking(False)
        async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
            await asyncio.get_running_loop().sock_connect(
                connection, (client.base_url.host, client.base_url.port)
            )
            yield connection


async def send(connection: socket.socket, pieces: Iterable[bytes]) -> bool:
    """Send chunks of bytes on a socket, and return False if the server closed the connection before the last one."""
    try:
        for piece in pieces:
            await asyncio.get_running_loop().sock_sendall(connection, piece)
    except ConnectionError:
        return False
    return True


async def receive(connection: socket.socket, responses: int | None = None) -> bytes:
    """Return the bytes read until `responses` HTTP status lines have arrived or the server closes the socket."""
    received = b""
    with suppress(ConnectionError):
        while len(STATUS_LINE.findall(received)) != responses:
            if not (data := await asyncio.get_running_loop().sock_recv(connection, 65536)):
                break
            received += data
    return received


def statuses(received: bytes) -> list[int]:
    return [int(status) for status in STATUS_LINE.findall(received)]
