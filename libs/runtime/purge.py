"""Deletes what nobody needs any more, a little at a time: the one way in which every service does it.

What that is the statements say. Each deletes a bounded number of records in a transaction of its own, finds them by an
index and waits for no row that somebody keeps. So any number of processes may purge at once, and one that dies in the
middle leaves each record whole or gone.
"""

from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing

from sqlalchemy import TextClause

from libs.kernel.ids import min_id_at
from libs.runtime import lag_registry
from libs.runtime.clock import Clock
from libs.runtime.database import Database
from libs.runtime.retry_loop import retry_forever
from libs.telemetry import metrics

# Records of one transaction: some ten milliseconds of the server's time.
BATCH_SIZE_MAX = 1000
SECONDS_PER_DAY = 86_400

# Deletes all that is old, and says after each step how many records that was.
PurgeSteps = Callable[[], AsyncGenerator[int, None]]


class PurgeTask:
    """Deletes old records of one `kind`, every so often; `run` until cancelled.

    It takes at most half of the time of one connection. When it has come no further for longer than it should, it says
    for how long.
    """

    def __init__(self, kind: str, steps: PurgeSteps, clock: Clock, interval_seconds: float) -> None:
        self.task_name = f"purge of {kind}"
        self._steps = steps
        self._clock = clock
        self._interval_seconds = interval_seconds
        self._purged_rows = metrics.PURGED_ROWS.labels(kind)
        self._due_at = clock.monotonic()

    async def run(self) -> None:
        lag_registry.register(self.task_name, self.lag_seconds)
        await retry_forever(self._purge_and_sleep, self._clock, "purging", {"purge": self.task_name})

    def lag_seconds(self) -> float:
        return max(0.0, self._clock.monotonic() - self._due_at)

    async def _purge_and_sleep(self) -> None:
        await self.run_once()
        self._due_at = self._clock.monotonic() + self._interval_seconds
        await self._clock.sleep(self._interval_seconds)

    async def run_once(self) -> int:
        """Deletes all that is old now; how many records that was. Raises Unavailable or InDoubt."""
        purged = 0
        started_at = self._clock.monotonic()
        async with aclosing(self._steps()) as steps:
            async for count in steps:
                purged += count
                self._purged_rows.inc(count)
                self._due_at = self._clock.monotonic()
                await self._clock.sleep(self._due_at - started_at)
                started_at = self._clock.monotonic()
        return purged


def purge_by_id_range(database: Database, delete: TextClause, prefix: str, days: float, clock: Clock) -> PurgeSteps:
    """Deletes, in steps, records whose ids begin with this prefix and the time: those that are so many days old.

    The statement deletes `limit` of them at most, in their order, between `after` and `before`, that have ended since
    `seconds`; it answers how many those were, and the last one's id.
    """
    seconds = days * SECONDS_PER_DAY

    async def steps() -> AsyncGenerator[int, None]:
        before = min_id_at(prefix, clock.unix_ms() - round(seconds * 1000))
        values = {"before": before, "seconds": seconds, "limit": BATCH_SIZE_MAX}
        count, after = BATCH_SIZE_MAX, min_id_at(prefix, 0)
        while count == BATCH_SIZE_MAX:
            async with database.transaction() as connection:
                count, after = (await connection.execute(delete, {**values, "after": after})).one()
            yield count

    return steps
