"""Time and randomness: the only module that asks the machine for either."""

import asyncio
import os
import time
from datetime import UTC, datetime
from typing import Protocol

from libs.kernel.ids import RANDOM_BYTES, sortable_id


class Clock(Protocol):
    """What time it is. `monotonic` is in seconds and never goes back; `now` is in UTC and may."""

    def now(self) -> datetime: ...
    def unix_ms(self) -> int: ...
    def monotonic(self) -> float: ...
    async def sleep(self, seconds: float) -> None: ...


class SystemClock:
    """The machine's clock."""

    def now(self) -> datetime:
        return datetime.now(UTC)

    def unix_ms(self) -> int:
        return time.time_ns() // 1_000_000

    def monotonic(self) -> float:
        return time.monotonic()

    async def sleep(self, seconds: float) -> None:
        raise_if_cancelled()
        await asyncio.sleep(seconds)


def raise_if_cancelled() -> None:
    """Raises CancelledError in a task that was cancelled and goes on.

    Clients clean up after a cancellation, and what fails there takes its place: who only heard that error would try
    again for ever, and whoever cancelled would wait as long.
    """
    task = asyncio.current_task()
    if task is not None and task.cancelling():
        raise asyncio.CancelledError


class IdGenerator:
    """Makes identifiers that sort by the time they were made."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock

    def new(self, prefix: str) -> str:
        return sortable_id(prefix, self._clock.unix_ms(), os.urandom(RANDOM_BYTES))


def random_fraction() -> float:
    """A number from 0 up to 1, any as likely as any other."""
    return int.from_bytes(os.urandom(4)) / 2**32
