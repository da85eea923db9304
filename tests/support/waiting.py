"""Polling for conditions that a test cannot await, such as the state of another process, and slow work."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress

from dockyard.clock import SystemClock
from dockyard_cli.local.polling import wait_until

POLL_INTERVAL_SECONDS = 0.01
# Long enough for any machine, however busy. A wait that takes longer means that something hangs.
WAIT_TIMEOUT_SECONDS = 60.0


async def until(
    condition: Callable[[], Awaitable[object]],
    timeout_seconds: float = WAIT_TIMEOUT_SECONDS,
    interval_seconds: float = POLL_INTERVAL_SECONDS,
) -> None:
    """Poll an async condition until it returns a truthy value.

    Raises:
        TimeoutError: If the condition is still false after `timeout_seconds`.
    """
    async with asyncio.timeout(timeout_seconds) as timeout:
        while not await condition():
            # A client library that the condition uses can swallow the cancellation.
            if timeout.expired():
                raise TimeoutError
            await asyncio.sleep(interval_seconds)


def eventually[T](check: Callable[[], T]) -> T:
    """Retry `check` until its assertions hold, and return its result. On timeout, raise its last failure.

    Use it for state that another process writes in the background, such as spans, logs and read models. The assertions
    are then the condition waited for, so the two cannot differ.
    """
    results: list[T] = []

    def passes() -> bool:
        with suppress(AssertionError):
            results.append(check())
        return bool(results)

    return results[0] if wait_until(passes, SystemClock(), WAIT_TIMEOUT_SECONDS) else check()


async def work_for(seconds: float) -> None:
    """Take `seconds`, as a slow handler does. A test that waits for something uses `until` instead."""
    await asyncio.sleep(seconds)
