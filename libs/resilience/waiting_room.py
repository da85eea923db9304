"""Where work waits for a place: a burst is not an overload.

Whoever finds no place waits, and has one soon. When there is no room to wait either, all who wait are refused, and
until that is over only those wait who are next: a queue that does not go away makes everybody late and serves
nobody ("Controlling Queue Delay", Nichols and Jacobson, ACM Queue 2012). In a flood nobody waits: the next one is at
the door anyway.

While a long queue grows, a rush, nobody knows whether it is a burst or the beginning of a flood. So the newest are
served first (adaptive LIFO: Maurer, "Fail at Scale", ACM Queue 2015): a burst takes as long either way, and a flood
refuses those who are late already. They wait at the door, unread: to read hundreds of requests that may all be refused
takes the time of those that are served.
"""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Hashable
from contextlib import suppress
from typing import NamedTuple

from libs.kernel.errors import Overloaded
from libs.resilience.limit import AdaptiveLimit
from libs.runtime.ablation import without
from libs.telemetry import metrics

# So many are next, as a share of all places. Work ends in batches: if nobody waited, its places would be empty until
# others have come.
NEXT = 0.5
# Who was let in at the door asks for his place within this time: first the rest of his request has to come, and his
# rate to be looked at.
COMING_SECONDS = 0.05
# Places become free without a word when what had them takes too long: so often somebody looks.
LOOK_SECONDS = 0.05
# A queue counts as growing for so long after it was longer than ever.
GROWING_SECONDS = 0.2
# Nobody is passed over for longer than this share of the longest wait: all before him are served in the rest of it.
PASSED_OVER_SHARE = 0.3
# A place is kept for so long for a request that has waited at the door: it is read now, together with a dozen others.
CALLED_SECONDS = 0.1
# In the queue instead of a key: what this request wants is not known yet.
_UNREAD = object()


class _Waiter(NamedTuple):
    """`key` is that of the work; `turn` is done when it may begin."""

    key: Hashable
    turn: "asyncio.Future[None]"
    since: float


class WaitingRoom:
    """Lets in as much work as there are places for, and refuses at once what would wait in vain.

    `most` is all that is under way or waits, and `seconds_max` the longest wait. `check_first` raises Overloaded for
    other reasons.
    """

    def __init__(
        self,
        limit: AdaptiveLimit,
        *,
        most: int,
        seconds_max: float,
        check_first: Callable[[], None] = lambda: None,
    ) -> None:
        self._limit = limit
        self._most = most
        self._seconds_max = seconds_max
        self._check_first = check_first
        # Until when to count on each who was let in at the door and has not asked for a place. Whoever asks takes the
        # oldest off, also who came by another way and passed no door.
        self._coming: deque[float] = deque()
        # Until when a place is kept for each who has waited at the door; whoever asks first has it.
        self._called: deque[float] = deque()
        # The first to come first.
        self._waiting: deque[_Waiter] = deque()
        # The most that have waited since nobody did, and until when the queue counts as growing.
        self._longest = 0
        self._grows_until = 0.0
        self._timer: asyncio.TimerHandle | None = None
        self._gauge = metrics.WAITING.labels(limit.name)
        self._refused = metrics.REFUSED.labels(limit.name)
        limit.on_free = self._let_in

    def check(self) -> Callable[[], Awaitable[None]] | None:
        """Asked at the door, before it is known what somebody wants. In a rush it answers what to wait for there.

        Raises Overloaded, which says when to come back, when there is no place for him, nor will be one soon; so does
        that wait.
        """
        if without("limit"):
            return None
        self._check_first()
        if self._is_rush():
            return self._wait_unread
        if self._limit.free() <= _unexpired(self._coming):
            self._check_may_wait()
        self._coming.append(_now() + COMING_SECONDS)
        return None

    async def _wait_unread(self) -> None:
        if self._is_rush():
            self._check_may_wait()
            await self._wait(_UNREAD)

    def awaited(self) -> int | None:
        """How many will be let in at any moment, in a flood or a rush; None when nobody knows who comes."""
        return max(self._limit.free(), 0) if self._limit.is_flooded or self._is_rush() else None

    def turn_back(self) -> None:
        """One who was let in at the door is not on his way any more."""
        if self._coming:
            self._coming.popleft()

    async def enter(self, key: Hashable) -> None:
        """Takes a place, as soon as there is one. Raises Overloaded."""
        self.turn_back()
        if without("limit"):
            self._limit.enter(key)
            return
        self._check_first()
        if self._limit.free() <= 0:
            self._check_may_wait()
        elif _unexpired(self._called) or not self._waiting:
            if self._called:
                self._called.popleft()
            self._limit.enter(key)
            return
        await self._wait(key)

    def _check_may_wait(self) -> None:
        room = self._most - len(self._limit.under_way)
        if not self._limit.is_crowded:
            if len(self._waiting) >= room:
                raise self._refuse_all()
        elif self._limit.is_flooded or len(self._waiting) + len(self._coming) >= min(NEXT * self._limit.limit, room):
            if self._limit.free() <= 0:
                raise self._refusal()
            # Those on their way may not want the places after all: that is no reason to call it crowded for longer.
            self._refused.inc()
            raise self._refusal(1.0)

    def leave(self, key: Hashable) -> None:
        """Gives the place back of what was not done after all."""
        self._limit.leave(key, done=False)

    async def _wait(self, key: Hashable) -> None:
        turn: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        waiting = _Waiter(key, turn, self._limit.clock.monotonic())
        self._waiting.append(waiting)
        self._note_length()
        self._gauge.set(len(self._waiting))
        self._limit.want(in_a_rush=self._is_rush())
        self._look_again()
        try:
            async with asyncio.timeout(self._seconds_max):
                await turn
        except TimeoutError:
            self._give_up(waiting)
            raise self._refusal() from None
        except asyncio.CancelledError:
            self._give_up(waiting)
            raise

    def _note_length(self) -> None:
        length = len(self._waiting)
        if length > self._longest or length == 1:
            self._longest = length
            self._grows_until = self._limit.clock.monotonic() + GROWING_SECONDS

    def _give_up(self, waiting: _Waiter) -> None:
        """He waits no more, or his turn came in the same moment."""
        with suppress(ValueError):
            self._waiting.remove(waiting)
        self._gauge.set(len(self._waiting))
        self.leave(waiting.key)

    def _refuse_all(self) -> Overloaded:
        waiting, self._waiting = self._waiting, deque()
        self._gauge.set(0)
        for _, turn, _ in waiting:
            if not turn.done():
                turn.set_exception(self._refusal())
        return self._refusal()

    def _refusal(self, seconds: float | None = None) -> Overloaded:
        """Without `seconds` the limit learns of it, and says when to come back."""
        return Overloaded(
            f"there are enough {self._limit.name} under way; come back later",
            retry_after_seconds=seconds or self._limit.refuse(),
        )

    def _let_in(self) -> None:
        while self._waiting and self._limit.free() > _unexpired(self._called):
            key, turn, _ = self._waiting.pop() if self._is_rush() else self._waiting.popleft()
            if turn.done():
                continue
            if key is _UNREAD:
                self._called.append(_now() + CALLED_SECONDS)
            else:
                self._limit.enter(key)
            turn.set_result(None)
        self._gauge.set(len(self._waiting))

    def _is_rush(self) -> bool:
        """Whether more wait than are next, and ever more, and nobody has been refused yet or has waited long."""
        if len(self._waiting) <= NEXT * self._limit.limit or self._limit.is_crowded:
            return False
        passed_over_until = self._waiting[0].since + PASSED_OVER_SHARE * self._seconds_max
        return self._limit.clock.monotonic() < min(self._grows_until, passed_over_until)

    def _look_again(self) -> None:
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(LOOK_SECONDS, self._looked_again)

    def _looked_again(self) -> None:
        self._timer = None
        self._let_in()
        if self._waiting:
            self._look_again()


def _now() -> float:
    return asyncio.get_running_loop().time()


def _unexpired(promises: deque[float]) -> int:
    """How many of these promises hold now; the others are forgotten."""
    while promises and promises[0] <= _now():
        promises.popleft()
    return len(promises)
