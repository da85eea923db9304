"""The crash sweep: a service is killed at each point of a booking, and the outcome must stay the same."""

from typing import Any

import httpx
import pytest

from dockyard.testing import RunningSystem, crash_points
from trips.saga import booking, tcc_booking

SAGAS = {"saga": booking, "tcc": tcc_booking}
CASES = [
    (protocol, outcome, service, point)
    for protocol, saga in SAGAS.items()
    for outcome in ("booked", "rejected")
    for service, point in crash_points(saga, coordinator="trips", compensating=outcome == "rejected")
]


@pytest.mark.parametrize(("protocol", "outcome", "service", "point"), CASES)
def test_crash_does_not_change_the_outcome(
    system: RunningSystem,
    trips: httpx.Client,
    trip_request: dict[str, Any],
    protocol: str,
    outcome: str,
    service: str,
    point: str,
) -> None:
    # Without a budget, the pivot rejects the trip after both reservations have been made.
    body = trip_request | {"protocol": protocol, "budget": 600 if outcome == "booked" else 0}
    with system.crash_at(service, point):
        trips.post("/trips", json=body).raise_for_status()
    assert [trip["status"] for trip in trips.get("/trips").json()] == [outcome]
