"""Short-lived connections through which experiments read and prepare the services' databases."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any, TypeAlias

import asyncpg

from dockyard.db.postgres import connect

Connection: TypeAlias = "asyncpg.Connection[Any]"


@asynccontextmanager
async def open_connection(url: str, timeout_seconds: float | None = None) -> AsyncIterator[Connection]:
    """Connect to a database for the duration of an `async with` block. `timeout_seconds` limits each statement."""
    connection = await connect(url, command_timeout=timeout_seconds)
    try:
        yield connection
    finally:
        await connection.close()
