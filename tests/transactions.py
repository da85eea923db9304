"""A transaction that never commits."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

from libs.runtime.connection import Connection
from libs.runtime.database import Database


class RollbackError(Exception):
    """Raised inside a transaction to roll it back."""


@asynccontextmanager
async def rolled_back(database: Database) -> AsyncIterator[Connection]:
    """Run the block in a transaction and roll it back."""
    with suppress(RollbackError):
        async with database.transaction() as connection:
            yield connection
            raise RollbackError
