"""A test helper that runs a block in a database transaction and then rolls it back."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

from dockyard.db.connection import Connection
from dockyard.db.database import Database


class ForcedRollbackError(Exception):
    """An exception that is raised inside a transaction only to roll it back."""


@asynccontextmanager
async def rolled_back(database: Database) -> AsyncIterator[Connection]:
    """Run a `with` block in a database transaction that is always rolled back, and yield its connection."""
    with suppress(ForcedRollbackError):
        async with database.transaction() as connection:
            yield connection
            raise ForcedRollbackError
