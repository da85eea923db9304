"""An HTTP server that fails as a test tells it to. It runs in the test's process, on a real socket."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing, suppress
from dataclasses import dataclass, field

import httpx

from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until


@dataclass
class Reply:
    """The server's reaction to one request.

    Attributes:
        status: The status of the response, or None to drop the connection.
        headers: The headers of the response.
        forward_to: The URL of a service that gets the request first. Its response is printed, and not passed on.
        after: An event for which the response waits.
        is_last: True to refuse all later connections.
    """

    status: int | None
    headers: dict[str, str] = field(default_factory=dict)
    forward_to: str | None = None
    after: asyncio.Event | None = None
    is_last: bool = False


class ScriptedProvider:
    """A server that follows a script, and prints each request.

    Attributes:
        script: The replies to the next requests. The last reply is repeated.
        keys: The `Idempotency-Key` of each request so far, or None.
    """

    def __init__(self, port: int) -> None:
        self.url = f"http://127.0.0.1:{port}"
        self.script = [Reply(201)]
        self.keys: list[str | None] = []
        self._port = port
        self._server: asyncio.Server | None = None
        self._handlers: list[asyncio.Task[object]] = []

    @asynccontextmanager
    async def listen(self) -> AsyncIterator[None]:
        self._server = await asyncio.start_server(self._serve, "127.0.0.1", self._port)
        yield
        self.stop_listening()
        for handler in self._handlers:
            handler.cancel()
        await asyncio.gather(*self._handlers)

    def stop_listening(self) -> None:
        assert self._server is not None
        self._server.close()

    async def wait_for_requests(self, count: int) -> None:
        async def have_arrived() -> bool:
            return len(self.keys) >= count

        await until(have_arrived)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        handler = asyncio.current_task()
        assert handler is not None
        self._handlers.append(handler)

        with closing(writer), suppress(asyncio.CancelledError, EOFError, ConnectionError):
            writer.write(await self._respond(await read_request(reader)))

    async def _respond(self, request: httpx.Request) -> bytes:
        key = request.headers.get("Idempotency-Key")
        self.keys.append(key)
        reply = self.script.pop(0) if len(self.script) > 1 else self.script[0]
        events = []

        if reply.forward_to:
            request.url = httpx.URL(reply.forward_to + request.url.path)
            async with httpx.AsyncClient(timeout=WAIT_TIMEOUT_SECONDS) as client:
                events.append(f"payment says {(await client.send(request)).text}")
        if reply.after:
            await reply.after.wait()
        if reply.is_last:
            self.stop_listening()

        headers = [f"{name}: {value}" for name, value in reply.headers.items()]
        events += [str(reply.status or "the response is lost"), *headers]
        print(f"      [{request.method} {request.url.path}, key {key}: {', '.join(events)}]")
        if reply.status is None:
            return b""

        lines = [f"HTTP/1.1 {reply.status} ", "Connection: close", *headers]
        return "\r\n".join([*lines, "", ""]).encode()


async def read_request(reader: asyncio.StreamReader) -> httpx.Request:
    head = await reader.readuntil(b"\r\n\r\n")
    request_line, *header_lines = head.decode().splitlines()[:-1]
    method, path, _ = request_line.split()
    headers = dict(line.split(": ", 1) for line in header_lines)
    body = await reader.readexactly(int(headers.get("Content-Length", 0)))
    return httpx.Request(method, path, headers=headers, content=body)
