"""A loop that ends is started again, and says so; only what cannot heal ends the process."""

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager
from functools import partial
from typing import Any

import pytest

from libs.kernel.errors import Unavailable
from libs.runtime import behind
from libs.runtime.clock import SystemClock
from libs.runtime.loops import KeptLoop, named
from libs.runtime.persistence import again_and_again
from libs.runtime.restarts import RestartPolicy
from libs.telemetry import metrics, names
from tests.fakes.manual_clock import ManualClock
from tests.waiting import HANGS_SECONDS

POLICY = RestartPolicy(first_delay_seconds=1.0, delay_seconds_max=1.0, stable_seconds=10.0)


class Lighthouse:
    """Fails in the given ways, one a start, then shines until it is put out."""

    def __init__(self, *ends: BaseException | None) -> None:
        self.ends = list(ends)
        self.starts = 0

    async def run(self) -> None:
        self.starts += 1
        if self.ends:
            end = self.ends.pop(0)
            if end is None:
                return
            raise end
        await asyncio.Event().wait()


@asynccontextmanager
async def kept(lighthouse: Lighthouse, clock: ManualClock) -> AsyncIterator["asyncio.Task[None]"]:
    async with asyncio.TaskGroup() as group:
        task = group.create_task(KeptLoop("lighthouse", lighthouse.run, clock, policy=POLICY).run())
        yield task
        task.cancel()


async def moving(clock: ManualClock, done: Callable[[], bool]) -> None:
    """Moves the clock a second at a time until it is done."""
    async with asyncio.timeout(HANGS_SECONDS):
        while not done():
            await asyncio.sleep(0)
            clock.advance(1)


@pytest.mark.parametrize(
    "end", [ConnectionResetError("by peer"), AssertionError(), ExceptionGroup("two", [ValueError(), OSError()]), None]
)
async def test_a_loop_that_ends_is_started_again(end: Exception | None) -> None:
    lighthouse, clock = Lighthouse(end, end), ManualClock()
    async with kept(lighthouse, clock) as task:
        await moving(clock, lambda: lighthouse.starts == 3)
        assert not task.done()


async def test_a_client_that_cancels_what_a_loop_waits_for_does_not_silence_it() -> None:
    lighthouse, clock = Lighthouse(asyncio.CancelledError("the channel was closed")), ManualClock()
    async with kept(lighthouse, clock) as task:
        await moving(clock, lambda: lighthouse.starts == 2 or task.done())
        assert not task.done()


async def test_a_cancelled_loop_ends() -> None:
    lighthouse = Lighthouse()
    async with kept(lighthouse, ManualClock()) as task:
        await asyncio.sleep(0)
        task.cancel()
        await asyncio.sleep(0)
        await asyncio.sleep(0)
        assert task.cancelled() and lighthouse.starts == 1


async def fail_to_clean_up() -> None:
    """As a client whose connection was closed while it waited on it."""
    try:
        await asyncio.Event().wait()
    finally:
        raise Unavailable("the connection cannot be given back")


@pytest.mark.parametrize(
    "loop",
    [
        KeptLoop("stubborn", fail_to_clean_up, SystemClock()).run,
        partial(again_and_again, fail_to_clean_up, SystemClock(), "waiting", {}),
    ],
    ids=["kept", "again and again"],
)
async def test_a_loop_that_is_cancelled_ends_although_an_error_took_the_place_of_the_cancellation(
    loop: Callable[[], Coroutine[Any, Any, None]],
) -> None:
    async with asyncio.TaskGroup() as group:
        task = group.create_task(loop())
        await asyncio.sleep(0)
        task.cancel()
        await asyncio.wait([task], timeout=HANGS_SECONDS)
        assert task.cancelled()


class Sunk(Exception):
    """What no lighthouse can heal."""


@pytest.mark.parametrize("end", [Sunk(), ExceptionGroup("from a group of its own", [OSError(), Sunk()])])
async def test_what_no_loop_can_heal_is_raised(end: Exception) -> None:
    with pytest.raises(Sunk):
        await KeptLoop("lighthouse", Lighthouse(end).run, ManualClock(), (MemoryError, Sunk), POLICY).run()


async def test_a_loop_that_keeps_failing_is_seen_until_it_has_run_for_a_while(caplog: pytest.LogCaptureFixture) -> None:
    lighthouse, clock = Lighthouse(*[OSError("no oil")] * 40), ManualClock()
    labels = {"task": "lighthouse"}
    before = metrics.REGISTRY.get_sample_value(f"{names.METRIC_LOOP_FAILURES}_total", labels) or 0.0
    with caplog.at_level(logging.ERROR):
        async with kept(lighthouse, clock):
            await moving(clock, lambda: lighthouse.starts == 40)
            assert behind.standing_still()["task lighthouse"] >= 30
            await moving(clock, lambda: lighthouse.starts == 41)
            clock.advance(2 * POLICY.stable_seconds)
            assert "task lighthouse" not in behind.standing_still()
    assert metrics.REGISTRY.get_sample_value(f"{names.METRIC_LOOP_FAILURES}_total", labels) == before + 40
    counts = [vars(record)["count"] for record in caplog.records]
    assert counts == [1, 2, 4, 8, 16, 32], "ever fewer lines, each with the count"


def test_loops_are_named_by_whose_they_are() -> None:
    assert [*named([Lighthouse().run, partial(Lighthouse().run), test_a_cancelled_loop_ends])] == [
        "Lighthouse",
        "Lighthouse 2",
        "test_a_cancelled_loop_ends",
    ]


def test_a_loop_may_say_what_it_is_called() -> None:
    fresnel = Lighthouse()
    fresnel.called = "Lighthouse of the faulty"  # type: ignore[attr-defined]  # as a class with many of a kind does
    assert [*named([Lighthouse().run, fresnel.run])] == ["Lighthouse", "Lighthouse of the faulty"]
