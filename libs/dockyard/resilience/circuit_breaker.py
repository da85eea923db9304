"""A circuit breaker (Nygard, "Release It!"): calls to an unhealthy dependency fail fast.

pybreaker runs every call and holds the three states. This module adds what it lacks in each:

- Closed: calls pass, until the failure rate in a sliding window is too high. pybreaker counts only failures in a row.
- Open: calls fail at once, for a period on the monotonic clock. pybreaker reads the wall clock, which can jump.
- Half-open: one trial call passes, and its outcome closes or reopens the breaker. pybreaker would let all concurrent
  tasks be trials, because `calling()` releases its lock before the block runs.

See docs/patterns/circuit-breaker.md.
"""

import asyncio
import math
import sys
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Hashable
from contextlib import suppress
from dataclasses import dataclass
from datetime import timedelta
from typing import Any, TypeVar

import httpx
import pybreaker
from pybreaker import STATE_CLOSED, STATE_HALF_OPEN, STATE_OPEN

from dockyard.clock import Clock, SystemClock
from dockyard.errors import DockyardError, OverloadedError, UnavailableError
from dockyard.resilience.failure_classification import PASSED_ON, as_failure, requested_wait_seconds
from dockyard.telemetry import metrics
from dockyard.telemetry.logs import get_logger

R = TypeVar("R")

log = get_logger(__name__)


class CircuitBreaker:
    """A circuit breaker that fails calls to one dependency fast after too many of them have failed.

    Transient errors (see `as_failure`) count as failures. Rejections, including "too many requests", count as
    successes. If a failure has asked for a wait, as with `Retry-After`, the open breaker's error asks for the rest.

    Args:
        peer: The dependency's name in errors and metrics.
        config: The thresholds. Defaults to `BreakerConfig()`.
        clock: Defaults to the system clock.
    """

    def __init__(self, peer: str, config: "BreakerConfig | None" = None, clock: Clock | None = None) -> None:
        self._peer = peer
        self._config = config or BreakerConfig()
        self._clock = clock or SystemClock()
        self._window = _CallOutcomeWindow(self._config)
        self._listener = _BreakerStateListener(peer, self._clock, self._window)
        self._trial_running = False
        self._asked_to_wait_until = -math.inf
        self._circuit = pybreaker.CircuitBreaker(
            fail_max=sys.maxsize,  # The window opens the breaker,
            reset_timeout=timedelta(days=365).total_seconds(),  # and `state` ends the open period.
            exclude=[_is_rejection],
            listeners=[self._listener],
            name=peer,
            throw_new_error_on_trip=False,
        )

    def _record(self, key: Hashable, healthy: bool) -> None:
        """Count a call's outcome, and open the breaker if too many of the recent calls have failed."""
        if self._circuit.current_state != STATE_CLOSED:
            return  # The call started before the breaker opened.
        self._window.add(object() if key is None else key, self._clock.monotonic(), healthy=healthy)
        if not healthy and self._window.exceeds_failure_rate:
            self._circuit.open()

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
            key: Calls with the same key count once in the window, so that one user's failing input cannot open the
                breaker for all users. By default every call counts.

        Raises:
            UnavailableError: If the breaker is open. `work` did not run.
        """
        if self._trial_running:
            raise self._open_error()
        is_trial = self._trial_running = self.state == STATE_HALF_OPEN
        started_at = self._clock.monotonic()
        healthy: bool | None = None
        try:
            with suppress(_SlowCallError), self._circuit.calling():
                result = await work()
                healthy = self._clock.monotonic() - started_at <= self._config.slow_seconds
                if not healthy:
                    raise _SlowCallError
            return result
        except pybreaker.CircuitBreakerError:
            raise self._open_error() from None
        except BaseException as error:
            healthy = _is_healthy(error, self._clock.monotonic() - started_at)
            if healthy is False and (seconds := requested_wait_seconds(error)):
                self._asked_to_wait_until = self._clock.monotonic() + seconds
            raise
        finally:
            if healthy and self._circuit.current_state == STATE_CLOSED:
                self._asked_to_wait_until = -math.inf
            if is_trial:
                self._end_trial(healthy)
            elif healthy is not None:
                self._record(key, healthy)

    def check(self) -> None:
        """Raise `UnavailableError` if the circuit breaker is open or its trial call is in flight."""
        if self.state == STATE_OPEN or self._trial_running:
            raise self._open_error()

    def _end_trial(self, healthy: bool | None) -> None:
        self._trial_running = False
        if healthy is None:
            self._circuit.half_open()  # pybreaker counted a failure. Let the next call be the trial.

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
        calls_min: The breaker stays closed while the window has fewer calls.
        calls_max: The window keeps at most this many of the latest calls.
        window_seconds: Older calls leave the window.
        slow_seconds: A call that succeeds after more than this counts as failed. By default, only a timeout does.
        open_seconds: How long the breaker rejects calls before it admits a trial.
    """

    failure_rate: float = 0.5
    calls_min: int = 5
    calls_max: int = 100
    window_seconds: float = 10.0
    slow_seconds: float = math.inf
    open_seconds: float = 1.0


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


class _SlowCallError(Exception):
    """A marker error for a call that succeeded too slowly, because pybreaker counts only exceptions as failures."""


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
    return None if failure is None else False
