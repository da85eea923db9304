"""PostgreSQL unit of work of the loyalty service, which stores awards of points."""

from collections.abc import Collection, Mapping, Sequence

from sqlalchemy import text

from dockyard.db.batch_sql import RowLockingQuery, integer_arrays, text_arrays
from dockyard.db.connection import Connection
from dockyard.participant.barrier import IdempotencyBarrier
from dockyard.participant.unit_of_work import PostgresUnitOfWork
from loyalty.domain import Award, AwardStatus

# Locks the rows in key order, to prevent deadlocks.
LOCK_AWARDS = RowLockingQuery(
    """
    SELECT transaction_id, customer_id, points, status FROM awards
     WHERE transaction_id = ANY(:transaction_ids) ORDER BY transaction_id
    """,
    text_arrays("transaction_ids"),
    of="awards",
)
# The lease of a hold starts now, by the database's clock.
UPSERT_AWARDS = text(
    """
    INSERT INTO awards (transaction_id, customer_id, points, status, lease_until)
    SELECT transaction_id, customer_id, points, status, now() + lease_ms * interval '1 millisecond'
      FROM unnest(:transaction_ids, :customer_ids, :points, :statuses, :leases_ms)
           AS new (transaction_id, customer_id, points, status, lease_ms)
     ORDER BY transaction_id
    ON CONFLICT (transaction_id) DO UPDATE SET status = excluded.status, lease_until = excluded.lease_until
    """
).bindparams(*text_arrays("transaction_ids", "customer_ids", "statuses"), *integer_arrays("points", "leases_ms"))


class PostgresAwardRepository:
    def __init__(self, connection: Connection, *, wait_for_locks: bool) -> None:
        self._connection = connection
        self._wait_for_locks = wait_for_locks

    async def lock(self, transaction_ids: Collection[str]) -> tuple[Mapping[str, Award], Collection[str]]:
        if not transaction_ids:
            return {}, ()
        rows, contended = await LOCK_AWARDS.lock_rows(
            self._connection, {"transaction_ids": sorted(transaction_ids)}, wait_for_locks=self._wait_for_locks
        )
        return {row[0]: Award(row[0], row[1], row[2], AwardStatus(row[3])) for row in rows}, contended

    async def save(self, awards: Sequence[Award], leases_ms: Sequence[int | None]) -> None:
        if awards:
            await self._connection.execute(
                UPSERT_AWARDS,
                {
                    "transaction_ids": [award.transaction_id for award in awards],
                    "customer_ids": [award.customer_id for award in awards],
                    "points": [award.points for award in awards],
                    "statuses": [award.status.value for award in awards],
                    "leases_ms": list(leases_ms),
                },
            )


class LoyaltyUnitOfWork(PostgresUnitOfWork):
    """Unit of work for the loyalty database."""

    def __init__(self, connection: Connection, barrier: IdempotencyBarrier, wait_for_locks: bool) -> None:
        super().__init__(connection, barrier)
        self.awards = PostgresAwardRepository(connection, wait_for_locks=wait_for_locks)
