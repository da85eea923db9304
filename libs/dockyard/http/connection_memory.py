"""A limit on the memory of the HTTP connections that wait for their clients (ADR 24).

uvicorn limits neither its connections nor their buffers together. Its protocol is wrapped here, through asyncio's
`Protocol` interface only.
"""

import asyncio
import socket
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Protocol, cast

from dockyard.clock import SystemClock
from dockyard.request.memory_budget import (
    HEADER_OVERHEAD_BYTES,
    LARGE_REQUEST_BYTES,
    REQUEST_OVERHEAD_BYTES,
    GarbageLimiter,
)

# The key of a request's `MeteredConnection` in `scope["state"]`.
CONNECTION_KEY = "dockyard.connection"
CONNECTION_OVERHEAD_BYTES = 8 * 1024
# How much a client may send, over a connection's life, before it has the previous response (HTTP pipelining).
MAX_PIPELINED_BYTES = 64 * 1024
# The kernel would otherwise keep megabytes for a client that does not read, and charge them to the container.
MAX_UNSENT_KERNEL_BYTES = 16 * 1024
# A Python that was built on an old Linux lacks the constant, although the kernel has the option.
TCP_NOTSENT_LOWAT = getattr(socket, "TCP_NOTSENT_LOWAT", 25)
# One connection counts as at most this share of the budget, so that a large upload or download can finish.
MAX_CONNECTION_SHARE = 1 / 4
# Connections are closed until this share of the budget is free, so that they are not sorted for every read.
EVICTED_SHARE = 1 / 8

_monotonic = SystemClock().monotonic


class WaitingConnection(Protocol):
    """An HTTP or WebSocket connection, as `HttpConnectionLimiter` sees it."""

    waiting_since: float

    def abort(self) -> None:
        """Close the connection and discard its buffers."""


class HttpConnectionLimiter:
    """The budget of the connections that are idle, have an unfinished request, or have an unread response.

    When it is used up, those that have held the most bytes for the longest time are closed. A new client is not
    refused, so slow clients cannot keep others out.

    Args:
        protocol_class: uvicorn's protocol.
        memory_bytes: The size of the budget.
    """

    def __init__(self, protocol_class: Callable[..., asyncio.Protocol], memory_bytes: int) -> None:
        self._protocol_class = protocol_class
        self._memory_bytes = memory_bytes
        self.max_connection_bytes = int(memory_bytes * MAX_CONNECTION_SHARE)
        self.garbage = GarbageLimiter(self.max_connection_bytes)
        self._waiting: dict[WaitingConnection, int] = {}
        self._waiting_bytes = 0
        # A closed connection keeps its memory until the next iteration of the event loop.
        self._closing: dict[WaitingConnection, int] = {}

    def create_protocol(self, *, app_state: dict[str, Any], **arguments: Any) -> asyncio.Protocol:
        """Create the protocol of a new connection. uvicorn calls this in place of its protocol class."""

        def create_uvicorn_protocol(metered: MeteredConnection) -> asyncio.Protocol:
            state = {**app_state, CONNECTION_KEY: metered}
            return self._protocol_class(app_state=state, **arguments)

        return MeteredConnection(self, create_uvicorn_protocol)

    def is_overrun(self) -> bool:
        """Return whether data arrives faster than closed connections free their memory."""
        return sum(self._closing.values()) > self.max_connection_bytes

    def update(self, connection: WaitingConnection, size: int) -> None:
        """Record what a connection holds while it waits, or 0 if it does not wait. This may close any connection."""
        if connection in self._closing:
            return

        self._waiting_bytes -= self._waiting.pop(connection, 0)
        if size:
            self._waiting[connection] = min(size, self.max_connection_bytes)
            self._waiting_bytes += self._waiting[connection]

        if self._waiting_bytes > self._memory_bytes:
            self._evict()

    def remove(self, connection: WaitingConnection) -> None:
        """Forget a connection that has closed."""
        self._closing.pop(connection, None)
        self.update(connection, 0)

    def _evict(self) -> None:
        now = _monotonic()
        candidates = sorted(
            self._waiting, key=lambda item: self._waiting[item] * (now - item.waiting_since)
        )

        while self._waiting_bytes > self._memory_bytes * (1 - EVICTED_SHARE):
            connection = candidates.pop()
            self._closing[connection] = self._waiting.pop(connection)
            self._waiting_bytes -= self._closing[connection]
            connection.abort()


class MeteredConnection(asyncio.Protocol):
    """A wrapper around uvicorn's protocol that estimates the memory of one connection.

    `RequestLimitsMiddleware` reports each request's progress.

    Attributes:
        waiting_since: When the connection was opened, or its latest request started or ended.
        is_write_paused: True while the client is behind with reading.
    """

    _transport: asyncio.Transport

    def __init__(
        self,
        limiter: HttpConnectionLimiter,
        create_protocol: Callable[[MeteredConnection], asyncio.Protocol],
    ) -> None:
        self._limiter = limiter
        self._protocol: asyncio.Protocol | None = create_protocol(self)
        self.waiting_since = _monotonic()
        self.is_write_paused = False

        self._received_bytes = 0
        # uvicorn keeps the previous request, and whatever was read together with it.
        self._previous_bytes = 0
        self._pipelined_bytes = 0
        # Set while the application has a request.
        self._reserve: Callable[[], bool] | None = None
        self._is_request_read = False
        self._is_running = False

    def estimate_request_bytes(self, parsed_bytes: int) -> int:
        """Return the estimated memory of the current request, including `parsed_bytes` for its parsed body."""
        received_bytes = (self._received_bytes or self._previous_bytes) + self._pipelined_bytes
        return min(
            REQUEST_OVERHEAD_BYTES + received_bytes + parsed_bytes,
            self._limiter.max_connection_bytes,
        )

    def start_request(self, reserve: Callable[[], bool]) -> None:
        """Record that the application has been called.

        `reserve` is called for data that arrives while the application is not reading. If it returns False, the
        connection is closed.
        """
        self._reserve = reserve
        self.waiting_since = _monotonic()

    def limit_received_bytes(self, size: int) -> None:
        """Record that the application has passed on all but `size` bytes of the request, for example to a file."""
        self._received_bytes = min(self._received_bytes, size)

    def finish_reading(self) -> None:
        """Record that the whole request has been read, so that any further data belongs to the next one."""
        self._is_request_read = self._reserve is not None

    def set_running(self, is_running: bool) -> None:
        """Record whether the application works on the request. If so, the connection is not closed to free memory."""
        self._is_running = is_running
        self._report()

    def end_request(self) -> None:
        """Record that the whole response has been written."""
        self._previous_bytes = self._received_bytes or self._previous_bytes
        self._received_bytes = 0
        self._reserve = None
        self._is_request_read = False
        self.waiting_since = _monotonic()
        self.set_running(False)

    def abort(self) -> None:
        """Close the connection and discard its buffers."""
        self._transport.abort()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Limit the kernel's send buffer, and start counting the connection."""
        self._transport = cast("asyncio.Transport", transport)
        with suppress(OSError):  # Not every system has this option.
            connection = transport.get_extra_info("socket")
            connection.setsockopt(socket.IPPROTO_TCP, TCP_NOTSENT_LOWAT, MAX_UNSENT_KERNEL_BYTES)

        self._uvicorn.connection_made(transport)
        self._report()

    def data_received(self, data: bytes) -> None:
        """Count the data before it is parsed. Any line can be a header."""
        size = len(data) + HEADER_OVERHEAD_BYTES * data.count(b"\n")
        if self._is_request_read:
            self._pipelined_bytes += size
        else:
            self._received_bytes += size

        is_large = self._received_bytes > LARGE_REQUEST_BYTES
        has_room = self._reserve() if self._reserve and self._is_running else True
        if (
            not has_room
            or self._pipelined_bytes > MAX_PIPELINED_BYTES
            or (is_large and self._limiter.is_overrun())
        ):
            self.abort()
        else:
            self._report()

        if not self._transport.is_closing():
            self._limiter.garbage.add(size if is_large else 0)
            self._uvicorn.data_received(data)

    def eof_received(self) -> bool | None:
        """Pass the end of the client's data on."""
        return self._uvicorn.eof_received()

    def pause_writing(self) -> None:
        """Count the response that the client has not read."""
        self.is_write_paused = True
        self._uvicorn.pause_writing()
        self._report()

    def resume_writing(self) -> None:
        """Stop counting the response."""
        self.is_write_paused = False
        self._uvicorn.resume_writing()
        self._report()

    def connection_lost(self, exc: Exception | None) -> None:
        """Stop counting the connection."""
        self._limiter.remove(self)
        self._uvicorn.connection_lost(exc)
        # The two protocols refer to each other, which would keep the buffers until the next garbage collection.
        self._protocol = None

    def hand_over(self) -> None:
        """Stop counting the connection, because it has become a WebSocket, which has another protocol."""
        self._limiter.remove(self)
        self._protocol = None

    @property
    def _uvicorn(self) -> asyncio.Protocol:
        assert self._protocol is not None, "asyncio calls no protocol method after connection_lost"
        return self._protocol

    def _report(self) -> None:
        if self._protocol is None:
            return

        size = (
            CONNECTION_OVERHEAD_BYTES
            + self._previous_bytes
            + self._received_bytes
            + self._pipelined_bytes
        )
        size += self._transport.get_write_buffer_size()
        if self._reserve:
            size += REQUEST_OVERHEAD_BYTES

        waits_for_client = not self._is_running or self.is_write_paused
        self._limiter.update(self, size if waits_for_client else 0)
