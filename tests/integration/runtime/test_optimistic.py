"""Transactions that lock nothing: all is written at once, or nothing because somebody was faster."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import suppress

import asyncpg
import pytest
import pytest_asyncio
from sqlalchemy import TextClause, text

from libs.kernel.errors import InDoubt, Refused
from libs.runtime.connection import Connection, Overtaken
from libs.runtime.database import Database
from libs.runtime.sql import Locking, integers, texts
from tests.conftest import MakeDatabase

SCHEMA = (
    "CREATE TABLE stock (sku text PRIMARY KEY, left_over int NOT NULL CHECK (left_over >= 0))",
    "CREATE TABLE taken (sku text NOT NULL REFERENCES stock, count int NOT NULL)",
    "INSERT INTO stock VALUES ('lamp', 10), ('rope', 10)",
)
STOCK = Locking("SELECT sku, left_over FROM stock WHERE sku = ANY(:skus) ORDER BY sku", texts("skus"), of="stock")
SAVE = text(
    """
    UPDATE stock SET left_over = new.left_over FROM unnest(:skus, :left) AS new (sku, left_over)
     WHERE stock.sku = new.sku
    """
).bindparams(*texts("skus"), *integers("left"))
TAKE = text("INSERT INTO taken SELECT * FROM unnest(:skus, :counts)").bindparams(*texts("skus"), *integers("counts"))
ALL = text("SELECT sku, left_over FROM stock ORDER BY sku")
TAKEN = text("SELECT count(*) FROM taken")
HANG_UP = text("UPDATE stock SET left_over = 0 WHERE pg_terminate_backend(pg_backend_pid())")


@pytest_asyncio.fixture
async def database(make_database: MakeDatabase) -> AsyncIterator[Database]:
    database = Database.open(await make_database("stock"), 4, "test", lock_timeout_ms=200)
    async with database.transaction() as connection:
        for statement in SCHEMA:
            await connection.execute(text(statement))
    yield database
    await database.close()


async def take(connection: Connection, sku: str = "lamp", count: int = 1) -> None:
    ((_, left),), _ = await STOCK.rows(connection, {"skus": [sku]}, waits=False)
    await connection.write(SAVE, {"skus": [sku], "left": [left - count]})
    await connection.write(TAKE, {"skus": [sku], "counts": [count]})


async def stock(database: Database) -> dict[str, int]:
    async with database.read() as connection:
        return dict(await connection.execute(ALL))


async def taken(database: Database) -> int:
    async with database.read() as connection:
        return int(await connection.scalar(TAKEN))


async def test_what_nobody_disturbs_is_written_at_the_end(database: Database) -> None:
    async with database.optimistic() as connection:
        await take(connection)
        assert await stock(database) == {"lamp": 10, "rope": 10}
    assert await stock(database) == {"lamp": 9, "rope": 10}
    assert await taken(database) == 1


async def test_who_reads_what_another_one_changes_meanwhile_is_overtaken(database: Database) -> None:
    async def be_late() -> None:
        async with database.optimistic() as connection:
            await take(connection)
            async with database.transaction() as other:
                await take(other, count=3)

    with pytest.raises(Overtaken):
        await be_late()
    assert await stock(database) == {"lamp": 7, "rope": 10}
    assert await taken(database) == 1


async def test_it_waits_for_no_row(database: Database) -> None:
    """Not even until the lock's time is up, which is an error of its own."""

    async def want_what_is_kept() -> None:
        async with database.transaction() as keeper:
            await STOCK.rows(keeper, {"skus": ["lamp"]}, waits=True)
            async with database.optimistic() as connection:
                await take(connection)

    with pytest.raises(Overtaken, match="division by zero"):
        await want_what_is_kept()
    assert await taken(database) == 0


async def test_a_hundred_at_once_take_what_is_there_and_no_more(database: Database) -> None:
    async def try_to_take() -> bool:
        try:
            async with database.optimistic() as connection:
                await take(connection)
        except Overtaken:
            return False
        return True

    took = sum(await asyncio.gather(*(try_to_take() for _ in range(100))))
    assert took >= 1
    assert await stock(database) == {"lamp": 10 - took, "rope": 10}
    assert await taken(database) == took


async def test_what_a_constraint_forbids_is_left_to_a_transaction(database: Database) -> None:
    async def take_too_much() -> None:
        async with database.optimistic() as connection:
            await take(connection, count=11)

    with pytest.raises(Overtaken):
        await take_too_much()
    assert await stock(database) == {"lamp": 10, "rope": 10}


@pytest.mark.parametrize("statement", [SAVE, TAKE, STOCK._patient], ids=["update", "insert", "lock"])
async def test_it_cannot_write_or_lock_before_its_end(database: Database, statement: TextClause) -> None:
    async def write_early() -> None:
        async with database.optimistic() as connection:
            await connection.execute(statement, {"skus": ["lamp"], "left": [0], "counts": [1]})

    with pytest.raises(Overtaken, match="locks"):
        await write_early()
    assert await stock(database) == {"lamp": 10, "rope": 10}


async def test_lower_case_write_is_not_applied_by_an_optimistic_attempt(database: Database) -> None:
    """The attempt is repeated in a transaction, which would apply the write a second time."""
    with pytest.raises(Overtaken, match="locks"):
        async with database.optimistic() as connection:
            await connection.execute(text("update stock set left_over = left_over - 1"))
    assert await stock(database) == {"lamp": 10, "rope": 10}


@pytest.mark.parametrize(
    "sql",
    [
        "update Stock set left_over = 4 where sku = 'lamp'",
        "with locked as (select from taken for update skip locked) update stock set left_over = 4",
    ],
)
async def test_lower_case_update_is_not_merged_with_another_of_its_table(database: Database, sql: str) -> None:
    async def update_twice() -> None:
        async with database.optimistic() as connection:
            await connection.write(SAVE, {"skus": ["lamp"], "left": [5]})
            await connection.write(text(sql))

    with pytest.raises(Overtaken, match="twice"):
        await update_twice()


async def test_it_cannot_read_what_it_wrote(database: Database) -> None:
    async def read_late() -> None:
        async with database.optimistic() as connection:
            await take(connection)
            await connection.execute(ALL)

    with pytest.raises(Overtaken, match="reads what it wrote"):
        await read_late()
    assert await taken(database) == 0


async def test_a_connection_lost_at_the_end_is_in_doubt(database: Database) -> None:
    async def lose_it() -> None:
        async with database.optimistic() as connection:
            await take(connection)
            await connection.write(TAKE, {"skus": ["rope"], "counts": [1]})
            connection._changed.clear()
            await connection.write(HANG_UP)

    with pytest.raises(InDoubt):
        await lose_it()


async def test_in_a_transaction_what_is_written_is_there_for_who_reads(database: Database) -> None:
    async with database.transaction() as connection:
        await take(connection)
        assert dict(await connection.execute(ALL)) == {"lamp": 9, "rope": 10}
        await take(connection, "rope", 2)
    assert await stock(database) == {"lamp": 9, "rope": 8}


async def test_a_row_that_is_changed_twice_has_the_last_value(database: Database) -> None:
    """In one statement one of the two would be lost."""
    async with database.transaction() as connection:
        await connection.write(SAVE, {"skus": ["lamp"], "left": [5]})
        await connection.write(SAVE, {"skus": ["lamp"], "left": [4]})
    assert await stock(database) == {"lamp": 4, "rope": 10}

    async def change_twice() -> None:
        async with database.optimistic() as connection:
            await connection.write(SAVE, {"skus": ["lamp"], "left": [5]})
            await connection.write(SAVE, {"skus": ["lamp"], "left": [6]})

    with pytest.raises(Overtaken, match="twice"):
        await change_twice()
    assert await stock(database) == {"lamp": 4, "rope": 10}


async def test_what_is_undone_to_a_savepoint_is_not_written_later(database: Database) -> None:
    async def fail(connection: Connection) -> None:
        async with connection.savepoint():
            await take(connection, "rope")
            await connection.write(TAKE, {"skus": ["nothing of that name"], "counts": [1]})
            raise Refused("no")

    async with database.transaction() as connection:
        await take(connection)
        with pytest.raises(Refused):
            await fail(connection)
    assert await stock(database) == {"lamp": 9, "rope": 10}


async def test_a_transaction_that_only_writes_keeps_all_or_nothing(database: Database) -> None:
    async def write_what_is_forbidden() -> None:
        async with database.transaction() as connection:
            await connection.write(SAVE, {"skus": ["lamp"], "left": [5]})
            await connection.write(TAKE, {"skus": ["nothing of that name"], "counts": [1]})

    with pytest.raises(Exception, match="foreign key"):
        await write_what_is_forbidden()
    assert await stock(database) == {"lamp": 10, "rope": 10}


async def test_who_goes_on_after_an_error_keeps_nothing(database: Database) -> None:
    """Half of a transaction would be kept: what came after the error, and not what it was raised for."""

    async def go_on_regardless(statement: str) -> None:
        async with database.optimistic() as connection:
            await take(connection)
            connection._writes.clear()
            with suppress(asyncpg.DivisionByZeroError, Overtaken):
                await connection.execute(text(statement))
            await connection.write(TAKE, {"skus": ["lamp"], "counts": [1]})

    for statement in ("SELECT 1 / 0", "SELECT FROM stock FOR UPDATE"):
        with pytest.raises(Overtaken, match="nobody heeded"):
            await go_on_regardless(statement)
    assert await taken(database) == 0
