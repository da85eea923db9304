"""A circuit breaker for calls to one dependency: it fails fast while the dependency is unhealthy.

pybreaker holds the state (closed, open, half-open). The breaker opens on the failure rate in a sliding window rather
than on consecutive failures, so it also detects a dependency that fails only some calls. Slow responses count as
failures. Business rejections and "too many requests" count as successes. A call that timed out only because its own
deadline was short is ignored.

See Nygard, "Release It!".
"""

import asyncio
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Hashable
from dataclasses import dataclass
from typing import TypeVar

import pybreaker

from libs.kernel.errors import DockyardError, InDoubt, Overloaded, Unavailable
from libs.runtime.clock import Clock, SystemClock
from libs.telemetry import metrics

# A peer that is silent for so long is not well; who gives it less time learns nothing from its silence.
FAIR_SECONDS = 1.0
# What an error is called whose only cause is that time was up.
OUT_OF_TIME = frozenset({"deadline-passed", "grpc-deadline-exceeded"})

CLOSED, OPEN, HALF_OPEN = "closed", "open", "half-open"

R = TypeVar("R")


@dataclass(frozen=True, slots=True)
class Trip:
    """What opens a breaker: `failing_share` of the last `subjects_max`, when there are `subjects_min` or more.

    What is older than `window_seconds` does not count. An answer after more than `slow_seconds` is a failure. Once
    open, it refuses for `open_seconds`.
    """

    failing_share: float = 0.5
    subjects_min: int = 5
    subjects_max: int = 100
    window_seconds: float = 10.0
    slow_seconds: float = 3.0
    open_seconds: float = 1.0


class Window:
    """How the last call about each subject went, the latest last."""

    def __init__(self, trip: Trip) -> None:
        self._trip = trip
        self._last: OrderedDict[Hashable, tuple[float, bool]] = OrderedDict()
        self._failing = 0

    def note(self, about: Hashable, now: float, *, well: bool) -> None:
        self._drop(about)
        self._last[about] = now, well
        self._failing += not well
        while len(self._last) > self._trip.subjects_max or self._oldest() <= now - self._trip.window_seconds:
            self._drop(next(iter(self._last)))

    def clear(self) -> None:
        self._last.clear()
        self._failing = 0

    @property
    def trips(self) -> bool:
        known = len(self._last)
        return known >= self._trip.subjects_min and self._failing >= self._trip.failing_share * known

    def _oldest(self) -> float:
        return next(iter(self._last.values()))[0]

    def _drop(self, about: Hashable) -> None:
        _, well = self._last.pop(about, (0.0, True))
        self._failing -= not well


class Breaker:
    """Refuses calls to a peer that does not do what it is asked.

    Closed, it lets everything through, until the `trip` opens it. When it was open for long enough one call at a time
    may try, and the first answer closes it again.
    """

    def __init__(self, peer: str, trip: Trip | None = None, clock: Clock | None = None) -> None:
        self._peer = peer
        self._trip = trip or Trip()
        self._clock = clock or SystemClock()
        self._window = Window(self._trip)
        self._opened_at = 0.0
        self._trying = False
        self._states = pybreaker.CircuitBreaker(listeners=[_Gauge(peer)], name=peer)

    @property
    def state(self) -> str:
        """closed, open or half-open."""
        if self._states.current_state == pybreaker.STATE_CLOSED:
            return CLOSED
        return OPEN if self._seconds_left() > 0 else HALF_OPEN

    def check(self) -> str:
        """The state, when a call may pass in it. Raises Unavailable."""
        state = self.state
        if state == OPEN or self._trying:
            raise self._refusal()
        return state

    async def call(self, work: Callable[[], Awaitable[R]], about: Hashable = None) -> R:
        """The work's result. Raises Unavailable, without working, while the breaker is open.

        All calls `about` the same subject, a customer for instance, count as one: it may be the subject that is odd.
        """
        state = self.check()
        if state == HALF_OPEN:
            self._trying = True
            self._states.half_open()
        began = self._clock.monotonic()
        well: bool | None = None
        try:
            answer = await work()
            well = self._clock.monotonic() - began <= self._trip.slow_seconds
            return answer
        except BaseException as error:
            well = _is_well(error, self._clock.monotonic() - began)
            raise
        finally:
            if state == HALF_OPEN:
                self._tried(well)
            elif well is not None and self.state == CLOSED:
                # One that began before the breaker opened says nothing about now.
                self._learn(object() if about is None else about, well)

    def _learn(self, about: Hashable, well: bool) -> None:
        self._window.note(about, self._clock.monotonic(), well=well)
        if not well and self._window.trips:
            self._open()

    def _tried(self, well: bool | None) -> None:
        """Takes note of how the trial went; of one that tells nothing follows that the next call may try."""
        self._trying = False
        if well:
            self._window.clear()
            self._states.close()
        elif well is not None:
            self._open()

    def _open(self) -> None:
        self._opened_at = self._clock.monotonic()
        self._states.open()

    def _seconds_left(self) -> float:
        return self._opened_at + self._trip.open_seconds - self._clock.monotonic()

    def _refusal(self) -> Unavailable:
        left = self._seconds_left()
        return Unavailable(
            f"{self._peer} keeps failing; not asking it for a moment",
            code="breaker-open",
            # A trial under way: its outcome is a moment off.
            retry_after_seconds=left if left > 0 else self._trip.open_seconds,
        )


class _Gauge(pybreaker.CircuitBreakerListener):
    def __init__(self, peer: str) -> None:
        self._gauge = metrics.BREAKER_OPEN.labels(peer)
        self._gauge.set(0)

    def state_change(
        self,
        cb: pybreaker.CircuitBreaker,
        old_state: pybreaker.CircuitBreakerState | None,
        new_state: pybreaker.CircuitBreakerState,
    ) -> None:
        self._gauge.set(0 if new_state.name == pybreaker.STATE_CLOSED else 1)


def _is_well(error: BaseException, seconds: float) -> bool | None:
    """Whether the peer is well, as far as this error after so many seconds tells; None when it tells nothing."""
    match error:
        case Overloaded():
            return True
        case Unavailable() | InDoubt():
            return None if error.code in OUT_OF_TIME and seconds < FAIR_SECONDS else False
        case DockyardError():
            return True
        case asyncio.CancelledError():
            return None if seconds < FAIR_SECONDS else False
        case _:
            return None  # a mistake of ours
