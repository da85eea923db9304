"""An adaptive concurrency limit: latency determines how much work may be in flight.

In a saturated service, latency is proportional to the work in flight (Little's law). So the limit measures the latency
of one round of work, and then scales itself by target / latency, as the gradient limits of Netflix's concurrency-limits
do (2018). A round counts only work that began under the current limit.

A service can also be slow without being saturated, for example because of a slow dependency. Halving the limit then
does not make it faster. That latency is its no-load latency, and the target is kept above it. See ADR 10.
"""

import math
from collections.abc import Collection, Hashable
from dataclasses import dataclass, field
from enum import Enum, auto
from itertools import takewhile
from statistics import fmean
from typing import NamedTuple

from dockyard.clock import Clock

# The limit before anything has been measured.
INITIAL_LIMIT = 32
# One round multiplies the limit by at most this.
MAX_GROWTH = 2.0
# Without this, the limit would never move if the no-load latency were just on target.
MIN_GROWTH_SLOTS = 0.25
MIN_ROUND_SAMPLES = 4
# In a queue that is too long, almost all work times out. A flaky dependency fails a share of it at any load.
MAX_TIMEOUT_SHARE = 0.75
# The latency target, as a share of `max_latency_seconds`. The rest is left for the wait in the short queue.
TARGET_SHARE = 0.8
# The target is at least this multiple of the no-load latency.
NO_LOAD_TOLERANCE = 1.5
# Latencies that differ by less than this factor count as the same. In a queue, halving the limit halves the latency.
SAME_LATENCY_FACTOR = 1.35
# After this many rounds of shedding, the no-load latency is measured again, so that a wrong estimate does not last.
ROUNDS_BETWEEN_PROBES = 25
# Work that takes this many times `max_latency_seconds` is taken to hang, and loses its slot.
EXPIRY_FACTOR = 24


class WorkOutcome(Enum):
    """The outcome of admitted work, which decides what its latency says about the load.

    Attributes:
        COMPLETED: It ran in full, so its latency is typical.
        ABORTED: It was refused, failed or stopped early. Its latency counts only if it is above the target.
        TIMED_OUT: It ran out of time. If most work does, the limit shrinks even though the latency is on target.
    """

    COMPLETED = auto()
    ABORTED = auto()
    TIMED_OUT = auto()


class _Measurement(NamedTuple):
    concurrency: float
    latency_seconds: float


@dataclass(slots=True)
class _SampleRound:
    """The samples of the work that has begun since the limit was last adjusted.

    Attributes:
        size: The number of samples that complete the round: half of the work in flight at the first.
    """

    size: int = 0
    samples: list[_Measurement] = field(default_factory=list)
    timeouts: int = 0
    has_reached_limit: bool = False

    def average(self) -> _Measurement:
        concurrency = fmean(sample.concurrency for sample in self.samples)
        latency_seconds = fmean(sample.latency_seconds for sample in self.samples)
        # A coarse clock can measure 0.
        return _Measurement(concurrency, max(latency_seconds, math.ulp(1)))


class _Slot(NamedTuple):
    started_at: float
    concurrency: int
    round: _SampleRound


class AdaptiveConcurrencyLimit:
    """A concurrency limit that tracks the work in flight and adapts to keep its latency on target.

    Args:
        min_limit: The lowest limit.
        max_limit: The highest limit.
        max_latency_seconds: The highest acceptable latency, unless the work is slower even without load.
        clock: The source of time.

    Attributes:
        latency_seconds: The mean latency of the last round, or 0 before the first.
        max_throughput: The most work per second to expect, judging by the last round that took all slots, or that
            let a lowered limit recover.
    """

    def __init__(
        self, *, min_limit: int, max_limit: int, max_latency_seconds: float, clock: Clock
    ) -> None:
        self._min_limit = min_limit
        self._max_limit = max_limit
        self._max_latency_seconds = max_latency_seconds
        self._clock = clock

        self._limit = self._clamp(INITIAL_LIMIT)
        self._slots: dict[Hashable, _Slot] = {}
        self._round = _SampleRound()
        self.latency_seconds = 0.0
        self.max_throughput = math.inf
        self._is_shedding = False
        self._rounds_since_probe = 0

        # The round with the highest concurrency since the limit began to shrink.
        self._slow_round: _Measurement | None = None
        self._no_load_seconds = 0.0
        # After how long the work times out, if it has been seen to.
        self._timeout_seconds = math.inf

    @property
    def limit(self) -> int:
        """The current number of concurrency slots."""
        return round(self._limit)

    @property
    def in_flight(self) -> Collection[Hashable]:
        """The keys of the work that currently holds a concurrency slot."""
        return self._slots.keys()

    def has_free_slot(self) -> bool:
        """Return whether the limit allows more work to start."""
        return len(self._slots) < self.limit

    def start(self, key: Hashable) -> None:
        """Occupy a concurrency slot under `key`. The caller must check `has_free_slot` first."""
        self._slots[key] = _Slot(self._clock.monotonic(), len(self._slots) + 1, self._round)
        if not self.has_free_slot():
            self._round.has_reached_limit = True

    def finish(self, key: Hashable, outcome: WorkOutcome) -> None:
        """Free the concurrency slot held under `key`, if any, and adjust the limit if that completes a round."""
        slot = self._slots.pop(key, None)
        if slot is None or slot.round is not self._round:
            return

        seconds = self._clock.monotonic() - slot.started_at
        if outcome is WorkOutcome.ABORTED and seconds < self._target_seconds:
            return
        if outcome is WorkOutcome.TIMED_OUT:
            # A client must not be able to lower the limit for all others by sending very short deadlines.
            if seconds < min(self.latency_seconds, self._target_seconds) / 2:
                return
            self._round.timeouts += 1

        if not self._round.samples:
            self._round.size = max(MIN_ROUND_SAMPLES, len(self._slots) // 2)
        self._round.samples.append(_Measurement(slot.concurrency, seconds))

        if len(self._round.samples) >= self._round.size:
            self._end_round()

    def begin_shedding(self) -> None:
        """Undo the last growth, because the queued work is already late and refusals will take CPU time."""
        self._is_shedding = True
        if self._limit > INITIAL_LIMIT and not self._no_load_seconds:
            self._limit = self._clamp(max(self._limit / MAX_GROWTH, INITIAL_LIMIT))

    def end_shedding(self) -> None:
        """Stop probing, and forget the timeouts of the overload."""
        if self._is_shedding:
            self._is_shedding = False
            self._timeout_seconds = math.inf

    def find_expired(self) -> list[Hashable]:
        """Return the keys of the work that has run for so long that it is taken to hang."""
        started_before = self._clock.monotonic() - EXPIRY_FACTOR * self._max_latency_seconds
        expired = takewhile(lambda key: self._slots[key].started_at <= started_before, self._slots)
        return list(expired)

    @property
    def _target_seconds(self) -> float:
        acceptable_seconds = TARGET_SHARE * self._max_latency_seconds
        below_timeout_seconds = min(acceptable_seconds, self._timeout_seconds / 2)
        return max(below_timeout_seconds, NO_LOAD_TOLERANCE * self._no_load_seconds)

    def _end_round(self) -> None:
        old_limit = self._limit
        self._limit = self._clamp(self._choose_limit())

        if self._round.has_reached_limit or self._limit > old_limit:
            # New slots may add to the throughput, and fewer slots may only shorten the latency.
            self.max_throughput = max(old_limit, self._limit) / self.latency_seconds
        self._round = _SampleRound()

    def _choose_limit(self) -> float:
        """Return the limit that follows a complete round."""
        measured = self._round.average()
        self.latency_seconds = measured.latency_seconds
        self._correct_estimates(measured)

        if self._round.timeouts > MAX_TIMEOUT_SHARE * self._round.size:
            return self._back_off(measured)
        if before := self._check_shrinking(measured):
            return self._undo_shrinking(before, measured)

        ratio = self._target_seconds / measured.latency_seconds
        is_held_back = self._round.has_reached_limit and ratio < MAX_GROWTH
        if is_held_back and self._is_shedding:
            self._rounds_since_probe += 1
            if self._rounds_since_probe >= ROUNDS_BETWEEN_PROBES:
                return self._probe(measured)

        return self._grow(measured, ratio) if ratio >= 1 else self._shrink(measured, ratio)

    def _correct_estimates(self, measured: _Measurement) -> None:
        """Correct what a round has disproved: work is neither faster than without load, nor slower than its timeout."""
        self._no_load_seconds = min(
            self._no_load_seconds, SAME_LATENCY_FACTOR * measured.latency_seconds
        )
        if measured.latency_seconds > SAME_LATENCY_FACTOR * self._timeout_seconds:
            self._timeout_seconds = math.inf

    def _back_off(self, timed_out: _Measurement) -> float:
        self._timeout_seconds = timed_out.latency_seconds
        # A timeout caps the latency, which then seems not to depend on the load.
        self._no_load_seconds = 0.0
        self._slow_round = None
        return self._limit / 2

    def _grow(self, measured: _Measurement, ratio: float) -> float:
        self._slow_round = None
        if self._round.has_reached_limit:
            if self._is_shedding and not self._no_load_seconds:
                # New slots fill at once. After one lucky round, a full step would make all of the next round late.
                ratio = math.sqrt(ratio)
            return max(self._limit * min(ratio, MAX_GROWTH), self._limit + MIN_GROWTH_SLOTS)

        # Even a single worker would finish this much work on target, so a limit that was lowered can recover.
        return max(self._limit, min(measured.concurrency * ratio, INITIAL_LIMIT))

    def _shrink(self, measured: _Measurement, ratio: float) -> float:
        if not self._round.has_reached_limit or measured.concurrency < self._limit / 3:
            # The work was slow well below the limit, perhaps because of a dependency. Only stop it from piling up.
            return min(self._limit, max(len(self._slots), INITIAL_LIMIT))

        if self.limit <= self._min_limit and not self._no_load_seconds:
            # The limit cannot be halved, so this is as fast as the work gets.
            self._no_load_seconds = measured.latency_seconds

        self._slow_round = max(self._slow_round or measured, measured)
        # Halve at most, in case the load is not the cause, unless the latency would stay unacceptable.
        min_ratio = min(1 / 2, self._max_latency_seconds / measured.latency_seconds)
        return self._limit * max(ratio, min_ratio)

    def _check_shrinking(self, measured: _Measurement) -> _Measurement | None:
        """Once the limit is half of the slow round's concurrency, compare the two latencies and forget that round.

        Returns:
            The slow round if the latency is still the same, so that shrinking has not helped. Otherwise None.
        """
        before = self._slow_round
        if before is None or self._limit > before.concurrency / 2:
            return None

        self._slow_round = None
        change = measured.latency_seconds / before.latency_seconds
        return before if 1 / SAME_LATENCY_FACTOR < change < SAME_LATENCY_FACTOR else None

    def _undo_shrinking(self, before: _Measurement, measured: _Measurement) -> float:
        """Accept the latency as the no-load latency, and scale the earlier concurrency to the target that follows."""
        self._no_load_seconds = measured.latency_seconds
        slower_seconds = max(before.latency_seconds, measured.latency_seconds)
        return before.concurrency * NO_LOAD_TOLERANCE * (self._no_load_seconds / slower_seconds)

    def _probe(self, measured: _Measurement) -> float:
        """Forget the no-load latency, and halve the limit to measure it again."""
        self._rounds_since_probe = 0
        self._no_load_seconds = 0.0
        self._slow_round = measured
        return measured.concurrency / 2

    def _clamp(self, limit: float) -> float:
        return min(max(limit, self._min_limit), self._max_limit)
