from collections.abc import AsyncIterator

import pytest_asyncio

from tests.conftest import DatabaseFactory
from tests.integration.inventory.harness import MIGRATIONS, InventoryHarness, open_inventory


@pytest_asyncio.fixture
async def inventory(make_database: DatabaseFactory) -> AsyncIterator[InventoryHarness]:
    async with open_inventory(await make_database("inventory", MIGRATIONS)) as inventory:
        yield inventory
