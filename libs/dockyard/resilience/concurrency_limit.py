"""An adaptive concurrency limit: latency determines how much work may be in flight.

The algorithm follows Gradient2 (Netflix concurrency-limits, 2018). If a window's latency exceeds the target, the limit
shrinks in proportion. If latency is on target and the limit is in use, it grows. The target is a multiple of the
no-load latency, which cannot be observed under load. So when requests are being rejected and the estimate is stale,
the limit drops briefly to measure it again, as BBR does (Cardwell et al., 2016). See docs/patterns.md.
"""

import math
from collections import deque
from collections.abc import Collection, Hashable
from dataclasses import dataclass, field
from statistics import median

from dockyard.clock import Clock

# The latency target, as a multiple of the no-load latency. Throughput peaks with large batches, which take longer.
LATENCY_TOLERANCE = 10.0
# A lower limit makes batches too small: a fixed limit of 32 gave 72 % of the peak throughput (ADR 10).
LIMIT_MIN = 48
# Work that takes this many times the target is waiting for something else, such as a slow provider, and loses its slot.
EXPIRY_FACTOR = 2.0
# The limit is adjusted after each window, which needs both this duration and this number of samples.
WINDOW_SECONDS = 0.25
SAMPLES_MIN = 10
# Latency counts as no-load latency if no more work than this was in flight.
NO_LOAD_IN_FLIGHT_MAX = 2
# A probe admits almost nothing, so it is rare and short. On a slow machine it ends with only a few samples.
PROBE_INTERVAL_SECONDS = 30.0
PROBE_SECONDS_MAX = 1.0
NO_LOAD_SAMPLES_MIN = 3


@dataclass(slots=True)
class _LatencySampleWindow:
    """The latency and concurrency samples collected since the concurrency limit was last adjusted."""

    started_at: float
    latencies: list[float] = field(default_factory=list)
    in_flight_peak: int = 0
    limit_reached: bool = False


class AdaptiveConcurrencyLimit:
    """A concurrency limit that tracks the work in flight and adapts to keep its latency on target.

    Args:
        limit_max: The highest limit.
        latency_seconds_max: The highest latency target, and the target until the no-load latency is known.
        clock: The source of time.
    """

    def __init__(self, *, limit_max: int, latency_seconds_max: float, clock: Clock) -> None:
        self._limit_max = limit_max
        self._latency_seconds_max = latency_seconds_max
        self._clock = clock
        self._limit: float = min(LIMIT_MIN, limit_max)
        self._started_at: dict[Hashable, float] = {}
        self._window = _LatencySampleWindow(clock.monotonic())
        self._last_loaded_at = -math.inf
        self._no_load_samples: deque[float] = deque(maxlen=2 * SAMPLES_MIN)
        self._no_load_seconds = math.inf
        self._next_probe_at = -math.inf
        self._probe_until = -math.inf

    @property
    def limit(self) -> int:
        """The current number of concurrency slots, which is lowered while the no-load latency is being measured."""
        probing = self._clock.monotonic() < self._probe_until
        return int(min(self._limit, NO_LOAD_IN_FLIGHT_MAX) if probing else self._limit)

    @property
    def in_flight(self) -> Collection[Hashable]:
        """The keys of the work that currently holds a concurrency slot."""
        return self._started_at.keys()

    def count_slots_in_use(self) -> int:
        """Count the slots that have not expired. An idle service frees the others only at its next admission."""
        oldest = self._clock.monotonic() - EXPIRY_FACTOR * self._target_seconds
        return sum(started_at > oldest for started_at in self._started_at.values())

    def has_free_slot(self) -> bool:
        """Return whether the concurrency limit allows more work to start, after freeing the slots of overdue work."""
        self._expire_slots()
        self._window.limit_reached |= len(self._started_at) >= int(self._limit)
        return len(self._started_at) < self.limit

    def start(self, key: Hashable) -> None:
        """Occupy a concurrency slot under `key`. The caller must check `has_free_slot` first."""
        now = self._clock.monotonic()
        self._started_at[key] = now
        self._window.in_flight_peak = max(self._window.in_flight_peak, len(self._started_at))
        if len(self._started_at) <= NO_LOAD_IN_FLIGHT_MAX:
            self._probe_until = min(self._probe_until, now + PROBE_SECONDS_MAX)

    def finish(self, key: Hashable, *, sample: bool) -> None:
        """Free the concurrency slot held under `key`, if any. With `sample`, its latency adjusts the limit."""
        now = self._clock.monotonic()
        if len(self._started_at) > NO_LOAD_IN_FLIGHT_MAX:
            self._last_loaded_at = now
        started_at = self._started_at.pop(key, None)
        if started_at is not None and sample:
            if started_at > self._last_loaded_at:
                self._sample_no_load(now - started_at, now)
            self._sample(now - started_at, now)

    def probe_if_stale(self) -> None:
        """Lower the concurrency limit briefly to measure the no-load latency, unless the estimate is recent."""
        now = self._clock.monotonic()
        if now >= self._next_probe_at:
            self._next_probe_at = now + PROBE_INTERVAL_SECONDS
            self._no_load_samples.clear()
            # The work in flight has to finish or expire first.
            self._probe_until = now + EXPIRY_FACTOR * self._target_seconds + PROBE_SECONDS_MAX

    @property
    def _target_seconds(self) -> float:
        return min(LATENCY_TOLERANCE * self._no_load_seconds, self._latency_seconds_max)

    def _expire_slots(self) -> None:
        now = self._clock.monotonic()
        while self._started_at:
            key, started_at = next(iter(self._started_at.items()))
            if now - started_at < EXPIRY_FACTOR * self._target_seconds:
                return
            self.finish(key, sample=False)
            self._sample(now - started_at, now)

    def _sample_no_load(self, seconds: float, now: float) -> None:
        self._no_load_samples.append(seconds)
        if len(self._no_load_samples) >= NO_LOAD_SAMPLES_MIN:
            self._no_load_seconds = median(self._no_load_samples)
        if len(self._no_load_samples) >= SAMPLES_MIN:
            self._next_probe_at = now + PROBE_INTERVAL_SECONDS
            self._probe_until = now

    def _sample(self, seconds: float, now: float) -> None:
        window = self._window
        window.latencies.append(seconds)
        if now - window.started_at >= WINDOW_SECONDS and len(window.latencies) >= SAMPLES_MIN:
            self._limit = min(max(self._next_limit(window), LIMIT_MIN), self._limit_max)
            self._window = _LatencySampleWindow(now)

    def _next_limit(self, window: _LatencySampleWindow) -> float:
        latency, target = median(window.latencies), self._target_seconds
        if latency > target:
            used = min(self._limit, window.in_flight_peak)
            return used * max(target / latency, 0.5) + math.sqrt(used)
        if window.limit_reached:
            return self._limit + (self._limit / 2 if latency < target / 2 else math.sqrt(self._limit))
        return self._limit if window.in_flight_peak >= LIMIT_MIN else LIMIT_MIN
