"""Tests of two-phase commit on a real PostgreSQL: prepare, commit, rollback, lock waits and overdue transactions."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio
from asyncpg import PostgresError
from sqlalchemy import text

from dockyard.db.batch_sql import RowLockingQuery, text_arrays
from dockyard.db.connection import Connection
from dockyard.db.database import Database
from dockyard.errors import DockyardError, InDoubtError, LockTimeoutError, RejectedError, UnavailableError
from dockyard.participant.prepare_manager import TwoPhasePrepareManager
from dockyard.participant.prepared_transactions import PreparedTransactionStore
from tests.conftest import DatabaseFactory
from tests.fakes.manual_clock import ManualClock
from tests.postgres_servers import private_postgres
from tests.waiting import until


@pytest_asyncio.fixture
async def database(make_database: DatabaseFactory) -> AsyncIterator[Database]:
    database = Database.open(await make_database("prepared"), 4, "test")
    async with database.transaction() as connection:
        await connection.execute(text("CREATE TABLE votes (name text PRIMARY KEY)"))
    yield database
    await database.close()


@pytest.fixture
def prepared(database: Database) -> PreparedTransactionStore:
    return PreparedTransactionStore(database, "test")


async def write(connection: Connection, name: str, *, votes_yes: bool = True) -> tuple[str, bool]:
    await connection.execute(text("INSERT INTO votes VALUES (:name)"), {"name": name})
    return name, votes_yes


async def names(database: Database) -> list[str]:
    async with database.read() as connection:
        return list((await connection.execute(text("SELECT name FROM votes ORDER BY 1"))).column())


async def test_prepared_writes_are_visible_only_after_commit(
    database: Database, prepared: PreparedTransactionStore
) -> None:
    assert await prepared.prepare("o1", lambda connection: write(connection, "lamp")) == "lamp"
    assert await names(database) == []
    assert await prepared.commit("o1") is True
    assert await names(database) == ["lamp"]
    assert await prepared.commit("o1") is False


async def test_rollback_discards_prepared_writes(database: Database, prepared: PreparedTransactionStore) -> None:
    await prepared.prepare("o1", lambda connection: write(connection, "lamp"))
    assert await prepared.roll_back("o1") is True
    assert await prepared.roll_back("o1") is False
    assert await names(database) == []


async def test_repeated_prepare_does_not_run_the_work_again(prepared: PreparedTransactionStore) -> None:
    assert await prepared.prepare("o1", lambda connection: write(connection, "lamp")) == "lamp"
    assert await prepared.prepare("o1", lambda connection: write(connection, "rope")) is None
    await prepared.roll_back("o1")


async def test_no_vote_commits_immediately(database: Database, prepared: PreparedTransactionStore) -> None:
    assert await prepared.prepare("o1", lambda connection: write(connection, "no", votes_yes=False)) == "no"
    assert await names(database) == ["no"]
    assert await prepared.commit("o1") is False


async def test_failed_work_is_rolled_back(database: Database, prepared: PreparedTransactionStore) -> None:
    async def reject(connection: Connection) -> tuple[str, bool]:
        await write(connection, "lamp")
        raise RejectedError("no rooms")

    with pytest.raises(RejectedError):
        await prepared.prepare("o1", reject)
    assert await names(database) == []
    assert await prepared.commit("o1") is False


async def test_a_vote_whose_connection_was_lost_is_in_doubt(prepared: PreparedTransactionStore) -> None:
    async def drop_connection(connection: Connection) -> tuple[str, bool]:
        connection._driver.terminate()
        return "lamp", True

    with pytest.raises(InDoubtError):
        await prepared.prepare("o1", drop_connection)


async def test_prepare_blocked_by_a_prepared_transaction_is_retriable(prepared: PreparedTransactionStore) -> None:
    await prepared.prepare("o1", lambda connection: write(connection, "lamp"))
    with pytest.raises(UnavailableError):
        await prepared.prepare("o2", lambda connection: write(connection, "lamp"), lock_timeout_ms=100)
    await prepared.roll_back("o1")
    assert await prepared.prepare("o2", lambda connection: write(connection, "lamp")) == "lamp"
    await prepared.roll_back("o2")


@pytest_asyncio.fixture
async def database_without_2pc(server_directory: Path) -> AsyncIterator[Database]:
    """Provide a database on a separate PostgreSQL server that has prepared transactions disabled."""
    with private_postgres(server_directory, "no-2pc", max_prepared_transactions="0") as url:
        database = Database.open(url, 1, "test")
        yield database
        await database.close()


async def test_a_server_without_prepared_transactions_rejects_the_vote(database_without_2pc: Database) -> None:
    async def vote_yes(_: Connection) -> tuple[str, bool]:
        return "lamp", True

    prepared = PreparedTransactionStore(database_without_2pc, "test")
    with pytest.raises(RejectedError, match="max_prepared_transactions = 0"):
        await prepared.prepare("o1", vote_yes)
    assert await prepared.roll_back("o1") is False


async def test_orm_writes_are_prepared_with_the_transaction(
    database: Database, prepared: PreparedTransactionStore
) -> None:
    async def vote(connection: Connection) -> tuple[str, bool]:
        await connection.session.execute(text("INSERT INTO votes VALUES ('lamp')"))
        return "lamp", True

    await prepared.prepare("o1", vote)
    assert await names(database) == []
    await prepared.commit("o1")
    assert await names(database) == ["lamp"]


class PrepareManagerHarness:
    """Test harness for the prepare phase of two-phase commit, where a command such as "a1" locks the row "a"."""

    def __init__(self, database: Database, prepared: PreparedTransactionStore) -> None:
        self.clock = ManualClock()
        self.work_seconds = 0.0
        self.timed_out: list[str] = []
        self._database = database
        self.prepare_manager: TwoPhasePrepareManager[str, str] = TwoPhasePrepareManager(
            prepared, "votes", self._vote, str, 1, self.clock.monotonic
        )

    async def _vote(self, connection: Connection, name: str, wait_for_locks: bool) -> tuple[str | DockyardError, bool]:
        row = name[0]
        try:
            _, locked = await LOCK_VOTES.lock_rows(connection, {"names": [row]}, wait_for_locks=wait_for_locks)
        except PostgresError:
            self.timed_out.append(name)
            raise
        if locked:
            return LockTimeoutError.for_row(row), False
        self.clock.advance(self.work_seconds)
        return "yes", True

    async def has_lock_waiter(self) -> bool:
        async with self._database.read() as connection:
            return bool(await connection.scalar(text("SELECT count(*) FROM pg_locks WHERE NOT granted")))


LOCK_VOTES = RowLockingQuery(
    "SELECT name FROM votes WHERE name = ANY(:names) ORDER BY name", text_arrays("names"), of="votes"
)


@pytest_asyncio.fixture
async def harness(database: Database, prepared: PreparedTransactionStore) -> PrepareManagerHarness:
    async with database.transaction() as connection:
        await connection.execute(text("INSERT INTO votes VALUES ('a'), ('b')"))
    return PrepareManagerHarness(database, prepared)


async def test_lock_waiters_do_not_block_the_holder_or_other_rows(harness: PrepareManagerHarness) -> None:
    prepare_manager = harness.prepare_manager
    assert await prepare_manager.prepare("a1") == "yes"
    async with asyncio.TaskGroup() as group:
        waiting = [group.create_task(prepare_manager.prepare(name)) for name in ("a2", "a3")]
        await until(harness.has_lock_waiter)
        # A retry of the prepare that holds the row, as after a lost response.
        assert await prepare_manager.prepare("a1") is None
        assert await prepare_manager.prepare("b1") == "yes"
        assert not harness.timed_out, "these prepares must not have to wait for a lock waiter to time out"
        for name in ("a1", "a2", "a3"):
            await prepare_manager.commit(name)
            await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
            waiting = [task for task in waiting if not task.done()] or waiting
    await prepare_manager.commit("b1")


async def test_oldest_waiting_prepare_gets_the_row_first(harness: PrepareManagerHarness) -> None:
    prepare_manager, prepared_order = harness.prepare_manager, []

    async def vote(name: str) -> None:
        await prepare_manager.prepare(name)
        prepared_order.append(name)
        await prepare_manager.commit(name)

    await prepare_manager.prepare("a0")
    async with asyncio.TaskGroup() as group:
        group.create_task(vote("a5"))
        await until(harness.has_lock_waiter)
        for name in ("a4", "a2", "a3", "a1"):
            group.create_task(vote(name))
        await asyncio.sleep(0)
        # First attempts run one at a time, so when this one returns, the others are all queued for their row.
        assert await prepare_manager.prepare("b1") == "yes"
        await prepare_manager.commit("a0")
    assert prepared_order == ["a5", "a1", "a2", "a3", "a4"]
    await prepare_manager.commit("b1")


async def test_prepare_past_its_deadline_holds_no_locks(harness: PrepareManagerHarness) -> None:
    harness.work_seconds = 5.0
    with pytest.raises(UnavailableError) as error:
        await harness.prepare_manager.prepare("a1", deadline_at=harness.clock.monotonic() + 5.0)
    assert error.value.code == "deadline-exceeded"
    assert await harness.prepare_manager.prepare("a2") == "yes"
    await harness.prepare_manager.commit("a2")
