from collections.abc import AsyncIterator

import pytest_asyncio

from tests.framework.with_shop.order.harness import MIGRATIONS, OrderHarness, open_orders
from tests.framework.with_shop.order.operator_harness import Operator, open_operator
from tests.support.temp_databases import DatabaseFactory


@pytest_asyncio.fixture
async def orders(make_database: DatabaseFactory) -> AsyncIterator[OrderHarness]:
    async with open_orders(await make_database("order", MIGRATIONS)) as orders:
        yield orders


@pytest_asyncio.fixture
async def replica(orders: OrderHarness) -> AsyncIterator[OrderHarness]:
    """Provide a test harness for a second order service replica on the same database as the first."""
    async with open_orders(orders.url, second=True) as replica:
        yield replica


@pytest_asyncio.fixture
async def url(make_database: DatabaseFactory) -> str:
    return await make_database("order", MIGRATIONS)


@pytest_asyncio.fixture
async def operator(make_database: DatabaseFactory) -> AsyncIterator[Operator]:
    async with open_operator(make_database) as operator:
        yield operator
