"""Steps and queries for tests that rebuild the read model of the trips service."""

import asyncio

from dockyard.eventsourcing.projection import Projection
from dockyard.eventsourcing.rebuild import RebuildProgress
from tests.framework.eventsourcing.trips import TripService
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

SELECT_TRIPS = "SELECT id, status, city FROM trip_rows JOIN stop_rows ON trip_id = id ORDER BY id"
SELECT_SCHEMAS = "SELECT FROM pg_namespace WHERE nspname LIKE 'rebuilding%'"


async def rebuild(
    projection: Projection, key: str = "a key", *, force: bool = False
) -> RebuildProgress:
    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
        while not (progress := await projection.rebuild(key, force=force)).is_done:
            pass
    return progress


async def book(trips: TripService, prefix: str, count: int) -> list[tuple[str, str, str]]:
    """Request and confirm trips, wait for the read model, and return the rows that it should have for them."""
    trip_ids = [f"{prefix}{number:02}" for number in range(count)]
    for trip_id in trip_ids:
        await trips.request(trip_id, "Oslo")
        await trips.confirm(trip_id)
    await trips.view.catch_up(timeout_seconds=WAIT_TIMEOUT_SECONDS)
    return [(trip_id, "confirmed", "Oslo") for trip_id in trip_ids]
