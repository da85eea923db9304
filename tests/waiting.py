"""Waiting for what sets no event here: another process, or a database's clock."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import TypeVar

from dockyard.local.polling import wait_until
from libs.runtime.clock import SystemClock

T = TypeVar("T")

POLL_INTERVAL_SECONDS = 0.01
# What takes longer hangs: no machine is so busy that anything a test waits for needs it.
WAIT_TIMEOUT_SECONDS = 60.0


async def until(
    condition: Callable[[], Awaitable[object]],
    timeout_seconds: float = WAIT_TIMEOUT_SECONDS,
    interval_seconds: float = POLL_INTERVAL_SECONDS,
) -> None:
    """Returns when there is something to be found. Raises TimeoutError."""
    async with asyncio.timeout(timeout_seconds):
        while not await condition():  # noqa: ASYNC110  (nobody here could set an event)
            await asyncio.sleep(interval_seconds)


def eventually(check: Callable[[], T]) -> T:
    """Run `check` until its assertions hold, and return its result. After `WAIT_TIMEOUT_SECONDS`, raise its last failure.

    Use it for state that another process writes in the background, such as spans, logs and read models. The assertions
    are then the condition waited for, so the two cannot differ.
    """
    results: list[T] = []

    def passes() -> bool:
        with suppress(AssertionError):
            results.append(check())
        return bool(results)

    return results[0] if wait_until(passes, SystemClock(), WAIT_TIMEOUT_SECONDS) else check()
