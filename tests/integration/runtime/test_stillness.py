"""A look that found nothing is left out for as long as there is nothing, and only then."""

import asyncio
from collections.abc import AsyncIterator

import pytest_asyncio
from sqlalchemy import text

from libs.participant.prepared import Prepared
from libs.runtime.connection import Connection
from libs.runtime.database import Database
from libs.runtime.stillness import Still
from tests.conftest import MakeDatabase

LIGHT, COUNT = text("INSERT INTO lamps VALUES (1)"), text("SELECT count(*) FROM lamps")


class Keeper:
    """Looks how many lamps are lit."""

    def __init__(self, database: Database) -> None:
        self._database = database
        self.still = Still[int](database, "SELECT FROM lamps")

    async def lamps(self) -> int:
        return await self.still.look(self._count, is_nothing=lambda lit: lit == 0)

    async def _count(self) -> int:
        async with self._database.read() as connection:
            return int(await connection.scalar(COUNT))


@pytest_asyncio.fixture
async def database(make_database: MakeDatabase) -> AsyncIterator[Database]:
    database = Database.open(await make_database("lamps"), 4, "test")
    async with database.transaction() as connection:
        await connection.execute(text("CREATE TABLE lamps (lit integer)"))
    yield database
    await database.close()


@pytest_asyncio.fixture
async def keeper(database: Database) -> Keeper:
    """One who has seen that it is dark."""
    keeper = Keeper(database)
    assert await keeper.lamps() == 0
    return keeper


async def light(connection: Connection) -> tuple[None, bool]:
    await connection.execute(LIGHT)
    return None, True


async def test_what_has_come_is_seen_at_the_next_look(database: Database, keeper: Keeper) -> None:
    async with database.transaction() as connection:
        await light(connection)
        assert await keeper.lamps() == 0
    assert await keeper.lamps() == 1


async def test_concurrent_checks_each_get_their_own_result(database: Database) -> None:
    async with database.transaction() as connection:
        await connection.execute(text("CREATE TABLE ropes ()"))
        await light(connection)
    lamps, ropes, again = (database.whether_any(f"SELECT FROM {name}") for name in ("lamps", "ropes", "lamps"))
    assert tuple(await asyncio.gather(lamps(), ropes(), again())) == (True, False, True)


async def test_what_is_prepared_is_found_after_there_was_nothing(database: Database) -> None:
    prepared = Prepared(database, "test")
    assert [await prepared.overdue(0.0, 10) for _ in range(3)] == [[], [], []]
    await prepared.prepare("t1", light)
    assert await prepared.overdue(0.0, 10) == ["t1"]
    await prepared.roll_back("t1")
