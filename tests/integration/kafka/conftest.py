"""The database of the Kafka bridge's tests."""

import pytest

from dockyard.db import migrate
from tests.conftest import DatabaseFactory


@pytest.fixture
async def database(make_database: DatabaseFactory) -> str:
    url = await make_database(
        "relay", seed_sql=["CREATE TABLE effects (position serial, key text, number int, note text)"]
    )
    await migrate(url)
    return url
