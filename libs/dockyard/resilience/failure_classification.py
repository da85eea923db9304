"""The errors that count as failures of a dependency, for retries and for the circuit breaker."""

import re
from datetime import UTC
from email.utils import parsedate_to_datetime

import httpx

from dockyard.clock import SystemClock
from dockyard.errors import (
    DEFAULT_RETRY_AFTER_SECONDS,
    DockyardError,
    InDoubtError,
    OverloadedError,
    PendingError,
    RateLimitedError,
    UnavailableError,
)
from dockyard.http.client_errors import HttpNotDeliveredError as HttpNotDeliveredError  # noqa: PLC0414  (exported)
from dockyard.request.sent_requests import NotDeliveredError as NotDeliveredError  # noqa: PLC0414  (exported)

EARLIER_ATTEMPT_IN_DOUBT = "dockyard.earlier_attempt_in_doubt"
"""The name of a response extension that is True if the server may have processed an earlier attempt of the request."""

# The statuses that report an outage. A proxy may send them after it has forwarded the request, so they are in doubt.
OUTAGE_STATUSES = frozenset({408, 425, 503})
PEER_UNAVAILABLE = "peer-unavailable"
# gRPC's counterpart of 429 is in doubt, because it can also mean that the response was too large.
GRPC_OVERLOADED = "grpc-resource-exhausted"
# The codes with which a dependency reports that it cannot serve any call at present.
OUTAGE_CODES = frozenset({PEER_UNAVAILABLE, "grpc-unavailable", GRPC_OVERLOADED})
INVALID_REQUEST_ERRORS = (httpx.UnsupportedProtocol, httpx.LocalProtocolError)
FILE_ERRORS = (
    FileNotFoundError,
    FileExistsError,
    IsADirectoryError,
    NotADirectoryError,
    PermissionError,
)
# A longer request to wait is shortened to this.
MAX_RETRY_AFTER_SECONDS = 3600.0
# The codes whose retry-after hint is the caller's own guess, unless the error's details have `PASSED_ON`.
GUESSED_HINTS = frozenset({"breaker-open", "request-in-progress"})
PASSED_ON = "retry-after-from"
CALL_FAILED = "call-failed"
# A larger number in a header could overflow a date or an integer. RFC 9111 §1.2.2 has the same bound.
MAX_HEADER_SECONDS = 2.0**31
_NUMBER_PATTERN = re.compile(r"\+?(\d+(\.\d*)?|\.\d+)([eE][+-]?\d+)?")


def as_failure(error: BaseException | None) -> UnavailableError | InDoubtError | None:
    """Convert an error to the transient failure that it represents, or return None if a retry would not help.

    Transient failures are `UnavailableError`, `InDoubtError`, httpx's transport errors, and the error that
    `raise_for_status()` raises for 408, 425, 429 and 5xx. A transport error caused by an invalid request is not.
    """
    match error:
        case PendingError():
            return None  # The dependency has answered.
        case UnavailableError() | InDoubtError():
            return error
        case httpx.HTTPStatusError():
            return response_failure(error.response)
        case httpx.TransportError() if not isinstance(error, INVALID_REQUEST_ERRORS):
            return InDoubtError(f"the HTTP request failed: {type(error).__name__}")
        case _:
            return None


def as_transient(
    error: BaseException, *, uses_sockets: bool = False
) -> UnavailableError | InDoubtError | None:
    """Extend `as_failure` to the errors of a `TaskGroup` if all are transient, and optionally to those of sockets."""
    if isinstance(error, ExceptionGroup):
        converted = [as_transient(inner, uses_sockets=uses_sockets) for inner in error.exceptions]
        failures = [failure for failure in converted if failure]
        if len(failures) < len(converted):
            return None
        return max(failures, key=requested_wait_seconds)

    if uses_sockets and isinstance(error, OSError) and not isinstance(error, FILE_ERRORS):
        return InDoubtError(str(error))
    return as_failure(error)


def is_grpc_failure(error: DockyardError) -> bool:
    """Return whether an error stands for a gRPC status that is not a refusal, such as UNAVAILABLE or INTERNAL."""
    return type(error) is InDoubtError and error.code.startswith("grpc-")


def requested_wait_seconds(error: BaseException) -> float:
    """Return for how long a dependency has asked its caller to stay away, or 0 if the error is no such request.

    That is a 429, a `Retry-After`, or an error whose `retry_after_seconds` is above the default.
    """
    failure = as_transient(error, uses_sockets=True)
    if failure is None or (failure.code in GUESSED_HINTS and PASSED_ON not in failure.details):
        return 0.0

    seconds = failure.retry_after_seconds or DEFAULT_RETRY_AFTER_SECONDS
    is_rate_limited = failure.code == RateLimitedError.default_code
    is_requested = is_rate_limited or seconds > DEFAULT_RETRY_AFTER_SECONDS
    return min(seconds, MAX_RETRY_AFTER_SECONDS) if is_requested else 0.0


def throttled_error(seconds: float) -> InDoubtError:
    """Return the error for an outside call that must not be repeated for `seconds`."""
    message = "the outside system has asked its caller to wait"
    return InDoubtError(message, code=RateLimitedError.default_code, retry_after_seconds=seconds)


def to_outage(error: Exception, *, uses_sockets: bool = True) -> InDoubtError | None:
    """Convert another library's transient error in a call that may have had an effect. Return None for any other."""
    if seconds := requested_wait_seconds(error):
        return throttled_error(seconds)

    failure = as_transient(error, uses_sockets=uses_sockets)
    if failure is None:
        return None

    # A retry delay shows the caller that the dependency is down. Without one, only this call may be failing.
    is_down = isinstance(failure, UnavailableError) or failure.code in OUTAGE_CODES
    delay = DEFAULT_RETRY_AFTER_SECONDS if is_down else None
    return InDoubtError(describe_without_text(error), code=CALL_FAILED, retry_after_seconds=delay)


def describe_without_text(error: BaseException) -> str:
    """Describe another library's error without its text, which may quote a request or a secret in a URL."""
    if isinstance(error, httpx.HTTPStatusError):
        return f"the outside system responded with {error.response.status_code}"
    if isinstance(error, DockyardError) and is_grpc_failure(error):
        return f"the gRPC call failed with the code {error.code}"
    return type(error).__name__


def response_failure(response: httpx.Response) -> UnavailableError | InDoubtError | None:
    """Return the retryable error for the status 408, 425, 429 or 5xx, or None. Only 429 had certainly no effect."""
    status = response.status_code
    is_throttled = status == httpx.codes.TOO_MANY_REQUESTS
    if not (is_throttled or status in OUTAGE_STATUSES or response.is_server_error):
        return None

    seconds = retry_after_seconds(response)
    code = PEER_UNAVAILABLE if status in OUTAGE_STATUSES else ""
    if seconds or is_throttled:
        code = RateLimitedError.default_code

    had_no_effect = is_throttled and not response.extensions.get(EARLIER_ATTEMPT_IN_DOUBT)
    error_type = OverloadedError if had_no_effect else InDoubtError
    return error_type(f"the server responded with {status}", code=code, retry_after_seconds=seconds)


def retry_after_seconds(response: httpx.Response) -> float | None:
    """Return the delay in a response's `Retry-After` (RFC 9110 §10.2.3), or None if it is missing, invalid or past."""
    delays = [_parse_delay(value) for value in response.headers.get_list("Retry-After")]
    valid_delays = [seconds for seconds in delays if seconds is not None and seconds >= 0]
    return min(max(valid_delays), MAX_HEADER_SECONDS) if valid_delays else None


def _parse_delay(value: str) -> float | None:
    """Convert a number, which may have a fraction, or an HTTP date to seconds from now. Return None for other text."""
    parts = [part.strip() for part in value.split(",")]  # A proxy may have joined repeated headers.
    if all(_NUMBER_PATTERN.fullmatch(part) for part in parts):
        return max(float(part) for part in parts)

    try:
        date = parsedate_to_datetime(value)
    except ValueError, OverflowError:
        return None

    date = date.replace(tzinfo=date.tzinfo or UTC)  # The asctime form names no time zone.
    return (date - SystemClock().now()).total_seconds()
