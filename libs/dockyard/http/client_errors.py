"""The errors of the HTTP client. Each is one of Dockyard's error kinds, and also the error that httpx would raise."""

import ssl
from collections.abc import Sequence
from functools import cache

import httpx

from dockyard.errors import DockyardError, InDoubtError
from dockyard.request.sent_requests import NotDeliveredError

NOT_SENT_ERRORS = (httpx.ConnectError, httpx.ConnectTimeout, httpx.PoolTimeout, httpx.ProxyError)
# The errors that end a transfer. httpx passes on an `SSLError` that occurs after the handshake.
TRANSFER_ERRORS = (httpx.TransportError, TimeoutError, ssl.SSLError)
POOL_TIMEOUT = "pool-timeout"
MAX_CAUSES = 8


class HttpNotDeliveredError(NotDeliveredError, httpx.TransportError):
    """An error raised when an HTTP request failed without a response and the server did not process it.

    If a function with `service_clients_only=True` rewords this error or a 429, it must raise this class. Any other
    counts as a bug or leaves its call in doubt. The call is always in doubt after a request that may have been
    processed.
    """


class HttpInDoubtError(InDoubtError, httpx.TransportError):
    """An error raised when an HTTP request got no complete response and the server may have processed it."""


def describe_transfer_error(error: BaseException) -> str:
    """Describe why a request has failed. httpx's own text may be empty, or quote the response."""
    if isinstance(error, httpx.TimeoutException | TimeoutError):
        return "timed out"
    if isinstance(error, httpx.ProxyError):
        return f"the proxy responded with {error}"
    if isinstance(error, httpx.RemoteProtocolError):
        return "the connection closed before the end of the response, or its HTTP is invalid"

    # httpx, httpcore and anyio each wrap the error of the socket or of TLS.
    cause: BaseException | None = error
    for _ in range(MAX_CAUSES):
        if isinstance(cause, OSError) and cause.errno:
            return f"{type(cause).__name__}: {cause}"
        cause = cause and (cause.__cause__ or cause.__context__)
    return type(error).__name__


def to_http_error(
    error: DockyardError,
    attempt_errors: Sequence[BaseException],
    *,
    is_in_doubt: bool,
    is_read_only: bool,
) -> DockyardError:
    """Return the error of a call that got no response. A refused retry does not hide the failure before it.

    Args:
        error: The error that ended the call: that of an attempt, the breaker, the bulkhead or the deadline.
        attempt_errors: The errors and cancellations of the attempts, in order.
        is_in_doubt: Whether the server may have processed an attempt.
        is_read_only: Whether the call cannot have changed anything.
    """
    if error.code == "deadline-exceeded":
        unsent_class = httpx.ConnectTimeout if attempt_errors else httpx.PoolTimeout
        timeout_class = httpx.ReadTimeout if is_in_doubt else unsent_class
        return _convert(error, timeout_class, is_in_doubt=is_in_doubt)

    failures = [item for item in attempt_errors if isinstance(item, DockyardError)] or [error]
    classes = [_get_httpx_class(failure, is_in_doubt=is_in_doubt) for failure in failures]
    if is_in_doubt and not is_read_only:
        # A caller that catches `ConnectError` would conclude that it can safely repeat the change.
        classes = [item for item in classes if not issubclass(item, NOT_SENT_ERRORS)]

    httpx_class = classes[-1] if classes else httpx.TransportError
    return _convert(failures[-1], httpx_class, is_in_doubt=is_in_doubt)


def _get_httpx_class(error: DockyardError, *, is_in_doubt: bool) -> type[httpx.RequestError]:
    """Return the class that httpx would raise for the failure of one attempt."""
    if error.code == POOL_TIMEOUT:
        return httpx.PoolTimeout

    cause = error.__cause__
    if isinstance(cause, httpx.RequestError) and not isinstance(cause, DockyardError):
        return type(cause)
    if isinstance(cause, TimeoutError):
        return httpx.ReadTimeout if is_in_doubt else httpx.ConnectTimeout
    return httpx.TransportError


def _convert(error: DockyardError, httpx_class: type, *, is_in_doubt: bool) -> DockyardError:
    """Convert a failure to an error that `except httpx.TimeoutException` and the like can catch."""
    error_class = _get_error_class(is_in_doubt, httpx_class)
    return error_class(
        error.message,
        code=error.code,
        details=error.details,
        retry_after_seconds=error.retry_after_seconds,
    )


@cache
def _get_error_class(is_in_doubt: bool, httpx_class: type) -> type[DockyardError]:
    kind = HttpInDoubtError if is_in_doubt else HttpNotDeliveredError
    if issubclass(kind, httpx_class):
        return kind

    def reduce(error: DockyardError) -> tuple[object, ...]:
        """Tell `pickle` how to restore the error, because it cannot import this class."""
        return _restore_error, (is_in_doubt, httpx_class, error.message), vars(error)

    return type(httpx_class.__name__, (kind, httpx_class), {"__reduce__": reduce})


def _restore_error(is_in_doubt: bool, httpx_class: type, message: str) -> DockyardError:
    return _get_error_class(is_in_doubt, httpx_class)(message)
