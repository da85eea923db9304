"""The errors that count as failures of a dependency, for retries and for the circuit breaker."""

from email.utils import parsedate_to_datetime

import httpx

from libs.kernel.errors import InDoubt, Overloaded, Unavailable
from libs.runtime.clock import SystemClock

# Statuses by which a server says that it did not process the request. Every other 5xx leaves the outcome in doubt.
NOT_PROCESSED = {408: Unavailable, 425: Unavailable, 429: Overloaded, 503: Unavailable}


def as_failure(error: BaseException | None) -> Unavailable | InDoubt | None:
    """Return the transient failure that an error stands for, or None if a retry would not help.

    Failures are `Unavailable`, `InDoubt`, httpx's transport errors, and the error that `raise_for_status()` raises for
    408, 425, 429 and 5xx.
    """
    match error:
        case Unavailable() | InDoubt():
            return error
        case httpx.HTTPStatusError():
            return response_failure(error.response)
        case httpx.UnsupportedProtocol() | httpx.LocalProtocolError():
            return None  # The caller built an invalid request.
        case httpx.TransportError():
            return InDoubt(f"the HTTP request failed: {type(error).__name__}")
        case _:
            return None


def response_failure(response: httpx.Response) -> Unavailable | InDoubt | None:
    """Return the transient failure that a response's status reports, or None."""
    kind = NOT_PROCESSED.get(response.status_code, InDoubt if response.is_server_error else None)
    if kind is None:
        return None
    return kind(f"the server responded with {response.status_code}", retry_after_seconds=retry_after_seconds(response))


def retry_after_seconds(response: httpx.Response) -> float | None:
    """Return the delay in a response's `Retry-After` (RFC 9110 §10.2.3), or None if it is missing, invalid or past."""
    value = response.headers.get("Retry-After", "")
    if value.isdecimal():
        return float(value)
    try:
        seconds = (parsedate_to_datetime(value) - SystemClock().now()).total_seconds()
    except (ValueError, OverflowError, TypeError):  # TypeError: the date has no time zone.
        return None
    return seconds if seconds > 0 else None
