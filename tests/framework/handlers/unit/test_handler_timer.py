"""Tests of how the waits for locks extend a handler's timeout."""

import asyncio
from collections.abc import Sequence

import pytest

from dockyard.handlers.handler_timer import HandlerTimer
from dockyard.request.time_limits import TimeLimit
from tests.support.virtual_time import run_in_virtual_time

TIMEOUT_SECONDS = 4.0


async def time_out(blocked_at: Sequence[float]) -> tuple[float, bool]:
    """Return when a timer ends if checks at some times find a wait, and whether it was cut short."""
    loop = asyncio.get_running_loop()
    ended: asyncio.Future[HandlerTimer] = loop.create_future()

    limit = TimeLimit.after(TIMEOUT_SECONDS, TIMEOUT_SECONDS)
    timer = HandlerTimer(limit, ended.set_result)
    for seconds in blocked_at:
        loop.call_at(seconds, timer.note_lock_wait)

    await ended
    assert limit.ends_at == pytest.approx(loop.time())
    return loop.time(), timer.is_cut_short


def list_checks_until(seconds: int) -> list[float]:
    return [quarter / 4 for quarter in range(1, 4 * seconds + 1)]


@pytest.mark.parametrize(
    ("blocked_at", "expected"),
    [
        pytest.param([], (4.0, False), id="no wait"),
        pytest.param([0.1], (4.35, False), id="no time from before the handler"),
        pytest.param([1, 3], (5.0, False), id="two short waits"),
        pytest.param(list_checks_until(3), (7.25, False), id="one long wait"),
        pytest.param(list_checks_until(7), (8.0, True), id="at most twice the timeout"),
    ],
)
def test_waits_extend_the_timeout(
    blocked_at: Sequence[float], expected: tuple[float, bool]
) -> None:
    assert run_in_virtual_time(time_out(blocked_at)) == pytest.approx(expected)
