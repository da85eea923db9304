"""The read-only queries that every saga participant has: transaction audit trails and expired reservations."""

from collections.abc import Mapping, Sequence

from sqlalchemy import text

from dockyard.db.database import Database
from dockyard.participant.audit_trail import AuditTrail, AuditTrailLabels, read_trail
from dockyard.participant.prepared_transactions import PreparedTransactionStore


class HoldLookupSql:
    """The SQL statements that find a service's holds (TCC reservations) in one of its tables.

    Args:
        table: A table with the columns `transaction_id` and `lease_until`, the latter on the database's clock.
        held_condition: An SQL condition that is true for rows that are currently held.
        coordinated_condition: An SQL condition that is true for holds that the coordinator decides. Other holds are
            left to the client that created them.
    """

    def __init__(
        self, table: str, held_condition: str = "lease_until IS NOT NULL", coordinated_condition: str = "true"
    ) -> None:
        # True for a barrier row whose transaction has no row in the service's table.
        self.no_effect_condition = (
            f"NOT EXISTS (SELECT FROM {table} WHERE {table}.transaction_id = barrier.transaction_id)"
        )
        # Lists the coordinated holds by the end of their lease, and whether each lease has expired.
        self.oldest = text(
            f"""
            SELECT transaction_id, lease_until < now() FROM {table} WHERE {held_condition} AND {coordinated_condition}
             ORDER BY lease_until, transaction_id LIMIT :limit
            """  # noqa: S608  # Only constants are interpolated.
        )
        # For the backlog monitor: the seconds since the earliest lease expired, and the number of open holds.
        self.backlog = text(
            f"""
            SELECT 'holds', coalesce(extract(epoch FROM now() - min(lease_until)), 0)::float8, count(*), 0
              FROM {table} WHERE {held_condition}
            """  # noqa: S608  # Only constants are interpolated.
        )


class AuditTrailAndHoldQueries:
    """The base class of a participant's read-only queries, which reads audit trails and expired holds.

    Args:
        database: The service's database.
        labels: The audit trail descriptions, by step name.
        holds: The statements that find the service's holds.
        prepared: The service's prepared transactions, or None to omit them from audit trails.
    """

    def __init__(
        self,
        database: Database,
        labels: Mapping[str, AuditTrailLabels],
        holds: HoldLookupSql,
        prepared: PreparedTransactionStore | None,
    ) -> None:
        self._database = database
        self._labels = labels
        self._holds = holds
        self.no_effect_condition = holds.no_effect_condition
        self._prepared = prepared

    async def get_trail(self, transaction_id: str) -> AuditTrail:
        """Return what this service did for a distributed transaction (its audit trail), empty if the id is unknown."""
        gid = "" if self._prepared is None else self._prepared.gid(transaction_id)
        async with self._database.read() as connection:
            return await read_trail(connection, transaction_id, self._labels, gid)

    async def list_expired_holds(self, limit: int) -> Sequence[str]:
        """Return the ids of up to `limit` transactions whose reservation has expired, longest expired first."""
        async with self._database.read() as connection:
            rows = await connection.execute(self._holds.oldest, {"limit": limit})
        return [transaction_id for transaction_id, is_overdue in rows if is_overdue]
