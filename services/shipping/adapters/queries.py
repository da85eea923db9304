"""What is read from the shipping service's database outside of its transactions."""

from collections.abc import Mapping

from sqlalchemy import text

from libs.kernel.errors import NotFound
from libs.participant.barrier import ExecutionMode, Operation
from libs.participant.prepared import Prepared
from libs.participant.queries import Holds, ParticipantQueries
from libs.participant.trail import Words
from libs.runtime.database import Database
from services.shipping.adapters.rows import COLUMNS, shipment_of
from services.shipping.domain import Service
from services.shipping.handlers import BOOK_SHIPMENT
from services.shipping.ports import Shipment

WORDS: Mapping[str, Words] = {
    BOOK_SHIPMENT: Words(
        effects={
            (Operation.DO, ExecutionMode.IMMEDIATE): "shipment booked",
            (Operation.DO, ExecutionMode.RESERVE): "place held",
            (Operation.DO, ExecutionMode.PREPARE): "shipment prepared",
            (Operation.CONFIRM, ExecutionMode.IMMEDIATE): "booking confirmed",
            (Operation.UNDO, ExecutionMode.IMMEDIATE): "booking cancelled",
        },
        kept={ExecutionMode.RESERVE: "capacity held", ExecutionMode.PREPARE: "rows locked by a prepared transaction"},
    )
}

ONE = text(f"SELECT {COLUMNS} FROM shipments WHERE shipment_id = :shipment_id")  # noqa: S608  (the columns are a constant)
CARRIERS = text(
    """
    SELECT carrier_id, name, coalesce(array_agg(zone ORDER BY zone) FILTER (WHERE zone IS NOT NULL), '{}'),
           coalesce(array_agg(parcels_per_day ORDER BY zone) FILTER (WHERE zone IS NOT NULL), '{}')
      FROM carriers LEFT JOIN carrier_zones USING (carrier_id)
     WHERE carrier_id > :after GROUP BY carrier_id, name ORDER BY carrier_id LIMIT :limit
    """
)

HOLDS = Holds("shipments")


class ShippingQueries(ParticipantQueries):
    """Reads shipments, carriers and trails."""

    def __init__(self, database: Database, prepared: Prepared) -> None:
        super().__init__(database, WORDS, HOLDS, prepared)

    async def shipment(self, shipment_id: str) -> Shipment:
        """Raises NotFound."""
        async with self._database.read() as connection:
            row = (await connection.execute(ONE, {"shipment_id": shipment_id})).one_or_none()
        if row is None:
            raise NotFound(f"there is no shipment {shipment_id}")
        return shipment_of(*row)

    async def carriers(self, after: str, limit: int) -> tuple[list[tuple[str, str, list[Service]]], str]:
        """Carriers by id with what they promise, and the key of the next page; "" at the end."""
        async with self._database.read() as connection:
            rows = await connection.execute(CARRIERS, {"after": after, "limit": limit + 1})
        found = [
            (carrier_id, name, [Service(carrier_id, *promise) for promise in zip(zones, parcels, strict=True)])
            for carrier_id, name, zones, parcels in rows
        ]
        return found[:limit], found[limit - 1][0] if len(found) > limit else ""
