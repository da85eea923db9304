"""The rules of the shipping service: valid requests, the choice of carrier and day, and a shipment's statuses."""

from collections.abc import Mapping, Sequence
from datetime import date, timedelta
from enum import StrEnum
from typing import Protocol

from dockyard import ConflictError, RejectedError
from shop.fields import ADDRESS_FIELDS, ID, TEXT, ZONE, invalid_field_error

MAX_PARCELS = 100
MAX_PARCELS_PER_DAY = 10**9
MAX_ZONES = 300


class ShipmentStatus(StrEnum):
    """Status of a shipment. `released` means that its order is confirmed and it can be dispatched."""

    HELD = "held"
    BOOKED = "booked"
    RELEASED = "released"
    DISPATCHED = "dispatched"
    CANCELLED = "cancelled"


# The statuses that become `released` when the order is confirmed.
AWAITING_CONFIRMATION = (ShipmentStatus.HELD, ShipmentStatus.BOOKED)


class Slot(Protocol):
    """One carrier's capacity for one zone on one day."""

    carrier_id: str
    ship_date: date
    booked: int
    capacity: int


def check_booking(address: Mapping[str, str], parcels: int) -> None:
    """Raise `InvalidRequestError` if an address field or the number of parcels is invalid."""
    for name, constraint in ADDRESS_FIELDS.items():
        constraint.check(f"address.{name}", address[name])
    if not 1 <= parcels <= MAX_PARCELS:
        raise invalid_field_error("parcels", f"must be 1 to {MAX_PARCELS}, not {parcels}")


def check_carrier(carrier_id: str, name: str, capacities: Sequence[tuple[str, int]]) -> None:
    """Raise `InvalidRequestError` if a carrier or its (zone, parcels per day) pairs are invalid."""
    ID.check("carrier_id", carrier_id)
    TEXT.check("name", name)
    if not 1 <= len(capacities) <= MAX_ZONES:
        raise invalid_field_error(
            "zones", f"must have 1 to {MAX_ZONES} items, not {len(capacities)}"
        )

    seen: set[str] = set()
    for index, (zone, parcels) in enumerate(capacities):
        ZONE.check(f"zones.{index}.zone", zone)
        if zone in seen:
            raise invalid_field_error(f"zones.{index}.zone", f"must not repeat {zone}")
        seen.add(zone)

        if not 0 <= parcels <= MAX_PARCELS_PER_DAY:
            requirement = f"must be 0 to {MAX_PARCELS_PER_DAY}, not {parcels}"
            raise invalid_field_error(f"zones.{index}.parcels_per_day", requirement)


def bookable_dates(today: date, booking_window_days: int) -> list[date]:
    """Return the dates on which a shipment can be booked, starting tomorrow."""
    return [today + timedelta(days=offset) for offset in range(1, booking_window_days + 1)]


def has_room(slot: Slot, parcels: int) -> bool:
    """Return whether a slot can take all parcels of a shipment."""
    return slot.booked + parcels <= slot.capacity


def choose_slot[SlotT: Slot](zone: str, parcels: int, slots: Sequence[SlotT]) -> SlotT:
    """Choose among a zone's slots: the earliest day with room for all parcels, then the lowest carrier id.

    Raises:
        RejectedError: If no carrier serves the zone, or none has enough capacity on any day.
    """
    if not slots:
        raise RejectedError(
            f"no carrier serves {zone}", code="zone-not-served", details={"zone": zone}
        )

    free = [slot for slot in slots if has_room(slot, parcels)]
    if not free:
        last_day = max(slot.ship_date for slot in slots)
        raise RejectedError(
            f"no carrier has capacity for {zone} up to {last_day}",
            code="no-capacity",
            details={"zone": zone},
        )

    return min(free, key=lambda slot: (slot.ship_date, slot.carrier_id))


def format_label(shipment_id: str, slot: Slot) -> str:
    """Return the text of a shipment's parcel label."""
    return f"{slot.carrier_id}-{slot.ship_date:%Y%m%d}-{shipment_id[-12:]}".upper()


def status_after_confirm(status: str) -> ShipmentStatus:
    """Return a shipment's status once its order is confirmed. A cancelled or dispatched shipment does not change."""
    return ShipmentStatus.RELEASED if status in AWAITING_CONFIRMATION else ShipmentStatus(status)


def status_after_cancel(status: str) -> ShipmentStatus:
    """Return a shipment's status once it is cancelled. Raises `RejectedError` if it is already dispatched."""
    if status == ShipmentStatus.DISPATCHED:
        raise RejectedError(
            "the shipment is already dispatched and cannot be cancelled", code="already-dispatched"
        )
    return ShipmentStatus.CANCELLED


def status_after_dispatch(status: str) -> ShipmentStatus:
    """Return a shipment's status once it is dispatched. Raises `ConflictError` unless its order is confirmed."""
    if status not in (ShipmentStatus.RELEASED, ShipmentStatus.DISPATCHED):
        raise ConflictError(
            f"the shipment is {status}; its order must be confirmed first", code="not-released"
        )
    return ShipmentStatus.DISPATCHED
