"""One attempt of an HTTP request: the proof that it was not sent, and the check of its deadline before each write."""

from collections.abc import AsyncIterator, Callable
from typing import Any

import httpx

from dockyard.errors import UnavailableError
from dockyard.http.client_errors import NOT_SENT_ERRORS
from dockyard.resilience.breaker_call import REQUEST_BODY_NOTE

# The events of httpx's request extension `trace`, without their prefix, such as `http11.` or `http2.`.
WRITE_EVENTS = frozenset({"send_request_headers.started", "send_request_body.started"})
CONNECT_FAILURE_EVENTS = frozenset(
    {"connect_tcp.failed", "connect_unix_socket.failed", "start_tls.failed"}
)


class _DeadlineError(TimeoutError):
    """An error that stops an attempt before a write."""


# Each proves that the request was not sent, unless a write came before it.
STOPPING_ERRORS = (*NOT_SENT_ERRORS, httpx.UnsupportedProtocol, UnavailableError, _DeadlineError)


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

        self._has_written = False
        self._has_stopped_before_writing = False
        self._new_connection: Any = None

    @property
    def is_sent(self) -> bool:
        """Whether the server may have received the request. Read it after `send` has ended."""
        return self._has_written or not self._has_stopped_before_writing

    async def send(self, transport: httpx.AsyncBaseTransport) -> httpx.Response:
        """Send the request, and return the response with its body unread.

        Raises:
            TimeoutError: If the deadline has passed before the headers or a part of the body.
            httpx.TransportError: The transport's own error.
        """
        request = self._request
        source = request.stream
        extensions = request.extensions

        upload = None
        if isinstance(source, httpx.AsyncByteStream) and not isinstance(source, httpx.ByteStream):
            upload = _Upload(source, self._begin_write)
            request.stream = upload
        request.extensions = {**extensions, "trace": self._trace}

        try:
            self._check_deadline()
            return await transport.handle_async_request(request)
        except BaseException as error:
            if isinstance(error, STOPPING_ERRORS):
                self._has_stopped_before_writing = True
            if upload and upload.is_waiting_for_source:
                # The source has failed or stalled, which must not count against the breaker.
                error.add_note(REQUEST_BODY_NOTE)
            raise
        finally:
            request.extensions = extensions
            if request.stream is upload:  # `Request.aread` replaces the stream with its content.
                request.stream = source

    async def _trace(self, event: str, info: dict[str, Any]) -> None:
        if self._callers_trace:
            await self._callers_trace(event, info)

        name = event.partition(".")[2]
        if name in CONNECT_FAILURE_EVENTS:  # Includes a cancellation while the client connects.
            self._has_stopped_before_writing = True
        elif name.endswith(".started"):
            self._has_stopped_before_writing = (
                False  # The transport goes on, as with its `retries`.
            )

        if name in WRITE_EVENTS and not self._is_for_proxy(info["request"].method):
            self._begin_write()

        # If the TLS handshake is cancelled, httpcore leaves the socket open.
        if name == "connect_tcp.complete":
            self._new_connection = info["return_value"]
        elif name == "start_tls.failed" and self._new_connection:
            await self._new_connection.aclose()

    def _is_for_proxy(self, method: bytes) -> bool:
        """Return whether a write opens a proxy's tunnel, and so is a part of connecting."""
        return method == b"CONNECT" and self._request.method != "CONNECT"

    def _begin_write(self) -> None:
        self._check_deadline()
        self._has_written = True

    def _check_deadline(self) -> None:
        # When a paused process resumes, tasks run before their timeouts.
        if self._is_expired():
            raise _DeadlineError


class _Upload(httpx.AsyncByteStream):
    """A streamed request body that calls `before_write` before each part, and before its end."""

    def __init__(self, source: httpx.AsyncByteStream, before_write: Callable[[], None]) -> None:
        self._source = source
        self._before_write = before_write
        self.is_waiting_for_source = False

    async def __aiter__(self) -> AsyncIterator[bytes]:
        self.is_waiting_for_source = True
        async for chunk in self._source:
            self.is_waiting_for_source = False
            self._before_write()
            yield chunk
            self.is_waiting_for_source = True

        self.is_waiting_for_source = False
        self._before_write()  # The end of a chunked body is what lets the server act on it.
