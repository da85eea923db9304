"""Tests that SQLAlchemy ORM sessions share a transaction with the plain SQL statements on the same connection."""

from collections.abc import AsyncIterator
from contextlib import suppress
from typing import Any

import pytest
import pytest_asyncio
from sqlalchemy import func, select, text
from sqlalchemy.dialects.postgresql import JSONB
from sqlalchemy.exc import IntegrityError
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

from dockyard.db.connection import Connection
from dockyard.db.database import Database
from dockyard.errors import UnavailableError
from tests.conftest import DatabaseFactory
from tests.transaction_rollback import rolled_back

ADD = text("INSERT INTO lamps VALUES (:id, '{}')")
IDS = text("SELECT id FROM lamps ORDER BY id")
PLANNER = text(
    "SELECT current_setting('enable_seqscan'), current_setting('enable_hashjoin'),"
    " current_setting('enable_mergejoin'), current_setting('plan_cache_mode')"
)
DEFAULT_PLANNER = ("on", "on", "on", "auto")
TUNED_PLANNER = ("off", "off", "off", "force_generic_plan")


class OrmBase(DeclarativeBase):
    pass


class SampleOrmModel(OrmBase):
    __tablename__ = "lamps"

    id: Mapped[int] = mapped_column(primary_key=True)
    details: Mapped[dict[str, Any]] = mapped_column(JSONB, default=dict)


@pytest_asyncio.fixture
async def database(make_database: DatabaseFactory) -> AsyncIterator[Database]:
    database = Database.open(await make_database("sessions"), 1, "test")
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
            [SampleOrmModel(id=1, details={"colour": "red"}), SampleOrmModel(id=2), SampleOrmModel(id=3)]
        )
    async with database.transaction() as connection:
        query = select(SampleOrmModel).where(
            SampleOrmModel.id.in_([1, 2]), SampleOrmModel.details["colour"].astext == "red"
        )
        assert [lamp.details async for lamp in await connection.session.stream_scalars(query)] == [{"colour": "red"}]


async def test_the_session_and_fixed_statements_see_each_other_and_roll_back_together(database: Database) -> None:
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
async def test_a_transaction_that_the_session_aborted_does_not_report_success(database: Database, abort: Any) -> None:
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


async def test_planner_settings_apply_only_to_fixed_statements(database: Database) -> None:
    async with database.transaction() as connection:
        for _ in range(2):
            assert tuple((await connection.execute(PLANNER)).one()) == TUNED_PLANNER
            assert (await connection.session.execute(PLANNER)).one() == DEFAULT_PLANNER
        await connection.execute(IDS)
    async with AsyncSession(database.engine) as report:
        assert (await report.execute(PLANNER)).one() == DEFAULT_PLANNER


@pytest.mark.parametrize("is_session_before", [False, True])
@pytest.mark.parametrize("is_session_after", [False, True])
async def test_planner_settings_are_correct_after_a_rollback_to_a_savepoint(
    database: Database, is_session_before: bool, is_session_after: bool
) -> None:
    async with database.transaction() as connection:

        async def read_settings(use_session: bool) -> tuple[str, ...]:
            return tuple((await (connection.session.execute if use_session else connection.execute)(PLANNER)).one())

        await read_settings(is_session_before)
        with suppress(LookupError):
            async with connection.savepoint():
                await read_settings(not is_session_before)
                raise LookupError
        assert await read_settings(is_session_after) == (DEFAULT_PLANNER if is_session_after else TUNED_PLANNER)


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
