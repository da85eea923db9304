"""What a barrier need not remember any more: callers' keys after some days, and what was done for orders long over.

An order is over when its coordinator says so, however old it is. Nothing is begun for who comes even later, as a
coordinator that slept for months or a message out of a backup: the barrier knows up to when it may have forgotten.
"""

from collections.abc import AsyncGenerator
from datetime import UTC, datetime
from typing import Any

from sqlalchemy import text

from libs.kernel.ids import min_id_at
from libs.participant.outcomes import FinishedTransactions
from libs.runtime.clock import Clock
from libs.runtime.database import Database
from libs.runtime.purge import BATCH_SIZE_MAX, SECONDS_PER_DAY, PurgeSteps
from libs.runtime.sql import text_arrays

# Ids of orders begin with it and the time; what other ids stand for nobody can be asked about, and it is kept.
ORDER_ID_PREFIX = "ord"
EPOCH = datetime.fromtimestamp(0, UTC)

# Whoever finds nothing from now on knows that there may have been something. It never goes back.
ADVANCE_WATERMARK = text(
    """
    INSERT INTO barrier_purge_watermark (after, upto) VALUES (:after, :upto)
    ON CONFLICT (after) DO UPDATE SET upto = greatest(barrier_purge_watermark.upto, excluded.upto)
    """
)
# Transactions that began between these, and that nobody asked about lately.
SELECT_OLD_TRANSACTIONS = text(
    """
    SELECT transaction_id FROM barrier WHERE transaction_id > :after AND transaction_id < :before
     GROUP BY transaction_id HAVING max(created_at) < now() - make_interval(secs => :seconds)
     ORDER BY transaction_id LIMIT :limit
    """
)
# What is asked about again at this moment is left alone.
DELETE_BARRIER_ROWS = text(
    """
    DELETE FROM barrier
     WHERE (transaction_id, step, operation) IN (
           SELECT transaction_id, step, operation FROM barrier
            WHERE transaction_id = ANY(:transaction_ids) AND created_at < now() - make_interval(secs => :seconds)
              FOR UPDATE SKIP LOCKED)
    """
).bindparams(*text_arrays("transaction_ids"))


def idempotency_key_purge(
    database: Database, retention_days: float, purgeable_condition: str, *, scan_once: bool = False
) -> PurgeSteps:
    """Forgets callers' keys after so many days; `ended` says of which requests, in SQL.

    Where the others are `scan_once` each is looked at once, and not again every time.
    """
    purge_query = text(
        f"""
        WITH looked AS (
            SELECT transaction_id, step, operation, created_at FROM barrier
             WHERE transaction_id LIKE 'key:%' AND created_at > :after
               AND created_at < now() - make_interval(secs => :seconds)
             ORDER BY created_at FETCH FIRST (:limit) ROWS WITH TIES
        ), old AS (
            SELECT transaction_id, step, operation FROM looked JOIN barrier USING (transaction_id, step, operation)
             WHERE {purgeable_condition}
               FOR UPDATE OF barrier SKIP LOCKED
        ), forgotten AS (
            DELETE FROM barrier USING old
             WHERE (barrier.transaction_id, barrier.step, barrier.operation)
                 = (old.transaction_id, old.step, old.operation)
        )
        SELECT (SELECT count(*) FROM old), (SELECT max(created_at) FROM looked)
        """  # noqa: S608  (a constant of the service)
    )
    params: dict[str, Any] = {"seconds": retention_days * SECONDS_PER_DAY, "limit": BATCH_SIZE_MAX}
    resume_from = EPOCH

    async def steps() -> AsyncGenerator[int, None]:
        nonlocal resume_from
        after: datetime | None = resume_from
        while after is not None:
            resume_from = after if scan_once else EPOCH
            async with database.transaction() as connection:
                count, after = (await connection.execute(purge_query, {**params, "after": after})).one()
            yield count

    return steps


def barrier_purge(
    database: Database, coordinator: FinishedTransactions, retention_days: float, clock: Clock
) -> PurgeSteps:
    """Forgets what was done for orders that began so many days ago, and are over."""
    seconds = retention_days * SECONDS_PER_DAY

    async def steps() -> AsyncGenerator[int, None]:
        first, before = (
            min_id_at(ORDER_ID_PREFIX, 0),
            min_id_at(ORDER_ID_PREFIX, clock.unix_ms() - round(seconds * 1000)),
        )
        after, row_count = first, BATCH_SIZE_MAX
        while row_count == BATCH_SIZE_MAX:
            params = {"after": after, "before": before, "seconds": seconds, "limit": BATCH_SIZE_MAX}
            async with database.read() as connection:
                old_ids = (await connection.execute(SELECT_OLD_TRANSACTIONS, params)).column()
            row_count, after = len(old_ids), max(old_ids, default=after)
            ended_ids = await coordinator.list_ended(old_ids) if old_ids else ()
            if ended_ids:
                # In a commit of its own, before anything is missing.
                async with database.transaction() as connection:
                    await connection.execute(ADVANCE_WATERMARK, {"after": first, "upto": max(ended_ids)})
                async with database.transaction() as connection:
                    await connection.execute(
                        DELETE_BARRIER_ROWS, {"transaction_ids": list(ended_ids), "seconds": seconds}
                    )
            yield len(ended_ids)

    return steps
