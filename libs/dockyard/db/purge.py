"""Data retention: background deletion of expired records in small batches.

Each service supplies its own DELETE statements. A statement deletes a bounded number of records in its own transaction,
finds them by index and skips locked rows. Several replicas can therefore purge concurrently, and a crash never leaves a
record partly deleted. See docs/operate/data-retention.md.
"""

import math
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing

from sqlalchemy import TextClause

from dockyard.clock import Clock, min_id_at
from dockyard.db.database import Database
from dockyard.process import lag_registry
from dockyard.process.background_tasks import retry_forever
from dockyard.telemetry import metrics

# Records per transaction, which takes the server about ten milliseconds.
MAX_BATCH_SIZE = 1000
SECONDS_PER_DAY = 86_400

# Deletes all expired records in batches, and yields the number deleted by each batch.
PurgeSteps = Callable[[], AsyncGenerator[int]]


class PurgeTask:
    """A background task that periodically deletes one kind of record after its retention period.

    After each batch it pauses for as long as the batch took, so it uses at most half of one connection's time. The time
    by which it is overdue is reported as lag.

    Args:
        kind: The name of the records in logs and metrics.
        steps: Deletes the expired records in batches, and yields the size of each batch.
        clock: Times the pauses and the lag.
        interval_seconds: The delay between purges.
    """

    def __init__(self, kind: str, steps: PurgeSteps, clock: Clock, interval_seconds: float) -> None:
        self.task_name = f"purge of {kind}"
        self._steps = steps
        self._clock = clock
        self._interval_seconds = interval_seconds
        self._purged_rows = metrics.PURGED_ROWS.labels(kind)
        self._due_at = clock.monotonic()

    async def run(self) -> None:
        """Purge expired records at regular intervals until cancelled, retrying after database outages."""
        lag_registry.register(self.task_name, self.lag_seconds)
        # A purge may take any time. One that hangs shows as lag.
        await retry_forever(
            self._purge_and_sleep,
            self._clock,
            "purging",
            {"purge": self.task_name},
            max_step_seconds=math.inf,
        )

    async def run_once(self) -> int:
        """Delete all records that have expired by now, and return how many were deleted.

        Raises:
            UnavailableError: If the database is unavailable.
            InDoubtError: If the connection was lost during a commit.
        """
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

    def lag_seconds(self) -> float:
        """Return the seconds by which the next deletion of expired records is overdue, or 0 if it is on schedule."""
        return max(0.0, self._clock.monotonic() - self._due_at)

    async def _purge_and_sleep(self) -> None:
        await self.run_once()
        self._due_at = self._clock.monotonic() + self._interval_seconds
        await self._clock.sleep(self._interval_seconds)


async def purge_by_id_range(
    database: Database, delete: TextClause, prefix: str, days: float, clock: Clock
) -> AsyncGenerator[int]:
    """Delete expired records in batches, finding them by time-sortable id, and yield the size of each batch.

    Args:
        database: The database that stores the records.
        delete: Deletes, in id order, at most `:limit` records with ids between `:after` and `:before` that finished
            more than `:seconds` ago. It returns one row with the count and the last deleted id.
        prefix: The prefix of the ids.
        days: The retention period.
        clock: Provides the current time.
    """
    seconds = days * SECONDS_PER_DAY
    before = min_id_at(prefix, clock.unix_ms() - round(seconds * 1000))
    values = {"before": before, "seconds": seconds, "limit": MAX_BATCH_SIZE}

    count = MAX_BATCH_SIZE
    after = min_id_at(prefix, 0)
    while count == MAX_BATCH_SIZE:
        async with database.transaction() as connection:
            rows = await connection.execute(delete, {**values, "after": after})
            count, after = rows.one()
        yield count
