"""Read-only queries on the shipping database that run outside a unit of work."""

from collections.abc import Mapping

from sqlalchemy import text

from dockyard.db.database import Database
from dockyard.errors import NotFoundError
from dockyard.participant.audit_trail import AuditTrailLabels
from dockyard.participant.barrier import ExecutionMode, Operation
from dockyard.participant.prepared_transactions import PreparedTransactionStore
from dockyard.participant.queries import AuditTrailAndHoldQueries, HoldLookupSql
from shipping.adapters.row_mapping import COLUMNS, shipment_from_row
from shipping.domain import CarrierZoneCapacity
from shipping.handlers import BOOK_SHIPMENT
from shipping.ports import Shipment

TRAIL_LABELS: Mapping[str, AuditTrailLabels] = {
    BOOK_SHIPMENT: AuditTrailLabels(
        effects={
            (Operation.DO, ExecutionMode.IMMEDIATE): "shipment booked",
            (Operation.DO, ExecutionMode.RESERVE): "shipping slot held",
            (Operation.DO, ExecutionMode.PREPARE): "shipment prepared",
            (Operation.CONFIRM, ExecutionMode.IMMEDIATE): "booking confirmed",
            (Operation.UNDO, ExecutionMode.IMMEDIATE): "booking cancelled",
        },
        holds={ExecutionMode.RESERVE: "capacity held", ExecutionMode.PREPARE: "rows locked by a prepared transaction"},
    )
}

SELECT_SHIPMENT = text(f"SELECT {COLUMNS} FROM shipments WHERE shipment_id = :shipment_id")  # noqa: S608  (the columns are a constant)
SELECT_CARRIERS = text(
    """
    SELECT carrier_id, name, coalesce(array_agg(zone ORDER BY zone) FILTER (WHERE zone IS NOT NULL), '{}'),
           coalesce(array_agg(parcels_per_day ORDER BY zone) FILTER (WHERE zone IS NOT NULL), '{}')
      FROM carriers LEFT JOIN carrier_zones USING (carrier_id)
     WHERE carrier_id > :after GROUP BY carrier_id, name ORDER BY carrier_id LIMIT :limit
    """
)

HOLDS = HoldLookupSql("shipments")


class PostgresShippingQueries(AuditTrailAndHoldQueries):
    """Read-only PostgreSQL queries for shipments, carriers and the history of each transaction's booking."""

    def __init__(self, database: Database, prepared: PreparedTransactionStore) -> None:
        super().__init__(database, TRAIL_LABELS, HOLDS, prepared)

    async def get_shipment(self, shipment_id: str) -> Shipment:
        async with self._database.read() as connection:
            row = (await connection.execute(SELECT_SHIPMENT, {"shipment_id": shipment_id})).one_or_none()
        if row is None:
            raise NotFoundError(f"there is no shipment {shipment_id}")
        return shipment_from_row(*row)

    async def list_carriers(
        self, after: str, limit: int
    ) -> tuple[list[tuple[str, str, list[CarrierZoneCapacity]]], str]:
        async with self._database.read() as connection:
            rows = await connection.execute(SELECT_CARRIERS, {"after": after, "limit": limit + 1})
        carriers = [
            (
                carrier_id,
                name,
                [CarrierZoneCapacity(carrier_id, *capacity) for capacity in zip(zones, parcels, strict=True)],
            )
            for carrier_id, name, zones, parcels in rows
        ]
        return carriers[:limit], carriers[limit - 1][0] if len(carriers) > limit else ""
