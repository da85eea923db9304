"""A pool of outgoing HTTP connections, on the `httpx-aiohttp` transport. See ADR 35."""

import asyncio
import ssl
from collections import Counter
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack
from functools import partial

import aiohttp
import httpx
from httpx_aiohttp import AiohttpTransport

from dockyard.errors import InDoubtError, UnavailableError

IDLE_TIMEOUT_SECONDS = 30.0
# The errors of aiohttp that occur before any part of the request is sent.
NOT_SENT_ERRORS = (aiohttp.ClientConnectorError, aiohttp.ClientHttpProxyError, aiohttp.ConnectionTimeoutError)


class HttpClientConnectionPool:
    """A pool of outgoing keep-alive HTTP connections that are all replaced as soon as one breaks or times out.

    After a failover, or when a firewall has dropped idle connections, the others are stale too. Finding that out one
    by one would use up the retries and open the circuit breaker. Requests in flight finish on their old connections.

    Args:
        peer: The server's name in errors.
        connections_max: The limit on open connections, not counting replaced ones that are still in use.
        proxy: The URL of the proxy, or None.
        verify: The TLS settings.
    """

    def __init__(self, peer: str, connections_max: int, proxy: str | None, verify: ssl.SSLContext) -> None:
        self._peer = peer
        limits = httpx.Limits(max_connections=connections_max, keepalive_expiry=IDLE_TIMEOUT_SECONDS)
        self._open = partial(AiohttpTransport, verify, limits=limits, proxy=httpx.Proxy(proxy) if proxy else None)
        self._current = self._open()
        self._in_flight: Counter[AiohttpTransport] = Counter()

    async def send(
        self, request: httpx.Request, bytes_max: int, is_streamed: Callable[[httpx.Response], bool]
    ) -> httpx.Response:
        """Send an HTTP request on a pooled connection and receive its response, all within the read timeout.

        Args:
            request: The request to send. Its read timeout limits the whole exchange.
            bytes_max: The limit for the response body.
            is_streamed: Given the status and headers, returns whether the body is left for the caller to read.

        Raises:
            UnavailableError: If the request was not sent.
            InDoubtError: If the request may have been sent and there is no complete response.
        """
        transport = self._current
        self._in_flight[transport] += 1
        async with AsyncExitStack() as cleanup:
            cleanup.push_async_callback(self._release, transport)
            try:
                async with asyncio.timeout(request.extensions.get("timeout", {}).get("read")):
                    response = await transport.handle_async_request(request)
                    body = response.stream
                    assert isinstance(body, httpx.AsyncByteStream)
                    cleanup.push_async_callback(body.aclose)
                    if is_streamed(response):
                        response.stream = _StreamedResponseBody(body, cleanup.pop_all())
                    else:
                        response.stream = httpx.ByteStream(await _read(body, bytes_max))
                    return response
            except httpx.UnsupportedProtocol:
                raise
            except (httpx.TransportError, aiohttp.ClientError, OSError, UnicodeError) as error:
                # httpx-aiohttp also raises `ConnectError` for a disconnect after sending, so check the cause.
                if isinstance(error.__cause__, NOT_SENT_ERRORS):
                    raise UnavailableError(f"cannot connect to {self._peer}", code="peer-unreachable") from error
                if transport is self._current:
                    self._current = self._open()
                raise InDoubtError(f"the response from {self._peer} was lost or timed out") from error

    async def aclose(self) -> None:
        """Close all HTTP connections of the pool, including those in use."""
        for transport in {self._current, *self._in_flight}:
            await transport.aclose()

    async def _release(self, transport: AiohttpTransport) -> None:
        self._in_flight[transport] -= 1
        if not self._in_flight[transport]:
            del self._in_flight[transport]
            if transport is not self._current:
                await transport.aclose()


class _StreamedResponseBody(httpx.AsyncByteStream):
    """A streamed HTTP response body that releases its connection when it is closed."""

    def __init__(self, body: httpx.AsyncByteStream, cleanup: AsyncExitStack) -> None:
        self._body = body
        self._cleanup = cleanup

    def __aiter__(self) -> AsyncIterator[bytes]:
        return aiter(self._body)

    async def aclose(self) -> None:
        await self._cleanup.aclose()


async def _read(stream: httpx.AsyncByteStream, bytes_max: int) -> bytes:
    body = bytearray()
    async for chunk in stream:
        body += chunk
        if len(body) > bytes_max:
            raise InDoubtError(f"the response is larger than {bytes_max} bytes")
    return bytes(body)
