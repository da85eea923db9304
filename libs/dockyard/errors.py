"""Dockyard's exception hierarchy, in which the class of an error tells the caller what it may do next.

    DockyardError
    ├── InvalidRequestError              The request is malformed. Correct it.
    │   └── PayloadTooLargeError         A request, result or event is over its size limit. Make it smaller.
    ├── UnauthenticatedError             The credentials are missing or invalid. Get a new token.
    ├── PermissionDeniedError            The caller may not do this. Do not retry.
    ├── NotFoundError                    The resource does not exist. Do not retry.
    ├── ConflictError                    The current state forbids the request. Read the state again.
    │   └── RequestInProgressError       The same request is still being processed. Retry later.
    ├── GrpcRefusalError                 Another server has refused a gRPC call. Catch it, or it counts as a bug.
    ├── IdempotencyKeyReusedError        The key was used for a different request. Use a new key.
    ├── RejectedError                    A final rejection. Do not retry; compensate earlier steps.
    │   └── TransactionExpiredError      Too old to run, but an earlier attempt may have run. Do not retry.
    ├── UnavailableError                 The request had no effect. Retry.
    │   ├── OverloadedError              Too much work is queued. Retry after `retry_after_seconds`.
    │   │   ├── LoadShedError            The service is at its concurrency limit. Retry after `retry_after_seconds`.
    │   │   └── RateLimitedError         The client is over its rate limit. Retry after `retry_after_seconds`.
    │   ├── LockTimeoutError             Another transaction holds a lock. Retry when it is released.
    │   ├── VersionConflictError         Another transaction has changed what this one had read. Retry.
    │   ├── UnknownContractError         This replica's release does not know the request. Retry after the rollout.
    │   └── HandlerTimeoutError          The handler was too slow, and was rolled back. Retry a few times.
    └── InDoubtError                     The outcome is unknown. Query it, or retry with the same idempotency key.
        └── PendingError                 An outside system decides later. Retry with the same idempotency key.

Raise them in routes, servicers and handlers: the framework converts them to HTTP problem details and gRPC statuses, and
a gRPC client raises the same class again. Give an error its own `code`, as in
`RejectedError("no room is free", code="no-rooms")`, so that programs can tell the cases apart.

Import the classes from `dockyard`. It does not export the seven that only the framework raises. Catch their base class,
and read the `code`: `transaction-expired`, `overloaded`, `rate-limited`, `database-busy`, `version-conflict`,
`unknown-contract` or `handler-timeout`.
"""

import math
from collections.abc import Mapping
from datetime import timedelta
from types import MappingProxyType
from typing import Any, ClassVar

_NO_DETAILS: Mapping[str, str] = MappingProxyType({})


class DockyardError(Exception):
    """Base class of the errors that a service reports to its callers.

    Attributes:
        message: A human-readable description.
        code: A stable kebab-case identifier. Defaults to the class's `default_code`.
        details: Machine-readable key-value pairs.
        retry_after_seconds: How long the caller should wait before a retry, or None if unspecified.
    """

    default_code: ClassVar[str] = "internal"

    def __init__(
        self,
        message: str,
        *,
        code: str = "",
        details: Mapping[str, str] = _NO_DETAILS,
        retry_after_seconds: float | None = None,
    ) -> None:
        super().__init__(message)
        self.message = message
        self.code = code or self.default_code
        self.details: Mapping[str, str] = dict(details)
        self.retry_after_seconds = retry_after_seconds

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.code}: {self.message})"


class InvalidRequestError(DockyardError):
    """An error for a malformed request, which the client must correct before sending it again.

    Attributes:
        fields: Maps the path of each invalid field, such as "guests.0.name", to the requirement that it violates.
            With a field, a REST API responds with 422 and a pointer to each field in `errors`, and otherwise with 400.
            A path may also be the name of a route's parameter. A gRPC API lists the fields in `BadRequest`.
    """

    default_code = "invalid-request"

    def __init__(
        self, message: str, *, fields: Mapping[str, str] = _NO_DETAILS, **kwargs: Any
    ) -> None:
        super().__init__(message, **kwargs)
        self.fields: Mapping[str, str] = dict(fields)


class PayloadTooLargeError(InvalidRequestError):
    """An error for a request, result or event that is over its size limit. The message gives the size and the limit."""

    default_code = "payload-too-large"


class UnauthenticatedError(DockyardError):
    """An error for a request whose credentials are missing or invalid. The client should get a new token."""

    default_code = "unauthenticated"


class PermissionDeniedError(DockyardError):
    """An error for an authenticated caller that may not perform the operation. The caller should not retry."""

    default_code = "permission-denied"


class NotFoundError(DockyardError):
    """An error for a request whose resource does not exist. The caller should not retry."""

    default_code = "not-found"


class ConflictError(DockyardError):
    """An error for a request that the resource's current state forbids. The caller should read the state again."""

    default_code = "conflict"


class RequestInProgressError(ConflictError):
    """An error for a duplicate of a request that is still being processed. The caller should retry later."""

    default_code = "request-in-progress"


class IdempotencyKeyReusedError(DockyardError):
    """An error for an idempotency key already used with a different request. The client must use a new key."""

    default_code = "idempotency-key-reused"


class RejectedError(DockyardError):
    """An error for a final business rejection, such as a fully booked hotel. A retry would be rejected too.

    Attributes:
        is_stored: True if the rejection is stored under the request's idempotency key, which proves that no attempt has
            taken effect. The framework sets it, and an application need not.
    """

    default_code = "rejected"

    def __init__(self, message: str, *, is_stored: bool = False, **kwargs: Any) -> None:
        super().__init__(message, **kwargs)
        self.is_stored = is_stored


class TransactionExpiredError(RejectedError):
    """An error that rejects a command because its distributed transaction is too old to be deduplicated.

    The transaction is older than the receiving service's retention period. That service may have purged the idempotency
    records, so it cannot determine whether the command already ran.
    """

    default_code = "transaction-expired"


class UnavailableError(DockyardError):
    """An error for a temporary failure in which the request had no effect, so it is safe to retry."""

    default_code = "unavailable"


class OverloadedError(UnavailableError):
    """An error for a request that was shed because too much work is queued. It had no effect; retry later."""

    default_code = "overloaded"


class LoadShedError(OverloadedError):
    """An error for a request that the concurrency limit has refused. Its HTTP response is marked for the gateway."""


class RateLimitedError(OverloadedError):
    """An error for a client that exceeded its rate limit. `details` holds the `RateLimit` headers."""

    default_code = "rate-limited"


class LockTimeoutError(UnavailableError):
    """An error for a database lock that was not granted in time. The request had no effect and can be retried."""

    default_code = "database-busy"


class VersionConflictError(UnavailableError):
    """An error for a transaction that would have overwritten another's change.

    Attributes:
        row: Names the table's row or the aggregate.
        read_hash: A hash of the values that were read from a table's row.
        lock_query: A SQLAlchemy statement that locks the table's row.
    """

    default_code = "version-conflict"

    def __init__(
        self,
        message: str,
        *,
        row: str = "",
        read_hash: int | None = None,
        lock_query: Any = None,
        **kwargs: Any,
    ) -> None:
        super().__init__(message, **kwargs)
        self.row = row
        self.read_hash = read_hash
        self.lock_query = lock_query


# The error code of an invocation that has waited too long for its turn.
QUEUE_TIMEOUT = "queue-timeout"
# The codes of an attempt that has only waited for other work, or has lost against it. Such an attempt does not count.
BUSY_CODES = frozenset(
    {QUEUE_TIMEOUT, LockTimeoutError.default_code, VersionConflictError.default_code}
)

# How long work that this release cannot decode or does not know waits for another release, before its failures count.
ROLLOUT_WAIT_SECONDS = 600.0
MAX_TIMEOUT_SECONDS = 3600.0


class UnknownContractError(UnavailableError):
    """An error for an action, handler, event type or value that this replica's release lacks. Another may have it."""

    default_code = "unknown-contract"


class HandlerTimeoutError(UnavailableError):
    """An error for a handler that missed its timeout and was rolled back. Unlike an outage, it counts as a failure."""

    default_code = "handler-timeout"


class InDoubtError(DockyardError):
    """An error after which it is unknown whether the request took effect, as when the response was lost.

    The caller should query the outcome, or retry with the same idempotency key.
    """

    default_code = "in-doubt"


# The longest wait for a signal or a pending action, and the longest sleep.
MAX_WAIT = timedelta(days=3660)


class ManualActionRequiredError(InDoubtError):
    """An error for a call that the outside system keeps refusing, and that an operator must look into.

    Unlike other kinds of `InDoubtError`, it never counts as an outage, so the call is parked after
    `CALL_PARK_AFTER_SECONDS`. A `RejectedError` from a confirm, cancel or compensation is converted to this error.
    """


class NotRepeatableError(ManualActionRequiredError):
    """An error for a call that must not be repeated without an operator, and is therefore parked at once."""

    default_code = "call-parked"


class PendingError(InDoubtError):
    """The answer of an external action whose outside system has accepted the request, and decides later.

    The action's saga waits meanwhile. If the action is still pending after `timeout`, the saga compensates it. See
    `Service.external_action`.

    Args:
        message: What the action waits for, such as "the consulate reviews the application".
        timeout: How long the action may stay pending. It counts from the first such answer, and later ones do not
            extend it. A caller receives the time that remains, which is zero after the timeout.
        reference: The outside system's id of the request. The first answer must have one if the action is polled. It is
            stored until the action has a result, and `poll` and `cancel_pending` get it as `call.reference`.
        **kwargs: `details` reach the saga, such as the address of a page for the user. A poll need not repeat those of
            the first answer. `retry_after_seconds` is the interval at which the participant polls the outside system.

    Raises:
        ValueError: If the timeout is negative or over ten years.
    """

    default_code = "pending"

    def __init__(
        self, message: str, *, timeout: timedelta, reference: str = "", **kwargs: Any
    ) -> None:
        check_timedelta("timeout", timeout)
        if not timedelta(0) <= timeout <= MAX_WAIT:
            raise ValueError(
                f"the timeout of a pending action must be 0 to {MAX_WAIT.days} days, not {timeout}"
            )

        super().__init__(message, **kwargs)
        self.timeout = timeout
        self.reference = reference


class GrpcRefusalError(DockyardError):
    """An error for a gRPC call that a healthy server has refused, with a status such as FAILED_PRECONDITION.

    Its `code` names the status, as in `grpc-failed-precondition`, and its `__cause__` is the `grpc.aio.AioRpcError`.
    The client does not retry the call, and the circuit breaker does not count it.

    Catch it, and decide what the status means for your own caller. Like the error of httpx's `raise_for_status()`, it
    otherwise counts as a bug: a route responds with 500, and a saga's step fails without being rejected.
    """


class StartupError(Exception):
    """An error for an environment in which the process cannot start. The message explains the fix."""


# The default codes that only name a class of errors, and the words to show if there is no message.
_GENERIC_CODES = {
    "rejected": "a service refused the request",
    "conflict": "the current state forbids the request",
    "not-found": "a resource does not exist",
    "unavailable": "a service was unavailable",
    "in-doubt": "the outcome of a request is unknown",
    "internal": "a service failed unexpectedly",
}


def format_error(code: str, message: str = "") -> str:
    """Format an error for people, such as "no-rooms: no room is free".

    A default code such as `rejected` or `unavailable` is no reason, so it is never shown. The message stands alone
    then, or if it is empty, a few words that explain the code.
    """
    if code in _GENERIC_CODES:
        return message or _GENERIC_CODES[code]
    return f"{code}: {message}" if message else code


def format_rejection(subject: str, code: str) -> str:
    """Say that something was rejected, such as "book rejected: no-rooms". Like `format_error`, omit a default code."""
    return f"{subject} rejected" if code in _GENERIC_CODES else f"{subject} rejected: {code}"


# The delay for a retryable error that does not specify its own.
DEFAULT_RETRY_AFTER_SECONDS = 1.0


def get_retry_after(error: DockyardError) -> float | None:
    """Return the number of seconds that a caller should wait before it retries after this error.

    An error's own `retry_after_seconds` takes precedence. Without it, errors that are safe to retry get the default
    delay, and all others get None.
    """
    is_retryable = isinstance(error, UnavailableError | RequestInProgressError)
    if is_retryable and error.retry_after_seconds is None:
        return DEFAULT_RETRY_AFTER_SECONDS
    return error.retry_after_seconds


def ceil_ms(seconds: float) -> int:
    """Convert seconds to whole milliseconds, rounding up so that a short retry delay never becomes 0."""
    return math.ceil(seconds * 1000)


def check_timedelta(name: str, value: object) -> None:
    """Raise `TypeError` unless an argument is a `timedelta`. A number has no unit."""
    if not isinstance(value, timedelta):
        raise TypeError(
            f"`{name}` must be a timedelta, such as `timedelta(seconds=60)`, not {value!r}"
        )


def check_timeout(seconds: float | None) -> None:
    """Raise `ValueError` unless a handler's timeout is None or in the allowed range."""
    if seconds is not None and not 0 < seconds <= MAX_TIMEOUT_SECONDS:
        raise ValueError(
            f"timeout_seconds must be above 0 and at most {MAX_TIMEOUT_SECONDS:g}, not {seconds}"
        )


def find_error[E: BaseException](
    error: BaseException, error_types: tuple[type[E], ...]
) -> E | None:
    """Return `error` or its first nested exception that is one of `error_types`, or None if none matches."""
    return next((item for item in list_errors(error) if isinstance(item, error_types)), None)


def list_errors(error: BaseException) -> list[BaseException]:
    """Return the errors in a possibly nested `ExceptionGroup`, or any other error alone."""
    if isinstance(error, BaseExceptionGroup):
        return [item for child in error.exceptions for item in list_errors(child)]
    return [error]
