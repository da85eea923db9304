"""A circuit breaker (Nygard, "Release It!"): calls to an unhealthy dependency fail fast.

pybreaker gets the outcome of each call. It opens the breaker after failures in a row, and closes or reopens it after a
trial call. This module adds what it lacks in each state:

- Closed: a sliding window also opens the breaker, if too many calls fail between successful ones.
- Open: the period is measured on the monotonic clock. pybreaker reads the wall clock, which can jump.
- Half-open: only one trial call passes. pybreaker would let all concurrent tasks be trials.

See docs/patterns/circuit-breaker.md.
"""

import asyncio
import math
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Hashable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, TypeVar

import httpx
import pybreaker
from pybreaker import STATE_CLOSED, STATE_HALF_OPEN, STATE_OPEN

from dockyard.clock import Clock, SystemClock
from dockyard.db.transaction_guard import is_refused_by_transaction
from dockyard.errors import DockyardError, OverloadedError, UnavailableError
from dockyard.resilience.failure_classification import (
    INVALID_REQUEST_ERRORS,
    PASSED_ON,
    as_failure,
    requested_wait_seconds,
)
from dockyard.telemetry import metrics
from dockyard.telemetry.logs import get_logger

R = TypeVar("R")

log = get_logger(__name__)


class CircuitBreaker:
    """A circuit breaker that fails calls to one dependency fast after too many of them have failed.

    Create one for each dependency, and share it: `await breaker.call(lambda: fetch(url))`. It needs no `Service`.

    Every exception counts as a failure, except a rejection: `RejectedError` and the like, an `httpx.HTTPStatusError`
    such as 404 or 429, and the classes in `BreakerConfig.exclude`. Put the timeout inside the call, because a call that
    is cancelled in its first second is not counted. The open breaker's error passes on a failure's `Retry-After`.

    Args:
        peer: The dependency's name in errors and metrics.
        config: The thresholds. Defaults to `BreakerConfig()`.
        clock: Defaults to the system clock.
    """

    def __init__(self, peer: str, config: "BreakerConfig | None" = None, clock: Clock | None = None) -> None:
        if not isinstance(config, BreakerConfig | None):
            raise TypeError(f"the circuit breaker for {peer} needs a `BreakerConfig`, not {type(config).__name__}")
        self._peer = peer
        self._config = config or BreakerConfig()
        self._clock = clock or SystemClock()
        self._window = _CallOutcomeWindow(self._config)
        self._listener = _BreakerStateListener(peer, self._clock, self._window)
        self._excluded = tuple(self._config.exclude)
        self._trial_running = False
        self._asked_to_wait_until = -math.inf
        # The keys of the calls that have failed since the last success.
        self._failing_keys: set[Hashable] = set()
        self._circuit = pybreaker.CircuitBreaker(fail_max=self._config.calls_min, listeners=[self._listener], name=peer)

    def _record(self, key: Hashable, healthy: bool) -> None:
        """Count a call's outcome in the closed state. pybreaker or the window may then open the breaker."""
        if healthy or key not in self._failing_keys:
            self._tell_pybreaker(key, healthy)
        if self._circuit.current_state == STATE_CLOSED:
            self._window.add(key, self._clock.monotonic(), healthy=healthy)
            if not healthy and self._window.exceeds_failure_rate:
                self._circuit.open()

    def _tell_pybreaker(self, key: Hashable, healthy: bool) -> None:
        """Report a call that has ended. pybreaker does not wrap the call itself, because it cannot leave one out."""
        with suppress(_FailedCallError, pybreaker.CircuitBreakerError), self._circuit.calling():
            if not healthy:
                raise _FailedCallError
        if healthy:
            self._failing_keys.clear()
            self._asked_to_wait_until = -math.inf
        elif self._circuit.current_state == STATE_CLOSED:
            self._failing_keys.add(key)

    @property
    def state(self) -> str:
        """The circuit breaker's current state: "closed", "open", or "half-open" once the open period has passed."""
        if self._circuit.current_state == STATE_OPEN and self._open_seconds_left() <= 0:
            self._circuit.half_open()
        return self._circuit.current_state

    async def call(self, work: Callable[[], Awaitable[R]], key: Hashable = None) -> R:
        """Call a dependency through the circuit breaker, record success or failure, and return the call's result.

        Args:
            work: Makes one call to the dependency.
            key: Calls with the same key count once, so that one user's failing input cannot open the breaker for all
                users. By default every call counts.

        Raises:
            UnavailableError: With the code `breaker-open`, if the breaker is open. `work` did not run.
        """
        if not callable(work):
            raise TypeError("pass a function, which an open breaker need not call: `breaker.call(lambda: fetch(url))`")
        self.check()
        is_trial = self._trial_running = self.state == STATE_HALF_OPEN
        started_at = self._clock.monotonic()
        healthy: bool | None = None
        try:
            result = await work()
            healthy = self._clock.monotonic() - started_at <= self._config.slow_seconds
            return result
        except (Exception, asyncio.CancelledError) as error:
            seconds = self._clock.monotonic() - started_at
            healthy = isinstance(error, self._excluded) or _is_healthy(error, seconds)
            if healthy is False and (wait_seconds := requested_wait_seconds(error)):
                self._asked_to_wait_until = self._clock.monotonic() + wait_seconds
            raise
        finally:
            if is_trial:
                self._trial_running = False
                if healthy is not None:
                    self._tell_pybreaker(key, healthy)
            elif healthy is not None and self._circuit.current_state == STATE_CLOSED:
                self._record(object() if key is None else key, healthy)

    def check(self) -> None:
        """Raise `UnavailableError` if the circuit breaker is open or its trial call is in flight."""
        if self.state == STATE_OPEN or self._trial_running:
            raise self._open_error()

    def _open_seconds_left(self) -> float:
        return self._listener.opened_at + self._config.open_seconds - self._clock.monotonic()

    def _open_error(self) -> UnavailableError:
        asked_seconds = self._asked_to_wait_until - self._clock.monotonic()
        remaining_seconds = max(self._open_seconds_left(), asked_seconds)
        return UnavailableError(
            f"the circuit breaker for {self._peer} is open; retry later",
            code="breaker-open",
            details={PASSED_ON: self._peer} if asked_seconds > 0 else {},
            retry_after_seconds=remaining_seconds if remaining_seconds > 0 else self._config.open_seconds,
        )


@dataclass(frozen=True, slots=True)
class BreakerConfig:
    """The thresholds of a circuit breaker.

    Attributes:
        failure_rate: Share of failed calls in the window at which the breaker opens.
        calls_min: This many failures in a row open the breaker, however far apart. The window needs as many calls.
        calls_max: The window keeps at most this many of the latest calls.
        window_seconds: Older calls leave the window.
        slow_seconds: A call that succeeds after more than this counts as failed. By default, only a timeout does.
        open_seconds: How long the breaker rejects calls before it admits a trial.
        exclude: The exceptions with which a healthy dependency rejects a call, such as an SDK's `NotFound`.
    """

    failure_rate: float = 0.5
    calls_min: int = 5
    calls_max: int = 100
    window_seconds: float = 10.0
    slow_seconds: float = math.inf
    open_seconds: float = 1.0
    exclude: Sequence[type[Exception]] = ()

    def __post_init__(self) -> None:
        if not 0 < self.failure_rate <= 1 or min(self.calls_min, self.calls_max, self.window_seconds) <= 0:
            raise ValueError(f"a breaker needs a `failure_rate` of at most 1, and positive limits, not {self}")


class _CallOutcomeWindow:
    """The circuit breaker's window of recent calls: the time and outcome of the latest call for each key."""

    def __init__(self, config: BreakerConfig) -> None:
        self._config = config
        self._calls: OrderedDict[Hashable, tuple[float, bool]] = OrderedDict()

    def add(self, key: Hashable, now: float, *, healthy: bool) -> None:
        self._calls[key] = now, healthy
        self._calls.move_to_end(key)
        while len(self._calls) > self._config.calls_max or self._oldest() <= now - self._config.window_seconds:
            self._calls.popitem(last=False)

    def clear(self) -> None:
        self._calls.clear()

    @property
    def exceeds_failure_rate(self) -> bool:
        calls, failures = len(self._calls), sum(not healthy for _, healthy in self._calls.values())
        return calls >= self._config.calls_min and failures >= self._config.failure_rate * calls

    def _oldest(self) -> float:
        return next(iter(self._calls.values()))[0]


class _BreakerStateListener(pybreaker.CircuitBreakerListener):
    """A pybreaker listener that reports state changes and, on opening, resets the failure history."""

    def __init__(self, peer: str, clock: Clock, window: _CallOutcomeWindow) -> None:
        self._peer = peer
        self._gauge = metrics.BREAKER_OPEN.labels(peer)
        self._gauge.set(0)
        self._clock = clock
        self._window = window
        self.opened_at = 0.0

    def state_change(self, cb: pybreaker.CircuitBreaker, old_state: Any, new_state: Any) -> None:
        if new_state.name == STATE_CLOSED:
            log.info("circuit breaker closed", extra={"peer": self._peer})
        elif old_state.name == STATE_CLOSED:  # The failed trials of a long outage are not logged.
            log.warning("circuit breaker opened", extra={"peer": self._peer})
        self._gauge.set(0 if new_state.name == STATE_CLOSED else 1)
        metrics.BREAKER_TRANSITIONS.labels(self._peer, new_state.name).inc()
        if new_state.name == STATE_OPEN:
            self.opened_at = self._clock.monotonic()
            self._window.clear()


class _FailedCallError(Exception):
    """A marker error for a failed or slow call, because pybreaker counts only exceptions as failures."""


# A call that is cancelled or misses its deadline sooner than this says nothing about the dependency.
CONCLUSIVE_TIMEOUT_SECONDS = 1.0
DEADLINE_CODES = frozenset({"deadline-exceeded", "grpc-deadline-exceeded"})


def _is_rejection(error: BaseException) -> bool:
    """Return whether an error is a rejection by a healthy dependency, which the circuit breaker must not count."""
    failure = as_failure(error)
    if failure is None:
        return isinstance(error, DockyardError | httpx.HTTPStatusError)
    return isinstance(failure, OverloadedError)


def _is_healthy(error: BaseException, seconds: float) -> bool | None:
    """Return whether a call that failed after `seconds` shows a healthy dependency, or None if it is inconclusive."""
    if _is_rejection(error):
        return True
    failure = as_failure(error)
    if isinstance(error, asyncio.CancelledError) or (failure is not None and failure.code in DEADLINE_CODES):
        return None if seconds < CONCLUSIVE_TIMEOUT_SECONDS else False
    return None if isinstance(error, INVALID_REQUEST_ERRORS) or is_refused_by_transaction(error) else False
