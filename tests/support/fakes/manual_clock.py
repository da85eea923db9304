"""A fake clock that tests advance explicitly."""

import asyncio
from datetime import UTC, datetime, timedelta


class ManualClock:
    """A clock that moves only when a test calls `advance`, which also wakes sleeping tasks."""

    def __init__(self, start: datetime = datetime(2026, 1, 1, tzinfo=UTC)) -> None:
        self._start = start
        self._elapsed = 0.0
        self._sleepers: list[tuple[float, asyncio.Future[None]]] = []

    def now(self) -> datetime:
        return self._start + timedelta(seconds=self._elapsed)

    def unix_ms(self) -> int:
        return int(self.now().timestamp() * 1000)

    def monotonic(self) -> float:
        return self._elapsed

    async def sleep(self, seconds: float) -> None:
        wakeup: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._sleepers.append((self._elapsed + seconds, wakeup))
        await wakeup

    def advance(self, seconds: float) -> None:
        """Move the clock forward and wake every task whose sleep has ended, earliest first."""
        self._elapsed += seconds
        due = sorted(
            (sleeper for sleeper in self._sleepers if sleeper[0] <= self._elapsed),
            key=lambda item: item[0],
        )
        self._sleepers = [sleeper for sleeper in self._sleepers if sleeper[0] > self._elapsed]
        for _, wakeup in due:
            if not wakeup.done():
                wakeup.set_result(None)
