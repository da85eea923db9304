"""Fixtures of the tests. All tests share one running system, so each one creates its own hotel and flight."""

from typing import Any

import pytest

from dockyard.testing import RunningSystem


@pytest.fixture
def trip_request(system: RunningSystem) -> dict[str, Any]:
    """Return the body of a request for a trip that costs 600. There are rooms and seats for two such trips."""
    name = system.new_id("test")
    system.http("hotels").put(f"/hotels/{name}", json={"price": 100, "rooms": 4}).raise_for_status()
    system.http("flights").put(f"/flights/{name}", json={"price": 200, "seats": 4}).raise_for_status()
    return {"traveller": name, "hotel_id": name, "flight_id": name, "people": 2, "budget": 600}
