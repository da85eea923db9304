"""What is read of any participant outside of its transactions: trails, and what is held for longer than was agreed."""

from collections.abc import Mapping, Sequence

from sqlalchemy import text

from libs.participant.audit_trail import AuditTrail, TrailLabels, read_trail
from libs.participant.prepared_transactions import PreparedTransactions
from libs.runtime.database import Database


class HoldQueries:
    """What a service holds for transactions, in `table`: each row has a `lease_until`, by the database's clock.

    `held` tells them from the other rows. Whoever took those that are not `ours` decides about them.
    """

    def __init__(
        self, table: str, held_condition: str = "lease_until IS NOT NULL", coordinated_condition: str = "true"
    ) -> None:
        # Of what the barrier remembers: whether nothing in the books came of it.
        self.no_effect_condition = (
            f"NOT EXISTS (SELECT FROM {table} WHERE {table}.transaction_id = barrier.transaction_id)"
        )
        # And whether its lease has ended.
        self.oldest = text(
            f"""
            SELECT transaction_id, lease_until < now() FROM {table} WHERE {held_condition} AND {coordinated_condition}
             ORDER BY lease_until, transaction_id LIMIT :limit
            """  # noqa: S608  (constants of the services)
        )
        # Those of which nobody has decided yet: since when the oldest is overdue, and how many there are.
        self.backlog = text(
            f"""
            SELECT 'holds', coalesce(extract(epoch FROM now() - min(lease_until)), 0)::float8, count(*), 0
              FROM {table} WHERE {held_condition}
            """  # noqa: S608  (constants of the services)
        )


class ParticipantQueries:
    """A service adds what only it can be asked. Where what is prepared has no words of its own, `prepared` is None."""

    def __init__(
        self,
        database: Database,
        labels: Mapping[str, TrailLabels],
        holds: HoldQueries,
        prepared: PreparedTransactions | None,
    ) -> None:
        self._database = database
        self._labels = labels
        self._holds = holds
        self.no_effect_condition = holds.no_effect_condition
        self._prepared = prepared

    async def get_trail(self, transaction_id: str) -> AuditTrail:
        """What was done for a transaction; nothing for one that is not known."""
        gid = "" if self._prepared is None else self._prepared.gid(transaction_id)
        async with self._database.read() as connection:
            return await read_trail(connection, transaction_id, self._labels, gid)

    async def list_expired_holds(self, limit: int) -> Sequence[str]:
        """Transactions whose hold's lease has ended, longest ago first."""
        async with self._database.read() as connection:
            rows = await connection.execute(self._holds.oldest, {"limit": limit})
        return [transaction_id for transaction_id, is_overdue in rows if is_overdue]
