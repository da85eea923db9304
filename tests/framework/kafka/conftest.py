"""The database of the Kafka bridge's tests."""

import pytest

from tests.framework.kafka.relay import CREATE_EFFECTS
from tests.support.temp_databases import DatabaseFactory


@pytest.fixture
async def database(make_database: DatabaseFactory) -> str:
    return await make_database("relay", seed_sql=[CREATE_EFFECTS])
