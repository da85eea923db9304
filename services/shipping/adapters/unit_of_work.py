"""Shipping's tables inside one transaction: carriers, their capacity, and shipments."""

from collections.abc import Collection, Mapping, Sequence
from datetime import datetime
from operator import itemgetter

from sqlalchemy import text

from dockyard_contracts.events.v1 import events_pb2
from libs.messaging.event import OutgoingEvent
from libs.messaging.outbox import Outbox
from libs.participant.barrier import Barrier
from libs.participant.unit_of_work import PostgresUnitOfWork
from libs.runtime.clock import Ids
from libs.runtime.connection import Connection
from libs.runtime.messages import timestamp
from libs.runtime.sql import Locking, dates, instants, integers, texts
from services.shipping.adapters.rows import COLUMNS, shipment_of
from services.shipping.domain import Day, Service
from services.shipping.ports import NewShipment, Shipment

SHIPMENTS_TOPIC = "shipments"
SOURCE = "/services/shipping"

SERVICES = text("SELECT carrier_id, zone, parcels_per_day FROM carrier_zones WHERE zone = ANY(:zones)").bindparams(
    *texts("zones")
)

# Every day exists before it is counted on, so that there is a row to hold. What is promised now holds for it; who
# changes the promise meanwhile waits, and then finds the day.
OPEN_DAYS = text(
    """
    WITH promise AS (
        SELECT carrier_id, zone, parcels_per_day FROM carrier_zones
         WHERE (carrier_id, zone) IN (SELECT * FROM unnest(:carrier_ids, :zones))
         ORDER BY carrier_id, zone FOR SHARE OF carrier_zones)
    INSERT INTO capacity_days (carrier_id, zone, ship_date, booked, capacity)
    SELECT carrier_id, zone, ship_date, 0, parcels_per_day
      FROM unnest(:carrier_ids, :zones, :days) AS day (carrier_id, zone, ship_date)
           JOIN promise USING (carrier_id, zone)
     ORDER BY zone COLLATE "C", ship_date, carrier_id COLLATE "C"
    ON CONFLICT DO NOTHING
    """
).bindparams(*texts("carrier_ids", "zones"), *dates("days"))

# Holds these days until the transaction's end. In an order that goes day by day within a zone, for everybody: then who
# locks as many days as it needs, one after another, waits for nobody who waits for it.
LOCK_DAYS = Locking(
    """
    SELECT carrier_id, zone, ship_date, capacity - booked
      FROM capacity_days
           JOIN unnest(:carrier_ids, :zones, :days) AS day (carrier_id, zone, ship_date)
           USING (carrier_id, zone, ship_date)
     ORDER BY zone COLLATE "C", ship_date, carrier_id COLLATE "C"
    """,
    [*texts("carrier_ids", "zones"), *dates("days")],
    of="capacity_days",
    key=itemgetter(0, 1, 2),
)

COUNT = text(
    """
    UPDATE capacity_days AS day SET booked = day.booked + added.parcels
      FROM unnest(:carrier_ids, :zones, :days, :parcels) AS added (carrier_id, zone, ship_date, parcels)
     WHERE (day.carrier_id, day.zone, day.ship_date) = (added.carrier_id, added.zone, added.ship_date)
    """
).bindparams(*texts("carrier_ids", "zones"), *dates("days"), *integers("parcels"))

# The lease of a place that is held begins now, by the database's clock.
ADD_SHIPMENTS = text(
    """
    INSERT INTO shipments (shipment_id, transaction_id, carrier_id, zone, ship_date, parcels, address, status, label,
                           booked_at, lease_until)
    SELECT shipment_id, transaction_id, carrier_id, zone, ship_date, parcels, address::jsonb, status, label, booked_at,
           now() + lease_ms * interval '1 millisecond'
      FROM unnest(:shipment_ids, :transaction_ids, :carrier_ids, :zones, :days, :parcels, :addresses, :statuses,
                  :labels, :booked_at, :leases_ms)
           AS new (shipment_id, transaction_id, carrier_id, zone, ship_date, parcels, address, status, label, booked_at,
                   lease_ms)
    """
).bindparams(
    *texts("shipment_ids", "transaction_ids", "carrier_ids", "zones", "addresses", "statuses", "labels"),
    *dates("days"),
    *integers("parcels", "leases_ms"),
    *instants("booked_at"),
)

# In order, so that nobody waits in a circle.
LOCK_SHIPMENTS = Locking(
    f"""
    SELECT {COLUMNS} FROM shipments
     WHERE transaction_id = ANY(:transaction_ids) ORDER BY transaction_id
    """,  # noqa: S608  (the columns are a constant)
    texts("transaction_ids"),
    of="shipments",
    key=itemgetter(1),
)
SAVE_STATUSES = text(
    """
    UPDATE shipments SET status = new.status, lease_until = NULL
      FROM unnest(:shipment_ids, :statuses) AS new (shipment_id, status)
     WHERE shipments.shipment_id = new.shipment_id
    """
).bindparams(*texts("shipment_ids", "statuses"))

# Lets the parcels of confirmed orders leave, in the same order; cancelled and dispatched ones stay as they are.
RELEASE = text(
    """
    WITH ready AS (
        SELECT shipment_id FROM shipments
         WHERE transaction_id = ANY(:transaction_ids) AND status IN ('held', 'booked')
         ORDER BY transaction_id FOR UPDATE)
    UPDATE shipments SET status = 'released', lease_until = NULL
      FROM ready WHERE shipments.shipment_id = ready.shipment_id
    """
).bindparams(*texts("transaction_ids"))

LOCK_SHIPMENT = text(f"SELECT {COLUMNS} FROM shipments WHERE shipment_id = :shipment_id FOR UPDATE")  # noqa: S608
DISPATCH = text("UPDATE shipments SET status = 'dispatched' WHERE shipment_id = :shipment_id")
ADD_CARRIER = text(
    "INSERT INTO carriers (carrier_id, name) VALUES (:carrier_id, :name)"
    " ON CONFLICT (carrier_id) DO UPDATE SET name = excluded.name"
)
ADD_ZONES = text(
    """
    INSERT INTO carrier_zones (carrier_id, zone, parcels_per_day)
    SELECT :carrier_id, zone, parcels_per_day FROM unnest(:zones, :parcels) AS new (zone, parcels_per_day)
    ON CONFLICT (carrier_id, zone) DO UPDATE SET parcels_per_day = excluded.parcels_per_day
    """
).bindparams(*texts("zones"), *integers("parcels"))

# The new promise holds for days that are open already; a place that was given stays given.
PROMISE_DAYS = text(
    """
    WITH open AS (
        SELECT carrier_id, zone, ship_date FROM capacity_days
         WHERE carrier_id = :carrier_id AND zone = ANY(:zones) ORDER BY zone, ship_date, carrier_id FOR UPDATE)
    UPDATE capacity_days AS day SET capacity = greatest(day.booked, new.parcels)
      FROM open JOIN unnest(:zones, :parcels) AS new (zone, parcels) USING (zone)
     WHERE (day.carrier_id, day.zone, day.ship_date) = (open.carrier_id, open.zone, open.ship_date)
    """
).bindparams(*texts("zones"), *integers("parcels"))


class PostgresShipping:
    def __init__(self, connection: Connection, outbox: Outbox, ids: Ids, *, waits: bool) -> None:
        self._connection = connection
        self._outbox = outbox
        self._ids = ids
        self._waits = waits

    async def services(self, zones: Collection[str]) -> Sequence[Service]:
        rows = await self._connection.execute(SERVICES, {"zones": sorted(zones)})
        return [Service(*row) for row in rows]

    async def lock_days(self, days: Collection[Day]) -> tuple[Mapping[Day, int], Collection[Day]]:
        if not days:
            return {}, ()
        values = _day_columns(days)
        rows, kept = await LOCK_DAYS.rows(self._connection, values, waits=self._waits)
        if len(rows) + len(kept) < len(days):
            await self._connection.execute(OPEN_DAYS, values)
            rows, kept = await LOCK_DAYS.rows(self._connection, values, waits=self._waits)
        return {(carrier_id, zone, ship_date): left for carrier_id, zone, ship_date, left in rows}, kept

    async def count(self, parcels: Mapping[Day, int]) -> None:
        if parcels:
            await self._connection.execute(COUNT, {**_day_columns(parcels), "parcels": list(parcels.values())})

    async def add_shipments(self, new: Sequence[NewShipment]) -> None:
        if new:
            shipments = [one.shipment for one in new]
            await self._connection.execute(
                ADD_SHIPMENTS,
                {
                    **_day_columns([shipment.place.day for shipment in shipments]),
                    "shipment_ids": [shipment.shipment_id for shipment in shipments],
                    "transaction_ids": [shipment.transaction_id for shipment in shipments],
                    "parcels": [shipment.place.parcels for shipment in shipments],
                    "addresses": [shipment.address for shipment in shipments],
                    "statuses": [shipment.status.value for shipment in shipments],
                    "labels": [shipment.label for shipment in shipments],
                    "booked_at": [shipment.booked_at for shipment in shipments],
                    "leases_ms": [one.lease_ms for one in new],
                },
            )

    async def lock_shipments(self, transaction_ids: Collection[str]) -> tuple[Mapping[str, Shipment], Collection[str]]:
        if not transaction_ids:
            return {}, ()
        values = {"transaction_ids": list(transaction_ids)}
        rows, kept = await LOCK_SHIPMENTS.rows(self._connection, values, waits=self._waits)
        return {shipment.transaction_id: shipment for shipment in (shipment_of(*row) for row in rows)}, kept

    async def save_statuses(self, shipments: Sequence[Shipment]) -> None:
        if shipments:
            await self._connection.execute(
                SAVE_STATUSES,
                {
                    "shipment_ids": [shipment.shipment_id for shipment in shipments],
                    "statuses": [shipment.status.value for shipment in shipments],
                },
            )

    async def release(self, transaction_ids: Collection[str]) -> None:
        """Lets the parcels of confirmed orders leave."""
        await self._connection.execute(RELEASE, {"transaction_ids": sorted(transaction_ids)})

    async def lock_shipment(self, shipment_id: str) -> Shipment | None:
        row = (await self._connection.execute(LOCK_SHIPMENT, {"shipment_id": shipment_id})).one_or_none()
        return shipment_of(*row) if row is not None else None

    async def dispatch(self, shipment: Shipment, at: datetime, traceparent: str) -> None:
        await self._connection.execute(DISPATCH, {"shipment_id": shipment.shipment_id})
        message = events_pb2.ShipmentDispatched(
            order_id=shipment.transaction_id,
            shipment_id=shipment.shipment_id,
            carrier_id=shipment.place.carrier_id,
            label=shipment.label,
            at=timestamp(at),
        )
        event = OutgoingEvent(
            id=self._ids.new("evt"),
            topic=SHIPMENTS_TOPIC,
            type=message.DESCRIPTOR.full_name,
            source=SOURCE,
            subject=shipment.transaction_id,
            time=at,
            traceparent=traceparent,
            data=message.SerializeToString(),
        )
        await self._outbox.add([event])

    async def create_carrier(self, carrier_id: str, name: str, services: Sequence[Service]) -> None:
        await self._connection.execute(ADD_CARRIER, {"carrier_id": carrier_id, "name": name})
        promises = {
            "carrier_id": carrier_id,
            "zones": [service.zone for service in services],
            "parcels": [service.parcels_per_day for service in services],
        }
        await self._connection.execute(ADD_ZONES, promises)
        await self._connection.execute(PROMISE_DAYS, promises)


class ShippingUnitOfWork(PostgresUnitOfWork):
    def __init__(self, connection: Connection, barrier: Barrier, waits: bool, ids: Ids) -> None:
        super().__init__(connection, barrier)
        self.shipping = PostgresShipping(connection, self.outbox, ids, waits=waits)


def _day_columns(days: Collection[Day]) -> dict[str, Sequence[object]]:
    return {
        "carrier_ids": [carrier_id for carrier_id, _, _ in days],
        "zones": [zone for _, zone, _ in days],
        "days": [ship_date for _, _, ship_date in days],
    }
