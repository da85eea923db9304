"""G13: a savepoint that is rolled back leaves nothing, and what came before it stays."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from datetime import timedelta
from functools import partial
from typing import Any

import pytest
from sqlalchemy import text
from sqlalchemy.exc import DBAPIError, IntegrityError
from sqlalchemy.ext.asyncio import AsyncSession

from dockyard import RejectedError, Saga, Service, Transaction
from dockyard.db import Connection
from tests.framework.handlers.accounts import Invoice
from tests.framework.handlers.handler_kinds import NOTES, Note, Notebook
from tests.support.running_service import RunningService, describe, run_service, together
from tests.support.temp_databases import DatabaseFactory

SEED_SQL = (
    "CREATE TABLE notes (name text)",
    "CREATE TABLE invoices (id int, account_id int, amount int CHECK (amount > 0))",
)
EFFECTS = """
    SELECT ARRAY(SELECT subject FROM dockyard.outbox ORDER BY 1),
           ARRAY(SELECT key FROM dockyard.jobs WHERE kind = 'timer:remind' ORDER BY 1),
           ARRAY(SELECT business_key FROM dockyard.sagas ORDER BY 1),
           ARRAY(SELECT name FROM notes ORDER BY 1)
"""
INSERT_NOTES = text("INSERT INTO notes SELECT unnest(CAST(:names AS text[]))")
DAY = timedelta(days=1)

Work = Callable[[Transaction], Awaitable[object]]
Savepoint = Callable[[AsyncSession], AbstractAsyncContextManager[object]]

service = Service("notes")
service.publishes(NOTES)
review = Saga("review", input=Note)
approval = review.wait("approval", signal=Note, timeout=DAY)
sagas = service.coordinator(review)
committed: list[str] = []


@service.command()
async def remind(tx: Transaction, note: Note) -> None: ...


@service.command()
async def alone(tx: Transaction, work: Any) -> None:
    await work(tx)


@service.command(group_commit=True)
async def grouped(tx: Transaction, work: Any) -> None:
    await work(tx)


async def in_block(work: Work) -> None:
    async with service.transaction() as tx:
        await work(tx)


async def in_own_session(work: Work) -> None:
    session = AsyncSession(service.context.database.engine)
    async with session, session.begin(), service.transaction(session) as tx:
        await work(tx)


RUNNERS = {
    "command": partial(alone, key=None),
    "group": partial(grouped, key=None),
    "block": in_block,
    "own session": in_own_session,
}
in_every_transaction = pytest.mark.parametrize("run", RUNNERS.values(), ids=RUNNERS.keys())


@asynccontextmanager
async def after_an_error(session: AsyncSession) -> AsyncIterator[None]:
    with suppress(LookupError):
        async with session.begin_nested():
            yield
            raise LookupError


@asynccontextmanager
async def after_a_failed_release(session: AsyncSession) -> AsyncIterator[None]:
    with suppress(IntegrityError):
        async with session.begin_nested():
            yield
            session.add(Invoice(id=1, amount=0))


@asynccontextmanager
async def explicitly(session: AsyncSession) -> AsyncIterator[None]:
    savepoint = await session.begin_nested()
    yield
    await savepoint.rollback()


@asynccontextmanager
async def around_a_released_one(session: AsyncSession) -> AsyncIterator[None]:
    async with explicitly(session), session.begin_nested():
        yield
        await session.execute(text("SELECT"))


@asynccontextmanager
async def inside_a_released_one(session: AsyncSession) -> AsyncIterator[None]:
    async with session.begin_nested(), explicitly(session):
        yield


@asynccontextmanager
async def on_the_connection(session: AsyncSession) -> AsyncIterator[None]:
    connection = await session.connection()
    savepoint = await connection.begin_nested()
    yield
    await savepoint.rollback()


@asynccontextmanager
async def in_sql(session: AsyncSession) -> AsyncIterator[None]:
    await session.execute(text('/* first */ SAVEPOINT "mine"'))
    yield
    await session.execute(text("savepoint mine"))
    await session.execute(text("release mine"))
    await session.execute(text("ROLLBACK WORK TO SAVEPOINT Mine"))


@asynccontextmanager
async def after_a_failed_release_in_sql(session: AsyncSession) -> AsyncIterator[None]:
    await session.execute(text("SAVEPOINT mine"))
    yield
    for statement in ("SELECT 1 / 0", "RELEASE mine", "ROLLBACK TO mine"):
        with suppress(DBAPIError):
            await session.execute(text(statement))


ROLLBACKS: list[Savepoint] = [
    after_an_error,
    after_a_failed_release,
    explicitly,
    around_a_released_one,
    inside_a_released_one,
    on_the_connection,
    in_sql,
]


@pytest.fixture
async def running(make_database: DatabaseFactory) -> AsyncIterator[RunningService]:
    committed.clear()
    async with run_service(service, await make_database("notes", seed_sql=SEED_SQL)) as running:
        yield running


async def insert_notes(connection: Connection, names: list[str]) -> None:
    await connection.execute(INSERT_NOTES, {"names": names})


def use_everything(tx: Transaction, name: str) -> None:
    tx.publish(NOTES, Note(name), key=name)
    tx.schedule(remind, Note(name), after=DAY, key=name)
    sagas.start(tx, review, tx.new_id("review"), Note(name), business_key=name)
    tx.defer(insert_notes, name)
    tx.after_commit(partial(committed.append, name))
    tx.cache[name] = True


@in_every_transaction
async def test_a_rollback_discards_only_what_its_savepoint_did(
    running: RunningService, run: Any
) -> None:
    kept = []
    # Dockyard does not see the errors of an application's own engine.
    rollbacks = ROLLBACKS if run is in_own_session else [*ROLLBACKS, after_a_failed_release_in_sql]

    async def work(rolled_back: Savepoint, tx: Transaction) -> None:
        names = [f"{rolled_back.__name__}-{number}" for number in range(3)]
        kept.extend(names)

        use_everything(tx, names[0])
        cache = tx.cache
        async with rolled_back(tx.session):
            cache.clear()
            use_everything(tx, "discarded")
            tx.cancel_timer(remind, names[0])
        async with tx.session.begin_nested():
            use_everything(tx, names[1])
        use_everything(tx, names[2])

        assert "discarded" not in tx.cache
        assert tx.cache.keys() >= set(names)

    outcomes = await together(*(run(partial(work, rolled_back)) for rolled_back in rollbacks))

    assert outcomes == [None] * len(rollbacks)
    (effects,) = await running.rows(EFFECTS)
    assert [sorted(names) for names in (*effects, committed)] == [sorted(kept)] * 5


@in_every_transaction
async def test_a_savepoint_can_be_the_only_user_of_a_transaction(
    running: RunningService, run: Any
) -> None:
    async def work(tx: Transaction) -> None:
        async with after_an_error(tx.session):
            use_everything(tx, "discarded")

    await run(work)

    assert (await running.rows(EFFECTS), committed) == ([([], [], [], [])], [])


@in_every_transaction
async def test_a_rollback_discards_a_signal_and_an_abort(running: RunningService, run: Any) -> None:
    async with service.transaction() as tx:
        saga_id = tx.new_id("review")
        sagas.start(tx, review, saga_id, Note("first"))

    async def work(tx: Transaction) -> None:
        async with explicitly(tx.session):
            assert await sagas.signal(tx, saga_id, approval, Note("yes")) == "kept"
        async with explicitly(tx.session):
            assert await sagas.abort(tx, saga_id, "cancelled", "")

    await run(work)

    async with service.transaction() as tx:
        assert await sagas.signal(tx, saga_id, approval, Note("no")) == "kept"


async def add_notebook(tx: Transaction, name: str = "new") -> None:
    notebook = Notebook(name)
    notebook.record(Note(name))
    tx.add(notebook)


async def change_notebook(tx: Transaction) -> None:
    notebook = await tx.load(Notebook, "old")
    notebook.record(Note("more"))


@in_every_transaction
async def test_the_rollback_of_a_changed_aggregate_fails_the_transaction(
    running: RunningService, run: Any
) -> None:
    async def work(change: Work, tx: Transaction) -> None:
        use_everything(tx, "before")
        async with explicitly(tx.session), after_an_error(tx.session):
            await change(tx)

    await in_block(partial(add_notebook, name="old"))
    for change in (add_notebook, change_notebook):
        with pytest.raises(RuntimeError, match="after the block of `begin_nested"):
            await run(partial(work, change))

    assert await running.rows("SELECT count(*) FROM dockyard.events") == [(1,)]
    assert await running.rows(EFFECTS) == [([], [], [], [])]


@in_every_transaction
async def test_an_aggregate_can_be_read_in_any_savepoint_and_changed_in_a_released_one(
    running: RunningService, run: Any
) -> None:
    async def work(tx: Transaction) -> None:
        async with tx.session.begin_nested():
            await add_notebook(tx)
        async with explicitly(tx.session):
            await tx.load(Notebook, "old")
        await change_notebook(tx)

    await in_block(partial(add_notebook, name="old"))
    await run(work)

    assert await running.rows("SELECT count(*) FROM dockyard.events") == [(3,)]


@in_every_transaction
async def test_a_rejection_that_leaves_a_savepoint_stays_a_rejection(
    running: RunningService, run: Any
) -> None:
    async def reject(tx: Transaction) -> None:
        async with tx.session.begin_nested():
            await add_notebook(tx, "rejected")
            raise RejectedError("no", code="refused")

    outcomes = await together(run(reject), run(add_notebook))

    assert list(map(describe, outcomes)) == ["refused", "done"]
    assert await running.rows("SELECT stream_id FROM dockyard.events") == [("new",)]


async def test_a_rollback_of_writes_that_were_buffered_before_it_fails_the_transaction(
    running: RunningService,
) -> None:
    async def work(tx: Transaction) -> None:
        use_everything(tx, "before")
        async with explicitly(tx.session):
            await tx.unit.flush()

    with pytest.raises(RuntimeError, match="buffered writes"):
        await in_block(work)
