"""Tests that what an application does through `service.transaction(session)` commits with its session or not at all."""

import asyncio
import logging
import signal
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import nullcontext, suppress
from contextvars import Context
from dataclasses import dataclass
from datetime import timedelta
from itertools import product
from typing import Annotated, Any

import httpx
import pytest
from fastapi import FastAPI, Security
from pydantic import BaseModel
from sqlalchemy import URL, ForeignKey, event, make_url, select, text, update
from sqlalchemy.exc import DBAPIError, IntegrityError, PendingRollbackError
from sqlalchemy.ext.asyncio import AsyncEngine, AsyncSession, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, relationship

from dockyard import (
    Aggregate,
    Caller,
    Saga,
    SagaRun,
    Service,
    SignalOutcome,
    Topic,
    Transaction,
    authenticate,
)
from dockyard.errors import StartupError
from dockyard_cli.local.ports import free_port
from tests.support import kept_connections
from tests.support.temp_databases import DatabaseFactory
from tests.support.timeouts import with_test_timeouts
from tests.support.tokens import AUTH_SETTINGS, bearer
from tests.support.waiting import WAIT_TIMEOUT_SECONDS


class Base(DeclarativeBase):
    pass


class Note(Base):
    """A table of the application, which has the name of one of the framework's."""

    __tablename__ = "events"
    text: Mapped[str] = mapped_column(primary_key=True)


class Shelf(Base):
    __tablename__ = "shelves"
    id: Mapped[int] = mapped_column(primary_key=True)
    label: Mapped[str] = mapped_column(default="old")
    books: Mapped[list[Book]] = relationship(cascade="all, delete-orphan", lazy="selectin")


class Book(Base):
    __tablename__ = "books"
    id: Mapped[int] = mapped_column(primary_key=True)
    shelf_id: Mapped[int] = mapped_column(ForeignKey(Shelf.id))


class Text(BaseModel):
    value: str


@dataclass(frozen=True)
class Opened:
    pass


class Account(Aggregate, events=[Opened]):
    def apply(self, event: object) -> None:
        pass


NOTES = Topic("notes", events=[Text], publishers=["notes"], subscribers=["readers"])
review = Saga("review", input=Text)


@review.local(compensate=False)
async def begin(tx: Transaction, run: SagaRun[Text]) -> None:
    tx.session.add(Note(text=f"began {run.input.value}"))


approval = review.wait("approval", signal=Text, timeout=timedelta(days=1))


@review.on_abort
async def note_abort(tx: Transaction, run: SagaRun[Text]) -> None:
    tx.session.add(Note(text="aborted"))


service = Service("notes", embedded=True)
service.publishes(NOTES)
sagas = service.coordinator(review)


@service.command()
async def remind(tx: Transaction, request: Text) -> None:
    pass


COUNT_WRITES = """
    SELECT (SELECT count(*) FROM events WHERE text = 'mine'), (SELECT count(*) FROM dockyard.sagas),
           (SELECT count(*) FROM dockyard.outbox), (SELECT count(*) FROM dockyard.jobs),
           (SELECT count(*) FROM dockyard.events)
"""
EVERYTHING, NOTHING = [(1, 1, 1, 1, 1)], [(0, 0, 0, 0, 0)]


@dataclass
class Application:
    """An application with its own engine, in which the service runs."""

    url: str
    engine: AsyncEngine
    committed: list[str]

    def session(self, **options: Any) -> AsyncSession:
        return AsyncSession(self.engine.execution_options(**options))

    async def write_everything(self, session: AsyncSession) -> str:
        session.add(Note(text="mine"))
        async with service.transaction(session) as tx:
            return self.use(tx)

    def use(self, tx: Transaction) -> str:
        saga_id = tx.new_id("rev")
        sagas.start(tx, review, saga_id, Text(value=saga_id))
        tx.publish(NOTES, Text(value="a"), key="a")
        tx.schedule(remind, Text(value="a"), after=timedelta(days=1))
        tx.add(account := Account(saga_id))
        account.record(Opened())
        tx.after_commit(lambda: self.committed.append(saga_id))
        return saga_id

    async def start_waiting_saga(self) -> str:
        async with self.session() as session, session.begin():
            saga_id = await self.write_everything(session)
        assert await state_of(saga_id) == "waiting"
        return saga_id


async def rows(url: str, query: str) -> list[tuple[Any, ...]]:
    return [tuple(row) for row in await kept_connections.fetch(url, query)]


async def state_of(saga_id: str) -> str:
    return (await sagas.wait(saga_id, WAIT_TIMEOUT_SECONDS)).state


def to_sqlalchemy(url: str) -> URL:
    return make_url(url).set(drivername="postgresql+asyncpg")


@pytest.fixture
async def app(make_database: DatabaseFactory) -> AsyncIterator[Application]:
    url = await make_database("notes")
    engine = create_async_engine(to_sqlalchemy(url))
    async with engine.begin() as connection:
        await connection.run_sync(Base.metadata.create_all)
    async with service.lifespan(FastAPI(), database_url=engine.url, migrate=True):
        yield Application(url, engine, [])
    await engine.dispose()


async def roll_back(app: Application, session: AsyncSession) -> None:
    await app.write_everything(session)
    await session.rollback()
    await session.commit()


async def close_without_commit(app: Application, session: AsyncSession) -> None:
    await app.write_everything(session)


async def roll_back_an_enclosing_savepoint(app: Application, session: AsyncSession) -> None:
    savepoint = await session.begin_nested()
    await app.write_everything(session)
    await savepoint.rollback()
    await session.commit()


async def roll_back_a_savepoint_in_sql(app: Application, session: AsyncSession) -> None:
    await session.execute(text("SAVEPOINT mine"))
    await app.write_everything(session)
    await session.execute(text("ROLLBACK TO mine"))
    await session.commit()


async def commit_after_a_failed_statement(app: Application, session: AsyncSession) -> None:
    await app.write_everything(session)
    with suppress(DBAPIError):
        await session.execute(text("SELECT 1 / 0"))
    with pytest.raises(DBAPIError, match="transaction is aborted"):
        await session.commit()


async def roll_back_the_transaction_of_the_connection(app: Application, _: AsyncSession) -> None:
    async with app.engine.connect() as connection:
        await connection.begin()
        async with AsyncSession(connection, join_transaction_mode="create_savepoint") as session:
            await app.write_everything(session)
            await session.commit()


async def catch_an_error_of_the_block(app: Application, session: AsyncSession) -> None:
    with suppress(KeyError):
        async with service.transaction(session) as tx:
            session.add(Note(text="mine"))
            app.use(tx)
            await tx.unit.flush()
            raise KeyError
    await session.commit()


async def commit_inside_the_block(app: Application, session: AsyncSession) -> None:
    session.add(Note(text="mine"))
    async with service.transaction(session) as tx:
        app.use(tx)
        with pytest.raises(RuntimeError, match="commit after it"):
            await session.commit()


async def roll_back_inside_the_block(app: Application, session: AsyncSession) -> None:
    async with service.transaction(session) as tx:
        app.use(tx)
        await session.rollback()
        with pytest.raises(RuntimeError, match="has ended"):
            app.use(tx)
    await session.commit()


async def roll_back_in_sql_inside_the_block(app: Application, session: AsyncSession) -> None:
    session.add(Note(text="mine"))
    with pytest.raises(RuntimeError, match="the transaction has ended"):  # noqa: PT012
        async with service.transaction(session) as tx:
            app.use(tx)
            driver: Any = (
                await (await session.connection()).get_raw_connection()
            ).driver_connection
            await driver.execute("ROLLBACK")


async def commit_in_sql_inside_the_block(app: Application, session: AsyncSession) -> None:
    session.add(Note(text="mine"))
    with pytest.raises(RuntimeError, match="cannot send COMMIT"):
        async with service.transaction(session):
            await session.execute(text("COMMIT"))


async def await_a_command_inside_the_block(app: Application, session: AsyncSession) -> None:
    with pytest.raises(RuntimeError, match=r"remind\.function"):  # noqa: PT012
        async with service.transaction(session) as tx:
            app.use(tx)
            await remind(Text(value="a"), key=None)
    await session.commit()


async def cancel_the_block_during_a_statement(app: Application, session: AsyncSession) -> None:
    session.add(Note(text="mine"))
    with suppress(TimeoutError):
        async with asyncio.timeout(None) as timeout, service.transaction(session) as tx:
            app.use(tx)
            await tx.unit.flush()
            timeout.reschedule(0)
            await session.execute(text("SELECT pg_sleep(1)"))
    with pytest.raises(PendingRollbackError):
        await session.commit()


async def lose_the_connection(app: Application, session: AsyncSession) -> None:
    await app.write_everything(session)
    pid = await session.scalar(text("SELECT pg_backend_pid()"))
    await rows(app.url, f"SELECT pg_terminate_backend({pid}, 10000)")
    with pytest.raises(DBAPIError):
        await session.commit()


async def roll_back_a_savepoint_inside_the_block(app: Application, session: AsyncSession) -> None:
    with pytest.raises(RuntimeError, match="an aggregate was added"):  # noqa: PT012
        async with service.transaction(session) as tx:
            savepoint = await session.begin_nested()
            app.use(tx)
            await savepoint.rollback()
    await session.commit()


async def catch_a_failed_flush_inside_the_block(app: Application, session: AsyncSession) -> None:
    with pytest.raises(RuntimeError, match="a flush has failed"):  # noqa: PT012
        async with service.transaction(session):
            await session.execute(text("INSERT INTO events VALUES ('mine')"))
            session.add(Note(text="mine"))
            with suppress(IntegrityError):
                await session.flush()
    with pytest.raises(PendingRollbackError):
        await session.commit()


WAYS_NOT_TO_COMMIT: list[Callable[[Application, AsyncSession], Awaitable[None]]] = [
    roll_back,
    close_without_commit,
    roll_back_an_enclosing_savepoint,
    roll_back_a_savepoint_in_sql,
    commit_after_a_failed_statement,
    roll_back_the_transaction_of_the_connection,
    catch_an_error_of_the_block,
    commit_inside_the_block,
    roll_back_inside_the_block,
    roll_back_in_sql_inside_the_block,
    commit_in_sql_inside_the_block,
    await_a_command_inside_the_block,
    cancel_the_block_during_a_statement,
    lose_the_connection,
    roll_back_a_savepoint_inside_the_block,
    catch_a_failed_flush_inside_the_block,
]


async def test_nothing_is_stored_or_started_unless_the_session_commits_it(app: Application) -> None:
    for not_commit in WAYS_NOT_TO_COMMIT:
        async with app.session() as session:
            await not_commit(app, session)
        assert (await rows(app.url, COUNT_WRITES), app.committed) == (NOTHING, []), (
            not_commit.__name__
        )

    saga_id = await app.start_waiting_saga()

    assert (await rows(app.url, COUNT_WRITES), app.committed) == (EVERYTHING, [saga_id])
    assert await rows(app.url, "SELECT text FROM events ORDER BY 1") == [
        (f"began {saga_id}",),
        ("mine",),
    ]


async def test_an_abort_that_a_savepoint_has_rolled_back_has_no_effect(app: Application) -> None:
    saga_id = await app.start_waiting_saga()

    async with app.session() as session, session.begin(), service.transaction(session) as tx:
        savepoint = await session.begin_nested()
        assert await sagas.abort(tx, saga_id, "cancelled", "")
        await savepoint.rollback()
        await sagas.signal(tx, saga_id, approval, Text(value="yes"))

    assert await state_of(saga_id) == "completed"
    assert await rows(app.url, "SELECT FROM events WHERE text = 'aborted'") == []


async def test_only_the_blocks_that_were_not_rolled_back_take_effect(app: Application) -> None:
    kept = []
    async with app.session() as session:
        for is_kept in (True, False, False, True, False):
            savepoint = await session.begin_nested()
            async with service.transaction(session) as tx:
                kept += [app.use(tx)] * is_kept
                with suppress(IntegrityError):  # A savepoint in which `tx` is not used.
                    async with session.begin_nested():
                        session.add(Note(text="once"))
            await (savepoint.commit() if is_kept else savepoint.rollback())
        assert app.committed == []
        await session.commit()
        await session.execute(text("SELECT"))
        await session.commit()

    assert app.committed == kept
    assert await rows(app.url, "SELECT saga_id FROM dockyard.sagas ORDER BY 1") == [
        (key,) for key in sorted(kept)
    ]


SESSION_EVENTS = (
    "after_transaction_create",
    "after_begin",
    "before_commit",
    "after_commit",
    "after_rollback",
    "after_soft_rollback",
    "after_transaction_end",
)


async def test_the_events_of_the_session_fire_as_they_would_without_the_block(
    app: Application,
) -> None:
    async def record_events(
        end: Callable[[AsyncSession], Awaitable[None]], *, joins: bool, raises: bool
    ) -> list[str]:
        fired: list[str] = []
        async with app.session() as session:
            for name in SESSION_EVENTS:
                event.listen(session.sync_session, name, lambda *_, name=name: fired.append(name))
            await session.execute(text("SELECT"))
            with suppress(KeyError):
                async with service.transaction(session) if joins else nullcontext() as tx:
                    if tx:
                        app.use(tx)
                    if raises:
                        raise KeyError
            fired.append("after the block")
            await end(session)
        return fired

    for end, raises in product(
        (AsyncSession.commit, AsyncSession.rollback, AsyncSession.close), (False, True)
    ):
        expected = await record_events(end, joins=False, raises=raises)
        assert await record_events(end, joins=True, raises=raises) == expected
    assert len(app.committed) == 1


@pytest.mark.parametrize("flushes", [False, True])
async def test_a_block_that_raises_undoes_its_changes_to_the_objects_of_the_session(
    app: Application, flushes: bool
) -> None:
    async with app.session() as session:
        changed, deleted, updated = shelves = [
            Shelf(id=number, books=[Book(id=number)]) for number in (1, 2, 3)
        ]
        session.add_all([*shelves, untouched := Note(text="mine")])
        with suppress(KeyError):
            async with service.transaction(session):
                await session.execute(update(Shelf).filter_by(id=updated.id).values(label="new"))
                changed.label = "new"
                changed.books.append(added := Book(id=4))
                await session.delete(deleted)
                if flushes:
                    await session.flush()
                raise KeyError

        assert (untouched.text, added in session) == ("mine", False)
        assert list(await session.scalars(select(Shelf).order_by(Shelf.id))) == shelves
        assert [(shelf.label, len(shelf.books)) for shelf in shelves] == [("old", 1)] * 3
        await session.commit()

    stored = await rows(
        app.url,
        "SELECT books.id, label FROM shelves JOIN books ON shelf_id = shelves.id ORDER BY 1",
    )
    assert stored == [(1, "old"), (2, "old"), (3, "old")]


async def test_a_signal_and_an_abort_take_effect_only_with_the_commit(app: Application) -> None:
    saga_id = await app.start_waiting_saga()

    async with app.session() as session:
        async with service.transaction(session) as tx:
            assert await sagas.abort(tx, saga_id, "cancelled", "")
        await session.rollback()
        async with service.transaction(session) as tx:
            assert (
                await sagas.signal(tx, saga_id, approval, Text(value="first"))
                is SignalOutcome.ACCEPTED
            )
        await session.rollback()
        async with service.transaction(session) as tx:
            assert (
                await sagas.signal(tx, saga_id, approval, Text(value="second"))
                is SignalOutcome.ACCEPTED
            )
        await session.commit()

    assert await state_of(saga_id) == "completed"
    assert await rows(app.url, "SELECT FROM events WHERE text = 'aborted'") == []


@pytest.mark.parametrize("isolation_level", ["REPEATABLE READ", "SERIALIZABLE"])
async def test_a_signal_from_an_old_snapshot_fails_with_the_error_that_the_application_retries(
    app: Application, isolation_level: str
) -> None:
    saga_id = await app.start_waiting_saga()

    async with app.session(isolation_level=isolation_level) as late:
        await late.execute(text("SELECT FROM events"))
        async with app.session(isolation_level=isolation_level) as session:
            async with service.transaction(session) as tx:
                await sagas.abort(tx, saga_id, "cancelled", "")
            await session.commit()
        with pytest.raises(DBAPIError, match="could not serialize"):
            async with service.transaction(late) as tx:
                await sagas.signal(tx, saga_id, approval, Text(value="late"))

    assert await state_of(saga_id) == "compensated"
    assert await rows(app.url, "SELECT FROM events WHERE text = 'aborted'") == [()]


async def test_a_timers_delay_does_not_depend_on_the_connections_time_zone(
    app: Application,
) -> None:
    delays = [timedelta(days=days) for days in range(30, 361, 30)]
    async with app.session() as session, session.begin():
        await session.execute(text("SET LOCAL timezone = 'Europe/Berlin'"))
        async with service.transaction(session) as tx:
            for delay in (timedelta(hours=1), *delays):
                tx.schedule(remind, Text(value="a"), after=delay, key=str(delay.days))
        assert await session.scalar(text("SHOW timezone")) == "Europe/Berlin"

    (in_an_hour,), *later = await rows(app.url, "SELECT due_at FROM dockyard.jobs ORDER BY due_at")
    assert [due_at - in_an_hour + timedelta(hours=1) for (due_at,) in later] == delays


async def test_the_commit_is_durable_even_if_the_connection_asks_for_less(app: Application) -> None:
    async with app.session() as session:
        await session.execute(text("SET synchronous_commit = off"))
        await app.write_everything(session)

        assert await session.scalar(text("SHOW synchronous_commit")) == "on"


async def test_mistakes_are_refused_with_the_remedy(
    app: Application, make_database: DatabaseFactory
) -> None:
    elsewhere = create_async_engine(to_sqlalchemy(await make_database("elsewhere")))
    async with (
        AsyncSession(elsewhere) as on_another_database,
        app.session(isolation_level="AUTOCOMMIT") as in_autocommit,
        service.session() as of_the_framework,
    ):
        remedies: list[tuple[Any, str]] = [
            (Session(), "cannot join a Session. Pass an `AsyncSession`"),
            (on_another_database, "give the service the `database_url` of the session's engine"),
            (in_autocommit, "AUTOCOMMIT: use another level"),
            (of_the_framework, "use that transaction's `tx`"),
        ]
        for session, remedy in remedies:
            with pytest.raises((TypeError, RuntimeError), match=remedy):
                async with service.transaction(session):
                    pass
    await elsewhere.dispose()
    async with app.session() as session, service.transaction(session) as tx:
        with pytest.raises(RuntimeError, match="pass that block's `tx` on"):
            await asyncio.get_running_loop().create_task(
                app.write_everything(session), context=Context()
            )
    async with service.transaction() as own_tx:
        pass

    for ended in (tx, own_tx):
        with pytest.raises(RuntimeError, match="use `tx` only inside"):
            app.use(ended)
        with pytest.raises(RuntimeError, match="use `tx` only inside"):
            ended.after_commit(print)


async def test_the_lifespan_serves_the_admin_api_and_leaves_the_process_to_the_application(
    make_database: DatabaseFactory,
) -> None:
    app, port = FastAPI(), free_port()

    @app.get("/me")
    async def get_me(caller: Annotated[Caller, Security(authenticate)]) -> str:
        return caller.subject

    def describe_process() -> object:
        return signal.getsignal(signal.SIGTERM), [*logging.root.handlers], [*access_log.handlers]

    access_log, handler = logging.getLogger("uvicorn.access"), logging.NullHandler()
    access_log.addHandler(handler)
    before, url = describe_process(), await make_database("notes")
    async with (
        service.lifespan(
            app,
            database_url=url,
            migrate=True,
            admin_http_port=port,
            **with_test_timeouts(**AUTH_SETTINGS),
        ),
        httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://app") as http,
        httpx.AsyncClient(base_url=f"http://127.0.0.1:{port}", trust_env=False) as admin,
    ):
        assert describe_process() == before
        assert (await http.get("/me", headers=bearer("ada"))).json() == "ada"
        assert (await http.get("/me")).json()["code"] == "unauthenticated"
        assert (await admin.get("/v1/transactions")).status_code == 401
        assert (
            await admin.get("/v1/transactions", headers=bearer("ada", "operator"))
        ).status_code == 200
    access_log.removeHandler(handler)

    assert await rows(url, "SELECT FROM dockyard.replica_leases") == []


async def test_a_service_that_cannot_be_embedded_says_why(make_database: DatabaseFactory) -> None:
    url = await make_database("notes")
    for unready, remedy in (
        (Service("plain"), "pass `embedded=True`"),
        (service, "`migrate=True`"),
    ):
        with pytest.raises(StartupError, match=remedy):
            async with unready.lifespan(FastAPI(), database_url=url):
                pass
