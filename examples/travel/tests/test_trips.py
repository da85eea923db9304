"""Tests of the whole system through its REST API."""

from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from dockyard.testing import RunningSystem

WAIT = {"Prefer": "wait=60"}
in_both_protocols = pytest.mark.parametrize("protocol", ["saga", "tcc"])


@in_both_protocols
@pytest.mark.parametrize(
    ("change", "outcome"),
    [
        ({}, ("booked", 600, None)),
        ({"hotel_id": "unknown"}, ("rejected", None, "no-rooms")),
        ({"flight_id": "unknown"}, ("rejected", None, "no-seats")),
        ({"budget": 599}, ("rejected", None, "over-budget")),
    ],
)
def test_trip_is_booked_or_rejected(
    system: RunningSystem, trip_request: dict[str, Any], protocol: str, change: dict[str, Any], outcome: tuple[Any, ...]
) -> None:
    trips = system.http("trips")
    trip = trips.post("/trips", json=trip_request | change | {"protocol": protocol}, headers=WAIT).json()
    assert (trip["status"], trip["price"], trip["reason"]) == outcome
    assert trips.get("/trips", params={"traveller": trip_request["traveller"]}).json() == [trip]
    system.audit()


@in_both_protocols
def test_concurrent_trips_do_not_overbook(system: RunningSystem, trip_request: dict[str, Any], protocol: str) -> None:
    system.http("flights").put(f"/flights/{trip_request['flight_id']}", json={"price": 200, "seats": 100})
    trips, body = system.http("trips"), trip_request | {"protocol": protocol}
    with ThreadPoolExecutor(8) as threads:
        statuses = threads.map(lambda _: trips.post("/trips", json=body, headers=WAIT).json()["status"], range(8))
    assert sorted(statuses) == 2 * ["booked"] + 6 * ["rejected"]
    system.audit()


def test_retried_request_creates_one_trip(system: RunningSystem, trip_request: dict[str, Any]) -> None:
    trips, headers = system.http("trips"), {"Idempotency-Key": system.new_id("key")}
    first, second = (trips.post("/trips", json=trip_request, headers=headers).json() for _ in range(2))
    assert first == second
    assert len(trips.get("/trips", params={"traveller": trip_request["traveller"]}).json()) == 1


def test_booking_survives_an_outage_and_a_crash(system: RunningSystem, trip_request: dict[str, Any]) -> None:
    system.stop("hotels")
    trip = system.http("trips").post("/trips", json=trip_request).json()
    assert trip["status"] == "requested"
    system.kill("trips")
    system.restart("hotels")
    system.wait_until_settled()
    assert system.http("trips").get(f"/trips/{trip['id']}").json()["status"] != "requested"
    system.audit()
