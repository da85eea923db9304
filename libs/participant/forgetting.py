"""What a barrier need not remember any more: callers' keys after some days, and what was done for orders long over.

An order is over when its coordinator says so, however old it is. Nothing is begun for who comes even later, as a
coordinator that slept for months or a message out of a backup: the barrier knows up to when it may have forgotten.
"""

from collections.abc import AsyncGenerator
from datetime import UTC, datetime
from typing import Any

from sqlalchemy import text

from libs.kernel.ids import first_id
from libs.participant.outcomes import Endings
from libs.runtime.clock import Clock
from libs.runtime.database import Database
from libs.runtime.purge import DAY_SECONDS, ROWS_MAX, Steps
from libs.runtime.sql import texts

# Ids of orders begin with it and the time; what other ids stand for nobody can be asked about, and it is kept.
ORDERS = "ord"
BEGINNING = datetime.fromtimestamp(0, UTC)

# Whoever finds nothing from now on knows that there may have been something. It never goes back.
MOVE_HORIZON = text(
    """
    INSERT INTO barrier_purge_watermark (after, upto) VALUES (:after, :upto)
    ON CONFLICT (after) DO UPDATE SET upto = greatest(barrier_purge_watermark.upto, excluded.upto)
    """
)
# Transactions that began between these, and that nobody asked about lately.
OLD = text(
    """
    SELECT transaction_id FROM barrier WHERE transaction_id > :after AND transaction_id < :before
     GROUP BY transaction_id HAVING max(created_at) < now() - make_interval(secs => :seconds)
     ORDER BY transaction_id LIMIT :limit
    """
)
# What is asked about again at this moment is left alone.
FORGET = text(
    """
    DELETE FROM barrier
     WHERE (transaction_id, step, operation) IN (
           SELECT transaction_id, step, operation FROM barrier
            WHERE transaction_id = ANY(:transaction_ids) AND created_at < now() - make_interval(secs => :seconds)
              FOR UPDATE SKIP LOCKED)
    """
).bindparams(*texts("transaction_ids"))


def old_keys(database: Database, days: float, ended: str, *, kept_for_good: bool = False) -> Steps:
    """Forgets callers' keys after so many days; `ended` says of which requests, in SQL.

    Where the others are `kept_for_good` each is looked at once, and not again every time.
    """
    forget = text(
        f"""
        WITH looked AS (
            SELECT transaction_id, step, operation, created_at FROM barrier
             WHERE transaction_id LIKE 'key:%' AND created_at > :after
               AND created_at < now() - make_interval(secs => :seconds)
             ORDER BY created_at FETCH FIRST (:limit) ROWS WITH TIES
        ), old AS (
            SELECT transaction_id, step, operation FROM looked JOIN barrier USING (transaction_id, step, operation)
             WHERE {ended}
               FOR UPDATE OF barrier SKIP LOCKED
        ), forgotten AS (
            DELETE FROM barrier USING old
             WHERE (barrier.transaction_id, barrier.step, barrier.operation)
                 = (old.transaction_id, old.step, old.operation)
        )
        SELECT (SELECT count(*) FROM old), (SELECT max(created_at) FROM looked)
        """  # noqa: S608  (a constant of the service)
    )
    values: dict[str, Any] = {"seconds": days * DAY_SECONDS, "limit": ROWS_MAX}
    beginning = BEGINNING

    async def steps() -> AsyncGenerator[int, None]:
        nonlocal beginning
        after: datetime | None = beginning
        while after is not None:
            beginning = after if kept_for_good else BEGINNING
            async with database.transaction() as connection:
                count, after = (await connection.execute(forget, {**values, "after": after})).one()
            yield count

    return steps


def old_effects(database: Database, orders: Endings, days: float, clock: Clock) -> Steps:
    """Forgets what was done for orders that began so many days ago, and are over."""
    seconds = days * DAY_SECONDS

    async def steps() -> AsyncGenerator[int, None]:
        first, before = first_id(ORDERS, 0), first_id(ORDERS, clock.unix_ms() - round(seconds * 1000))
        after, found = first, ROWS_MAX
        while found == ROWS_MAX:
            wanted = {"after": after, "before": before, "seconds": seconds, "limit": ROWS_MAX}
            async with database.read() as connection:
                old = (await connection.execute(OLD, wanted)).column()
            found, after = len(old), max(old, default=after)
            ended = await orders.ended(old) if old else ()
            if ended:
                # In a commit of its own, before anything is missing.
                async with database.transaction() as connection:
                    await connection.execute(MOVE_HORIZON, {"after": first, "upto": max(ended)})
                async with database.transaction() as connection:
                    await connection.execute(FORGET, {"transaction_ids": list(ended), "seconds": seconds})
            yield len(ended)

    return steps
