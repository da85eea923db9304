"""Fixtures for the trips coordinator: its participant and its settings."""

from collections.abc import AsyncIterator

import pytest_asyncio

from dockyard import ServiceSettings
from tests.framework.saga.trips import EFFECTS_DDL, FakeParticipant, serve_participant
from tests.support.temp_databases import DatabaseFactory
from tests.support.timeouts import with_test_timeouts
from tests.support.tokens import ISSUER, PEER_SECRET


@pytest_asyncio.fixture
async def hotels() -> AsyncIterator[FakeParticipant]:
    async with serve_participant() as participant:
        yield participant


@pytest_asyncio.fixture
async def settings(make_database: DatabaseFactory, hotels: FakeParticipant) -> ServiceSettings:
    """Create the coordinator's database, with the framework's tables and one for the effects of local steps."""
    return ServiceSettings(
        database_url=await make_database("trips", seed_sql=[EFFECTS_DDL]),
        http_port=1,
        admin_http_port=1,
        peers={"hotels": hotels.address},
        peer_secrets={"hotels": PEER_SECRET},
        **with_test_timeouts(auth_development_key=ISSUER.public_key),
    )
