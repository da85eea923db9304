"""A stub of the order service for the tests of the load generator."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

import msgspec

HOST = "127.0.0.1"
StubHttpResponse = tuple[int, dict[str, str]]


@asynccontextmanager
async def stub_order_service(handler: Callable[[bytes], StubHttpResponse]) -> AsyncIterator[int]:
    """Run a stub order service that passes each raw HTTP request to `handler`, and yield its port."""
    closed_events: list[asyncio.Event] = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        closed_events.append(asyncio.Event())
        closed = closed_events[-1]
        try:
            while True:
                headers = await reader.readuntil(b"\r\n\r\n")
                length = int(headers.lower().split(b"content-length: ")[1].split(b"\r\n")[0])
                status, payload = handler(headers + await reader.readexactly(length))
                body = msgspec.json.encode(payload)
                writer.write(
                    b"HTTP/1.1 %d -\r\nContent-Length: %d\r\n\r\n%b" % (status, len(body), body)
                )
        except asyncio.IncompleteReadError, ConnectionError:
            writer.close()
            closed.set()

    server = await asyncio.start_server(serve, HOST, 0)
    async with server:
        yield server.sockets[0].getsockname()[1]
        for closed in closed_events:
            await closed.wait()
