import re
from datetime import date

import pytest
from msgspec.structs import replace

from dockyard.errors import InvalidRequestError, RejectedError
from dockyard.participant.barrier import Operation
from shipping.domain import (
    Address,
    CapacityKey,
    CarrierCapacitySlot,
    CarrierZoneCapacity,
    ShipmentStatus,
    bookable_dates,
    choose_slot,
    derive_shipment_id,
    find_slot_on_day,
    status_after,
    validate_address,
)

TODAY = date(2026, 1, 31)
DAYS = bookable_dates(TODAY, 3)
GULL = CarrierZoneCapacity("gull", "DE", 2)
TIDE = CarrierZoneCapacity("tide", "DE", 2)
# Each carrier has capacity for two more parcels on each day.
FREE_CAPACITY: dict[CapacityKey, int] = {(carrier, "DE", day): 2 for carrier in ("gull", "tide") for day in DAYS}


def test_bookable_dates_start_tomorrow() -> None:
    assert [date(2026, 2, 1), date(2026, 2, 2), date(2026, 2, 3)] == DAYS


def test_slot_is_chosen_by_earliest_day_then_carrier_id() -> None:
    assert choose_slot("DE", 1, [TIDE, GULL], FREE_CAPACITY, DAYS).capacity_key == ("gull", "DE", DAYS[0])


def test_full_carrier_falls_back_to_the_next_carrier() -> None:
    remaining = {**FREE_CAPACITY, ("gull", "DE", DAYS[0]): 0}
    assert choose_slot("DE", 1, [GULL, TIDE], remaining, DAYS).capacity_key == ("tide", "DE", DAYS[0])


def test_a_full_day_moves_the_parcel_to_the_next_day() -> None:
    remaining = {**FREE_CAPACITY, ("gull", "DE", DAYS[0]): 0}
    assert choose_slot("DE", 1, [GULL], remaining, DAYS).ship_date == DAYS[1]


def test_shipment_is_not_split_across_days() -> None:
    remaining = {**FREE_CAPACITY, ("gull", "DE", DAYS[0]): 1}
    assert choose_slot("DE", 2, [GULL], remaining, DAYS).ship_date == DAYS[1]


def test_unserved_zone_is_rejected() -> None:
    with pytest.raises(RejectedError) as exc_info:
        choose_slot("AQ", 1, [GULL], FREE_CAPACITY, DAYS)
    assert (exc_info.value.code, exc_info.value.details) == ("zone-not-served", {"zone": "AQ"})


def test_booking_is_rejected_when_every_day_is_full() -> None:
    full: dict[CapacityKey, int] = {("gull", "DE", day): 0 for day in DAYS}
    with pytest.raises(RejectedError) as exc_info:
        choose_slot("DE", 1, [GULL], full, DAYS)
    assert exc_info.value.code == "no-capacity"


def test_find_slot_on_day_considers_only_that_day() -> None:
    remaining = {**FREE_CAPACITY, ("gull", "DE", DAYS[0]): 0}
    assert find_slot_on_day("DE", 1, [GULL], remaining, DAYS[0]) is None
    assert find_slot_on_day("DE", 1, [GULL], remaining, DAYS[1]) == CarrierCapacitySlot("gull", "DE", DAYS[1], 1)
    assert find_slot_on_day("AQ", 1, [GULL], FREE_CAPACITY, DAYS[0]) is None


def test_shipment_id_is_derived_from_the_transaction_id() -> None:
    assert re.fullmatch("shp_[0-9a-f]{32}", derive_shipment_id("ord_1"))
    assert derive_shipment_id("ord_1") == derive_shipment_id("ord_1") != derive_shipment_id("ord_2")


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (ShipmentStatus.HELD, ShipmentStatus.RELEASED),
        (ShipmentStatus.BOOKED, ShipmentStatus.BOOKED),
        (ShipmentStatus.RELEASED, ShipmentStatus.RELEASED),
        (ShipmentStatus.DISPATCHED, ShipmentStatus.DISPATCHED),
        (ShipmentStatus.CANCELLED, ShipmentStatus.CANCELLED),
    ],
)
def test_confirm_changes_only_held_shipments(before: ShipmentStatus, after: ShipmentStatus) -> None:
    assert status_after(before, Operation.CONFIRM) is after


def test_missing_shipment_cannot_be_confirmed() -> None:
    with pytest.raises(RejectedError) as exc_info:
        status_after(None, Operation.CONFIRM)
    assert exc_info.value.code == "hold-not-found"


@pytest.mark.parametrize(
    "before", [None, ShipmentStatus.HELD, ShipmentStatus.BOOKED, ShipmentStatus.RELEASED, ShipmentStatus.CANCELLED]
)
def test_undispatched_shipment_can_be_cancelled(before: ShipmentStatus | None) -> None:
    assert status_after(before, Operation.UNDO) is ShipmentStatus.CANCELLED


def test_dispatched_shipment_cannot_be_cancelled() -> None:
    with pytest.raises(RejectedError) as exc_info:
        status_after(ShipmentStatus.DISPATCHED, Operation.UNDO)
    assert exc_info.value.code == "already-dispatched"


@pytest.mark.parametrize(
    "overrides",
    [{"name": ""}, {"street": "x" * 201}, {"city": "a\0b"}, {"postcode": ""}, {"zone": "de"}, {"zone": "DEU"}],
)
def test_invalid_address_fails_validation(overrides: dict[str, str]) -> None:
    address = Address("Ada", "Quay 1", "Hamburg", "20457", "DE")
    assert validate_address(address) is address
    with pytest.raises(InvalidRequestError):
        validate_address(replace(address, **overrides))
