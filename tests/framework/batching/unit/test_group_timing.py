"""Tests of when a group is given up, and of how large the next one is. They run in virtual time."""

import asyncio
from collections.abc import Sequence
from typing import NamedTuple

import pytest

from dockyard.batching import group_timing
from dockyard.batching.group_timing import (
    MAX_GROUP_SIZE,
    MAX_OVERRUN_FACTOR,
    PAUSE_SECONDS,
    GroupTiming,
)
from tests.support.virtual_time import LoopClock, block_loop, run_in_virtual_time
from tests.support.waiting import work_for

CLOCK = LoopClock()


class GroupResult(NamedTuple):
    given_up_at: float | None
    next_size: int
    is_paused: bool


@pytest.fixture(autouse=True)
def use_virtual_time(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(group_timing, "MONOTONIC", CLOCK.monotonic)


async def compute(seconds: float) -> None:
    for _ in range(round(seconds / 0.1)):
        block_loop(0.1)
        await asyncio.sleep(0)


def run_group(
    durations: Sequence[float], *, is_busy: bool = False, idle_seconds: float = 0
) -> GroupResult:
    async def run() -> GroupResult:
        timing = GroupTiming(planned_seconds=1)
        timeouts: list[float] = []
        with timing.watch_group(lambda _: timeouts.append(CLOCK.monotonic())):
            for seconds in durations:
                with timing.measure_invocation():
                    await (compute(seconds) if is_busy else work_for(seconds))

        await work_for(idle_seconds)
        return GroupResult(min(timeouts, default=None), timing.choose_size(), timing.is_paused)

    return run_in_virtual_time(run())


def test_quick_invocations_get_the_largest_groups() -> None:
    assert run_group([0.001] * 8) == (None, MAX_GROUP_SIZE, False)


def test_a_group_that_advances_is_kept_and_the_next_is_smaller() -> None:
    assert run_group([0.03] * 100) == (None, 33, False)


def test_time_in_which_the_process_is_busy_is_not_a_hang() -> None:
    result = run_group([2, 2], is_busy=True)

    assert (result.given_up_at, result.is_paused) == (None, False)


def test_an_invocation_that_hangs_ends_only_its_own_group_after_a_second() -> None:
    result = run_group([0.001] * 20 + [60])

    assert result.given_up_at == pytest.approx(1, abs=0.1)
    assert not result.is_paused


@pytest.mark.parametrize("is_busy", [False, True])
def test_a_group_holds_its_locks_for_a_bounded_time(is_busy: bool) -> None:
    assert run_group([0.5] * 20, is_busy=is_busy).given_up_at == pytest.approx(
        MAX_OVERRUN_FACTOR, abs=0.3
    )


def test_invocations_that_mostly_wait_run_alone_for_a_while() -> None:
    assert run_group([0.3] * 4).is_paused
    assert not run_group([0.3]).is_paused
    assert not run_group([0.3] * 4, idle_seconds=PAUSE_SECONDS + 1).is_paused
