"""The fixtures of the hotels service and the visas service."""

import pytest

from tests.framework.participant import visas
from tests.framework.participant.hotels_fixtures import hotels, hotels_url
from tests.support.temp_databases import DatabaseFactory

__all__ = ["hotels", "hotels_url"]  # Fixtures.


@pytest.fixture
async def url(make_database: DatabaseFactory) -> str:
    """Create the database of the visas service."""
    return await make_database("visas", seed_sql=visas.SEED_SQL)
