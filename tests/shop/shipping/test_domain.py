from dataclasses import dataclass
from datetime import date

import pytest

from dockyard import InvalidRequestError, RejectedError
from shipping.domain import (
    ShipmentStatus,
    check_booking,
    check_carrier,
    choose_slot,
    status_after_cancel,
)

FIRST, SECOND = date(2026, 2, 1), date(2026, 2, 2)
ADDRESS = {"name": "Ada", "street": "Quay 1", "city": "Hamburg", "postcode": "20457", "zone": "DE"}


@dataclass
class Day:
    carrier_id: str
    ship_date: date
    booked: int = 0
    capacity: int = 2


def test_slot_is_chosen_by_earliest_day_then_carrier_id() -> None:
    slots = [
        Day("auk", SECOND),
        Day("tide", FIRST),
        Day("gull", FIRST),
        Day("auk", FIRST, booked=2),
    ]
    assert choose_slot("DE", 1, slots) == Day("gull", FIRST)


def test_shipment_is_not_split_across_days() -> None:
    assert (
        choose_slot("DE", 2, [Day("gull", FIRST, booked=1), Day("gull", SECOND)]).ship_date
        == SECOND
    )


@pytest.mark.parametrize(
    ("slots", "code"), [([], "zone-not-served"), ([Day("gull", FIRST, 2)], "no-capacity")]
)
def test_booking_without_a_free_slot_is_rejected(slots: list[Day], code: str) -> None:
    with pytest.raises(RejectedError) as raised:
        choose_slot("DE", 1, slots)
    assert (raised.value.code, raised.value.details) == (code, {"zone": "DE"})


def test_dispatched_shipment_cannot_be_cancelled() -> None:
    with pytest.raises(RejectedError) as raised:
        status_after_cancel(ShipmentStatus.DISPATCHED)
    assert raised.value.code == "already-dispatched"


@pytest.mark.parametrize(
    ("overrides", "parcels"),
    [
        ({"name": ""}, 1),
        ({"street": "x" * 201}, 1),
        ({"city": "a\0b"}, 1),
        ({"zone": "de"}, 1),
        ({}, 0),
        ({}, 101),
    ],
)
def test_invalid_booking_fails_validation(overrides: dict[str, str], parcels: int) -> None:
    check_booking(ADDRESS, 100)
    with pytest.raises(InvalidRequestError):
        check_booking(ADDRESS | overrides, parcels)


@pytest.mark.parametrize("capacities", [[], [("DE", 1), ("DE", 2)], [("DE", -1)], [("", 1)]])
def test_invalid_carrier_fails_validation(capacities: list[tuple[str, int]]) -> None:
    with pytest.raises(InvalidRequestError):
        check_carrier("gull", "Gull", capacities)
