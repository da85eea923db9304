"""Which carrier takes a parcel on which day, and what becomes of a shipment."""

import hashlib
from collections.abc import Iterable, Mapping, Sequence
from datetime import date, timedelta
from enum import StrEnum

import msgspec

from libs.kernel.errors import InvalidRequestError, RejectedError
from libs.kernel.field_constraints import validate_field
from libs.participant.barrier import ExecutionMode, Operation

PARCELS_MAX = 100
PARCELS_PER_DAY_MAX = 10**9


class ShipmentStatus(StrEnum):
    HELD = "held"
    BOOKED = "booked"
    RELEASED = "released"
    DISPATCHED = "dispatched"
    CANCELLED = "cancelled"


# What a shipment is at first: one that is prepared is seen only when its order is confirmed, and may leave then.
INITIAL_STATUS: Mapping[ExecutionMode, ShipmentStatus] = {
    ExecutionMode.IMMEDIATE: ShipmentStatus.BOOKED,
    ExecutionMode.RESERVE: ShipmentStatus.HELD,
    ExecutionMode.PREPARE: ShipmentStatus.RELEASED,
}
# What confirming and cancelling make of a shipment; what has left cannot be cancelled.
STATUS_AFTER_CONFIRM: Mapping[ShipmentStatus, ShipmentStatus] = {
    ShipmentStatus.HELD: ShipmentStatus.RELEASED,
    ShipmentStatus.BOOKED: ShipmentStatus.BOOKED,
    ShipmentStatus.RELEASED: ShipmentStatus.RELEASED,
    ShipmentStatus.DISPATCHED: ShipmentStatus.DISPATCHED,
    ShipmentStatus.CANCELLED: ShipmentStatus.CANCELLED,
}
STATUS_AFTER_CANCEL: Mapping[ShipmentStatus, ShipmentStatus] = {
    ShipmentStatus.HELD: ShipmentStatus.CANCELLED,
    ShipmentStatus.BOOKED: ShipmentStatus.CANCELLED,
    ShipmentStatus.RELEASED: ShipmentStatus.CANCELLED,
    ShipmentStatus.CANCELLED: ShipmentStatus.CANCELLED,
}


class Address(msgspec.Struct, frozen=True):
    name: str
    street: str
    city: str
    postcode: str
    zone: str


class CarrierZone(msgspec.Struct, frozen=True):
    """A carrier's promise for one zone."""

    carrier_id: str
    zone: str
    parcels_per_day: int


CapacityKey = tuple[str, str, date]
"""A carrier, a zone, a day: what capacity is counted for."""


class Slot(msgspec.Struct, frozen=True):
    """Where a parcel was booked."""

    carrier_id: str
    zone: str
    ship_date: date
    parcels: int

    @property
    def capacity_key(self) -> CapacityKey:
        return self.carrier_id, self.zone, self.ship_date


def validate_address(address: Address) -> Address:
    """Raises Invalid."""
    for name in ("name", "street", "city", "postcode", "zone"):
        validate_field(name, getattr(address, name))
    return address


def validate_parcels(parcels: int) -> int:
    """Raises Invalid."""
    if not 1 <= parcels <= PARCELS_MAX:
        raise InvalidRequestError(f"1 to {PARCELS_MAX} parcels at a time, not {parcels}")
    return parcels


def derive_shipment_id(transaction_id: str) -> str:
    """A transaction has one shipment, and its name is known before anybody can see it."""
    return f"shp_{hashlib.sha256(transaction_id.encode()).hexdigest()[:32]}"


def bookable_dates(today: date, booking_window_days: int) -> list[date]:
    """The days a parcel may leave on: tomorrow first."""
    return [today + timedelta(days=offset) for offset in range(1, booking_window_days + 1)]


def capacity_keys(carrier_zones: Iterable[CarrierZone], days: Iterable[date]) -> set[CapacityKey]:
    """What these services are counted for on these days."""
    days = list(days)
    return {(carrier_zone.carrier_id, carrier_zone.zone, day) for carrier_zone in carrier_zones for day in days}


def choose_slot(
    zone: str,
    parcels: int,
    carrier_zones: Sequence[CarrierZone],
    remaining: Mapping[CapacityKey, int],
    days: Sequence[date],
) -> Slot:
    """The earliest day with places left, and of the carriers that have them the first by id. Raises Refused."""
    if all(carrier_zone.zone != zone for carrier_zone in carrier_zones):
        raise RejectedError(f"no carrier serves {zone}", code="zone-not-served", details={"zone": zone})
    for day in days:
        slot = find_slot_on_day(zone, parcels, carrier_zones, remaining, day)
        if slot is not None:
            return slot
    raise RejectedError(f"no carrier has room for {zone} until {days[-1]}", code="no-capacity", details={"zone": zone})


def find_slot_on_day(
    zone: str, parcels: int, carrier_zones: Sequence[CarrierZone], remaining: Mapping[CapacityKey, int], day: date
) -> Slot | None:
    """The first carrier by id with room on this day; None when all are full."""
    for carrier_zone in sorted((item for item in carrier_zones if item.zone == zone), key=lambda item: item.carrier_id):
        if remaining[carrier_zone.carrier_id, zone, day] >= parcels:
            return Slot(carrier_zone.carrier_id, zone, day, parcels)
    return None


def status_after(status: ShipmentStatus | None, operation: Operation) -> ShipmentStatus:
    """What confirming, or cancelling, makes of a shipment; one that never was is as good as cancelled.

    Raises Refused.
    """
    if operation is Operation.CONFIRM:
        if status is None:
            raise RejectedError("there is nothing held or prepared to confirm", code="hold-not-found")
        return STATUS_AFTER_CONFIRM[status]
    if status is None:
        return ShipmentStatus.CANCELLED
    if status not in STATUS_AFTER_CANCEL:
        raise RejectedError("the parcel has left", code="already-dispatched")
    return STATUS_AFTER_CANCEL[status]
