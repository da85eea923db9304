"""An HTTP API in virtual time, and the ways in which it behaves. The server, the clients and the sockets are real."""

import asyncio
import math
import socket
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

import httpx
from aiohttp import web

from tests.support.virtual_time import run_with_virtual_network
from tests.support.waiting import work_for

URL = "http://192.0.2.1"
LATENCY_SECONDS = 0.02
HANG_SECONDS = 3600

OpenClient = Callable[[], httpx.AsyncClient]


def now() -> float:
    return asyncio.get_running_loop().time()


@dataclass
class Healthy:
    """An API that returns the body of each request. Its subclasses misbehave until the time `recovers_at`."""

    recovers_at: float = math.inf

    def __post_init__(self) -> None:
        self.paths: list[str] = []
        self.failed_connections = 0

    @property
    def attempts(self) -> int:
        """The requests that have arrived, and those that could not connect."""
        return len(self.paths) + self.failed_connections

    async def accept(self) -> None:
        """Accept a connection."""

    async def respond(self, request: web.BaseRequest) -> web.StreamResponse:
        return await _echo(request)

    def serve[T](
        self, open_client: OpenClient, traffic: Callable[[httpx.AsyncClient], Awaitable[T]]
    ) -> T:
        """Run `traffic` with a new client of this API, and return its result."""

        async def run() -> T:
            self._server = web.Server(self._handle, handler_cancellation=True, access_log=None)
            try:
                async with open_client() as client:
                    return await traffic(client)
            finally:
                await self._server.shutdown(timeout=1)

        return run_with_virtual_network(run(), self._connect)

    async def _connect(self) -> socket.socket:
        if now() < self.recovers_at:
            await self.accept()

        client_end, server_end = socket.socketpair()
        try:
            await asyncio.get_running_loop().connect_accepted_socket(self._server, server_end)
        except asyncio.CancelledError:
            client_end.close()
            raise
        return client_end

    async def _handle(self, request: web.BaseRequest) -> web.StreamResponse:
        self.paths.append(request.path)
        respond = self.respond if now() < self.recovers_at else _echo

        await work_for(LATENCY_SECONDS)
        return await respond(request)


class Slow(Healthy):
    """An API that responds just within httpx's default timeout of five seconds."""

    seconds = 4.5

    async def respond(self, request: web.BaseRequest) -> web.StreamResponse:
        await work_for(self.seconds)
        return await _echo(request)


class VerySlow(Slow):
    seconds = 100


class Hanging(Slow):
    seconds = HANG_SECONDS


class Flaky(Healthy):
    """An API that fails every fourth request."""

    responses = 0

    async def respond(self, request: web.BaseRequest) -> web.StreamResponse:
        self.responses += 1
        return web.Response(status=503 if self.responses % 4 == 0 else 200)


class BrokenForOneInput(Healthy):
    bad_paths: tuple[str, ...] = ("/2",)

    async def respond(self, request: web.BaseRequest) -> web.StreamResponse:
        return web.Response(status=500 if request.path in self.bad_paths else 200)


class BrokenForThreeInputs(BrokenForOneInput):
    bad_paths = ("/2", "/3", "/4")


class Throttling(Healthy):
    """An API that serves five requests, and then no more for two seconds."""

    served = 0
    throttles_until = 0.0

    async def respond(self, request: web.BaseRequest) -> web.StreamResponse:
        if now() < self.throttles_until:
            return web.Response(status=429, headers={"Retry-After": "2.0"})

        self.served += 1
        if self.served % 5 == 0:
            self.throttles_until = now() + 2
        return web.Response()


class Unavailable(Healthy):
    async def respond(self, request: web.BaseRequest) -> web.StreamResponse:
        return web.Response(status=503)


class Refusing(Healthy):
    async def accept(self) -> None:
        self.failed_connections += 1
        await work_for(LATENCY_SECONDS)
        raise ConnectionRefusedError


class Unreachable(Healthy):
    """An API behind a firewall that drops packets."""

    async def accept(self) -> None:
        self.failed_connections += 1
        await work_for(HANG_SECONDS)


class Disconnecting(Healthy):
    async def respond(self, request: web.BaseRequest) -> web.StreamResponse:
        assert request.transport is not None
        request.transport.close()
        return web.Response()


class Streaming(Healthy):
    """An API that sends its headers at once, and then 30 lines with a pause after each."""

    pause_seconds = 4

    async def respond(self, request: web.BaseRequest) -> web.StreamResponse:
        response = web.StreamResponse()
        await response.prepare(request)
        for _ in range(30):
            await response.write(b"line\n")
            await work_for(self.pause_seconds)
        return response


class StallingAfterHeaders(Streaming):
    pause_seconds = HANG_SECONDS


async def _echo(request: web.BaseRequest) -> web.StreamResponse:
    return web.Response(body=await request.read())
