"""Prepared transactions on a real PostgreSQL: a vote survives, an outcome comes once, what is forgotten is found."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio
from asyncpg import PostgresError
from sqlalchemy import text

from libs.kernel.errors import DockyardError, InDoubt, Locked, Refused, Unavailable
from libs.participant.preparations import Preparations
from libs.participant.prepared import Prepared
from libs.runtime.connection import Connection
from libs.runtime.database import Database
from libs.runtime.sql import Locking, texts
from tests.conftest import MakeDatabase
from tests.fakes.manual_clock import ManualClock
from tests.servers import own_postgres
from tests.waiting import until


@pytest_asyncio.fixture
async def database(make_database: MakeDatabase) -> AsyncIterator[Database]:
    database = Database.open(await make_database("prepared"), 4, "test")
    async with database.transaction() as connection:
        await connection.execute(text("CREATE TABLE votes (name text PRIMARY KEY)"))
    yield database
    await database.close()


@pytest.fixture
def prepared(database: Database) -> Prepared:
    return Prepared(database, "test")


async def write(connection: Connection, name: str, *, yes: bool = True) -> tuple[str, bool]:
    await connection.execute(text("INSERT INTO votes VALUES (:name)"), {"name": name})
    return name, yes


async def names(database: Database) -> list[str]:
    async with database.read() as connection:
        return list((await connection.execute(text("SELECT name FROM votes ORDER BY 1"))).column())


async def test_what_is_prepared_is_seen_once_it_is_committed(database: Database, prepared: Prepared) -> None:
    assert await prepared.prepare("o1", lambda connection: write(connection, "lamp")) == "lamp"
    assert await names(database) == []
    assert await prepared.commit("o1") is True
    assert await names(database) == ["lamp"]
    assert await prepared.commit("o1") is False


async def test_what_is_rolled_back_never_was(database: Database, prepared: Prepared) -> None:
    await prepared.prepare("o1", lambda connection: write(connection, "lamp"))
    assert await prepared.roll_back("o1") is True
    assert await prepared.roll_back("o1") is False
    assert await names(database) == []


async def test_a_vote_that_was_given_is_not_given_again(prepared: Prepared) -> None:
    assert await prepared.prepare("o1", lambda connection: write(connection, "lamp")) == "lamp"
    assert await prepared.prepare("o1", lambda connection: write(connection, "rope")) is None
    await prepared.roll_back("o1")


async def test_a_no_is_final_at_once_and_keeps_what_was_written(database: Database, prepared: Prepared) -> None:
    assert await prepared.prepare("o1", lambda connection: write(connection, "no", yes=False)) == "no"
    assert await names(database) == ["no"]
    assert await prepared.commit("o1") is False


async def test_work_that_fails_keeps_nothing(database: Database, prepared: Prepared) -> None:
    async def refuse(connection: Connection) -> tuple[str, bool]:
        await write(connection, "lamp")
        raise Refused("none left")

    with pytest.raises(Refused):
        await prepared.prepare("o1", refuse)
    assert await names(database) == []
    assert await prepared.commit("o1") is False


async def test_a_vote_whose_connection_was_lost_is_in_doubt(prepared: Prepared) -> None:
    async def hang_up(connection: Connection) -> tuple[str, bool]:
        connection._driver.terminate()
        return "lamp", True

    with pytest.raises(InDoubt):
        await prepared.prepare("o1", hang_up)


async def test_who_waits_for_what_is_prepared_is_told_to_come_back(prepared: Prepared) -> None:
    await prepared.prepare("o1", lambda connection: write(connection, "lamp"))
    with pytest.raises(Unavailable):
        await prepared.prepare("o2", lambda connection: write(connection, "lamp"), lock_timeout_ms=100)
    await prepared.roll_back("o1")
    assert await prepared.prepare("o2", lambda connection: write(connection, "lamp")) == "lamp"
    await prepared.roll_back("o2")


async def test_what_nobody_decides_is_found(database: Database, prepared: Prepared) -> None:
    await prepared.prepare("o1", lambda connection: write(connection, "lamp"))
    assert await prepared.overdue(0.0, 10) == ["o1"]
    assert await prepared.overdue(60.0, 10) == []
    assert await Prepared(database, "another").overdue(0.0, 10) == []
    await prepared.roll_back("o1")


@pytest_asyncio.fixture
async def reluctant(server_directory: Path) -> AsyncIterator[Database]:
    """A server as PostgreSQL comes: it allows no prepared transactions."""
    with own_postgres(server_directory, "reluctant", max_prepared_transactions="0") as url:
        database = Database.open(url, 1, "test")
        yield database
        await database.close()


async def test_a_server_without_prepared_transactions_rejects_the_vote(reluctant: Database) -> None:
    async def vote_yes(_: Connection) -> tuple[str, bool]:
        return "lamp", True

    prepared = Prepared(reluctant, "test")
    with pytest.raises(Refused, match="max_prepared_transactions = 0"):
        await prepared.prepare("o1", vote_yes)
    assert await prepared.roll_back("o1") is False


async def test_orm_writes_are_prepared_with_the_transaction(database: Database, prepared: Prepared) -> None:
    async def vote(connection: Connection) -> tuple[str, bool]:
        await connection.session.execute(text("INSERT INTO votes VALUES ('lamp')"))
        return "lamp", True

    await prepared.prepare("o1", vote)
    assert await names(database) == []
    await prepared.commit("o1")
    assert await names(database) == ["lamp"]


class Ballot:
    """Prepares that want rows of one table; `name` begins with the row that it wants."""

    def __init__(self, database: Database, prepared: Prepared) -> None:
        self.clock = ManualClock()
        self.takes_seconds = 0.0
        self.gave_up: list[str] = []
        self._database = database
        self.preparations: Preparations[str, str] = Preparations(
            prepared, "votes", self._vote, lambda _: "yes, again", str, 1, self.clock.monotonic
        )

    async def _vote(self, connection: Connection, name: str, waits: bool) -> tuple[str | DockyardError, bool]:
        row = name[0]
        try:
            _, kept = await WANTED.rows(connection, {"names": [row]}, waits=waits)
        except PostgresError:
            self.gave_up.append(name)
            raise
        if kept:
            return Locked.by(row), False
        self.clock.advance(self.takes_seconds)
        return "yes", True

    async def somebody_waits(self) -> bool:
        async with self._database.read() as connection:
            return bool(await connection.scalar(text("SELECT count(*) FROM pg_locks WHERE NOT granted")))


WANTED = Locking("SELECT name FROM votes WHERE name = ANY(:names) ORDER BY name", texts("names"), of="votes")


@pytest_asyncio.fixture
async def ballot(database: Database, prepared: Prepared) -> Ballot:
    async with database.transaction() as connection:
        await connection.execute(text("INSERT INTO votes VALUES ('a'), ('b')"))
    return Ballot(database, prepared)


async def test_who_keeps_a_row_or_wants_another_one_does_not_wait_with_those_who_want_it(ballot: Ballot) -> None:
    preparations = ballot.preparations
    assert await preparations.prepare("a1") == "yes"
    async with asyncio.TaskGroup() as group:
        waiting = [group.create_task(preparations.prepare(name)) for name in ("a2", "a3")]
        await until(ballot.somebody_waits)
        # Its answer was lost, so it is asked again.
        assert await preparations.prepare("a1") == "yes, again"
        assert await preparations.prepare("b1") == "yes"
        assert not ballot.gave_up, "they got their turn only after somebody had given up"
        for name in ("a1", "a2", "a3"):
            await preparations.commit(name)
            await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
            waiting = [one for one in waiting if not one.done()] or waiting
    await preparations.commit("b1")


async def test_of_those_who_wait_for_a_row_the_oldest_gets_it(ballot: Ballot) -> None:
    preparations, got = ballot.preparations, []

    async def vote(name: str) -> None:
        await preparations.prepare(name)
        got.append(name)
        await preparations.commit(name)

    await preparations.prepare("a0")
    async with asyncio.TaskGroup() as group:
        group.create_task(vote("a5"))
        await until(ballot.somebody_waits)
        for name in ("a4", "a2", "a3", "a1"):
            group.create_task(vote(name))
        await asyncio.sleep(0)
        # One at a time is asked which row it wants: this one after those.
        assert await preparations.prepare("b1") == "yes"
        await preparations.commit("a0")
    assert got == ["a5", "a1", "a2", "a3", "a4"]
    await preparations.commit("b1")


async def test_a_vote_that_nobody_would_hear_keeps_nothing(ballot: Ballot) -> None:
    ballot.takes_seconds = 5.0
    with pytest.raises(Unavailable) as error:
        await ballot.preparations.prepare("a1", until=ballot.clock.monotonic() + 5.0)
    assert error.value.code == "deadline-exceeded"
    assert await ballot.preparations.prepare("a2") == "yes"
    await ballot.preparations.commit("a2")
