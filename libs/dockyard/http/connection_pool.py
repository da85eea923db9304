"""A pool of outgoing HTTP connections: a stack of httpx's own transports. See ADR 9.

One `httpx.AsyncHTTPTransport` inspects all of its connections for every request, which costs several milliseconds
under load. So each concurrent request gets a transport of its own, and returns it to the stack afterwards.
"""

import asyncio
import math
import ssl
import sys
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass
from functools import partial

import httpx

# A transport keeps one connection for each server that it has called, such as an API and its token endpoint.
MAX_SERVERS = 8
# httpx passes on an `SSLError` that occurs after the handshake.
BROKEN_CONNECTION_ERRORS = (
    httpx.ReadError,
    httpx.ReadTimeout,
    httpx.WriteError,
    httpx.WriteTimeout,
    httpx.RemoteProtocolError,
    ssl.SSLError,
)


@dataclass(eq=False, slots=True)
class _Connection:
    """A transport that serves one request at a time. It is stale once its generation is not the pool's."""

    transport: httpx.AsyncHTTPTransport
    generation: int
    expires_at: float = math.inf


class HttpClientConnectionPool(httpx.AsyncBaseTransport):
    """A pool of outgoing keep-alive HTTP connections that are all replaced as soon as one breaks or times out.

    After a failover, or when a firewall has dropped idle connections, the others are stale too. Finding that out one
    by one would use up the retries and open the circuit breaker. Requests in flight finish on their old connections.

    Args:
        limits: The limits on connections, as in httpx.
        verify: The TLS settings, which all connections share.
        proxy: The proxy, or None.
    """

    def __init__(
        self,
        limits: httpx.Limits,
        verify: ssl.SSLContext,
        proxy: httpx.Proxy | httpx.URL | str | None = None,
    ) -> None:
        self._limits = limits
        transport_limits = httpx.Limits(
            max_connections=MAX_SERVERS, keepalive_expiry=limits.keepalive_expiry
        )
        self._create_transport = partial(
            httpx.AsyncHTTPTransport, verify=verify, proxy=proxy, limits=transport_limits
        )

        self._slots = asyncio.Semaphore(limits.max_connections or sys.maxsize)
        self._generation = 0
        self._busy: set[_Connection] = set()
        # The oldest is on the left. Creating the first one now makes httpx report an invalid proxy at once.
        self._idle = deque([self._create_connection()])

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        """Send a request on the connection that was used last, or on a new one if none is idle."""
        connection = await self._acquire(request)
        try:
            response = await connection.transport.handle_async_request(request)
        except BaseException as error:
            await self._release(connection, error)
            raise

        if response.is_closed or not isinstance(response.stream, httpx.AsyncByteStream):
            await self._release(connection, None)  # A mock has returned a complete response.
        else:
            response.stream = _ResponseBody(response.stream, partial(self._release, connection))
        return response

    async def aclose(self) -> None:
        """Close all HTTP connections of the pool, including those in use."""
        self._generation += 1
        await self._close_unwanted_connections()

        for connection in list(self._busy):
            await connection.transport.aclose()

    def _create_connection(self) -> _Connection:
        return _Connection(self._create_transport(), self._generation)

    async def _acquire(self, request: httpx.Request) -> _Connection:
        try:
            async with asyncio.timeout(request.extensions.get("timeout", {}).get("pool")):
                await self._slots.acquire()
        except TimeoutError as error:
            raise httpx.PoolTimeout("no connection became free", request=request) from error

        try:
            await self._close_unwanted_connections()
            connection = self._idle.pop() if self._idle else self._create_connection()
        except BaseException:
            self._slots.release()
            raise

        self._busy.add(connection)
        return connection

    async def _release(self, connection: _Connection, error: BaseException | None) -> None:
        self._busy.remove(connection)
        self._slots.release()

        is_current = connection.generation == self._generation
        if is_current and isinstance(error, BROKEN_CONNECTION_ERRORS):
            self._generation += 1

        if is_current and error is None:
            if self._limits.keepalive_expiry is not None:
                now = asyncio.get_running_loop().time()
                connection.expires_at = now + self._limits.keepalive_expiry
            self._idle.append(connection)
        else:
            await connection.transport.aclose()

        await self._close_unwanted_connections()

    async def _close_unwanted_connections(self) -> None:
        """Close the idle connections that are stale, have expired, or exceed the limit."""
        now = asyncio.get_running_loop().time()
        max_idle = self._limits.max_keepalive_connections

        while self._idle:
            oldest = self._idle[0]
            is_usable = oldest.generation == self._generation and now < oldest.expires_at
            has_room = max_idle is None or len(self._idle) <= max_idle
            if is_usable and has_room:
                return
            await self._idle.popleft().transport.aclose()


class _ResponseBody(httpx.AsyncByteStream):
    """A response body that returns its connection to the pool when it is closed, or when reading it fails."""

    def __init__(
        self,
        stream: httpx.AsyncByteStream,
        release: Callable[[BaseException | None], Awaitable[None]],
    ) -> None:
        self._stream = stream
        self._release = release
        self._is_closed = False

    async def __aiter__(self) -> AsyncIterator[bytes]:
        try:
            async for chunk in self._stream:
                yield chunk
        except BaseException as error:
            await self._close(error)
            raise

    async def aclose(self) -> None:
        await self._close(None)

    async def _close(self, error: BaseException | None) -> None:
        if self._is_closed:
            return
        self._is_closed = True

        try:
            await self._stream.aclose()
        except BaseException as closing_error:
            # A cancellation can leave the transport half closed.
            error = error or closing_error
            raise
        finally:
            await self._release(error)
