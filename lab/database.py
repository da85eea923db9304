"""Short-lived connections through which experiments read and prepare the services' databases."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import asyncpg

from dockyard.clock import Clock
from dockyard.db.postgres import connect

type Connection = asyncpg.Connection[Any]

# A database counts as quiet after this period without progress. The wait for that ends at the timeout.
QUIET_PERIOD_SECONDS = 0.3
QUIET_TIMEOUT_SECONDS = 10.0
POLL_INTERVAL_SECONDS = 0.1


@asynccontextmanager
async def open_connection(
    url: str, timeout_seconds: float | None = None
) -> AsyncIterator[Connection]:
    """Connect to a database for the duration of an `async with` block. `timeout_seconds` limits each statement."""
    connection = await connect(url, command_timeout=timeout_seconds)
    try:
        yield connection
    finally:
        await connection.close()


async def wait_until_quiet(connection: Connection, progress_sql: str, clock: Clock) -> None:
    """Wait, up to a timeout, until the value of a query stops changing. No value means that work is in flight."""
    quiet_since = clock.monotonic()
    previous = None
    deadline = quiet_since + QUIET_TIMEOUT_SECONDS

    while clock.monotonic() < deadline:
        current = await connection.fetchval(progress_sql)
        if current is None or current != previous:
            quiet_since = clock.monotonic()
            previous = current
        elif clock.monotonic() - quiet_since >= QUIET_PERIOD_SECONDS:
            return
        await clock.sleep(POLL_INTERVAL_SECONDS)
