"""Loyalty's one table, inside one transaction."""

from collections.abc import Collection, Mapping, Sequence

from sqlalchemy import text

from libs.participant.barrier import Barrier
from libs.participant.unit_of_work import PostgresUnitOfWork
from libs.runtime.connection import Connection
from libs.runtime.sql import Locking, integers, texts
from services.loyalty.domain import Award, Status

# In order, so that nobody waits in a circle.
LOCK = Locking(
    """
    SELECT transaction_id, customer_id, points, status FROM awards
     WHERE transaction_id = ANY(:transaction_ids) ORDER BY transaction_id
    """,
    texts("transaction_ids"),
    of="awards",
)
# The lease of what is held begins now, by the database's clock.
SAVE = text(
    """
    INSERT INTO awards (transaction_id, customer_id, points, status, lease_until)
    SELECT transaction_id, customer_id, points, status, now() + lease_ms * interval '1 millisecond'
      FROM unnest(:transaction_ids, :customer_ids, :points, :statuses, :leases_ms)
           AS new (transaction_id, customer_id, points, status, lease_ms)
     ORDER BY transaction_id
    ON CONFLICT (transaction_id) DO UPDATE SET status = excluded.status, lease_until = excluded.lease_until
    """
).bindparams(*texts("transaction_ids", "customer_ids", "statuses"), *integers("points", "leases_ms"))


class PostgresAwards:
    def __init__(self, connection: Connection, *, waits: bool) -> None:
        self._connection = connection
        self._waits = waits

    async def lock(self, transaction_ids: Collection[str]) -> tuple[Mapping[str, Award], Collection[str]]:
        if not transaction_ids:
            return {}, ()
        rows, kept = await LOCK.rows(self._connection, {"transaction_ids": sorted(transaction_ids)}, waits=self._waits)
        return {row[0]: Award(row[0], row[1], row[2], Status(row[3])) for row in rows}, kept

    async def save(self, awards: Sequence[Award], leases_ms: Sequence[int | None]) -> None:
        if awards:
            await self._connection.execute(
                SAVE,
                {
                    "transaction_ids": [one.transaction_id for one in awards],
                    "customer_ids": [one.customer_id for one in awards],
                    "points": [one.points for one in awards],
                    "statuses": [one.status.value for one in awards],
                    "leases_ms": list(leases_ms),
                },
            )


class LoyaltyUnitOfWork(PostgresUnitOfWork):
    def __init__(self, connection: Connection, barrier: Barrier, waits: bool) -> None:
        super().__init__(connection, barrier)
        self.awards = PostgresAwards(connection, waits=waits)
