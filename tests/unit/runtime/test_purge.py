"""A purge goes on by itself, rests in between, and says so when it comes no further."""

import asyncio
from collections.abc import AsyncGenerator

from libs.kernel.errors import Unavailable
from libs.runtime.purge import Purge
from libs.telemetry import metrics, names
from tests.fakes.manual_clock import ManualClock
from tests.waiting import HANGS_SECONDS

EVERY_SECONDS = 60


class Attic:
    """Has so many old records, and takes two seconds to throw ten of them away."""

    def __init__(self, clock: ManualClock) -> None:
        self.clock = clock
        self.records = 0
        self.is_locked = False

    async def steps(self) -> AsyncGenerator[int, None]:
        if self.is_locked:
            raise Unavailable("nobody has the key")
        while self.records:
            self.clock.advance(2)
            self.records -= 10
            yield 10


async def moving(clock: ManualClock, seconds: int) -> None:
    for _ in range(seconds):
        clock.advance(1)
        for _ in range(5):
            await asyncio.sleep(0)


async def test_it_rests_as_long_as_it_works_and_counts_what_is_gone() -> None:
    clock = ManualClock()
    attic = Attic(clock)
    attic.records = 30
    async with asyncio.TaskGroup() as group, asyncio.timeout(HANGS_SECONDS):
        step = group.create_task(Purge("boxes", attic.steps, clock, EVERY_SECONDS).step())
        await moving(clock, 2)
        assert attic.records == 20
        await moving(clock, 1)
        assert attic.records == 10
        await moving(clock, 5)
        assert step.result() == 30
    assert metrics.REGISTRY.get_sample_value(f"{names.METRIC_PURGED}_total", {"component": "boxes"}) == 30


async def test_one_that_comes_no_further_says_for_how_long_and_goes_on_when_it_can() -> None:
    clock = ManualClock()
    attic = Attic(clock)
    purge = Purge("shelves", attic.steps, clock, EVERY_SECONDS)
    async with asyncio.TaskGroup() as group, asyncio.timeout(HANGS_SECONDS):
        task = group.create_task(purge.run())
        await moving(clock, EVERY_SECONDS)
        assert purge.late_seconds() < 1
        attic.is_locked, attic.records = True, 10
        await moving(clock, 300)
        assert 290 < purge.late_seconds() <= 300
        attic.is_locked = False
        await moving(clock, 10)
        assert (purge.late_seconds(), attic.records) == (0, 0)
        task.cancel()
