"""Tests of how `Database` classifies failures: safe to retry, in doubt, or a bug in the caller."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, suppress
from typing import Any
from urllib.parse import urlsplit

import asyncpg
import pytest
import pytest_asyncio
from sqlalchemy import text
from sqlalchemy.exc import DBAPIError

from dockyard.db import connection as connections
from dockyard.db import database as databases
from dockyard.db.connection import Connection
from dockyard.db.database import Database
from dockyard.errors import InDoubtError, OverloadedError, UnavailableError
from dockyard.telemetry import metrics
from dockyard.testing.fault_proxy import FaultProxyNetwork
from tests.support.socket_servers import closed_port
from tests.support.temp_databases import DatabaseFactory
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

ADD = text("INSERT INTO lamps VALUES (:lit)")
COUNT = text("SELECT count(*) FROM lamps")
BACKEND_PID = text("SELECT pg_backend_pid()")
TERMINATE_BACKEND = "SELECT pg_terminate_backend(pg_backend_pid())"
# A deferred trigger runs during the commit, so this ends the connection in the middle of it.
TERMINATE_BACKEND_AT_COMMIT = (
    """
    CREATE FUNCTION hang_up() RETURNS trigger LANGUAGE plpgsql AS $$
    BEGIN PERFORM pg_terminate_backend(pg_backend_pid()); PERFORM pg_sleep(10); RETURN NULL; END $$
    """,
    """
    CREATE CONSTRAINT TRIGGER hanging_up AFTER INSERT ON lamps DEFERRABLE INITIALLY DEFERRED
    FOR EACH ROW EXECUTE FUNCTION hang_up()
    """,
)


@pytest_asyncio.fixture
async def database(make_database: DatabaseFactory) -> AsyncIterator[Database]:
    """Provide a database with a pool of one connection, so that a broken connection would affect the next use."""
    database = Database(await make_database("lamps"), 1, "test")
    await execute_all(database, "CREATE TABLE lamps (lit integer)")
    yield database
    await database.close()


async def execute_all(database: Database, *statements: str) -> None:
    async with database.transaction() as connection:
        for statement in statements:
            await connection.execute(text(statement))


async def count_rows(database: Database) -> int:
    async with database.read() as connection:
        return int(await connection.scalar(COUNT))


async def test_connection_lost_before_commit_is_unavailable_and_rolls_back(
    database: Database,
) -> None:
    with pytest.raises(UnavailableError):
        await execute_all(database, "INSERT INTO lamps VALUES (1)", TERMINATE_BACKEND)
    assert await count_rows(database) == 0


async def test_connection_lost_during_commit_is_in_doubt(database: Database) -> None:
    await execute_all(database, *TERMINATE_BACKEND_AT_COMMIT)
    with pytest.raises(InDoubtError):
        async with database.transaction() as connection:
            await connection.execute(ADD, {"lit": 1})
    await count_rows(database)


async def test_autocommit_write_is_in_doubt_only_after_it_was_sent(database: Database) -> None:
    with pytest.raises(InDoubtError):
        await database.execute_write(text(TERMINATE_BACKEND), {})
    with closed_port() as port:
        unreachable = Database(f"postgresql://unused:unused@127.0.0.1:{port}/none", 1, "test")
        with pytest.raises(UnavailableError) as raised:
            await unreachable.execute_write(text("INSERT INTO lamps VALUES (1)"), {})
        assert not isinstance(raised.value, InDoubtError)
        await unreachable.close()


async def test_connections_in_use_are_measured(database: Database) -> None:
    def connections_in_use() -> float | None:
        return metrics.REGISTRY.get_sample_value(
            "dockyard_database_connections", {"pool": "ordinary"}
        )

    assert connections_in_use() == 0
    async with database.read():
        assert connections_in_use() == 1


async def test_error_message_does_not_leak_parameters(database: Database) -> None:
    with pytest.raises(asyncpg.PostgresError, match="division by zero") as error:
        async with database.transaction() as connection:
            await connection.execute(
                text("SELECT 1 / 0 WHERE CAST(:street AS text) <> ''"), {"street": "Quay 1"}
            )
    assert "Quay 1" not in str(error.value)


async def test_connection_with_a_query_in_flight_is_discarded(database: Database) -> None:
    with pytest.raises(UnavailableError):
        await insert_on_busy_connection(database)
    assert await count_rows(database) == 0


@pytest.mark.real_timeouts
async def test_idle_lock_holder_times_out_before_the_waiter(make_database: DatabaseFactory) -> None:
    url = await make_database("lamps")
    frozen, waiter = Database(url, 1, "frozen"), Database(url, 1, "waiter")
    await execute_all(frozen, "CREATE TABLE lamps (lit integer)", "INSERT INTO lamps VALUES (0)")
    update = "UPDATE lamps SET lit = lit + 1"

    async def idle_in_transaction() -> None:
        async with frozen.transaction() as connection:
            await connection.execute(text(update))
            await execute_all(waiter, update)
            await connection.execute(text(update))

    try:
        with pytest.raises(UnavailableError):
            await idle_in_transaction()
        async with waiter.read() as connection:
            assert await connection.scalar(text("SELECT lit FROM lamps")) == 1
    finally:
        await frozen.close()
        await waiter.close()


async def insert_on_busy_connection(database: Database) -> None:
    async with database.transaction() as connection:
        driver = connection._driver
        sleeping = asyncio.gather(driver.execute("SELECT pg_sleep(60)"), return_exceptions=True)
        await asyncio.sleep(0)
        try:
            await connection.execute(ADD, {"lit": 1})
        finally:
            driver.terminate()
            await sleeping


@pytest.mark.parametrize(
    "begin", [Database.transaction, Database.read], ids=lambda begin: begin.__name__
)
async def test_connection_is_discarded_after_a_timeout(
    database: Database, begin: Callable[[Database], AbstractAsyncContextManager[Connection]]
) -> None:
    backend = []

    async def time_out() -> None:
        async with begin(database) as connection:
            backend.append(await connection.scalar(BACKEND_PID))
            async with asyncio.timeout(0):
                await connection.execute(text("SELECT pg_sleep(60)"))

    with pytest.raises(TimeoutError):  # The application's own timeout is not an outage.
        await time_out()
    async with begin(database) as connection:
        assert await connection.scalar(BACKEND_PID) not in backend


async def test_a_connection_that_closed_inside_the_transaction_is_unavailable(
    database: Database,
) -> None:
    async def write_after_close() -> None:
        async with database.transaction() as connection:
            connection._driver.terminate()
            await connection.execute(ADD, {"lit": 1})

    with pytest.raises(UnavailableError):
        await write_after_close()
    assert await count_rows(database) == 0


@pytest.mark.parametrize("use_session", [False, True])
async def test_a_cancelled_transaction_commits_nothing_and_frees_its_connection(
    database: Database, use_session: bool
) -> None:
    has_written = asyncio.Event()

    async def write_and_hang() -> None:
        async with database.transaction() as connection:
            await connection.execute(ADD, {"lit": 1})
            has_written.set()
            await (connection.session if use_session else connection).execute(
                text("SELECT pg_sleep(60)")
            )

    async with asyncio.TaskGroup() as group:
        task = group.create_task(write_and_hang())
        await has_written.wait()
        task.cancel()
    assert task.cancelled()
    assert await count_rows(database) == 0


async def test_out_of_range_value_is_not_a_retriable_error(database: Database) -> None:
    with pytest.raises(asyncpg.PostgresError, match="out of"):
        async with database.transaction() as connection:
            await connection.execute(ADD, {"lit": 2**40})
    assert await count_rows(database) == 0


async def test_commit_fails_after_a_swallowed_error(database: Database) -> None:
    async def swallow_error() -> None:
        async with database.transaction() as connection:
            await connection.execute(ADD, {"lit": 1})
            with suppress(asyncpg.PostgresError):
                await connection.execute(text("SELECT 1 / 0"))

    with pytest.raises(DBAPIError, match="begin_nested"):
        await swallow_error()
    assert await count_rows(database) == 0


async def test_connection_cannot_be_used_after_its_block(database: Database) -> None:
    async with database.transaction() as connection:
        await connection.execute(ADD, {"lit": 1})
    with pytest.raises(RuntimeError, match="has ended"):
        await connection.execute(ADD, {"lit": 1})
    assert await count_rows(database) == 1


async def test_a_full_pool_is_overloaded(
    make_database: DatabaseFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(databases, "POOL_TIMEOUT_SECONDS", 0.01)
    database = Database(await make_database("lamps"), 1, "test")
    async with database.read():
        with pytest.raises(OverloadedError, match="busy"):
            await database.ping()
    await database.ping()
    await database.close()


async def test_a_connection_left_in_a_transaction_is_closed(database: Database) -> None:
    """Check that the pool closes a connection that is returned with an open transaction.

    Otherwise the connection's next user would write inside that transaction.
    """
    async with database.read() as connection:
        backend = await connection.scalar(BACKEND_PID)
        await connection.run("BEGIN")
    async with database.read() as connection:
        assert await connection.scalar(BACKEND_PID) != backend


async def test_cached_statements_recover_after_a_migration(database: Database) -> None:
    async def select_all() -> list[Any]:
        async with database.transaction() as connection:
            return await connection.execute(text("SELECT * FROM lamps"))

    await select_all()
    await execute_all(database, "ALTER TABLE lamps ADD COLUMN colour text")
    with pytest.raises(UnavailableError, match="migrated"):
        await select_all()
    assert await select_all() == []


async def test_listener_detects_an_unresponsive_server(
    make_database: DatabaseFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Check that a `LISTEN` connection detects a silent database server by pinging it.

    A crashed host, or a gateway that drops the connection, sends no error.
    """
    monkeypatch.setattr(connections, "LISTEN_PING_INTERVAL_SECONDS", 0.05)
    monkeypatch.setattr(databases.DatabaseTimeouts, "response_seconds", 2.0)
    url = urlsplit(await make_database("lamps"))
    assert url.hostname and url.port
    network = FaultProxyNetwork({("lamp", "database"): (url.hostname, url.port)})
    proxied_url = url._replace(
        netloc=f"{url.netloc.rpartition('@')[0]}@127.0.0.1:{network.get_port('lamp', 'database')}"
    )
    database, notified = Database(proxied_url.geturl(), 2, "test"), asyncio.Event()
    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
        async with asyncio.TaskGroup() as group:
            listening = group.create_task(listen(database, notified))
            while not notified.is_set():
                await execute_all(database, "SELECT pg_notify('lamps', 'lit')")
                await asyncio.sleep(0.01)
            with network.freeze("database"):
                await listening
    await database.close()
    await asyncio.to_thread(network.close)


async def listen(database: Database, notified: asyncio.Event) -> None:
    """Listen for PostgreSQL notifications, setting `notified` on each, until the expected `UnavailableError` occurs."""
    with pytest.raises(UnavailableError):
        async with database.read() as connection:
            await connection.listen("lamps", lambda _: notified.set())
