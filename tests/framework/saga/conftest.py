from collections.abc import AsyncIterator

import pytest_asyncio

from dockyard import ServiceSettings
from tests.framework.saga.trips import Trips
from tests.framework.saga.trips_fixtures import hotels, settings

__all__ = ["hotels", "settings"]  # Fixtures.


@pytest_asyncio.fixture
async def trips(settings: ServiceSettings) -> AsyncIterator[Trips]:
    async with Trips().running(settings) as trips:
        yield trips
