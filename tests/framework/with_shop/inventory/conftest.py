from collections.abc import AsyncIterator

import pytest_asyncio

from tests.framework.with_shop.inventory.harness import InventoryHarness, serve_inventory
from tests.support.temp_databases import DatabaseFactory


@pytest_asyncio.fixture
async def inventory(make_database: DatabaseFactory) -> AsyncIterator[InventoryHarness]:
    async with serve_inventory(make_database) as running:
        yield running
