"""A stub that temporarily replaces the payment provider in a drill, fails on purpose and counts requests."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

from aiohttp import web

from lab.runner import LocalRunner

PROVIDER_SERVICE = "psp"


class StubPaymentProvider:
    """A fake payment provider that responds with `behaviour` and records its request count and peak concurrency."""

    def __init__(self, behaviour: Callable[[], Awaitable[web.Response]]) -> None:
        self._behaviour = behaviour
        self._in_flight = 0
        self.request_count = 0
        self.peak_concurrency = 0

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        self.request_count += 1
        self._in_flight += 1
        self.peak_concurrency = max(self.peak_concurrency, self._in_flight)
        try:
            return await self._behaviour()
        finally:
            self._in_flight -= 1


async def respond_unavailable() -> web.Response:
    return web.json_response({"status": 503, "detail": "simulated provider outage"}, status=503)


async def never_respond() -> web.Response:
    """Simulate a hung payment provider by blocking the request until the client disconnects."""
    response: asyncio.Future[web.Response] = asyncio.get_running_loop().create_future()
    return await response


@asynccontextmanager
async def replace_provider(
    env: LocalRunner, behaviour: Callable[[], Awaitable[web.Response]]
) -> AsyncIterator[StubPaymentProvider]:
    """Replace the payment provider with a stub inside the `async with` block, then restart the real one."""
    await asyncio.to_thread(env.platform.stop, PROVIDER_SERVICE)
    provider = StubPaymentProvider(behaviour)
    runner = web.ServerRunner(web.Server(provider.handle, handler_cancellation=True), shutdown_timeout=1.0)
    try:
        await runner.setup()
        await web.TCPSite(runner, *env.addresses[PROVIDER_SERVICE]).start()
        yield provider
    finally:
        await runner.cleanup()
        await asyncio.to_thread(env.platform.restart, PROVIDER_SERVICE)
