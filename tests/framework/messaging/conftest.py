"""Fixtures for messaging tests: a database with the outbox and inbox tables, and an empty broker."""

from collections.abc import AsyncIterator

import pytest
import pytest_asyncio

from dockyard import Service, ServiceSettings
from tests.framework.messaging.harness import EFFECTS_DDL, MessagingHarness, ServiceFactory
from tests.support.server_processes import NAMESPACE
from tests.support.temp_databases import DatabaseFactory
from tests.support.timeouts import with_test_timeouts
from tests.support.tokens import AUTH_SETTINGS


@pytest.fixture
def new_service(make_database: DatabaseFactory, clean_redis: str) -> ServiceFactory:
    """Provide a function that declares an empty service, and returns it with the settings for a new database."""

    async def create(name: str) -> tuple[Service[ServiceSettings], ServiceSettings]:
        settings = ServiceSettings(
            database_url=await make_database(name, seed_sql=["SELECT 1"]),
            redis_url=clean_redis,
            redis_namespace=NAMESPACE,
            http_port=1,
            admin_http_port=1,
            **with_test_timeouts(**AUTH_SETTINGS),
        )
        return Service(name), settings

    return create


@pytest_asyncio.fixture
async def harness(
    make_database: DatabaseFactory, clean_redis: str
) -> AsyncIterator[MessagingHarness]:
    url = await make_database("messaging", seed_sql=[EFFECTS_DDL])
    harness = await MessagingHarness.open(url, clean_redis)
    # A consumer that starts after events were published would first wait for their verification.
    for consumer in harness.consumers.values():
        await consumer.step(0)
    yield harness
    await harness.close()
