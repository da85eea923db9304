"""Protection against reading commits that no synchronous standby has received.

PostgreSQL commits locally first, and then hides the commit until a standby confirms it. The commit also becomes visible
if the server restarts, or if the wait is cancelled. A service that read it would acknowledge a write that a failover
can still lose. See docs/operate/failover.md and ADR 22.
"""

from typing import Any

import asyncpg

from dockyard.errors import UnavailableError

# How long a new connection waits for a standby's confirmation.
CONFIRMATION_TIMEOUT_MS = 5_000

# Commits a WAL record that changes no data. The WAL is replicated in order, so the standby's confirmation also covers
# every earlier commit. The commit is inside a DO block, because only there does `statement_timeout` limit its wait.
COMMIT_MARKER = "DO $$ BEGIN PERFORM pg_logical_emit_message(true, 'dockyard', ''); COMMIT; END $$"


def close_if_unconfirmed(
    driver: asyncpg.Connection[Any], message: asyncpg.PostgresLogMessage
) -> None:
    """Close a connection whose commit has stopped waiting for a standby. Register this as a log listener.

    PostgreSQL only warns about such a commit, and reports success. A closed connection makes it in doubt instead.
    """
    # The warning has no error code of its own, and its text depends on the server's language.
    if message.as_dict().get("server_source_function") == "SyncRepWaitForLSN":
        driver.terminate()


async def wait_until_replicated(driver: asyncpg.Connection[Any], database: str) -> None:
    """Wait until the synchronous standbys have every commit so far. Changes the connection's `statement_timeout`.

    The connection must have the listener `close_if_unconfirmed`.

    Raises:
        UnavailableError: If they do not confirm within `CONFIRMATION_TIMEOUT_MS`.
    """
    await driver.execute(f"SET statement_timeout = {CONFIRMATION_TIMEOUT_MS}")
    try:
        await driver.execute(COMMIT_MARKER)
    except asyncpg.ConnectionDoesNotExistError:
        driver.terminate()

    if driver.is_closed():
        raise UnavailableError(f"no synchronous standby of database {database} confirms its writes")
