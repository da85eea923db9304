"""A circuit breaker (Nygard, "Release It!"): calls to an unhealthy dependency fail fast.

pybreaker gets the outcome of each call. It opens the breaker after failures in a row, and closes or reopens it after a
trial call. This module adds what it lacks in each state:

- Closed: a sliding window also opens the breaker, if too many calls fail between successful ones.
- Open: the period is measured on the monotonic clock. pybreaker reads the wall clock, which can jump.
- Half-open: one trial call passes at a time. pybreaker would let all concurrent tasks be trials.

See docs/patterns/circuit-breaker.md.
"""

import asyncio
import functools
import inspect
import math
from collections import OrderedDict, deque
from collections.abc import Awaitable, Callable, Coroutine, Hashable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import Any

import pybreaker
from pybreaker import STATE_CLOSED, STATE_OPEN

from dockyard.clock import Clock, SystemClock
from dockyard.errors import UnavailableError, list_errors
from dockyard.request.metadata import current_request
from dockyard.request.time_limits import TimeLimit
from dockyard.resilience.breaker_call import BreakerCall, target_of
from dockyard.resilience.failure_classification import PASSED_ON, requested_wait_seconds
from dockyard.telemetry import metrics
from dockyard.telemetry.logs import get_logger

log = get_logger(__name__)


class CircuitBreaker:
    """A circuit breaker that fails calls to one dependency fast after too many of them have failed.

    Create one for each dependency, and share it. Decorate an async function with `@breaker`, or write
    `await breaker.call(lambda: fetch(url))`. It needs no `Service`.

    Every exception counts as a failure, except a refusal: `RejectedError` and the like, an `httpx.HTTPStatusError`
    such as 404 or 429, and the classes in `BreakerConfig.exclude`. Put the timeout inside the call, because a call that
    its caller cancels is not counted. The open breaker's error passes on a failure's `Retry-After`.

    Args:
        peer: The dependency's name in errors and metrics.
        config: The thresholds. Defaults to `BreakerConfig()`.
        clock: Defaults to the system clock.
    """

    def __init__(
        self, peer: str, config: BreakerConfig | None = None, clock: Clock | None = None
    ) -> None:
        if not isinstance(config, BreakerConfig | None):
            raise TypeError(
                f"the circuit breaker for {peer} needs a `BreakerConfig`, not {type(config).__name__}"
            )

        self._peer = peer
        self._config = config or BreakerConfig()
        self._clock = clock or SystemClock()
        self._window = _CallOutcomeWindow(self._config)
        self._listener = _BreakerStateListener(peer, self._clock, self._window)
        self._excluded = tuple(self._config.exclude)

        self._latest_trial: BreakerCall | None = None  # None once it has ended.
        self._failed_trials = _FailedTrials(self._config.max_calls)
        self._recoveries = 0
        self._asked_to_wait_until = -math.inf

        # The recent keys whose last call has failed. Their retries do not count as further failures in a row.
        self._failing_keys: deque[Hashable] = deque(maxlen=self._config.max_calls)
        # The key of the latest call, if that has succeeded.
        self._unreported_success: Hashable = None

        self._circuit = pybreaker.CircuitBreaker(
            fail_max=self._config.min_calls, listeners=[self._listener], name=peer
        )

    @property
    def state(self) -> str:
        """The circuit breaker's current state: "closed", "open", or "half-open" once the open period has passed."""
        if self._circuit.current_state == STATE_OPEN and self._open_seconds_left() <= 0:
            self._circuit.half_open()
        return self._circuit.current_state

    async def call[R](self, work: Callable[[], Awaitable[R]], key: Hashable = None) -> R:
        """Call a dependency through the circuit breaker, record success or failure, and return the call's result.

        Args:
            work: Makes one call to the dependency.
            key: Calls with the same key count once, so that one user's failing input cannot open the breaker for all
                users. By default every call counts.

        Raises:
            UnavailableError: With the code `breaker-open`, if the breaker is open. `work` did not run.
        """
        if not callable(work):
            raise TypeError(
                "pass a function, which an open breaker need not call: `breaker.call(lambda: fetch(url))`"
            )

        with self.admit(key):
            return await work()

    def __call__[**P, R](
        self, function: Callable[P, Awaitable[R]]
    ) -> Callable[P, Coroutine[Any, Any, R]]:
        """Decorate an async function or method, so that each of its calls goes through the circuit breaker.

        Raises:
            TypeError: If the function is synchronous or a generator.
        """

        async def guarded(*args: P.args, **kwargs: P.kwargs) -> R:
            return await self.call(lambda: function(*args, **kwargs))

        if not inspect.iscoroutinefunction(function):
            raise TypeError(
                f"the circuit breaker for {self._peer} decorates only an `async def` without `yield`, not {function!r};"
                " use `breaker.call` for each awaited call, with `asyncio.to_thread` for blocking code"
            )

        functools.update_wrapper(guarded, function)
        return guarded

    @contextmanager
    def admit(self, key: Hashable = None, limit: TimeLimit | None = None) -> Iterator[BreakerCall]:
        """Treat a block as one call. `limit` describes its deadline, and defaults to that of the current request."""
        call = self._begin(key, limit)
        healthy: bool | None = None

        try:
            yield call
            healthy = not self._is_slow(call)
        except (Exception, asyncio.CancelledError) as error:
            healthy = self._shows_health(call, error)
            wait_seconds = requested_wait_seconds(error) if healthy is False else 0.0
            if wait_seconds:
                self._asked_to_wait_until = self._clock.monotonic() + wait_seconds
            raise
        finally:
            self._end(call, healthy)

    def report_response(self, call: BreakerCall) -> None:
        """Note that a call has only its body left to read. That decides a trial, because a stream may never end."""
        call.responded_at = self._clock.monotonic()
        if call.is_trial:
            self._end(call, healthy=not self._is_slow(call))
            call.is_trial = False
            call.recoveries = self._recoveries

    def check(self) -> None:
        """Raise `UnavailableError` if the circuit breaker is open or its trial call is in flight."""
        if self.state == STATE_OPEN or self._latest_trial is not None:
            raise self._open_error()

    def check_admission(self, key: Hashable) -> None:
        """Raise `UnavailableError` if the circuit breaker would now refuse a call with this key."""
        if self.state == STATE_OPEN and not self._failed_trials.allows_extra_trial(key):
            raise self._open_error()

        if self._failed_trials.is_paused(key, self._clock.monotonic()):
            raise self._open_error()

        if self._latest_trial is not None:
            # A trial that hangs must not hide a recovery, so it blocks others only for a while.
            next_trial_at = self._latest_trial.started_at + self._config.open_seconds
            if self._clock.monotonic() < next_trial_at:
                raise self._open_error()

    def _begin(self, key: Hashable, limit: TimeLimit | None) -> BreakerCall:
        self.check_admission(key)

        now = self._clock.monotonic()
        request = current_request()
        limit = limit or TimeLimit.after(request.deadline - now, request.step_timeout_seconds)
        call = BreakerCall(key, limit, now, self._recoveries)

        if self._circuit.current_state != STATE_CLOSED:
            self._end_open_period()
            call.is_trial = True
            self._latest_trial = call
        return call

    def _shows_health(self, call: BreakerCall, error: BaseException) -> bool | None:
        """Like `BreakerCall.shows_health`, with the excluded classes. A group counts as the worst of its errors."""
        verdicts = {
            isinstance(item, self._excluded) or call.shows_health(item)
            for item in list_errors(error)
        }
        if False in verdicts:
            return False
        if True in verdicts:
            return True
        return None

    def _end(self, call: BreakerCall, healthy: bool | None) -> None:
        if call.recoveries != self._recoveries:
            return  # The call belongs to an outage that is over.

        if call.is_trial:
            self._end_trial(call, healthy)
        elif healthy is not None and self._circuit.current_state == STATE_CLOSED:
            self._record(call.key, healthy)

    def _record(self, key: Hashable, healthy: bool) -> None:
        """Count a call's outcome in the closed state. pybreaker or the window may then open the breaker."""
        # A success may be a redirect whose target then fails. So a success is reported to
        # pybreaker only when a call with another key ends.
        if self._unreported_success not in {None, key}:
            self._tell_pybreaker(self._unreported_success, healthy=True)
        self._unreported_success = key if healthy else None

        if healthy:
            self._asked_to_wait_until = -math.inf
        elif key not in self._failing_keys:
            self._tell_pybreaker(key, healthy=False)

        if self._circuit.current_state == STATE_CLOSED:
            self._window.add(key, self._clock.monotonic(), healthy=healthy)
            if not healthy and self._window.exceeds_failure_rate:
                self._circuit.open()

    def _tell_pybreaker(self, key: Hashable, healthy: bool) -> None:
        """Report a call that has ended.

        pybreaker does not wrap the call itself, because it would count every call as a success or
        a failure, and some calls are neither.
        """
        with suppress(_FailedCallError, pybreaker.CircuitBreakerError), self._circuit.calling():
            if not healthy:
                raise _FailedCallError

        if healthy:
            if key in self._failing_keys:
                self._failing_keys.remove(key)
        elif self._circuit.current_state == STATE_CLOSED:
            self._failing_keys.append(key)

    def _end_trial(self, call: BreakerCall, healthy: bool | None) -> None:
        """Close the breaker if any trial succeeds, and reopen it if the latest trial fails."""
        if healthy:
            self._latest_trial = None
            self._failed_trials = _FailedTrials(self._config.max_calls)
            self._failing_keys.clear()
            self._recoveries += 1
            self._asked_to_wait_until = -math.inf

            self._end_open_period()
            self._tell_pybreaker(call.key, healthy)
        elif call is self._latest_trial:
            self._latest_trial = None
            if healthy is False:
                self._failed_trials.add(call.key)
                self._tell_pybreaker(call.key, healthy)
        elif healthy is False:
            paused_until = self._clock.monotonic() + self._config.open_seconds
            self._failed_trials.pause(call.key, until=paused_until)

    def _end_open_period(self) -> None:
        if self._circuit.current_state == STATE_OPEN:
            self._circuit.half_open()

    def _is_slow(self, call: BreakerCall) -> bool:
        responded_at = self._clock.monotonic() if call.responded_at is None else call.responded_at
        return responded_at - call.started_at > self._config.slow_seconds

    def _open_seconds_left(self) -> float:
        return self._listener.opened_at + self._config.open_seconds - self._clock.monotonic()

    def _open_error(self) -> UnavailableError:
        asked_seconds = self._asked_to_wait_until - self._clock.monotonic()
        remaining_seconds = max(self._open_seconds_left(), asked_seconds)
        if remaining_seconds <= 0:
            remaining_seconds = self._config.open_seconds

        return UnavailableError(
            f"the circuit breaker for {self._peer} is open; retry later",
            code="breaker-open",
            details={PASSED_ON: self._peer} if asked_seconds > 0 else {},
            retry_after_seconds=remaining_seconds,
        )


@dataclass(frozen=True, slots=True)
class BreakerConfig:
    """The thresholds of a circuit breaker.

    Attributes:
        failure_rate: Share of failed calls in the window at which the breaker opens.
        min_calls: This many failures in a row open the breaker, however far apart. The window needs as many calls.
        max_calls: The window keeps at most this many of the latest calls.
        window_seconds: Older calls leave the window.
        slow_seconds: A call that succeeds after more than this counts as failed. By default, only a timeout does.
        open_seconds: How long the breaker refuses calls before it admits a trial, or another if the trial hangs.
        exclude: The exceptions with which a healthy dependency refuses a call, such as an SDK's `NotFound`.
    """

    failure_rate: float = 0.5
    min_calls: int = 5
    max_calls: int = 100
    window_seconds: float = 10.0
    slow_seconds: float = math.inf
    open_seconds: float = 1.0
    exclude: Sequence[type[Exception]] = ()

    def __post_init__(self) -> None:
        limits = (self.min_calls, self.max_calls, self.window_seconds)
        if not 0 < self.failure_rate <= 1 or min(limits) <= 0:
            raise ValueError(
                f"a breaker needs a `failure_rate` of at most 1, and positive limits, not {self}"
            )

        if not all(map(inspect.isclass, self.exclude)):
            raise TypeError(
                f"a breaker's `exclude` takes only exception classes, not {self.exclude!r}"
            )


class _CallOutcomeWindow:
    """The circuit breaker's window of recent calls: the time and outcome of the latest call for each key."""

    def __init__(self, config: BreakerConfig) -> None:
        self._config = config
        self._calls: OrderedDict[Hashable, tuple[float, bool]] = OrderedDict()

    def add(self, key: Hashable, now: float, *, healthy: bool) -> None:
        self._calls[key] = now, healthy
        self._calls.move_to_end(key)

        window_start = now - self._config.window_seconds
        while len(self._calls) > self._config.max_calls or self._oldest_call_at() <= window_start:
            self._calls.popitem(last=False)

    def clear(self) -> None:
        self._calls.clear()

    @property
    def exceeds_failure_rate(self) -> bool:
        calls = len(self._calls)
        failures = sum(1 for _, healthy in self._calls.values() if not healthy)
        return calls >= self._config.min_calls and failures >= self._config.failure_rate * calls

    def _oldest_call_at(self) -> float:
        ended_at, _ = next(iter(self._calls.values()))
        return ended_at


class _FailedTrials:
    """The inputs that have failed as trial calls in one outage.

    A job that always begins with a bad record would keep the breaker open for ever. So when an input fails for the
    second time, one call with another input gets an extra trial at once. The other inputs take turns.
    """

    def __init__(self, max_targets: int) -> None:
        self._max_targets = max_targets
        self._targets: set[Hashable] = set()
        self._has_extra_trial = False
        self._paused_key: Hashable = None
        self._paused_until = -math.inf

    def add(self, key: Hashable) -> None:
        target = target_of(key)
        is_repeat = target in self._targets
        all_had_a_turn = is_repeat and self._has_extra_trial
        if all_had_a_turn or len(self._targets) >= self._max_targets:
            self._targets.clear()

        self._targets.add(target)
        self._has_extra_trial = is_repeat

    def allows_extra_trial(self, key: Hashable) -> bool:
        return self._has_extra_trial and target_of(key) not in self._targets

    def pause(self, key: Hashable, until: float) -> None:
        """Refuse the retry of a trial that failed too late to reopen the breaker. It would become another trial."""
        self._paused_key = key
        self._paused_until = until

    def is_paused(self, key: Hashable, now: float) -> bool:
        return now < self._paused_until and key == self._paused_key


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
            log.info("circuit breaker for %s closed", self._peer, extra={"peer": self._peer})
        elif old_state.name == STATE_CLOSED:  # The failed trials of a long outage are not logged.
            log.warning("circuit breaker for %s opened", self._peer, extra={"peer": self._peer})

        self._gauge.set(0 if new_state.name == STATE_CLOSED else 1)
        metrics.BREAKER_TRANSITIONS.labels(self._peer, new_state.name).inc()

        if new_state.name == STATE_OPEN:
            self.opened_at = self._clock.monotonic()
            self._window.clear()


class _FailedCallError(Exception):
    """A marker error for a failed or slow call, because pybreaker counts only exceptions as failures."""
