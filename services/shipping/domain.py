"""Domain model of the shipping service: the choice of carrier and date, and shipment status transitions."""

import hashlib
from collections.abc import Iterable, Mapping, Sequence
from datetime import date, timedelta
from enum import StrEnum

import msgspec

from dockyard.errors import InvalidRequestError, RejectedError
from dockyard.participant.barrier import ExecutionMode, Operation
from shop.fields import ADDRESS_FIELDS

PARCELS_MAX = 100
PARCELS_PER_DAY_MAX = 10**9


class ShipmentStatus(StrEnum):
    """Status of a shipment. `released` means that its order is confirmed and it can be dispatched."""

    HELD = "held"
    BOOKED = "booked"
    RELEASED = "released"
    DISPATCHED = "dispatched"
    CANCELLED = "cancelled"


# A prepared shipment starts as released: it is invisible until its transaction commits, which confirms the order.
INITIAL_STATUS: Mapping[ExecutionMode, ShipmentStatus] = {
    ExecutionMode.IMMEDIATE: ShipmentStatus.BOOKED,
    ExecutionMode.RESERVE: ShipmentStatus.HELD,
    ExecutionMode.PREPARE: ShipmentStatus.RELEASED,
}
# The status after a confirm and after a cancellation. A dispatched shipment cannot be cancelled.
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


class CarrierZoneCapacity(msgspec.Struct, frozen=True):
    """A carrier's daily parcel capacity for one destination zone."""

    carrier_id: str
    zone: str
    parcels_per_day: int


CapacityKey = tuple[str, str, date]
"""The (carrier id, zone, ship date) for which shipping capacity is counted."""


class CarrierCapacitySlot(msgspec.Struct, frozen=True):
    """The carrier capacity that a shipment occupies: a number of parcels for one zone on one date."""

    carrier_id: str
    zone: str
    ship_date: date
    parcels: int

    @property
    def capacity_key(self) -> CapacityKey:
        return self.carrier_id, self.zone, self.ship_date


def validate_address(address: Address) -> Address:
    """Return the address if all its fields are valid, or raise `InvalidRequestError`."""
    for name, constraint in ADDRESS_FIELDS.items():
        constraint.check(name, getattr(address, name))
    return address


def validate_parcels(parcels: int) -> int:
    """Return the number of parcels if it is in range, or raise `InvalidRequestError`."""
    if not 1 <= parcels <= PARCELS_MAX:
        raise InvalidRequestError(f"a shipment must have 1 to {PARCELS_MAX} parcels, not {parcels}")
    return parcels


def derive_shipment_id(transaction_id: str) -> str:
    """Derive a deterministic shipment id from the transaction id.

    A transaction has one shipment, so the id is known even while the row is only prepared and cannot be read.
    """
    return f"shp_{hashlib.sha256(transaction_id.encode()).hexdigest()[:32]}"


def bookable_dates(today: date, booking_window_days: int) -> list[date]:
    """Return the dates on which a shipment can be booked, starting tomorrow."""
    return [today + timedelta(days=offset) for offset in range(1, booking_window_days + 1)]


def capacity_keys(carrier_zones: Iterable[CarrierZoneCapacity], days: Iterable[date]) -> set[CapacityKey]:
    """Return a (carrier id, zone, date) key for each combination of a carrier's delivery zone and a day."""
    days = list(days)
    return {(carrier_zone.carrier_id, carrier_zone.zone, day) for carrier_zone in carrier_zones for day in days}


def choose_slot(
    zone: str,
    parcels: int,
    carrier_zones: Sequence[CarrierZoneCapacity],
    remaining: Mapping[CapacityKey, int],
    days: Sequence[date],
) -> CarrierCapacitySlot:
    """Choose a shipment's carrier and date: the earliest day with enough capacity, then the lowest carrier id.

    Raises:
        RejectedError: If no carrier serves the zone, or none has enough capacity on any of the days.
    """
    if all(carrier_zone.zone != zone for carrier_zone in carrier_zones):
        raise RejectedError(f"no carrier serves {zone}", code="zone-not-served", details={"zone": zone})
    for day in days:
        slot = find_slot_on_day(zone, parcels, carrier_zones, remaining, day)
        if slot is not None:
            return slot
    raise RejectedError(
        f"no carrier has capacity for {zone} up to {days[-1]}", code="no-capacity", details={"zone": zone}
    )


def find_slot_on_day(
    zone: str,
    parcels: int,
    carrier_zones: Sequence[CarrierZoneCapacity],
    remaining: Mapping[CapacityKey, int],
    day: date,
) -> CarrierCapacitySlot | None:
    """Return a shipping slot with the first carrier, by id, that has room for the parcels on one day, or None."""
    for carrier_zone in sorted((item for item in carrier_zones if item.zone == zone), key=lambda item: item.carrier_id):
        if remaining[carrier_zone.carrier_id, zone, day] >= parcels:
            return CarrierCapacitySlot(carrier_zone.carrier_id, zone, day, parcels)
    return None


def status_after(status: ShipmentStatus | None, operation: Operation) -> ShipmentStatus:
    """Return a shipment's new status after its booking is confirmed or cancelled.

    Cancelling a shipment that does not exist succeeds.

    Raises:
        RejectedError: If there is no shipment to confirm, or the shipment to cancel is already dispatched.
    """
    if operation is Operation.CONFIRM:
        if status is None:
            raise RejectedError("the transaction has no held or prepared shipment to confirm", code="hold-not-found")
        return STATUS_AFTER_CONFIRM[status]
    if status is None:
        return ShipmentStatus.CANCELLED
    if status not in STATUS_AFTER_CANCEL:
        raise RejectedError("the shipment is already dispatched and cannot be cancelled", code="already-dispatched")
    return STATUS_AFTER_CANCEL[status]
