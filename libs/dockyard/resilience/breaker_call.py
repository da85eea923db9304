"""One call through a circuit breaker, and the rules that decide whether it counts as a success, a failure or neither.

See docs/reference/circuit-breaker.md.
"""

import asyncio
from collections.abc import Hashable
from dataclasses import dataclass

import httpx

from dockyard.db.transaction_guard import is_forbidden_call
from dockyard.errors import DockyardError, OverloadedError, UnavailableError
from dockyard.request.time_limits import TimeLimit, handler_time_limit
from dockyard.resilience.failure_classification import (
    GRPC_OVERLOADED,
    INVALID_REQUEST_ERRORS,
    as_failure,
)

# The codes of an `UnavailableError` for a call whose time ran out before it began.
NOT_BEGUN_CODES = frozenset({"deadline-exceeded", "pool-timeout"})
# The note on the error of a call that ended while the caller's own code was producing the request.
REQUEST_BODY_NOTE = "The call ended while it was waiting for the source of the request's body."


class BreakerCall:
    """A call that a circuit breaker has admitted.

    Attributes:
        key: Calls with the same key count once.
        started_at: The monotonic time of its admission.
        responded_at: The monotonic time at which its response began, if the call goes on to read a body.
        recoveries: The number of times that the breaker had closed before the call.
        is_trial: True if the breaker was half-open.
    """

    def __init__(self, key: Hashable, limit: TimeLimit, started_at: float, recoveries: int) -> None:
        self.key = object() if key is None else key
        self.started_at = started_at
        self.responded_at: float | None = None
        self.recoveries = recoveries
        self.is_trial = False

        self._limit = limit
        self._had_enough_time = limit.leaves_enough_time

        handler_limit = handler_time_limit.get()
        self._handler_limit = (
            handler_limit if handler_limit and handler_limit.leaves_enough_time else None
        )

    def shows_health(self, error: BaseException) -> bool | None:
        """Return whether the call's error shows a healthy dependency, or None if it says nothing about it."""
        if REQUEST_BODY_NOTE in getattr(error, "__notes__", ()):
            return None
        if isinstance(error, asyncio.CancelledError):
            return False if self._has_timed_out() else None
        if _is_callers_fault(error):
            return None
        if _is_refusal(error):
            return True

        was_cut_short = (
            isinstance(error, DockyardError)
            and self._limit.has_passed
            and not self._had_enough_time
        )
        return None if was_cut_short else False

    def _has_timed_out(self) -> bool:
        if self._handler_limit is not None and self._handler_limit.has_passed:
            return True

        # A stream may outlive the call's deadline.
        return self.responded_at is None and self._had_enough_time and self._limit.has_passed


@dataclass(frozen=True, slots=True, eq=False)
class SingleRequestKey:
    """A breaker key that only the attempts of one request share. `target` is its input, such as a method and URL."""

    target: Hashable


def target_of(key: Hashable) -> Hashable:
    """Return a value that is equal for calls that are known to have the same input."""
    return key.target if isinstance(key, SingleRequestKey) else key


def _is_refusal(error: BaseException) -> bool:
    """Return whether an error is a refusal by a healthy dependency, which the circuit breaker must not count."""
    failure = as_failure(error)
    if failure is None:
        return isinstance(error, DockyardError | httpx.HTTPStatusError)
    return isinstance(failure, OverloadedError) or failure.code == GRPC_OVERLOADED


def _is_callers_fault(error: BaseException) -> bool:
    if isinstance(error, UnavailableError) and error.code in NOT_BEGUN_CODES:
        return True
    if isinstance(error, (httpx.PoolTimeout, *INVALID_REQUEST_ERRORS)):
        return True
    return is_forbidden_call(error)
