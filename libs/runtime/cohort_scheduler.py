"""Work that passes through several batchers sets out in waves, and each wave stays together by itself.

A batch costs much the same whatever is in it, and a batcher takes what is there when it is free. So sixteen orders that
pass five batchers fall apart into five groups, one at each. Here new work waits once, before the first batcher, until
it is a fair part of all that there is. Behind that gate nobody waits: a batch is answered together, so it asks for its
next step together (cohort scheduling: Larus and Parkes, USENIX ATC 2002).
"""

from collections import OrderedDict, deque
from collections.abc import Callable, Hashable, Iterable
from statistics import median

# A wave is at least this part of all that waits or is under way. So there are two, and one of them has work for this
# process while the other one is at a peer. Somewhat less than half: some of each wave take longer than the rest.
COHORT_SHARE = 0.4
# Where there are several processes, the second wave is another one's.
COHORT_SHARE_WITH_REPLICAS = 0.75
# With less than this waiting and under way here nobody waits: there is time to do each by itself.
CONCURRENCY_MIN = 3
# So many have little to gain by more company.
COHORT_SIZE_TARGET = 32
# Waits are multiples of what the first batch of a wave mostly takes. That follows the machine and its load, and no
# peer: a slow card processor does not raise the bound. For work under way to end, which takes a dozen such batches:
LINGER_BATCH_DURATIONS = 20
LINGER_SECONDS_MAX = 0.5
# And of that, for the successors of work that has just ended: its callers' next requests, or whoever gets its places.
SUCCESSOR_LINGER_SHARE = 0.25
DURATION_SAMPLES_MAX = 15


class CohortScheduler:
    """Says how long new work waits for company: the `gather` of the first batcher. All times are seconds.

    `processes` is how many processes share the work, this one included.
    """

    def __init__(self, monotonic: Callable[[], float], replica_count: Callable[[], int] = lambda: 1) -> None:
        self._monotonic = monotonic
        self._replica_count = replica_count
        # When each piece of work began, the oldest first.
        self._in_flight: OrderedDict[Hashable, float] = OrderedDict()
        self._queued = 0
        # How much work there was before some of it ended, and until when as much is expected again.
        self._expected = 0
        self._expected_until = 0.0
        self._batch_durations: deque[float] = deque(maxlen=DURATION_SAMPLES_MAX)
        self._linger_seconds_max = 0.0

    def linger_seconds(self, queued: int, waited_seconds: float) -> float:
        """How much longer so many wait at most that have `waited` already; 0 when they set out now."""
        now = self._monotonic()
        self._evict_stale(now)
        share = COHORT_SHARE if self._replica_count() == 1 else COHORT_SHARE_WITH_REPLICAS

        def is_too_small(total: int) -> bool:
            return total >= CONCURRENCY_MIN and queued < min(share * total, COHORT_SIZE_TARGET)

        seconds = self._linger_seconds_max - waited_seconds
        if not is_too_small(queued + len(self._in_flight)):
            seconds = min(seconds, self._expected_until - now) if is_too_small(self._expected) else 0.0
        self._queued = queued if seconds > 0 else 0
        return max(seconds, 0.0)

    def record_batch_duration(self, seconds: float) -> None:
        """Notes how long the first batch of a wave took."""
        self._batch_durations.append(seconds)
        self._linger_seconds_max = min(LINGER_BATCH_DURATIONS * median(self._batch_durations), LINGER_SECONDS_MAX)

    def record_started(self, keys: Iterable[Hashable]) -> None:
        """Notes work that is under way from now on."""
        now = self._monotonic()
        self._evict_stale(now)
        self._in_flight.update(dict.fromkeys(keys, now))

    def record_finished(self, keys: Iterable[Hashable]) -> None:
        """Notes the end of this work; keys that are not under way here are passed over."""
        now, before = self._monotonic(), len(self._in_flight)
        for key in keys:
            self._in_flight.pop(key, None)
        if len(self._in_flight) < before:
            self._expected = max(self._queued + before, self._expected if now < self._expected_until else 0)
            self._expected_until = now + SUCCESSOR_LINGER_SHARE * self._linger_seconds_max

    def _evict_stale(self, now: float) -> None:
        """Work that outlasts two waits is held up by somebody else, or has ended in another process."""
        while self._in_flight and now - next(iter(self._in_flight.values())) > 2 * self._linger_seconds_max:
            self._in_flight.popitem(last=False)
