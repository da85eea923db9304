import pytest
import pytest_asyncio

from dockyard.eventsourcing import automatic_rebuild, projector
from tests.framework.eventsourcing.history.library import READER_SCHEMA, Library
from tests.support.temp_databases import DatabaseFactory


@pytest_asyncio.fixture
async def library(make_database: DatabaseFactory, monkeypatch: pytest.MonkeyPatch) -> Library:
    monkeypatch.setattr(projector, "POLL_INTERVAL_SECONDS", 0.02)
    monkeypatch.setattr(projector, "RETRY_DELAY_SECONDS", 0.02)
    monkeypatch.setattr(automatic_rebuild, "REVIEW_INTERVAL_SECONDS", 0.05)
    monkeypatch.setattr(automatic_rebuild, "REQUEST_DELAY_SECONDS", 0)
    return Library(
        await make_database("lending", seed_sql=["SELECT 1"]),
        await make_database("statistics", seed_sql=READER_SCHEMA),
    )
