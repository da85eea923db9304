"""Waiting for what sets no event here: another process, or a database's clock."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import TypeVar

from dockyard.local.waiting import wait_until
from libs.runtime.clock import SystemClock

T = TypeVar("T")

EVERY_SECONDS = 0.01
# What takes longer hangs: no machine is so busy that anything a test waits for needs it.
HANGS_SECONDS = 60.0


async def until(
    found: Callable[[], Awaitable[object]], seconds: float = HANGS_SECONDS, every_seconds: float = EVERY_SECONDS
) -> None:
    """Returns when there is something to be found. Raises TimeoutError."""
    async with asyncio.timeout(seconds):
        while not await found():  # noqa: ASYNC110  (nobody here could set an event)
            await asyncio.sleep(every_seconds)


def eventually(check: Callable[[], T]) -> T:
    """Run `check` until its assertions hold, and return its result. After `HANGS_SECONDS`, raise its last failure.

    Use it for state that another process writes in the background, such as spans, logs and read models. The assertions
    are then the condition waited for, so the two cannot differ.
    """
    results: list[T] = []

    def holds() -> bool:
        with suppress(AssertionError):
            results.append(check())
        return bool(results)

    return results[0] if wait_until(holds, SystemClock(), HANGS_SECONDS) else check()
