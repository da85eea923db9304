"""Tests that `service.session()` refuses each write where it is made, and otherwise is an ordinary session."""

from collections.abc import AsyncIterator, Callable
from contextlib import suppress
from inspect import isawaitable

import pytest
from sqlalchemy import delete, insert, orm, text, update
from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm.attributes import flag_modified

from dockyard import Service, UnavailableError
from tests.framework.handlers.accounts import BALANCE, DEPOSIT, SEED_SQL, Account, Invoice
from tests.support.running_service import RunningService, run_service
from tests.support.temp_databases import DatabaseFactory

BACKEND_ID = text("SELECT pg_backend_pid()")
REMEDY = r"only reads.*service\.command.*service\.transaction"

WRITES: dict[str, Callable[[AsyncSession, Account], object]] = {
    "add": lambda session, _: session.add(Account(id=2)),
    "add_all": lambda session, _: session.add_all([Account(id=2)]),
    "delete": lambda session, account: session.delete(account),
    "delete_all": lambda session, account: session.delete_all([account]),
    "merge": lambda session, _: session.merge(Account(id=1, balance=0)),
    "assignment": lambda _, account: setattr(account, "balance", 0),
    "flag_modified": lambda _, account: flag_modified(account, "tags"),
    "append": lambda _, account: account.invoices.append(Invoice(id=3)),
    "remove": lambda _, account: account.invoices.pop(),
    "backref": lambda _, account: Invoice(id=3, account=account),
    "ORM insert": lambda session, _: session.execute(insert(Account), [{"id": 2}]),
    "ORM update": lambda session, _: session.execute(update(Account).values(balance=0)),
    "ORM delete": lambda session, _: session.execute(delete(Invoice)),
    "SQL": lambda session, _: session.execute(text(DEPOSIT)),
    "WITH": lambda session, _: session.scalar(text(f"WITH changed AS ({DEPOSIT}) SELECT 1")),
    "DDL": lambda session, _: session.execute(text("DROP TABLE invoices")),
    "lock": lambda session, _: session.get(Account, 1, with_for_update=True),
}


@pytest.fixture
async def running(make_database: DatabaseFactory) -> AsyncIterator[RunningService]:
    url = await make_database("bank", seed_sql=SEED_SQL)
    async with run_service(Service("bank"), url) as running:
        yield running


async def test_a_write_fails_at_once_and_replaces_no_connection(running: RunningService) -> None:
    backend_ids = set()

    for name, write in WRITES.items():
        async with running.service.session() as session:
            backend_ids.add(await session.scalar(BACKEND_ID))
            options = [orm.selectinload(Account.invoices)]
            account = await session.get_one(Account, 1, options=options)

            with pytest.raises(RuntimeError, match=REMEDY):  # noqa: PT012
                result = write(session, account)
                if isawaitable(result):
                    await result
                pytest.fail(f"{name} was accepted")

    assert len(backend_ids) == 1
    assert await running.rows(BALANCE) == [(100,)]

    async with running.service.transaction() as tx:
        assert await tx.session.scalar(BACKEND_ID) in backend_ids
        (await tx.session.get_one(Account, 1)).balance = 0


async def test_a_write_still_fails_after_a_commit_or_a_rollback(running: RunningService) -> None:
    for end in (AsyncSession.commit, AsyncSession.rollback, AsyncSession.close):
        async with running.service.session() as session:
            await session.get_one(Account, 1)
            await end(session)

            await session.get_one(Account, 1)
            with pytest.raises(RuntimeError, match=REMEDY):
                await session.execute(text(DEPOSIT))


async def test_a_server_that_is_read_only_is_still_unavailable(running: RunningService) -> None:
    async def write_after_a_demotion() -> None:
        async with running.service.transaction() as tx:
            await tx.session.execute(text("SET TRANSACTION READ ONLY"))
            await tx.session.execute(text(DEPOSIT))

    with pytest.raises(UnavailableError, match="read-only"):
        await write_after_a_demotion()


async def test_the_block_ends_without_an_error_whatever_became_of_its_transaction(
    running: RunningService,
) -> None:
    async with running.service.session() as session:
        with suppress(DBAPIError):
            await session.execute(text("SELECT 1 / 0"))

    # The server ends an idle transaction like this, for example during a background task.
    async with running.service.session() as session:
        backend_id = await session.scalar(BACKEND_ID)
        await running.rows("SELECT pg_terminate_backend($1, 60000)", backend_id)

    async with running.service.session() as session:
        assert await session.scalar(text(BALANCE)) == 100


async def test_a_transaction_that_writes_a_detached_object_loses_no_update(
    running: RunningService,
) -> None:
    async def read_and_then_write(other_statement: str) -> None:
        async with running.service.session() as session:
            account = await session.get_one(Account, 1)
        await running.rows(other_statement)

        account.balance -= 1
        async with running.service.transaction() as tx:
            tx.session.add(account)

    await read_and_then_write("SELECT")
    with pytest.raises(UnavailableError, match="was changed"):
        await read_and_then_write(DEPOSIT)

    assert await running.rows(BALANCE) == [(199,)]
