"""The errors of Dockyard: each says what the caller may do next.

    DockyardError
    ├── Invalid        the request is malformed: correct it
    ├── NotFound       there is no such thing: do not repeat
    ├── Conflict       the state does not allow it now: read again, then decide
    │   └── StillRunning   the same request is being worked on: ask again later
    ├── Mismatch       the key was used before with another request: use a new key
    ├── Refused        the answer is no and stays no: give up, undo what was done
    │   └── TransactionExpiredError   too old to run; an earlier attempt may have run: give up
    ├── Unavailable    nothing happened: retry
    │   ├── Overloaded     nothing happened, too much work is waiting: retry after `retry_after_seconds`
    │   │   └── RateLimitedError  nothing happened, the client is over its quota: retry after `retry_after_seconds`
    │   └── Locked         nothing happened, somebody else keeps a row that is needed: wait for it, then retry
    └── InDoubt        it may have happened: ask, or retry under the same key

The edges map the tree to HTTP and to gRPC, each by one table; a test proves both tables total.
"""

import math
from collections.abc import Mapping
from types import MappingProxyType
from typing import Any, ClassVar

_NO_DETAILS: Mapping[str, str] = MappingProxyType({})


class DockyardError(Exception):
    """What went wrong, as a stable kebab-case `code`, a sentence for people, and details for programs."""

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
        self.details = details
        self.retry_after_seconds = retry_after_seconds

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.code}: {self.message})"


class InvalidRequestError(DockyardError):
    """`fields` says of each field that is wrong, by its path ("lines.0.sku"), what it has to be."""

    default_code = "invalid-request"

    def __init__(self, message: str, *, fields: Mapping[str, str] = _NO_DETAILS, **kwargs: Any) -> None:
        super().__init__(message, **kwargs)
        self.fields = fields


class NotFoundError(DockyardError):
    default_code = "not-found"


class ConflictError(DockyardError):
    default_code = "conflict"


class RequestInProgressError(ConflictError):
    default_code = "request-in-progress"


# What a caller waits who was not told how long, where asking again is what helps.
DEFAULT_RETRY_AFTER_SECONDS = 1.0


def get_retry_after(error: DockyardError) -> float | None:
    """When to ask again, in seconds; None where that is no use, or may do it twice."""
    if error.retry_after_seconds is None and isinstance(error, UnavailableError | RequestInProgressError):
        return DEFAULT_RETRY_AFTER_SECONDS
    return error.retry_after_seconds


def ceil_ms(seconds: float) -> int:
    """For those who count whole milliseconds: to come back in a moment is not the same as not to come back."""
    return math.ceil(seconds * 1000)


class IdempotencyKeyReusedError(DockyardError):
    default_code = "idempotency-key-reused"


class RejectedError(DockyardError):
    default_code = "rejected"


class TransactionExpiredError(RejectedError):
    """The participant may have purged this transaction's idempotency records, so it cannot tell if the action ran."""

    default_code = "transaction-expired"


class UnavailableError(DockyardError):
    default_code = "unavailable"


class OverloadedError(UnavailableError):
    default_code = "overloaded"


class RateLimitedError(OverloadedError):
    """The client exceeded its rate limit. `details` holds the `RateLimit` response headers."""

    default_code = "rate-limited"


class LockTimeoutError(UnavailableError):
    default_code = "database-busy"

    @classmethod
    def for_row(cls, row: str) -> "LockTimeoutError":
        """Somebody else keeps this row: those who want the same can wait for it together."""
        return cls(f"somebody else keeps {row}", details={"row": row})

    @property
    def row(self) -> str:
        """What is waited for; "" where nobody knows."""
        return self.details.get("row", "")


class InDoubtError(DockyardError):
    default_code = "in-doubt"


class StartupError(Exception):
    """No answer to any caller: the environment does not let this process start. The message says what to do."""
