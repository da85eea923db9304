"""Tests that the retention purge task pauses between steps, reports lag while it fails, and recovers."""

import asyncio
from collections.abc import AsyncGenerator

from dockyard.db.purge import PurgeTask
from dockyard.errors import UnavailableError
from dockyard.telemetry import metrics
from tests.support.fakes.manual_clock import ManualClock
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

INTERVAL_SECONDS = 60


class FakeExpiredRecordStore:
    """Fake store of expired records. Each purge step deletes ten and takes two seconds on the manual clock."""

    def __init__(self, clock: ManualClock) -> None:
        self.clock = clock
        self.records = 0
        self.is_unavailable = False

    async def steps(self) -> AsyncGenerator[int]:
        if self.is_unavailable:
            raise UnavailableError("the store is unavailable")
        while self.records:
            self.clock.advance(2)
            self.records -= 10
            yield 10


async def advance_clock(clock: ManualClock, seconds: int) -> None:
    for _ in range(seconds):
        clock.advance(1)
        for _ in range(5):
            await asyncio.sleep(0)


async def test_purge_sleeps_as_long_as_each_step_took_and_counts_rows() -> None:
    clock = ManualClock()
    store = FakeExpiredRecordStore(clock)
    store.records = 30
    async with asyncio.TaskGroup() as group, asyncio.timeout(WAIT_TIMEOUT_SECONDS):
        step = group.create_task(
            PurgeTask("boxes", store.steps, clock, INTERVAL_SECONDS).run_once()
        )
        await advance_clock(clock, 2)
        assert store.records == 20
        await advance_clock(clock, 1)
        assert store.records == 10
        await advance_clock(clock, 5)
        assert step.result() == 30
    assert (
        metrics.REGISTRY.get_sample_value("dockyard_purged_rows_total", {"component": "boxes"})
        == 30
    )


async def test_failing_purge_reports_lag_and_recovers() -> None:
    clock = ManualClock()
    store = FakeExpiredRecordStore(clock)
    purge = PurgeTask("shelves", store.steps, clock, INTERVAL_SECONDS)
    async with asyncio.TaskGroup() as group, asyncio.timeout(WAIT_TIMEOUT_SECONDS):
        task = group.create_task(purge.run())
        await advance_clock(clock, INTERVAL_SECONDS)
        assert purge.lag_seconds() < 1
        store.is_unavailable, store.records = True, 10
        await advance_clock(clock, 300)
        assert 290 < purge.lag_seconds() <= 300
        store.is_unavailable = False
        await advance_clock(clock, 10)
        assert (purge.lag_seconds(), store.records) == (0, 0)
        task.cancel()
