"""PostgreSQL unit of work of the shipping service: carriers, their daily capacity, and shipments."""

from collections.abc import Collection, Mapping, Sequence
from datetime import datetime
from operator import itemgetter

from sqlalchemy import text

from dockyard.db.batch_sql import RowLockingQuery, date_arrays, integer_arrays, text_arrays, timestamp_arrays
from dockyard.db.connection import Connection
from dockyard.grpc.protobuf_mapping import to_timestamp
from dockyard.messaging.event_envelopes import OutgoingEvent
from dockyard.messaging.outbox import Outbox
from dockyard.participant.barrier import IdempotencyBarrier
from dockyard.participant.unit_of_work import PostgresUnitOfWork
from dockyard.runtime.clock import IdGenerator
from shipping.adapters.row_mapping import COLUMNS, shipment_from_row
from shipping.domain import CapacityKey, CarrierZoneCapacity
from shipping.ports import NewShipment, Shipment
from shop.events.v1 import events_pb2

SHIPMENTS_TOPIC = "shipments"
SOURCE = "/services/shipping"

SELECT_CARRIER_ZONES = text(
    "SELECT carrier_id, zone, parcels_per_day FROM carrier_zones WHERE zone = ANY(:zones)"
).bindparams(*text_arrays("zones"))

# Creates missing capacity rows with the carrier's current daily capacity, so that there is a row to lock. FOR SHARE
# makes a concurrent capacity change wait, so that it also updates the new rows.
INSERT_CAPACITY_DAYS = text(
    """
    WITH zone_capacity AS (
        SELECT carrier_id, zone, parcels_per_day FROM carrier_zones
         WHERE (carrier_id, zone) IN (SELECT * FROM unnest(:carrier_ids, :zones))
         ORDER BY carrier_id, zone FOR SHARE OF carrier_zones)
    INSERT INTO capacity_days (carrier_id, zone, ship_date, booked, capacity)
    SELECT carrier_id, zone, ship_date, 0, parcels_per_day
      FROM unnest(:carrier_ids, :zones, :days) AS day (carrier_id, zone, ship_date)
           JOIN zone_capacity USING (carrier_id, zone)
     ORDER BY zone COLLATE "C", ship_date, carrier_id COLLATE "C"
    ON CONFLICT DO NOTHING
    """
).bindparams(*text_arrays("carrier_ids", "zones"), *date_arrays("days"))

# Locks capacity rows until the transaction ends. All transactions lock by zone, then date, then carrier, so one that
# locks a day at a time cannot deadlock with the others.
LOCK_CAPACITY_DAYS = RowLockingQuery(
    """
    SELECT carrier_id, zone, ship_date, capacity - booked
      FROM capacity_days
           JOIN unnest(:carrier_ids, :zones, :days) AS day (carrier_id, zone, ship_date)
           USING (carrier_id, zone, ship_date)
     ORDER BY zone COLLATE "C", ship_date, carrier_id COLLATE "C"
    """,
    [*text_arrays("carrier_ids", "zones"), *date_arrays("days")],
    of="capacity_days",
    key=itemgetter(0, 1, 2),
)

ADJUST_BOOKED = text(
    """
    UPDATE capacity_days AS day SET booked = day.booked + added.parcels
      FROM unnest(:carrier_ids, :zones, :days, :parcels) AS added (carrier_id, zone, ship_date, parcels)
     WHERE (day.carrier_id, day.zone, day.ship_date) = (added.carrier_id, added.zone, added.ship_date)
    """
).bindparams(*text_arrays("carrier_ids", "zones"), *date_arrays("days"), *integer_arrays("parcels"))

# The lease of a held slot starts now, by the database's clock.
INSERT_SHIPMENTS = text(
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
    *text_arrays("shipment_ids", "transaction_ids", "carrier_ids", "zones", "addresses", "statuses", "labels"),
    *date_arrays("days"),
    *integer_arrays("parcels", "leases_ms"),
    *timestamp_arrays("booked_at"),
)

# Locking in key order prevents deadlocks between batches.
LOCK_SHIPMENTS = RowLockingQuery(
    f"""
    SELECT {COLUMNS} FROM shipments
     WHERE transaction_id = ANY(:transaction_ids) ORDER BY transaction_id
    """,  # noqa: S608  (the columns are a constant)
    text_arrays("transaction_ids"),
    of="shipments",
    key=itemgetter(1),
)
UPDATE_STATUSES = text(
    """
    UPDATE shipments SET status = new.status, lease_until = NULL
      FROM unnest(:shipment_ids, :statuses) AS new (shipment_id, status)
     WHERE shipments.shipment_id = new.shipment_id
    """
).bindparams(*text_arrays("shipment_ids", "statuses"))

# Releases the shipments of confirmed orders for dispatch, locking in the same order as LOCK_SHIPMENTS. Cancelled and
# dispatched shipments are unchanged.
RELEASE_SHIPMENTS = text(
    """
    WITH ready AS (
        SELECT shipment_id FROM shipments
         WHERE transaction_id = ANY(:transaction_ids) AND status IN ('held', 'booked')
         ORDER BY transaction_id FOR UPDATE)
    UPDATE shipments SET status = 'released', lease_until = NULL
      FROM ready WHERE shipments.shipment_id = ready.shipment_id
    """
).bindparams(*text_arrays("transaction_ids"))

LOCK_SHIPMENT = text(f"SELECT {COLUMNS} FROM shipments WHERE shipment_id = :shipment_id FOR UPDATE")  # noqa: S608
MARK_DISPATCHED = text("UPDATE shipments SET status = 'dispatched' WHERE shipment_id = :shipment_id")
UPSERT_CARRIER = text(
    "INSERT INTO carriers (carrier_id, name) VALUES (:carrier_id, :name)"
    " ON CONFLICT (carrier_id) DO UPDATE SET name = excluded.name"
)
UPSERT_CARRIER_ZONES = text(
    """
    INSERT INTO carrier_zones (carrier_id, zone, parcels_per_day)
    SELECT :carrier_id, zone, parcels_per_day FROM unnest(:zones, :parcels) AS new (zone, parcels_per_day)
    ON CONFLICT (carrier_id, zone) DO UPDATE SET parcels_per_day = excluded.parcels_per_day
    """
).bindparams(*text_arrays("zones"), *integer_arrays("parcels"))

# Applies a new daily capacity to the existing capacity rows, but never below the number already booked.
UPDATE_DAILY_CAPACITY = text(
    """
    WITH open AS (
        SELECT carrier_id, zone, ship_date FROM capacity_days
         WHERE carrier_id = :carrier_id AND zone = ANY(:zones) ORDER BY zone, ship_date, carrier_id FOR UPDATE)
    UPDATE capacity_days AS day SET capacity = greatest(day.booked, new.parcels)
      FROM open JOIN unnest(:zones, :parcels) AS new (zone, parcels) USING (zone)
     WHERE (day.carrier_id, day.zone, day.ship_date) = (open.carrier_id, open.zone, open.ship_date)
    """
).bindparams(*text_arrays("zones"), *integer_arrays("parcels"))


class PostgresShippingRepository:
    """PostgreSQL repository that reads, locks and writes carriers, their daily capacity and shipments."""

    def __init__(self, connection: Connection, outbox: Outbox, ids: IdGenerator, *, wait_for_locks: bool) -> None:
        self._connection = connection
        self._outbox = outbox
        self._ids = ids
        self._wait_for_locks = wait_for_locks

    async def get_carrier_zones(self, zones: Collection[str]) -> Sequence[CarrierZoneCapacity]:
        rows = await self._connection.execute(SELECT_CARRIER_ZONES, {"zones": sorted(zones)})
        return [CarrierZoneCapacity(*row) for row in rows]

    async def lock_capacity(
        self, keys: Collection[CapacityKey]
    ) -> tuple[Mapping[CapacityKey, int], Collection[CapacityKey]]:
        if not keys:
            return {}, ()
        values = _capacity_key_columns(keys)
        rows, contended = await LOCK_CAPACITY_DAYS.lock_rows(
            self._connection, values, wait_for_locks=self._wait_for_locks
        )
        if len(rows) + len(contended) < len(keys):
            await self._connection.execute(INSERT_CAPACITY_DAYS, values)
            rows, contended = await LOCK_CAPACITY_DAYS.lock_rows(
                self._connection, values, wait_for_locks=self._wait_for_locks
            )
        return {(carrier_id, zone, ship_date): remaining for carrier_id, zone, ship_date, remaining in rows}, contended

    async def adjust_booked(self, parcels: Mapping[CapacityKey, int]) -> None:
        if parcels:
            await self._connection.execute(
                ADJUST_BOOKED, {**_capacity_key_columns(parcels), "parcels": list(parcels.values())}
            )

    async def add_shipments(self, new_shipments: Sequence[NewShipment]) -> None:
        if new_shipments:
            shipments = [item.shipment for item in new_shipments]
            await self._connection.execute(
                INSERT_SHIPMENTS,
                {
                    **_capacity_key_columns([shipment.slot.capacity_key for shipment in shipments]),
                    "shipment_ids": [shipment.shipment_id for shipment in shipments],
                    "transaction_ids": [shipment.transaction_id for shipment in shipments],
                    "parcels": [shipment.slot.parcels for shipment in shipments],
                    "addresses": [shipment.address for shipment in shipments],
                    "statuses": [shipment.status.value for shipment in shipments],
                    "labels": [shipment.label for shipment in shipments],
                    "booked_at": [shipment.booked_at for shipment in shipments],
                    "leases_ms": [item.lease_ms for item in new_shipments],
                },
            )

    async def lock_shipments(self, transaction_ids: Collection[str]) -> tuple[Mapping[str, Shipment], Collection[str]]:
        if not transaction_ids:
            return {}, ()
        values = {"transaction_ids": list(transaction_ids)}
        rows, contended = await LOCK_SHIPMENTS.lock_rows(self._connection, values, wait_for_locks=self._wait_for_locks)
        return {shipment.transaction_id: shipment for shipment in (shipment_from_row(*row) for row in rows)}, contended

    async def save_statuses(self, shipments: Sequence[Shipment]) -> None:
        if shipments:
            await self._connection.execute(
                UPDATE_STATUSES,
                {
                    "shipment_ids": [shipment.shipment_id for shipment in shipments],
                    "statuses": [shipment.status.value for shipment in shipments],
                },
            )

    async def release(self, transaction_ids: Collection[str]) -> None:
        """Mark the held or booked shipments of confirmed orders as released, so that they can be dispatched."""
        await self._connection.execute(RELEASE_SHIPMENTS, {"transaction_ids": sorted(transaction_ids)})

    async def lock_shipment(self, shipment_id: str) -> Shipment | None:
        row = (await self._connection.execute(LOCK_SHIPMENT, {"shipment_id": shipment_id})).one_or_none()
        return shipment_from_row(*row) if row is not None else None

    async def dispatch(self, shipment: Shipment, at: datetime, traceparent: str) -> None:
        await self._connection.execute(MARK_DISPATCHED, {"shipment_id": shipment.shipment_id})
        message = events_pb2.ShipmentDispatched(
            order_id=shipment.transaction_id,
            shipment_id=shipment.shipment_id,
            carrier_id=shipment.slot.carrier_id,
            label=shipment.label,
            at=to_timestamp(at),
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

    async def create_carrier(self, carrier_id: str, name: str, carrier_zones: Sequence[CarrierZoneCapacity]) -> None:
        await self._connection.execute(UPSERT_CARRIER, {"carrier_id": carrier_id, "name": name})
        values = {
            "carrier_id": carrier_id,
            "zones": [carrier_zone.zone for carrier_zone in carrier_zones],
            "parcels": [carrier_zone.parcels_per_day for carrier_zone in carrier_zones],
        }
        await self._connection.execute(UPSERT_CARRIER_ZONES, values)
        await self._connection.execute(UPDATE_DAILY_CAPACITY, values)


class ShippingUnitOfWork(PostgresUnitOfWork):
    """Unit of work that groups changes to carriers, shipments and outbox events in one database transaction."""

    def __init__(
        self, connection: Connection, barrier: IdempotencyBarrier, wait_for_locks: bool, ids: IdGenerator
    ) -> None:
        super().__init__(connection, barrier)
        self.shipping = PostgresShippingRepository(connection, self.outbox, ids, wait_for_locks=wait_for_locks)


def _capacity_key_columns(keys: Collection[CapacityKey]) -> dict[str, Sequence[object]]:
    return {
        "carrier_ids": [carrier_id for carrier_id, _, _ in keys],
        "zones": [zone for _, zone, _ in keys],
        "days": [ship_date for _, _, ship_date in keys],
    }
