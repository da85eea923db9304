"""An adaptive limit and its waiting room, before a service whose batches grow with the load: it does nearly all that it
can, in time.

With `n` orders under way one takes 30 ms and 3 ms more for each of them, as measured on the platform; so a service that
takes everything does no more, but everything late. What is drawn comes from a seed.
"""

import asyncio
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import count
from random import Random  # noqa: TID251  (drawn from a seed)
from statistics import median

import pytest

from libs.kernel.errors import Overloaded
from libs.resilience.limit import ALONE_STALE_SECONDS, LEAST, PATIENCE, AdaptiveLimit
from libs.resilience.waiting_room import NEXT, WaitingRoom
from tests.fakes.crowd import Crowd
from tests.fakes.manual_clock import ManualClock

TICK_SECONDS = 0.005
ALONE_SECONDS, EACH_SECONDS = 0.030, 0.003
CAPACITY = 1 / EACH_SECONDS
# As a drill measures it, with 64 customers; CAPACITY takes any number of them.
MEASURED = 64 / (ALONE_SECONDS + 64 * EACH_SECONDS)
MOST = 500
SLOW_CARD_SECONDS = 5.0
# Half of those who are taken have waited no longer: for a place, and then for as long as work may take.
IN_TIME_SECONDS = 1.3 * (NEXT + 1) * PATIENCE * (ALONE_SECONDS + EACH_SECONDS)
# In a flood nearly all of them have waited no longer: for no place, and among few.
FLOOD_SECONDS = 1.8 * (ALONE_SECONDS + LEAST * EACH_SECONDS)


@dataclass(slots=True)
class Work:
    """`left` of it is to be done, from 1 to 0; after it a slow card keeps the order waiting."""

    began: float
    left: float
    waits_until: float = 0.0


@dataclass(slots=True)
class Seen:
    """What customers had of one stretch of time."""

    seconds: list[float] = field(default_factory=list)
    refused: int = 0

    @property
    def orders(self) -> int:
        return len(self.seconds)


class Service(Crowd):
    """Does everything that it lets in at once, each the slower the more there is."""

    def __init__(self, seed: int = 1, *, slow_cards: float = 0.0, card_seconds: float = SLOW_CARD_SECONDS) -> None:
        self.clock = ManualClock()
        self.limit = AdaptiveLimit("orders", most=MOST, seconds_max=2.5, clock=self.clock)
        self.room = WaitingRoom(self.limit, most=MOST, seconds_max=60)
        self.times_slower = 1.0
        self.stands_still = False
        self._slow_cards = slow_cards
        self._card_seconds = card_seconds
        self._random = Random(seed)  # noqa: S311  (nothing secret)
        self._keys: Iterator[int] = count()
        self._under_way: dict[int, Work] = {}

    async def serve(self, seconds: float, per_second: float) -> Seen:
        seen = Seen()
        until = self.clock.monotonic() + seconds
        while self.clock.monotonic() < until:
            await self.arrive(self._drawn(per_second * TICK_SECONDS), seen)
            self._work(seen)
            self.clock.advance(TICK_SECONDS)
            # The waiting room looks by the true time, of which next to none passes here.
            self.limit.on_free()
        return seen

    async def arrive(self, orders: int, seen: Seen) -> None:
        for key in (next(self._keys) for _ in range(orders)):
            self.send(self._order(key, seen))
        if self.is_waiting:
            await asyncio.sleep(0)

    async def _order(self, key: int, seen: Seen) -> None:
        came = self.clock.monotonic()
        try:
            await self.room.enter(key)
        except Overloaded:
            seen.refused += 1
        else:
            self._under_way[key] = Work(came, self._random.uniform(0.5, 1.5))

    def _drawn(self, expected: float) -> int:
        """Customers come independently of each other."""
        passed, number = self._random.expovariate(1), 0
        while passed < expected:
            passed, number = passed + self._random.expovariate(1), number + 1
        return number

    def _work(self, seen: Seen) -> None:
        now = self.clock.monotonic()
        busy = sum(work.left > 0 for work in self._under_way.values())
        done = TICK_SECONDS / ((ALONE_SECONDS + EACH_SECONDS * busy) * self.times_slower)
        for key, work in list(self._under_way.items()):
            if work.left > 0 and not self.stands_still:
                work.left -= done
                if work.left <= 0 and self._random.random() < self._slow_cards:
                    work.waits_until = now + self._card_seconds
            if work.left <= 0 and now >= work.waits_until:
                del self._under_way[key]
                self.limit.leave(key)
                seen.seconds.append(now - work.began)


async def test_nobody_is_refused_while_there_is_room() -> None:
    async with Service() as service:
        assert (await service.serve(60, 0.75 * CAPACITY)).refused == 0


async def test_a_burst_is_welcome() -> None:
    async with Service() as service:
        await service.serve(5, 10)
        seen = Seen()
        await service.arrive(300, seen)
        assert (await service.serve(2, 10)).orders >= 300
        assert seen.refused == 0


@pytest.mark.parametrize("times", [1.5, 3, 10])
async def test_overloaded_it_does_nearly_all_that_it_can_in_time(times: float) -> None:
    async with Service() as service:
        await service.serve(5, times * CAPACITY)
        seen = await service.serve(20, times * CAPACITY)
        assert seen.orders / 20 > 0.9 * MEASURED
        assert median(seen.seconds) < IN_TIME_SECONDS


@pytest.mark.parametrize("times", [3.0, 1 / 3])
async def test_what_a_changed_machine_takes_is_learned_anew_under_load(times: float) -> None:
    async with Service() as service:
        await service.serve(20, 3 * CAPACITY)
        service.times_slower = times
        await service.serve(ALONE_STALE_SECONDS + 5, 3 * CAPACITY / times)
        seen = await service.serve(20, 3 * CAPACITY / times)
        assert seen.orders / 20 > 0.9 * MEASURED / times
        assert median(seen.seconds) < IN_TIME_SECONDS * times


async def test_those_taken_when_a_flood_begins_are_in_time_too() -> None:
    async with Service() as service:
        await service.serve(5, 10)
        seconds = sorted((await service.serve(3, 3 * CAPACITY)).seconds)
        assert seconds[-len(seconds) // 20] < FLOOD_SECONDS


async def test_a_flood_does_not_outlast_its_cause() -> None:
    async with Service() as service:
        await service.serve(10, 3 * CAPACITY)
        await service.serve(5, 0.75 * CAPACITY)
        assert (await service.serve(20, 0.75 * CAPACITY)).refused == 0


@pytest.mark.sweep
async def test_hours_of_overload_do_not_wear_it_out() -> None:
    async with Service() as service:
        # For as long as two estimates hold: each is somewhat off.
        seconds = 2 * ALONE_STALE_SECONDS
        first = await service.serve(seconds, 1.5 * CAPACITY)
        await service.serve(300, 1.5 * CAPACITY)
        assert median((await service.serve(seconds, 1.5 * CAPACITY)).seconds) < 1.2 * median(first.seconds)


async def test_who_waits_for_a_slow_card_takes_nobody_elses_place() -> None:
    async with Service(slow_cards=0.05) as service:
        await service.serve(5, 10)
        await service.serve(10, 3 * CAPACITY)
        seen = await service.serve(20, 3 * CAPACITY)
        assert seen.orders / 20 > 0.75 * CAPACITY
        assert median(seen.seconds) < IN_TIME_SECONDS


async def test_where_every_card_takes_a_second_a_sudden_rush_is_served() -> None:
    async with Service(slow_cards=1.0, card_seconds=1.0) as service:
        await service.serve(20, 2)
        assert (await service.serve(20, CAPACITY / 2)).refused == 0


async def test_while_nothing_ends_next_to_nothing_is_taken_and_afterwards_all_is_well() -> None:
    async with Service() as service:
        await service.serve(10, CAPACITY / 2)
        service.stands_still = True
        await service.serve(10, CAPACITY / 2)
        assert service.limit.limit <= 2 * LEAST
        service.stands_still = False
        await service.serve(10, CAPACITY / 2)
        assert (await service.serve(20, CAPACITY / 2)).refused == 0
