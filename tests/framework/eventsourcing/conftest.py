from collections.abc import AsyncIterator

import pytest_asyncio

from dockyard.db.database import Database
from tests.framework.eventsourcing.trips import TripService, run_trips
from tests.support.temp_databases import DatabaseFactory


@pytest_asyncio.fixture
async def url(make_database: DatabaseFactory) -> str:
    """Create a database with the event store and projection tables, and return its URL."""
    return await make_database("events", seed_sql=["SELECT 1"])


@pytest_asyncio.fixture
async def database(url: str) -> AsyncIterator[Database]:
    database = Database(url, 8, "test")
    yield database
    await database.close()


@pytest_asyncio.fixture
async def trips(url: str) -> AsyncIterator[TripService]:
    async with run_trips(url) as trips:
        yield trips
