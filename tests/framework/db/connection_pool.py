"""A connection pool that closes at the end of a block."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from dockyard.db.database import Database


@asynccontextmanager
async def open_database(url: str, pool_size: int = 1) -> AsyncIterator[Database]:
    database = Database(url, pool_size, "test")
    try:
        yield database
    finally:
        await database.close()
