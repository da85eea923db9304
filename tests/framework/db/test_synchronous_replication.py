"""Tests that nothing is acknowledged or read while a synchronous standby has not confirmed it.

The server names a standby that does not exist, so every commit waits. Removing the name stands for its return.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from contextlib import asynccontextmanager, suppress
from typing import Any

import asyncpg
import pytest
import pytest_asyncio
from sqlalchemy import text

from dockyard.clock import SystemClock
from dockyard.db import database as databases
from dockyard.db import replication
from dockyard.db.database import Database
from dockyard.db.schema import migrate
from dockyard.errors import InDoubtError, UnavailableError
from dockyard.messaging.outbox import INSERT_EVENTS, to_insert_params
from dockyard.messaging.redis_streams import RedisStreamsBroker
from dockyard.messaging.relay import OutboxRelay
from dockyard.network.redis_client import open_redis
from tests.framework.db.connection_pool import open_database
from tests.framework.messaging.harness import TOPIC, make_event
from tests.support.postgres_servers import PrivatePostgres, restartable_postgres
from tests.support.server_processes import NAMESPACE
from tests.support.waiting import until

INSERT = text("INSERT INTO lamps DEFAULT VALUES")
COUNT = text("SELECT count(*) FROM lamps")
WAITING = "FROM pg_stat_activity WHERE wait_event = 'SyncRep'"

Write = Callable[[Database], Coroutine[Any, Any, object]]


async def query(server: PrivatePostgres, sql: str) -> Any:
    """Run a statement on a plain connection, which also sees commits that are not replicated."""
    connection = await asyncpg.connect(server.url, server_settings={"synchronous_commit": "local"})
    try:
        return await connection.fetchval(sql)
    finally:
        await connection.close()


async def require_standby(server: PrivatePostgres, name: str) -> None:
    await query(server, f"ALTER SYSTEM SET synchronous_standby_names = '{name}'")
    await query(server, "SELECT pg_reload_conf()")

    async def is_in_effect() -> bool:
        return bool(await query(server, "SHOW synchronous_standby_names") == name)

    await until(is_in_effect)
    # The checkpointer applies this setting, and it reloads its configuration before it starts a checkpoint.
    await query(server, "CHECKPOINT")


@pytest.fixture(scope="module")
def shared_server() -> Iterator[PrivatePostgres]:
    with restartable_postgres() as server:
        yield server


@pytest_asyncio.fixture
async def server(
    shared_server: PrivatePostgres, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[PrivatePostgres]:
    monkeypatch.setattr(replication, "CONFIRMATION_TIMEOUT_MS", 500)
    await query(shared_server, "CREATE TABLE lamps ()")
    yield shared_server
    await require_standby(shared_server, "")
    await query(shared_server, "DROP TABLE lamps")


async def write_in_transaction(database: Database) -> None:
    async with database.transaction() as connection:
        await connection.execute(INSERT)


async def write_one_statement(database: Database) -> None:
    await database.execute_write(INSERT, {})


WRITES = pytest.mark.parametrize("write", [write_in_transaction, write_one_statement])


async def count_lamps(database: Database) -> int:
    async with database.read() as connection:
        return int(await connection.scalar(COUNT))


@asynccontextmanager
async def unconfirmed(
    server: PrivatePostgres, database: Database, write: Write
) -> AsyncIterator[asyncio.Future[Any]]:
    """Take the standby away and start `write`. Yield its task once the commit is waiting for the standby."""
    await database.ping()
    await require_standby(server, "missing")
    task = asyncio.create_task(write(database))  # noqa: TID251  (the test awaits its error)
    try:
        await until(lambda: query(server, f"SELECT count(*) {WAITING}"))
        yield task
    finally:
        task.cancel()


async def test_a_commit_that_a_restart_made_visible_is_not_read_until_it_is_replicated(
    server: PrivatePostgres,
) -> None:
    async with open_database(server.url) as database:
        async with unconfirmed(server, database, write_in_transaction) as task:
            server.restart()
            with pytest.raises(InDoubtError):
                await task
        assert await query(server, str(COUNT)) == 1
        with pytest.raises(UnavailableError, match="no synchronous standby"):
            await count_lamps(database)
        assert await query(server, f"SELECT count(*) {WAITING}") == 0
        await require_standby(server, "")
        assert await count_lamps(database) == 1


async def test_an_event_that_a_restart_made_visible_is_not_published_until_it_is_replicated(
    server: PrivatePostgres, clean_redis: str
) -> None:
    await migrate(server.url)
    async with open_database(server.url) as database, open_redis(clean_redis) as redis:
        relay = OutboxRelay(
            database, RedisStreamsBroker(redis, NAMESPACE), "trips", [TOPIC], SystemClock()
        )
        await relay.step()
        async with database.transaction() as connection:
            await connection.execute(INSERT_EVENTS, to_insert_params([make_event("e1", "trip_1")]))
        # The relay commits the event's number, which the standby then lacks.
        async with unconfirmed(server, database, lambda _: relay.step()) as task:
            server.restart()
            with pytest.raises(UnavailableError):
                await task
        with pytest.raises(UnavailableError, match="no synchronous standby"):
            await relay.step()
        await require_standby(server, "")
        assert await relay.step() == 1


@WRITES
async def test_a_commit_whose_wait_is_cancelled_at_the_server_is_in_doubt(
    server: PrivatePostgres, write: Write
) -> None:
    async with open_database(server.url) as database, unconfirmed(server, database, write) as task:
        await query(server, f"SELECT pg_cancel_backend(pid) {WAITING}")
        with pytest.raises(InDoubtError):
            await task
        with pytest.raises(UnavailableError, match="no synchronous standby"):
            await count_lamps(database)


@WRITES
@pytest.mark.parametrize("ending", ["timeout", "cancellation"])
async def test_an_abandoned_commit_stays_invisible_to_other_replicas(
    server: PrivatePostgres, monkeypatch: pytest.MonkeyPatch, write: Write, ending: str
) -> None:
    async with open_database(server.url) as other_replica:
        await other_replica.ping()
        monkeypatch.setattr(databases.DatabaseTimeouts, "response_seconds", 2.0)
        async with (
            open_database(server.url) as database,
            unconfirmed(server, database, write) as task,
        ):
            if ending == "cancellation":
                task.cancel()
            with suppress(InDoubtError, asyncio.CancelledError):
                await task
        assert await query(server, f"SELECT count(*) {WAITING}") == 1
        assert await count_lamps(other_replica) == 0


async def test_the_statement_timeout_does_not_end_the_wait_of_a_two_phase_commit(
    server: PrivatePostgres, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(databases.DatabaseTimeouts, "response_seconds", 2.0)
    monkeypatch.setattr(
        databases.DatabaseTimeouts, "to_settings", lambda _: {"statement_timeout": "1000"}
    )

    async def commit_prepared(database: Database) -> None:
        async with database.read() as connection:
            await connection.finish_prepared("COMMIT PREPARED", "trip_1")

    async with open_database(server.url) as database:
        with pytest.raises(asyncpg.UndefinedObjectError):
            await commit_prepared(database)
        async with database.transaction() as connection:
            assert await connection.scalar(text("SHOW statement_timeout")) == "1s"
            await connection.execute(INSERT)
            connection.prepare_as("trip_1")
        async with unconfirmed(server, database, commit_prepared) as task:
            with pytest.raises(UnavailableError):
                await task
        assert await query(server, str(COUNT)) == 0
