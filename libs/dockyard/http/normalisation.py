"""ASGI middleware for conventions that apply to every route: HEAD, repeated headers and trailing slashes."""

from starlette.types import ASGIApp, Message, Receive, Scope, Send

from dockyard.http.matched_route import route_path
from dockyard.http.problem_details import problem_response

PROBE_PATHS = frozenset({"/healthz", "/readyz", "/metrics"})
# FastAPI's `Header()` reads only the first line of a repeated header. Two different idempotency keys, once combined,
# are not a valid key.
_COMBINED_HEADERS = (b"prefer", b"idempotency-key")


def starts_event_stream(message: Message) -> bool:
    """Return whether an ASGI message starts a response of server-sent events."""
    return message["type"] == "http.response.start" and any(
        name == b"content-type" and value.startswith(b"text/event-stream") for name, value in message.get("headers", ())
    )


class RequestNormalisationMiddleware:
    """ASGI middleware that serves HEAD like GET, combines repeated headers and returns 404 for a trailing slash."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve a HEAD request as GET, combine repeated headers, and return 404 for a path that ends in a slash."""
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return
        _combine_repeated_headers(scope)
        path = route_path(scope)
        if path.endswith("/") and path != "/":
            # A `{name:path}` parameter would match it as an empty name.
            response = problem_response(404, "no-such-path", "the path must not end in a slash", scope)
            await response(scope, receive, send)
        elif scope["method"] == "HEAD":
            await self._serve_as_get(scope, receive, send)
        else:
            await self._app(scope, receive, send)

    async def _serve_as_get(self, scope: Scope, receive: Receive, send: Send) -> None:
        # The server still sees HEAD in its own scope, so it leaves out the body (RFC 9110 §9.3.2).
        get = {**scope, "method": "GET"}
        is_complete = False

        async def send_without_events(message: Message) -> None:
            nonlocal is_complete
            if not is_complete:
                await send(message)
            if starts_event_stream(message):
                # After a complete response the server reports a disconnect, which stops the route.
                is_complete = True
                await send({"type": "http.response.body"})

        try:
            await self._app(get, receive, send_without_events)
        finally:
            scope.update(get, method="HEAD")


def _combine_repeated_headers(scope: Scope) -> None:
    """Merge repeated `Prefer` and `Idempotency-Key` request headers into one line each (RFC 9110 §5.3)."""
    for combined in _COMBINED_HEADERS:
        values = [value for name, value in scope["headers"] if name == combined]
        if len(values) > 1:
            others = [(name, value) for name, value in scope["headers"] if name != combined]
            scope["headers"] = [*others, (combined, b", ".join(dict.fromkeys(values)))]
