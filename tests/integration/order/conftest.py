from collections.abc import AsyncIterator

import pytest_asyncio

from tests.conftest import DatabaseFactory
from tests.integration.order.harness import MIGRATIONS, OrderHarness, open_orders


@pytest_asyncio.fixture
async def orders(make_database: DatabaseFactory) -> AsyncIterator[OrderHarness]:
    async with open_orders(await make_database("order", MIGRATIONS)) as orders:
        yield orders


@pytest_asyncio.fixture
async def replica(orders: OrderHarness) -> AsyncIterator[OrderHarness]:
    """Provide a test harness for a second order service replica on the same database as the first."""
    async with open_orders(orders.url, second=True) as replica:
        yield replica
