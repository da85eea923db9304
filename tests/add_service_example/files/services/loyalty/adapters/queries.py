"""Read-only queries on the loyalty database that run outside a unit of work."""

from collections.abc import Mapping

from sqlalchemy import text

from dockyard.db.database import Database
from dockyard.participant.audit_trail import AuditTrailLabels
from dockyard.participant.barrier import ExecutionMode, Operation
from dockyard.participant.prepared_transactions import PreparedTransactionStore
from dockyard.participant.queries import AuditTrailAndHoldQueries, HoldLookupSql
from loyalty.handlers import AWARD_POINTS

TRAIL_LABELS: Mapping[str, AuditTrailLabels] = {
    AWARD_POINTS: AuditTrailLabels(
        effects={
            (Operation.DO, ExecutionMode.IMMEDIATE): "points awarded",
            (Operation.DO, ExecutionMode.RESERVE): "points held",
            (Operation.DO, ExecutionMode.PREPARE): "points prepared",
            (Operation.CONFIRM, ExecutionMode.IMMEDIATE): "award confirmed",
            (Operation.UNDO, ExecutionMode.IMMEDIATE): "points revoked",
        },
        holds={ExecutionMode.RESERVE: "points held", ExecutionMode.PREPARE: "rows locked by a prepared transaction"},
    )
}
SELECT_BALANCE = text(
    "SELECT coalesce(sum(points), 0)::bigint FROM awards WHERE customer_id = :customer_id AND status = 'awarded'"
)
HOLDS = HoldLookupSql("awards")


class LoyaltyQueries(AuditTrailAndHoldQueries):
    """PostgreSQL queries for loyalty point balances and audit trails."""

    def __init__(self, database: Database, prepared: PreparedTransactionStore) -> None:
        super().__init__(database, TRAIL_LABELS, HOLDS, prepared)

    async def get_balance(self, customer_id: str) -> int:
        async with self._database.read() as connection:
            return int(await connection.scalar(SELECT_BALANCE, {"customer_id": customer_id}) or 0)
