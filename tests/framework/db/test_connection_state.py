"""Tests that the next user of a pooled connection gets nothing that the application's SQL has left on it."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import suppress
from contextvars import ContextVar
from typing import Any
from urllib.parse import urlsplit

import pytest
from sqlalchemy import Engine, event, func, select, text
from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

from dockyard import RecordedEvent, Service, Transaction
from dockyard.db import Connection
from dockyard.db.database import Database
from dockyard.db.transaction_guard import TransactionGuard
from dockyard.messaging.inbox import LOCK_TIMEOUT_MS
from tests.framework.handlers.handler_kinds import NOTES, Note, Notebook, run_notes
from tests.support.running_service import rows, run_service
from tests.support.temp_databases import DatabaseFactory
from tests.support.waiting import until

__all__ = ["run_notes"]

SEED_SQL = ("CREATE TABLE tenants AS SELECT 1 AS id",)
# No statement has the word SET, as when a function of the application's makes the change.
CHANGES = (
    "SELECT set_config('app.tenant', 'acme', false), set_config('lock_timeout', '0', false)",
    "SELECT set_config('role', session_user, false), set_config('TimeZone', 'Asia/Tokyo', false)",
    "SELECT pg_advisory_lock(1)",
)
DESCRIBE = """
    SELECT pg_backend_pid(), coalesce(current_setting('app.tenant', true), ''), current_setting('role'),
           (SELECT array_agg(name || setting ORDER BY name) FROM pg_settings),
           (SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()),
           (SELECT count(*) FROM pg_listening_channels()), (SELECT count(*) FROM pg_cursors WHERE is_holdable),
           to_regclass('pg_temp.scratch')
"""

current_tenant = ContextVar("current tenant", default="")


class Base(DeclarativeBase):
    pass


class Tenant(Base):
    __tablename__ = "tenants"

    id: Mapped[int] = mapped_column(primary_key=True)


@pytest.fixture
async def url(make_database: DatabaseFactory) -> str:
    return await make_database("state", seed_sql=SEED_SQL)


@pytest.fixture
async def database(url: str) -> AsyncIterator[Database]:
    database = Database(url, 1, "test")
    yield database
    await database.close()


async def describe(database: Database) -> tuple[Any, ...]:
    async with database.read() as connection:
        return tuple((await connection.execute(text(DESCRIBE))).one())


async def make_changes(session: Any, *others: str) -> None:
    for statement in (*CHANGES, *others):
        await session.execute(text(statement))


async def commit(database: Database) -> None:
    async with database.transaction() as connection:
        await make_changes(
            connection.session,
            "LISTEN news",
            "CREATE TEMP TABLE scratch ()",
            "DECLARE kept CURSOR WITH HOLD FOR SELECT 1",
        )


async def commit_fixed_statements(database: Database) -> None:
    async with database.transaction() as connection:
        await make_changes(connection)


async def roll_back(database: Database) -> None:
    with suppress(DBAPIError):
        async with database.transaction() as connection:
            await make_changes(connection.session, "SELECT 1 / 0")


async def commit_a_failed_transaction(database: Database) -> None:
    with pytest.raises(DBAPIError, match="nothing was committed"):  # noqa: PT012
        async with database.transaction() as connection:
            with suppress(DBAPIError):
                await make_changes(connection.session, "SELECT 1 / 0")


async def prepare(database: Database) -> None:
    async with database.transaction() as connection:
        await make_changes(connection.session)
        connection.prepare_as(database.name)
    async with database.read() as connection:
        await connection.finish_prepared("COMMIT PREPARED", database.name)


async def read(database: Database) -> None:
    async with database.read_only_session() as session:
        await make_changes(session)


async def read_without_a_transaction(database: Database) -> None:
    async with database.read() as connection:
        await make_changes(connection)


async def use_the_engine(database: Database) -> None:
    async with database.engine.begin() as connection:
        await make_changes(connection)


async def test_the_next_user_gets_the_same_connection_as_it_was(database: Database) -> None:
    before = await describe(database)

    for use in (
        commit,
        commit_fixed_statements,
        roll_back,
        commit_a_failed_transaction,
        prepare,
        read,
        read_without_a_transaction,
        use_the_engine,
    ):
        await use(database)
        assert await describe(database) == before, use


async def test_a_second_connection_of_a_handler_stays_read_only(database: Database) -> None:
    with TransactionGuard().inside():
        for use in (read, use_the_engine):
            await use(database)
            async with database.read() as connection:
                assert await connection.scalar(text("SHOW transaction_read_only")) == "on"

    await commit(database)


async def test_a_failed_reset_only_closes_the_connection(
    url: str, database: Database, postgres_server: str
) -> None:
    admin_url = urlsplit(postgres_server)._replace(path=f"/{database.name}").geturl()
    await rows(admin_url, "REVOKE EXECUTE ON FUNCTION pg_advisory_unlock_all FROM PUBLIC")
    first_pid, *state = await describe(database)

    async with database.transaction() as connection:
        await make_changes(connection.session, "INSERT INTO tenants VALUES (2)")

    second_pid, *later_state = await describe(database)
    assert await rows(url, "SELECT count(*) FROM tenants") == [(2,)]
    assert second_pid != first_pid
    assert later_state == state


def set_tenant_at_begin(_session: Session, _transaction: object, connection: Any) -> None:
    if current_tenant.get():
        connection.execute(select(func.set_config("app.tenant", current_tenant.get(), True)))


@pytest.mark.parametrize("way", ["statement", "query", "listener"])
async def test_an_invocation_of_a_group_gets_no_setting_of_another(url: str, way: str) -> None:
    service = Service("state")
    transaction_ids = set()

    @service.command(group_commit=True)
    async def work(tx: Transaction, note: Note) -> Note:
        current_tenant.set(note.name if way == "listener" else "")
        set_tenant = func.set_config("app.tenant", note.name, True)
        if note.name and way == "statement":
            await tx.session.execute(select(set_tenant))
        elif note.name and way == "query":
            await tx.session.execute(select(set_tenant).select_from(Tenant))
        elif note.name:
            await tx.session.get(Tenant, 1)
        if note.name == "acme":
            return note

        found = select(func.current_setting("app.tenant", True), func.txid_current())
        tenant, transaction_id = (await tx.session.execute(found)).one()
        transaction_ids.add(transaction_id)
        return Note(tenant or "")

    notes = [Note("acme"), Note(""), Note("acme"), Note("globex"), Note("")]
    if way == "listener":
        event.listen(Session, "after_begin", set_tenant_at_begin)
    try:
        async with run_service(service, url):
            assert await asyncio.gather(*(work(note, key=None) for note in notes)) == notes
    finally:
        if way == "listener":
            event.remove(Session, "after_begin", set_tenant_at_begin)
    assert len(transaction_ids) == 1


async def test_a_subscriber_gets_no_setting_of_the_one_before_it(run_notes: Any) -> None:
    service = Service("notes")
    service.publishes(NOTES)
    seen: dict[str, tuple[str, str]] = {}
    describe_settings = text(
        "SELECT current_setting('app.tenant'), current_setting('lock_timeout')"
    )

    async def record(connection: Connection, names: list[str]) -> None:
        seen[names[0]] = tuple((await connection.execute(describe_settings)).one())

    async def has_written() -> bool:
        return "writer" in seen

    @service.subscribe_batch(NOTES, Note)
    async def first(batch: Sequence[tuple[Transaction, Note]]) -> None:
        await batch[0][0].session.execute(text("SET app.tenant = 'acme'"))

    @service.subscribe_batch(NOTES, Note)
    async def second(batch: Sequence[tuple[Transaction, Note]]) -> None:
        ((tx, _),) = batch
        await record(tx.connection, ["handler"])
        await tx.session.execute(text("SET LOCAL app.tenant = 'globex'"))
        tx.defer(record, "writer")

    async with run_notes(service):
        async with service.transaction() as tx:
            tx.publish(NOTES, Note("note"), key="note")
        await until(has_written)

    timeout = f"{LOCK_TIMEOUT_MS}ms"
    assert seen == {"handler": ("", timeout), "writer": ("globex", timeout)}


async def test_an_event_of_a_projection_gets_no_setting_of_the_one_before_it(url: str) -> None:
    service = Service("state")
    seen = []

    @service.projection(of=Notebook, tables=[Tenant.__table__])
    async def project(session: AsyncSession, recorded: RecordedEvent) -> None:
        previous = func.current_setting("app.tenant", True)
        query = select(previous, func.set_config("app.tenant", "acme", True)).select_from(Tenant)
        seen.append(await session.scalar(query) or "")

    async def has_projected() -> bool:
        return len(seen) == 2

    async with run_service(service, url, background_tasks=True):
        notebook = Notebook("notebook")
        notebook.record(Note("first"))
        notebook.record(Note("second"))
        async with service.transaction() as tx:
            tx.add(notebook)
        await until(has_projected)

    assert seen == ["", ""]


async def test_the_sql_of_a_listener_for_all_engines_runs_in_the_transaction(url: str) -> None:
    def set_tenant(_connection: Any, cursor: Any, *_: Any) -> None:
        cursor.execute("SET LOCAL app.tenant = 'acme'")

    event.listen(Engine, "before_cursor_execute", set_tenant)
    database = Database(url, 1, "test")
    try:
        async with database.transaction() as connection:
            tenant = await connection.session.scalar(select(func.current_setting("app.tenant")))
    finally:
        event.remove(Engine, "before_cursor_execute", set_tenant)
        await database.close()

    assert tenant == "acme"
