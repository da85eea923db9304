"""Retry with exponential backoff and full jitter, limited by attempts, a deadline and a retry budget.

See Brooker, "Exponential Backoff and Jitter", AWS, 2015, and docs/patterns/retry.md.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial

import tenacity
from msgspec.structs import replace
from opentelemetry import trace
from tenacity.stop import stop_base

from dockyard.clock import Clock
from dockyard.errors import InDoubtError, UnavailableError, get_retry_after
from dockyard.http.client_errors import POOL_TIMEOUT
from dockyard.payloads import to_safe_text
from dockyard.request.metadata import (
    FailedAttempt,
    current_request,
    report_failed_attempt,
    use_request_metadata,
)
from dockyard.request.sent_requests import should_leave_wait_to_saga
from dockyard.resilience.failure_classification import as_failure
from dockyard.telemetry import names
from dockyard.telemetry.tracing import record_error

type Backoff = Callable[[tenacity.RetryCallState], float]
"""A tenacity wait strategy, such as `tenacity.wait_fixed(2)`. It returns the seconds until the next attempt."""

# The upper bound of the first random delay. It doubles with each retry, up to the maximum.
FIRST_DELAY_SECONDS = 0.05
MAX_DELAY_SECONDS = 1.0
DEFAULT_BACKOFF = tenacity.wait_random_exponential(FIRST_DELAY_SECONDS, MAX_DELAY_SECONDS)


async def call_with_retries[R](
    work: Callable[[], Awaitable[R]],
    *,
    idempotent: bool,
    max_attempts: int,
    timeout_seconds: float,
    budget: RetryBudget,
    clock: Clock,
    backoff: Backoff = DEFAULT_BACKOFF,
    max_added_delay_seconds: float = math.inf,
) -> R:
    """Run an async call, retrying transient failures with backoff, and return its result or raise its last error.

    A failure's `Retry-After` can make a delay longer than the backoff.

    Args:
        work: Makes one attempt.
        idempotent: If true, every failure of `as_failure` is retried. Otherwise only `UnavailableError` is. An open
            circuit breaker, a pool timeout and an unusable response are never retried.
        max_attempts: The number of attempts, including the first.
        timeout_seconds: The time limit for all attempts and delays together. It can be infinite.
        budget: The budget that pays for the retries.
        clock: The source of time.
        backoff: Chooses the delay after each failure.
        max_added_delay_seconds: The limit for the time that `Retry-After` adds to all delays together.

    Raises:
        UnavailableError: If no attempt had an effect.
        InDoubtError: If the deadline passed, or any attempt may have had an effect.
    """
    if timeout_seconds <= 0:
        raise UnavailableError(
            "the deadline passed before the first attempt", code="deadline-exceeded"
        )

    ends_at = clock.monotonic() + timeout_seconds
    budget.deposit()

    delays = _Delays(backoff)
    retry = tenacity.AsyncRetrying(
        sleep=clock.sleep,
        retry=tenacity.retry_if_exception(lambda error: _is_retryable(error, idempotent)),
        wait=delays.choose,
        stop=lambda state: (
            state.attempt_number >= max_attempts
            or clock.monotonic() + state.upcoming_sleep >= ends_at
            or delays.added_seconds >= max_added_delay_seconds
            or not budget.try_withdraw()
        ),
        before_sleep=partial(_record_retry, clock),
        reraise=True,
    )

    deadline = asyncio.timeout(None if timeout_seconds == math.inf else timeout_seconds)
    try:
        async with deadline:
            return await _run(retry, work)
    except TimeoutError as error:
        if not deadline.expired():
            raise
        raise InDoubtError(
            f"no response within {timeout_seconds:g} seconds", code="deadline-exceeded"
        ) from error


@dataclass(slots=True)
class _Delays:
    """The delays of one call: its backoff, or a failure's `Retry-After` if that is longer."""

    backoff: Backoff
    added_seconds: float = 0.0

    def choose(self, state: tenacity.RetryCallState) -> float:
        backoff_seconds = self.backoff(state)
        seconds = max(backoff_seconds, _last_failure(state).retry_after_seconds or 0.0)

        self.added_seconds += seconds - backoff_seconds
        return seconds


def check_backoff(backoff: object) -> None:
    """Raise `TypeError` unless `backoff` is a wait strategy. Otherwise the mistake would first show in an outage."""
    is_other_strategy = isinstance(backoff, stop_base | tenacity.retry_base | tenacity.BaseRetrying)
    if not callable(backoff) or isinstance(backoff, type) or is_other_strategy:
        raise TypeError(
            f"`backoff` must be a tenacity wait strategy, such as tenacity.wait_fixed(2), not {backoff!r}"
        )


def _is_retryable(error: BaseException, idempotent: bool) -> bool:
    failure = as_failure(error)
    # An open breaker must fail fast, a pool timeout has had its wait, and an unusable response would only be repeated.
    if failure is None or failure.code in ("breaker-open", POOL_TIMEOUT, "unusable-response"):
        return False
    if failure.retry_after_seconds and should_leave_wait_to_saga():
        return False

    return idempotent or isinstance(error, UnavailableError)


# The budget grows by this many retries per call or per second, whichever is more.
RETRIES_PER_CALL = 0.1
RETRIES_PER_SECOND = 3.0
MAX_BALANCE = 10.0


class RetryBudget:
    """A limit on the retries of all calls to one dependency together (Finagle, 2014).

    Without it, four attempts per call put four times the load on a failing dependency, which can keep it from
    recovering. It is a token bucket that starts full: calls and elapsed time add tokens, and each retry takes one.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._balance = MAX_BALANCE
        self._deposited = 0.0
        self._updated_at = clock.monotonic()

    def deposit(self) -> None:
        """Add a fraction of a retry to the retry budget. Each call to the dependency does so on its first attempt."""
        self._deposited += RETRIES_PER_CALL

    def try_withdraw(self) -> bool:
        """Take one retry from the retry budget and return True, or return False if the budget is exhausted."""
        now = self._clock.monotonic()
        earned = max(self._deposited, (now - self._updated_at) * RETRIES_PER_SECOND)
        self._balance = min(self._balance + earned, MAX_BALANCE)
        self._deposited = 0.0
        self._updated_at = now

        if self._balance < 1:
            return False

        self._balance -= 1
        return True


async def _run[R](retry: tenacity.AsyncRetrying, work: Callable[[], Awaitable[R]]) -> R:
    request = current_request()
    in_doubt = False

    try:
        async for attempt in retry:
            number = attempt.retry_state.attempt_number
            # The metadata tells the next service that this is a retry, so that it does not multiply the attempts.
            metadata = request if number == 1 else replace(request, attempt=number)

            with attempt, use_request_metadata(metadata):
                try:
                    return await work()
                except Exception as error:
                    if isinstance(as_failure(error), InDoubtError):
                        in_doubt = True
                    raise
    except UnavailableError as error:
        if not in_doubt:
            raise

        # The last attempt had no effect, but an earlier attempt may have had one.
        raise InDoubtError(
            error.message,
            code=error.code,
            details=error.details,
            retry_after_seconds=get_retry_after(error),
        ) from error

    raise AssertionError("tenacity ends with a result or an error")


def _last_failure(state: tenacity.RetryCallState) -> UnavailableError | InDoubtError:
    failure = as_failure(state.outcome.exception() if state.outcome else None)
    assert failure is not None, "only failures are retried"
    return failure


def _record_retry(clock: Clock, state: tenacity.RetryCallState) -> None:
    span = trace.get_current_span()
    failure = _last_failure(state)
    message = to_safe_text(failure.message)
    report_failed_attempt(FailedAttempt(state.attempt_number, clock.now(), message))

    record_error(span, failure)
    span.add_event(names.RETRY, {names.ATTEMPT: state.attempt_number + 1})
