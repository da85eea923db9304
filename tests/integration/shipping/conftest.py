from collections.abc import AsyncIterator

import pytest_asyncio

from tests.conftest import DatabaseFactory
from tests.integration.shipping.harness import MIGRATIONS, ShippingHarness, open_shipping


@pytest_asyncio.fixture
async def shipping(make_database: DatabaseFactory) -> AsyncIterator[ShippingHarness]:
    async with open_shipping(await make_database("shipping", MIGRATIONS)) as shipping:
        yield shipping
