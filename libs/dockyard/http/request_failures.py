"""The progress of a response, and the log line of a request that fails.

An error must be logged inside the request's span, where it has the trace id. The server is outside that span. Yet it
must see an error that comes after the start of a response, because only the server can close the connection.
"""

import logging
from collections.abc import Mapping

from starlette.middleware.body_limit import RequestBodyLimitMiddleware
from starlette.types import Message, Send

from dockyard.clock import SystemClock
from dockyard.http.normalisation import starts_event_stream
from dockyard.telemetry.logs import get_logger

# The statuses with which a server answers a WebSocket's handshake, by the application's first message.
_HANDSHAKE_STATUSES = {"websocket.accept": 101, "websocket.close": 403}
_STARTS = frozenset({"http.response.start", "websocket.http.response.start"})
_BODIES = frozenset({"http.response.body", "websocket.http.response.body"})
_LOGGED_NOTE = "Dockyard has logged this error with the trace id of its request."

log = get_logger(__name__)
_monotonic = SystemClock().monotonic


class ResponseProgress:
    """A record of how much of its response an HTTP request or a WebSocket has sent.

    Attributes:
        status: The response's status, or 0 before it has started.
        stream_started_at: When server-sent events or a WebSocket started, or else 0.
        is_complete: True once the whole body has been sent.
    """

    def __init__(self, send: Send) -> None:
        self.status = 0
        self.stream_started_at = 0.0
        self.is_complete = False
        self._send = send
        self._send_error: Exception | None = None

    async def send(self, message: Message) -> None:
        """Pass an ASGI message on to the server."""
        kind = message["type"]
        if kind in _STARTS:
            self.status = message["status"]
            self.stream_started_at = _monotonic() if starts_event_stream(message) else 0.0
        elif not self.status and kind in _HANDSHAKE_STATUSES:
            self.status = _HANDSHAKE_STATUSES[kind]
            self.stream_started_at = _monotonic()

        try:
            await self._send(message)
        except Exception as error:
            self._send_error = error
            raise

        if kind in _BODIES and not message.get("more_body"):
            self.is_complete = True

    def is_unwanted(self, error: Exception) -> bool:
        """Return whether an error only says that the response is no longer wanted, and so is no failure."""
        if error is not self._send_error:
            return False

        # In ASGI, `OSError` means that the client has gone. The body limit raises its error after it has sent 413.
        is_from_body_limit = type(error).__module__ == RequestBodyLimitMiddleware.__module__
        return isinstance(error, OSError) or is_from_body_limit


def log_instead_of_server(message: str, error: Exception, fields: Mapping[str, object]) -> None:
    """Log an error that will be raised to uvicorn, and keep uvicorn from logging it again without a trace id."""
    log.error(message, exc_info=error, extra=fields)

    logging.getLogger("uvicorn.error").addFilter(_is_not_logged)  # A filter is added only once.
    if not _has_note(error):
        error.add_note(_LOGGED_NOTE)


def _is_not_logged(record: logging.LogRecord) -> bool:
    return not (record.exc_info and _has_note(record.exc_info[1]))


def _has_note(error: BaseException | None) -> bool:
    if _LOGGED_NOTE in getattr(error, "__notes__", ()):
        return True

    # A `TaskGroup` between the application and the server wraps the error.
    return isinstance(error, BaseExceptionGroup) and all(map(_has_note, error.exceptions))
