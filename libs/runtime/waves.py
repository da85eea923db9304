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
SHARE = 0.4
# Where there are several processes, the second wave is another one's.
SHARE_AMONG_OTHERS = 0.75
# With less than this waiting and under way here nobody waits: there is time to do each by itself.
COMPANY_MIN = 3
# So many have little to gain by more company.
WAVE_ROWS_ENOUGH = 32
# Waits are multiples of what the first batch of a wave mostly takes. That follows the machine and its load, and no
# peer: a slow card processor does not raise the bound. For work under way to end, which takes a dozen such batches:
WAIT_BATCHES = 20
WAIT_SECONDS_MAX = 0.5
# And of that, for the successors of work that has just ended: its callers' next requests, or whoever gets its places.
SUCCESSORS_SHARE = 0.25
BATCHES_KEPT = 15


class Waves:
    """Says how long new work waits for company: the `gather` of the first batcher. All times are seconds.

    `processes` is how many processes share the work, this one included.
    """

    def __init__(self, monotonic: Callable[[], float], processes: Callable[[], int] = lambda: 1) -> None:
        self._monotonic = monotonic
        self._processes = processes
        # When each piece of work began, the oldest first.
        self._under_way: OrderedDict[Hashable, float] = OrderedDict()
        self._waiting = 0
        # How much work there was before some of it ended, and until when as much is expected again.
        self._expected = 0
        self._expected_until = 0.0
        self._took: deque[float] = deque(maxlen=BATCHES_KEPT)
        self._wait_seconds = 0.0

    def gather(self, waiting: int, waited: float) -> float:
        """How much longer so many wait at most that have `waited` already; 0 when they set out now."""
        now = self._monotonic()
        self._forget(now)
        share = SHARE if self._processes() == 1 else SHARE_AMONG_OTHERS

        def are_too_few(among: int) -> bool:
            return among >= COMPANY_MIN and waiting < min(share * among, WAVE_ROWS_ENOUGH)

        seconds = self._wait_seconds - waited
        if not are_too_few(waiting + len(self._under_way)):
            seconds = min(seconds, self._expected_until - now) if are_too_few(self._expected) else 0.0
        self._waiting = waiting if seconds > 0 else 0
        return max(seconds, 0.0)

    def took(self, seconds: float) -> None:
        """Notes how long the first batch of a wave took."""
        self._took.append(seconds)
        self._wait_seconds = min(WAIT_BATCHES * median(self._took), WAIT_SECONDS_MAX)

    def began(self, keys: Iterable[Hashable]) -> None:
        """Notes work that is under way from now on."""
        now = self._monotonic()
        self._forget(now)
        self._under_way.update(dict.fromkeys(keys, now))

    def ended(self, keys: Iterable[Hashable]) -> None:
        """Notes the end of this work; keys that are not under way here are passed over."""
        now, before = self._monotonic(), len(self._under_way)
        for key in keys:
            self._under_way.pop(key, None)
        if len(self._under_way) < before:
            self._expected = max(self._waiting + before, self._expected if now < self._expected_until else 0)
            self._expected_until = now + SUCCESSORS_SHARE * self._wait_seconds

    def _forget(self, now: float) -> None:
        """Work that outlasts two waits is held up by somebody else, or has ended in another process."""
        while self._under_way and now - next(iter(self._under_way.values())) > 2 * self._wait_seconds:
            self._under_way.popitem(last=False)
