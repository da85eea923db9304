"""ASGI middleware that enforces header size limits and a body timeout, and detects client disconnects."""

import asyncio
import math

from starlette.exceptions import HTTPException
from starlette.responses import Response
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from dockyard.http.problem_details import BODY_TOO_LARGE, problem_response
from dockyard.runtime.request_context import REQUEST_CONTEXT_EXTENSION, ClientDisconnectFlag, RequestContext
from dockyard.telemetry import metrics

# The request target and all headers together. A browser sends at most 8 KiB of cookies.
MAX_HEADER_BYTES = 32 * 1024
# The default of FastAPI's `max_body_size`, which a route can override.
MAX_BODY_BYTES = 64 * 1024

_CLOSE = (b"connection", b"close")
_PLAIN_TEXT = (b"content-type", b"text/plain; charset=utf-8")


class RequestLimitsMiddleware:
    """ASGI middleware that rejects oversized, ambiguous and slow requests, and detects client disconnects.

    A disconnect does not cancel the route. It sets `current_request().client.is_disconnected`, so that queued work for
    the request is dropped before it starts.

    Args:
        app: The application to protect.
        body_timeout_seconds: The time from the application's first read of a body to its last byte. A slower client
            gets 408. Also the time that a client has to accept each part of a streamed response.
    """

    def __init__(self, app: ASGIApp, body_timeout_seconds: float) -> None:
        self._app = app
        self._body_timeout_seconds = body_timeout_seconds

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Reject a request with oversized or ambiguous headers, or serve it with a body timeout."""
        if scope["type"] != "http":
            await self._app(scope, receive, send)
        elif rejection := _check_headers(scope):
            metrics.HTTP_REQUESTS.labels("_OTHER", "unmatched", rejection.status_code).inc()
            await rejection(scope, receive, send)
        else:
            await _BodyTimeoutAndDisconnectWatcher(scope, receive, send, self._body_timeout_seconds).run(self._app)


def _check_headers(scope: Scope) -> Response | None:
    # h11 limits only the headers that it has to buffer. Those that arrive in one read can be larger.
    header_bytes = sum(len(name) + len(value) + len(b": \r\n") for name, value in scope["headers"])
    if header_bytes + len(scope["path"]) + len(scope["query_string"]) > MAX_HEADER_BYTES:
        detail = f"the request target and headers are larger than {MAX_HEADER_BYTES} bytes"
        return _rejection(scope, 431, "headers-too-large", detail)
    if {b"content-length", b"transfer-encoding"} <= {name for name, _ in scope["headers"]}:
        # A proxy and this server could disagree on where the body ends (request smuggling, RFC 9112 §6.3).
        return _rejection(scope, 400, "malformed-request", "send Content-Length or Transfer-Encoding, not both")
    return None


def _rejection(scope: Scope, status: int, code: str, detail: str) -> Response:
    """Build an HTTP error response that closes the connection, so that the rest of the request is never read."""
    return problem_response(status, code, detail, scope, headers={"Connection": "close"})


class _BodyTimeoutAndDisconnectWatcher:
    """The state of one HTTP request, which enforces the body timeout and watches for a client disconnect."""

    def __init__(self, scope: Scope, receive: Receive, send: Send, body_timeout_seconds: float) -> None:
        self._scope = scope
        self._receive = receive
        self._send = send
        self._body_timeout_seconds = body_timeout_seconds
        headers = dict(scope["headers"])
        body_bytes = math.inf if b"transfer-encoding" in headers else int(headers.get(b"content-length", 0))
        self._has_body = body_bytes > 0
        self._may_have_large_body = body_bytes > MAX_BODY_BYTES
        self._body_deadline: float | None = None
        self._more_body = True
        self._response_complete = False
        self._is_streaming = False
        # Sent instead of the application's response.
        self._rejection: Response | None = None
        self._client = ClientDisconnectFlag()
        self._tasks = asyncio.TaskGroup()
        self._watcher: asyncio.Task[None] | None = None
        self._disconnected = asyncio.Event()

    async def run(self, app: ASGIApp) -> None:
        self._scope.setdefault("extensions", {})[REQUEST_CONTEXT_EXTENSION] = RequestContext(client=self._client)
        async with self._tasks:
            if not self._has_body:
                self._watcher = self._tasks.create_task(self._watch_for_disconnect())
            await app(self._scope, self._app_receive, self._app_send)
            if self._watcher is not None:
                self._watcher.cancel()

    async def _watch_for_disconnect(self) -> None:
        while (await self._receive())["type"] != "http.disconnect":
            pass
        # The server also reports a disconnect after a complete response, when background tasks may still run.
        self._client.is_disconnected = not self._response_complete
        self._disconnected.set()

    async def _app_receive(self) -> Message:
        if not self._more_body:
            await self._disconnected.wait()
            return {"type": "http.disconnect"}
        message = await self._receive_body() if self._has_body else {"type": "http.request", "body": b""}
        self._more_body = bool(message.get("more_body"))
        if not self._more_body and self._watcher is None:
            self._watcher = self._tasks.create_task(self._watch_for_disconnect())
        return message

    async def _receive_body(self) -> Message:
        if self._body_deadline is None:
            self._body_deadline = asyncio.get_running_loop().time() + self._body_timeout_seconds
        try:
            async with asyncio.timeout_at(self._body_deadline):
                return await self._receive()
        except TimeoutError:
            detail = f"the request body did not arrive within {self._body_timeout_seconds:g} seconds"
            self._rejection = _rejection(self._scope, 408, "request-timeout", detail)
            raise HTTPException(408, detail) from None

    async def _app_send(self, message: Message) -> None:
        if message["type"] == "http.response.start":
            await self._start_response(message)
        elif self._rejection is None:
            self._response_complete = not message.get("more_body", False)
            self._is_streaming |= not self._response_complete
            await (self._send_part(message) if self._is_streaming else self._send(message))

    async def _send_part(self, message: Message) -> None:
        """Send a part of a streamed response. A client that has stopped reading counts as disconnected."""
        if self._disconnected.is_set():
            return
        try:
            async with asyncio.timeout(self._body_timeout_seconds):
                await self._send(message)
        except TimeoutError:
            self._client.is_disconnected = True
            self._disconnected.set()

    async def _start_response(self, message: Message) -> None:
        headers = message.get("headers", ())
        if message["status"] == 413 and _PLAIN_TEXT in headers:
            # FastAPI's body limit responds in plain text, without calling the exception handlers.
            limit = getattr(self._scope.get("route"), "max_body_size", None) or MAX_BODY_BYTES
            self._rejection = _rejection(self._scope, 413, BODY_TOO_LARGE, f"the body is larger than {limit} bytes")
        if self._rejection is not None:
            await self._rejection(self._scope, self._receive, self._send)
        elif self._may_have_large_body and self._more_body:
            # The server would read and discard the rest of the body, which may never end.
            await self._send({**message, "headers": [*headers, _CLOSE]})
        else:
            await self._send(message)
