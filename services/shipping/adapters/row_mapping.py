"""Conversion of a row of the `shipments` table to a `Shipment`."""

from datetime import date, datetime

from shipping.domain import CarrierCapacitySlot, ShipmentStatus
from shipping.ports import Shipment

COLUMNS = """
    shipment_id, transaction_id, carrier_id, zone, ship_date, parcels, address::text, status, label, booked_at
"""


def shipment_from_row(  # noqa: PLR0913, PLR0917  (one for each column)
    shipment_id: str,
    transaction_id: str,
    carrier_id: str,
    zone: str,
    ship_date: date,
    parcels: int,
    address: str,
    status: str,
    label: str,
    booked_at: datetime,
) -> Shipment:
    slot = CarrierCapacitySlot(carrier_id, zone, ship_date, parcels)
    return Shipment(shipment_id, transaction_id, slot, address, ShipmentStatus(status), label, booked_at)
