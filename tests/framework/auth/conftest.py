"""Fixtures for the tests of token verification."""

from collections.abc import AsyncIterator

import pytest

from tests.framework.auth.issuer import Issuer, trusting
from tests.support.fakes.manual_clock import ManualClock
from tests.support.running_service import RunningService
from tests.support.temp_databases import DatabaseFactory


@pytest.fixture
def clock() -> ManualClock:
    return ManualClock()


@pytest.fixture
async def database_url(make_database: DatabaseFactory) -> str:
    return await make_database("quay", seed_sql=("SELECT 1",))


@pytest.fixture
async def issuer(clock: ManualClock) -> AsyncIterator[Issuer]:
    issuer = Issuer(clock)
    async with issuer.serving():
        yield issuer


@pytest.fixture
async def quay(
    issuer: Issuer, database_url: str, clock: ManualClock
) -> AsyncIterator[RunningService]:
    async with trusting(issuer.url, database_url, clock=clock) as running:
        yield running
