"""Fixtures for messaging tests: a database with the outbox and inbox tables, and an empty broker."""

from collections.abc import AsyncIterator

import asyncpg
import pytest_asyncio

from dockyard.messaging.database_schema import INBOX_DDL, OUTBOX_DDL
from tests.conftest import DatabaseFactory
from tests.integration.messaging.harness import EFFECTS_DDL, MessagingHarness


@pytest_asyncio.fixture
async def harness(make_database: DatabaseFactory, clean_redis: str) -> AsyncIterator[MessagingHarness]:
    url = await make_database("messaging")
    connection = await asyncpg.connect(url)
    for statement in (*OUTBOX_DDL, *INBOX_DDL, EFFECTS_DDL):
        await connection.execute(statement)
    await connection.close()
    harness = MessagingHarness(url, clean_redis)
    yield harness
    await harness.close()
