from collections.abc import AsyncIterator

import pytest

from tests.framework.with_shop.shipping.harness import open_shipping
from tests.support.running_service import RunningService
from tests.support.temp_databases import DatabaseFactory


@pytest.fixture
async def shipping(make_database: DatabaseFactory) -> AsyncIterator[RunningService]:
    async with open_shipping(make_database) as running:
        yield running
