"""One attempt of an HTTP request: the proof that it was not sent, and the check of its deadline before each write."""

from collections.abc import AsyncIterator, Callable
from typing import Any

import httpx

from dockyard.http.client_errors import NOT_SENT_ERRORS

# httpx's request extension `trace` reports these steps, in events such as `http11.send_request_headers.started`.
CONNECTING_STEPS = frozenset(
    {"connect_tcp", "connect_unix_socket", "setup_socks5_connection", "start_tls"}
)
WRITING_STEPS = frozenset({"send_request_headers", "send_request_body"})
# A larger body is written in parts. Each part has its own write timeout and its own check of the deadline.
MAX_PART_BYTES = 64 * 1024


class _DeadlineError(TimeoutError):
    """An error that stops an attempt before a write."""


# Each proves that the request was not sent, unless a write came before it.
STOPPING_ERRORS = (*NOT_SENT_ERRORS, httpx.UnsupportedProtocol, _DeadlineError)


class HttpAttempt:
    """One attempt to send a request through an httpx transport.

    The request counts as sent unless there is proof that it was not. The absence of a `trace` event proves nothing,
    because a mock or another library's transport reports none.

    Args:
        request: The request to send.
        is_expired: Returns whether the call's deadline has passed.
    """

    def __init__(self, request: httpx.Request, is_expired: Callable[[], bool]) -> None:
        self._request = request
        self._is_expired = is_expired
        self._callers_trace = request.extensions.get("trace")

        self._upload: _Upload | None = None
        self._new_connection: Any = None
        self._is_connecting = False
        self._was_stopped = False
        self._has_written = False

    @property
    def is_sent(self) -> bool:
        """Whether the server may have received the request. Read it after `send` has ended."""
        return self._has_written or not (self._is_connecting or self._was_stopped)

    @property
    def is_waiting_for_source(self) -> bool:
        """Whether the attempt has ended because the source of an upload failed or stalled."""
        return self._upload is not None and self._upload.is_waiting_for_source

    async def send(self, transport: httpx.AsyncBaseTransport) -> httpx.Response:
        """Send the request, and return the response with its body unread.

        Raises:
            TimeoutError: If the deadline has passed before the headers or a part of the body.
            httpx.TransportError: The transport's own error.
        """
        request = self._request
        source = request.stream
        extensions = request.extensions

        if isinstance(source, httpx.AsyncByteStream) and not _is_one_part(source):
            self._upload = _Upload(source, self._begin_write)
            request.stream = self._upload
        request.extensions = {**extensions, "trace": self._trace}

        try:
            self._check_deadline()
            response = await transport.handle_async_request(request)
        except STOPPING_ERRORS:
            self._was_stopped = True
            raise
        finally:
            request.extensions = extensions
            if request.stream is self._upload:  # `Request.aread` replaces the stream.
                request.stream = source

        self._has_written = True
        return response

    async def _trace(self, event: str, info: dict[str, Any]) -> None:
        if self._callers_trace:
            await self._callers_trace(event, info)

        step, _, outcome = event.partition(".")[2].partition(".")
        if outcome == "started" and step != "response_closed":
            self._is_connecting = step in CONNECTING_STEPS or self._opens_tunnel(info)
            if step in WRITING_STEPS and not self._is_connecting:
                self._begin_write()

        # If a handshake is cancelled, httpcore leaves its socket open.
        if step == "connect_tcp" and outcome == "complete":
            self._new_connection = info["return_value"]
        elif step in CONNECTING_STEPS and outcome == "failed" and self._new_connection:
            await self._new_connection.aclose()

    def _opens_tunnel(self, info: dict[str, Any]) -> bool:
        """Return whether a step belongs to the request with which httpcore asks a proxy for a tunnel."""
        is_connect = "request" in info and info["request"].method == b"CONNECT"
        return is_connect and self._request.method != "CONNECT"

    def _begin_write(self) -> None:
        self._check_deadline()
        self._has_written = True

    def _check_deadline(self) -> None:
        # When a paused process resumes, tasks run before their timeouts.
        if self._is_expired():
            raise _DeadlineError


def _is_one_part(body: httpx.AsyncByteStream) -> bool:
    return isinstance(body, httpx.ByteStream) and sum(map(len, body)) <= MAX_PART_BYTES


class _Upload(httpx.AsyncByteStream):
    """A request body that calls `before_write` before each part, and before its end."""

    def __init__(self, source: httpx.AsyncByteStream, before_write: Callable[[], None]) -> None:
        self._source = source
        self._before_write = before_write
        self.is_waiting_for_source = False

    async def __aiter__(self) -> AsyncIterator[bytes]:
        self.is_waiting_for_source = True
        async for data in self._source:
            self.is_waiting_for_source = False
            for start in range(0, len(data), MAX_PART_BYTES):
                self._before_write()
                yield data[start : start + MAX_PART_BYTES]
            self.is_waiting_for_source = True

        self.is_waiting_for_source = False
        self._before_write()  # The end of a chunked body is what lets the server act on it.
