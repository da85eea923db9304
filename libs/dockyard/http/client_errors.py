"""The errors of the HTTP client. Each is one of Dockyard's error kinds, and also the error that httpx would raise."""

from functools import cache

import httpx

from dockyard.errors import DockyardError, InDoubtError, UnavailableError

NOT_SENT_ERRORS = (httpx.ConnectError, httpx.ConnectTimeout, httpx.PoolTimeout, httpx.ProxyError)


class HttpNotDeliveredError(UnavailableError, httpx.TransportError):
    """An error raised when an HTTP request failed without a response and the server did not process it.

    If a function with `http_client_only=True` rewords this error or a 429, it must raise this class. Any other counts
    as a bug or leaves its call in doubt. The call is always in doubt after a request that may have been processed.
    """


class HttpInDoubtError(InDoubtError, httpx.TransportError):
    """An error raised when an HTTP request got no complete response and the server may have processed it."""


def to_http_error(error: DockyardError, *, is_in_doubt: bool) -> DockyardError:
    """Convert the last failure of a call to an error that `except httpx.TimeoutException` and the like can catch."""
    httpx_class: type = httpx.TransportError
    if isinstance(error.__cause__, httpx.TransportError) and not isinstance(error.__cause__, DockyardError):
        if not (is_in_doubt and isinstance(error.__cause__, NOT_SENT_ERRORS)):
            httpx_class = type(error.__cause__)
    elif isinstance(error.__cause__, TimeoutError):
        httpx_class = httpx.ReadTimeout if is_in_doubt else httpx.ConnectTimeout
    elif error.code == "peer-unreachable" and not is_in_doubt:
        httpx_class = httpx.ConnectError
    error_class = _get_error_class(is_in_doubt, httpx_class)
    return error_class(
        error.message, code=error.code, details=error.details, retry_after_seconds=error.retry_after_seconds
    )


@cache
def _get_error_class(is_in_doubt: bool, httpx_class: type) -> type[DockyardError]:
    kind = HttpInDoubtError if is_in_doubt else HttpNotDeliveredError
    return type(kind.__name__, (kind, httpx_class), {})
