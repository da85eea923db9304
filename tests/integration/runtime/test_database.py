"""What callers hear when their database fails in the middle: whether to retry, to ask, or to mend a bug."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, suppress
from typing import Any
from urllib.parse import urlsplit

import asyncpg
import pytest
import pytest_asyncio
from sqlalchemy import text

from dockyard.drill.network import Network
from libs.kernel.errors import InDoubt, Overloaded, Unavailable
from libs.runtime import connection as connections
from libs.runtime import database as databases
from libs.runtime.connection import Connection
from libs.runtime.database import Database
from libs.telemetry import metrics, names
from tests.conftest import MakeDatabase
from tests.integration.edge.serving import closed_port
from tests.waiting import HANGS_SECONDS

ADD = text("INSERT INTO lamps VALUES (:lit)")
COUNT = text("SELECT count(*) FROM lamps")
WHOSE = text("SELECT pg_backend_pid()")
HANG_UP = "SELECT pg_terminate_backend(pg_backend_pid())"
# The connection ends in the middle of the commit, where the server runs what was put off until then.
HANG_UP_AT_COMMIT = (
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
async def database(make_database: MakeDatabase) -> AsyncIterator[Database]:
    """With a single connection: whoever spoils it spoils it for everybody."""
    database = Database.open(await make_database("lamps"), 1, "test")
    await told(database, "CREATE TABLE lamps (lit integer)")
    yield database
    await database.close()


async def told(database: Database, *statements: str) -> None:
    async with database.transaction() as connection:
        for statement in statements:
            await connection.execute(text(statement))


async def lamps(database: Database) -> int:
    async with database.read() as connection:
        return int(await connection.scalar(COUNT))


async def test_a_connection_lost_before_the_commit_is_unavailable_and_kept_nothing(database: Database) -> None:
    with pytest.raises(Unavailable):
        await told(database, "INSERT INTO lamps VALUES (1)", HANG_UP)
    assert await lamps(database) == 0


async def test_a_connection_lost_in_the_commit_is_in_doubt(database: Database) -> None:
    await told(database, *HANG_UP_AT_COMMIT)
    with pytest.raises(InDoubt):
        async with database.transaction() as connection:
            await connection.execute(ADD, {"lit": 1})
    await lamps(database)


async def test_a_statement_by_itself_is_in_doubt_once_it_was_sent_and_not_before(database: Database) -> None:
    with pytest.raises(InDoubt):
        await database.change(text(HANG_UP), {})
    with closed_port() as port:
        away = Database.open(f"postgresql://nobody:nothing@127.0.0.1:{port}/none", 1, "test")
        with pytest.raises(Unavailable) as raised:
            await away.change(text("INSERT INTO lamps VALUES (1)"), {})
        assert not isinstance(raised.value, InDoubt)
        await away.close()


async def test_connections_in_use_are_measured(database: Database) -> None:
    def used() -> float | None:
        return metrics.REGISTRY.get_sample_value(names.METRIC_CONNECTIONS, {"pool": "ordinary"})

    assert used() == 0
    async with database.read():
        assert used() == 1


async def test_an_error_does_not_tell_what_was_to_be_written(database: Database) -> None:
    with pytest.raises(asyncpg.PostgresError, match="division by zero") as error:
        async with database.transaction() as connection:
            await connection.execute(text("SELECT 1 / 0 WHERE CAST(:street AS text) <> ''"), {"street": "Quay 1"})
    assert "Quay 1" not in str(error.value)


async def test_a_connection_that_still_waits_for_an_answer_is_thrown_away(database: Database) -> None:
    with pytest.raises(Unavailable):
        await add_while_occupied(database)
    assert await lamps(database) == 0


async def test_whoever_waits_for_a_row_outlasts_who_stands_still_with_it(make_database: MakeDatabase) -> None:
    url = await make_database("lamps")
    still, waiting = Database.open(url, 1, "stands still"), Database.open(url, 1, "waits")
    await told(still, "CREATE TABLE lamps (lit integer)", "INSERT INTO lamps VALUES (0)")
    light = "UPDATE lamps SET lit = lit + 1"

    async def stand_still() -> None:
        async with still.transaction() as connection:
            await connection.execute(text(light))
            await told(waiting, light)
            await connection.execute(text(light))

    try:
        with pytest.raises(Unavailable):
            await stand_still()
        async with waiting.read() as connection:
            assert await connection.scalar(text("SELECT lit FROM lamps")) == 1
    finally:
        await still.close()
        await waiting.close()


async def add_while_occupied(database: Database) -> None:
    async with database.transaction() as connection:
        driver = connection._driver
        asleep = asyncio.gather(driver.execute("SELECT pg_sleep(60)"), return_exceptions=True)
        await asyncio.sleep(0)
        try:
            await connection.execute(ADD, {"lit": 1})
        finally:
            driver.terminate()
            await asleep


@pytest.mark.parametrize("begin", [Database.transaction, Database.read], ids=lambda begin: begin.__name__)
async def test_a_connection_whose_answer_did_not_come_in_time_is_thrown_away(
    database: Database, begin: Callable[[Database], AbstractAsyncContextManager[Connection]]
) -> None:
    whose = []

    async def give_up() -> None:
        async with begin(database) as connection:
            whose.append(await connection.scalar(WHOSE))
            async with asyncio.timeout(0):
                await connection.execute(text("SELECT pg_sleep(60)"))

    with pytest.raises(Unavailable):
        await give_up()
    async with begin(database) as connection:
        assert await connection.scalar(WHOSE) not in whose


async def test_a_connection_that_closed_inside_the_transaction_is_unavailable(database: Database) -> None:
    async def write_after_close() -> None:
        async with database.transaction() as connection:
            connection._driver.terminate()
            await connection.execute(ADD, {"lit": 1})

    with pytest.raises(Unavailable):
        await write_after_close()
    assert await lamps(database) == 0


@pytest.mark.parametrize("use_session", [False, True])
async def test_a_cancelled_transaction_commits_nothing_and_frees_its_connection(
    database: Database, use_session: bool
) -> None:
    has_written = asyncio.Event()

    async def write_and_hang() -> None:
        async with database.transaction() as connection:
            await connection.execute(ADD, {"lit": 1})
            has_written.set()
            await (connection.session if use_session else connection).execute(text("SELECT pg_sleep(60)"))

    async with asyncio.TaskGroup() as group:
        task = group.create_task(write_and_hang())
        await has_written.wait()
        task.cancel()
    assert task.cancelled()
    assert await lamps(database) == 0


async def test_a_value_that_no_column_takes_stays_a_bug_and_is_not_tried_for_ever(database: Database) -> None:
    with pytest.raises(asyncpg.PostgresError, match="out of"):
        async with database.transaction() as connection:
            await connection.execute(ADD, {"lit": 2**40})
    assert await lamps(database) == 0


async def test_an_error_that_nobody_heeded_does_not_pass_for_a_commit(database: Database) -> None:
    async def go_on_regardless() -> None:
        async with database.transaction() as connection:
            await connection.execute(ADD, {"lit": 1})
            with suppress(asyncpg.PostgresError):
                await connection.execute(text("SELECT 1 / 0"))

    with pytest.raises(asyncpg.InFailedSQLTransactionError):
        await go_on_regardless()
    assert await lamps(database) == 0


async def test_a_connection_is_of_no_use_after_its_block(database: Database) -> None:
    async with database.transaction() as connection:
        await connection.execute(ADD, {"lit": 1})
    with pytest.raises(RuntimeError, match="has ended"):
        await connection.execute(ADD, {"lit": 1})
    assert await lamps(database) == 1


async def test_a_full_pool_is_overloaded(make_database: MakeDatabase, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(databases, "POOL_TIMEOUT_SECONDS", 0.01)
    database = Database.open(await make_database("lamps"), 1, "test")
    async with database.read():
        with pytest.raises(Overloaded, match="busy"):
            await database.ping()
    await database.ping()
    await database.close()


async def test_a_connection_left_in_a_transaction_is_closed(database: Database) -> None:
    """Whoever gets it next would write into somebody else's."""
    async with database.read() as connection:
        whose = await connection.scalar(WHOSE)
        await connection.run("BEGIN")
    async with database.read() as connection:
        assert await connection.scalar(WHOSE) != whose


async def test_a_migration_under_prepared_statements_is_survived(database: Database) -> None:
    async def select_all() -> list[Any]:
        async with database.transaction() as connection:
            return await connection.execute(text("SELECT * FROM lamps"))

    await select_all()
    await told(database, "ALTER TABLE lamps ADD COLUMN colour text")
    with pytest.raises(Unavailable, match="migrated"):
        await select_all()
    assert await select_all() == []


async def test_who_listens_notices_that_nobody_is_there_any_more(
    make_database: MakeDatabase, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A host that vanishes, or a gateway that forgets the connection, says nothing."""
    monkeypatch.setattr(connections, "LISTEN_PING_SECONDS", 0.05)
    monkeypatch.setattr(databases, "RESPONSE_TIMEOUT_SECONDS", 2.0)
    url = urlsplit(await make_database("lamps"))
    assert url.hostname and url.port
    network = Network({("lamp", "database"): (url.hostname, url.port)})
    there = url._replace(netloc=f"{url.netloc.rpartition('@')[0]}@127.0.0.1:{network.port('lamp', 'database')}")
    database, heard = Database.open(there.geturl(), 2, "test"), asyncio.Event()
    async with asyncio.timeout(HANGS_SECONDS):
        async with asyncio.TaskGroup() as group:
            listening = group.create_task(listen(database, heard))
            while not heard.is_set():
                await told(database, "SELECT pg_notify('lamps', 'lit')")
                await asyncio.sleep(0.01)
            with network.frozen("database"):
                await listening
    await database.close()
    await asyncio.to_thread(network.close)


async def listen(database: Database, heard: asyncio.Event) -> None:
    """Until the database is known to be away."""
    with pytest.raises(Unavailable):
        async with database.read() as connection:
            await connection.listen("lamps", lambda _: heard.set())
