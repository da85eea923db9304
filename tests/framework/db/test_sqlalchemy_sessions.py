"""Tests that SQLAlchemy ORM sessions share a transaction with the plain SQL statements on the same connection."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import suppress
from typing import Any

import pytest
import pytest_asyncio
from sqlalchemy import func, select, text
from sqlalchemy.dialects.postgresql import JSONB
from sqlalchemy.exc import DBAPIError, IntegrityError
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

from dockyard.db.connection import Connection
from dockyard.db.database import Database
from dockyard.errors import UnavailableError
from tests.support.temp_databases import DatabaseFactory, rolled_back

ADD = text("INSERT INTO lamps VALUES (:id, '{}')")
IDS = text("SELECT id FROM lamps ORDER BY id")


class OrmBase(DeclarativeBase):
    pass


class SampleOrmModel(OrmBase):
    __tablename__ = "lamps"

    id: Mapped[int] = mapped_column(primary_key=True)
    details: Mapped[dict[str, Any]] = mapped_column(JSONB, default=dict)


@pytest_asyncio.fixture
async def database(make_database: DatabaseFactory) -> AsyncIterator[Database]:
    database = Database(await make_database("sessions"), 1, "test")
    async with database.engine.begin() as connection:
        await connection.run_sync(OrmBase.metadata.create_all)
    yield database
    await database.close()


async def committed_ids(database: Database) -> list[int]:
    async with database.read() as connection:
        return (await connection.execute(IDS)).column()


async def test_a_session_supports_models_in_clauses_jsonb_and_streaming(database: Database) -> None:
    async with database.transaction() as connection:
        connection.session.add_all(
            [
                SampleOrmModel(id=1, details={"colour": "red"}),
                SampleOrmModel(id=2),
                SampleOrmModel(id=3),
            ]
        )
    async with database.transaction() as connection:
        query = select(SampleOrmModel).where(
            SampleOrmModel.id.in_([1, 2]), SampleOrmModel.details["colour"].astext == "red"
        )
        assert [lamp.details async for lamp in await connection.session.stream_scalars(query)] == [
            {"colour": "red"}
        ]


async def test_the_session_and_fixed_statements_see_each_other_and_roll_back_together(
    database: Database,
) -> None:
    async with rolled_back(database) as connection:
        await connection.execute(ADD, {"id": 1})
        connection.session.add(SampleOrmModel(id=2))
        assert (await connection.execute(IDS)).column() == [1, 2]
        await connection.session.commit()
        assert await connection.session.scalar(select(func.count(SampleOrmModel.id))) == 2
    assert await committed_ids(database) == []


async def roll_back(session: AsyncSession) -> None:
    await session.get(SampleOrmModel, 1)
    await session.rollback()


async def swallow_a_failed_flush(session: AsyncSession) -> None:
    session.add(SampleOrmModel(id=1))
    with suppress(IntegrityError):
        await session.flush()


@pytest.mark.parametrize("abort", [roll_back, swallow_a_failed_flush])
async def test_a_transaction_that_the_session_aborted_does_not_report_success(
    database: Database, abort: Any
) -> None:
    async def write() -> None:
        async with database.transaction() as connection:
            await connection.execute(ADD, {"id": 1})
            await abort(connection.session)

    with pytest.raises(RuntimeError, match="rolled back"):
        await write()
    assert await committed_ids(database) == []


@pytest.mark.parametrize("use_session", [False, True])
async def test_a_savepoint_undoes_only_its_block(database: Database, use_session: bool) -> None:
    async def add_a_duplicate(connection: Connection) -> None:
        async with connection.savepoint():
            await connection.execute(ADD, {"id": 2})
            if use_session:
                connection.session.add(SampleOrmModel(id=1))
            else:
                await connection.execute(ADD, {"id": 1})

    async with database.transaction() as connection:
        await connection.execute(ADD, {"id": 1})
        with pytest.raises(Exception, match="duplicate key"):
            await add_a_duplicate(connection)
        await connection.execute(ADD, {"id": 3})
    assert await committed_ids(database) == [1, 3]


async def test_the_session_can_query_after_its_rollback_but_commits_nothing(
    database: Database,
) -> None:
    async def recover_with_a_rollback() -> None:
        async with database.transaction() as connection:
            session = connection.session
            await connection.execute(ADD, {"id": 1})
            with suppress(IntegrityError):
                await session.execute(ADD, {"id": 1})
            await session.rollback()
            assert (await session.execute(IDS)).all() == []
            await session.execute(ADD, {"id": 2})

    with pytest.raises(RuntimeError, match="rolled back"):
        await recover_with_a_rollback()
    assert await committed_ids(database) == []


async def test_a_session_that_retries_on_a_lost_connection_commits_nothing(
    database: Database,
) -> None:
    async def retry_after_the_loss() -> None:
        async with database.transaction() as connection:
            session = connection.session
            with suppress(DBAPIError):
                await session.execute(text("SELECT pg_terminate_backend(pg_backend_pid())"))
            await session.rollback()
            await session.execute(ADD, {"id": 1})

    with pytest.raises(UnavailableError):
        await retry_after_the_loss()
    assert await committed_ids(database) == []


@pytest.mark.parametrize("use_session", [False, True])
async def test_a_task_that_outlives_a_failed_transaction_commits_nothing(
    database: Database, use_session: bool
) -> None:
    async def add_later(connection: Connection, lamp_id: int) -> None:
        await has_failed.wait()
        await (connection.session.execute if use_session else connection.execute)(
            ADD, {"id": lamp_id}
        )

    async def fail_with_tasks_running() -> None:
        async with database.transaction() as connection:
            await connection.session.execute(ADD, {"id": 0})
            loop = asyncio.get_running_loop()
            tasks.extend(
                loop.create_task(add_later(connection, lamp_id)) for lamp_id in range(1, 20)
            )
            has_failed.set()
            raise LookupError

    has_failed, tasks = asyncio.Event(), list[asyncio.Task[None]]()
    with pytest.raises(LookupError):
        await fail_with_tasks_running()
    await asyncio.gather(*tasks, return_exceptions=True)
    assert await committed_ids(database) == []


async def test_the_sessions_connection_cannot_commit_by_itself(database: Database) -> None:
    async def commit_early() -> None:
        async with database.transaction() as connection:
            await connection.session.execute(ADD, {"id": 1})
            await (await connection.session.connection()).commit()

    with pytest.raises(RuntimeError, match="has ended"):
        await commit_early()
    assert await committed_ids(database) == []


async def test_a_deferred_constraint_raises_sqlalchemys_error(database: Database) -> None:
    async def add_duplicates() -> None:
        async with database.transaction() as connection:
            await connection.run(
                "ALTER TABLE lamps ADD UNIQUE (details) DEFERRABLE INITIALLY DEFERRED"
            )
            connection.session.add_all([SampleOrmModel(id=1), SampleOrmModel(id=2)])

    with pytest.raises(IntegrityError):
        await add_duplicates()
    assert await committed_ids(database) == []


async def test_the_engine_has_transactions_on_a_connection_that_a_session_has_used(
    database: Database,
) -> None:
    async with database.transaction() as connection:
        await connection.session.execute(IDS)
    async with AsyncSession(database.engine) as report:
        await report.execute(ADD, {"id": 1})
    assert await committed_ids(database) == []


async def test_a_connection_lost_under_the_session_is_unavailable(database: Database) -> None:
    with pytest.raises(UnavailableError):
        async with database.transaction() as connection:
            await connection.session.execute(text("SELECT pg_terminate_backend(pg_backend_pid())"))
    assert await committed_ids(database) == []


async def test_a_core_statement_is_not_mistaken_for_a_fixed_one(database: Database) -> None:
    core: Any = select(SampleOrmModel.id).where(SampleOrmModel.id.in_([1]))
    async with database.transaction() as connection:
        with pytest.raises(TypeError, match=r"connection\.session"):
            await connection.execute(core)
