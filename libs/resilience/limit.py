"""An adaptive concurrency limit for backpressure and load shedding: latency determines how much work is admitted.

The algorithm follows Gradient2 (Netflix concurrency-limits, 2018). If a window's latency exceeds the target, the limit
shrinks in proportion. If latency is on target and the limit is in use, it grows by its square root. The target is a
multiple of the no-load latency, which cannot be observed under load. So when requests are being rejected and the
estimate is stale, the limit drops briefly to measure it again, as BBR does (Cardwell et al., 2016).
"""

import math
from collections import deque
from collections.abc import Callable, Collection, Hashable
from dataclasses import dataclass, field
from statistics import median

from libs.runtime.clock import Clock
from libs.telemetry import metrics

# Work may take so many times as long as it does alone. Large batches do most, so it takes several times as long where
# most is done.
PATIENCE = 10.0
# While many are refused anyway, the last tenth of the throughput is not worth twice the wait to all who are taken.
PATIENCE_FLOODED = 4.0
# With no more than this beside it, work is as good as alone.
ALONE_MAX = 2
SAMPLES_MIN = 10
SAMPLES_KEPT = 20
WINDOW_SECONDS = 0.25
ALONE_STALE_SECONDS = 30.0
# To measure that must not take longer, whatever the work waits for: then the old estimate has to do for as long again,
# or where there is none, for this long.
NO_ESTIMATE_SECONDS = 5.0
MEASURING_SECONDS_MAX = 1.0
# What takes so many times as long as it may waits for somebody else, a slow card for instance, and needs no place here.
GIVEN_UP = 2.0
# So few are always taken: whatever is slow, it is not the number of them. Fewer make batches too small: with 32 a
# flooded platform did three quarters of what it can do (ADR 19).
LEAST = 48
# So long after a refusal there is too much to do.
CROWDED_SECONDS = 1.0
# It is a flood when more than this share is refused of the last hundred or so who came.
FLOOD_SHARE = 0.4
FLOOD_WEIGHT = 0.01
RETRY_SECONDS_MAX = 30.0
REMEMBERED_SECONDS = 5.0


@dataclass(slots=True)
class _Window:
    """What was seen since it began. `wanted`: there were fewer places than somebody needed.

    `rushed`: the queue for them was long and grew.
    """

    began: float
    seconds: list[float] = field(default_factory=list)
    refused: int = 0
    wanted: bool = False
    rushed: bool = False
    peak: int = 0


@dataclass(slots=True)
class _Throughput:
    """How much is done in a second while more is wanted than can be; `rate` is 0 as long as nobody knows."""

    since: float = math.inf
    done: float = 0.0
    rate: float = 0.0

    def begin(self, now: float) -> None:
        self.since, self.done = now, 0.0

    def note(self, now: float) -> None:
        """One more is done. What was long ago counts less and less."""
        self.done += 1
        seconds = now - self.since
        if seconds >= WINDOW_SECONDS:
            self.rate = self.done / seconds
        if seconds >= REMEMBERED_SECONDS:
            self.since, self.done = now - seconds / 2, self.done / 2


class AdaptiveLimit:
    """Places for work: as many as there can be while it ends in time.

    `seconds_max` is the longest that work may take, however long it takes alone; `most` is the highest limit.
    """

    def __init__(self, name: str, *, most: int, seconds_max: float, clock: Clock) -> None:
        self.name = name
        # Called when there may be a place that there was not.
        self.on_free: Callable[[], None] = lambda: None
        self.clock = clock
        self._most = float(most)
        self._seconds_max = seconds_max
        self._limit = min(LEAST, self._most)
        # When each began.
        self._under_way: dict[Hashable, float] = {}
        # When there was more under way last than what is as good as alone.
        self._company_at = -math.inf
        self._alone: deque[float] = deque(maxlen=SAMPLES_KEPT)
        self._alone_at = -math.inf
        self._alone_seconds = math.inf
        # What is measured anew, and until when; the estimate before it holds until there is enough of that.
        self._measured: list[float] = []
        self._measures_until = -math.inf
        self._crowded_until = -math.inf
        self._refused_share = 0.0
        self._window = _Window(clock.monotonic())
        self._throughput = _Throughput()
        # When somebody wanted a place last that was not there.
        self._wanted_at = -math.inf
        self._gauge = metrics.LIMIT.labels(name)
        self._gauge.set(self._limit)
        self._busy = metrics.UNDER_WAY.labels(name)
        self._refused = metrics.REFUSED.labels(name)

    @property
    def limit(self) -> int:
        """How much may be under way now."""
        return ALONE_MAX if self.clock.monotonic() < self._measures_until else int(self._limit)

    @property
    def is_crowded(self) -> bool:
        """Whether somebody was refused a moment ago."""
        return self.clock.monotonic() < self._crowded_until

    @property
    def is_flooded(self) -> bool:
        """Whether so many are refused that a place is wanted as soon as it is free."""
        return self._refused_share > FLOOD_SHARE and self.is_crowded

    @property
    def under_way(self) -> Collection[Hashable]:
        """What has a place."""
        return self._under_way.keys()

    def free(self) -> int:
        """How many places there are; not one when it is zero or less."""
        self._give_up(self.clock.monotonic())
        return self.limit - len(self._under_way)

    def want(self, *, in_a_rush: bool = False) -> None:
        """Takes note that somebody waits for a place; `in_a_rush` when ever more do, which may be a flood."""
        now = self.clock.monotonic()
        if now - self._wanted_at > CROWDED_SECONDS:
            self._throughput.begin(now)
            # What ended while there was room to spare says nothing about this many.
            self._window = _Window(now, peak=len(self._under_way))
        self._wanted_at = now
        self._window.rushed |= in_a_rush
        self._window.wanted = True

    def refuse(self) -> float:
        """Takes note that somebody was refused; in how many seconds he may come again."""
        now = self.clock.monotonic()
        self._crowded_until = now + CROWDED_SECONDS
        self.want()
        self._window.refused += 1
        self._refused_share += FLOOD_WEIGHT * (1 - self._refused_share)
        self._refused.inc()
        if now - self._alone_at > (ALONE_STALE_SECONDS if self._alone_seconds < math.inf else NO_ESTIMATE_SECONDS):
            self._alone_at, self._measured = now, []
            # What is under way ends first, or is given up.
            self._measures_until = now + GIVEN_UP * self._allowed() + MEASURING_SECONDS_MAX
        # As long as it takes to do all that was refused lately, were it to come again.
        rate = self._throughput.rate
        return min(max(self._window.refused / rate, 1.0), RETRY_SECONDS_MAX) if rate else 1.0

    def enter(self, key: Hashable) -> None:
        """Takes a place; whether there is one is for its caller to ask."""
        now = self.clock.monotonic()
        self._under_way[key] = now
        self._refused_share *= 1 - FLOOD_WEIGHT
        if len(self._under_way) > ALONE_MAX:
            self._company_at = now
        else:
            self._measures_until = min(self._measures_until, now + MEASURING_SECONDS_MAX)
        self._busy.set(len(self._under_way))
        self._window.peak = max(self._window.peak, len(self._under_way))

    def leave(self, key: Hashable, *, done: bool = True) -> None:
        """Gives the place back, if it has one still; only what was `done` tells how long that takes."""
        began = self._under_way.get(key)
        if began is None:
            return
        now = self.clock.monotonic()
        if len(self._under_way) > ALONE_MAX:
            self._company_at = now
        del self._under_way[key]
        self._busy.set(len(self._under_way))
        if done:
            if began > self._company_at:
                self._learn_alone(now - began, now)
            self._learn(now - began, now)
        self.on_free()

    def _allowed(self, patience: float = PATIENCE) -> float:
        return min(patience * self._alone_seconds, self._seconds_max)

    def _give_up(self, now: float) -> None:
        """Frees the places of what takes too long, the oldest first."""
        patience = GIVEN_UP * self._allowed()
        while self._under_way:
            key, began = next(iter(self._under_way.items()))
            if now - began < patience:
                return
            del self._under_way[key]
            self._busy.set(len(self._under_way))
            # It takes that long at least, whoever it waits for.
            self._learn(now - began, now)

    def _learn_alone(self, seconds: float, now: float) -> None:
        if now < self._measures_until:
            self._measured.append(seconds)
            if len(self._measured) < SAMPLES_MIN:
                return
            self._alone = deque(self._measured, maxlen=SAMPLES_KEPT)
            self._measures_until = now
        else:
            self._alone.append(seconds)
        if len(self._alone) >= SAMPLES_MIN:
            self._alone_at = now
            self._alone_seconds = median(self._alone)

    def _learn(self, seconds: float, now: float) -> None:
        self._window.seconds.append(seconds)
        if self._throughput.since < self._measures_until:
            # While it was closed to measure, little was done for that reason.
            self._throughput.begin(now)
        elif now - self._wanted_at <= CROWDED_SECONDS:
            self._throughput.note(now)
        if now - self._window.began >= WINDOW_SECONDS and len(self._window.seconds) >= SAMPLES_MIN:
            self._adjust(now)

    def _adjust(self, now: float) -> None:
        window, self._window = self._window, _Window(now)
        allowed = self._allowed(PATIENCE_FLOODED if self.is_flooded or window.rushed else PATIENCE)
        gradient = max(allowed / median(window.seconds), 0.5)
        if gradient < 1:
            used = min(self._limit, window.peak)
            self._limit = used * gradient + math.sqrt(used)
        elif window.wanted:
            # Where it takes less than half as long as it may, somebody else is slow, and not for the number of them.
            self._limit += self._limit / 2 if gradient > 2 and now >= self._crowded_until else math.sqrt(self._limit)
        elif window.peak < LEAST:
            self._limit = LEAST
        self._limit = min(max(self._limit, LEAST), self._most)
        self._gauge.set(self._limit)
