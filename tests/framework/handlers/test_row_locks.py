"""Tests that a lock makes no code less safe than it is without the lock, or in SQLAlchemy's own session."""

import asyncio
import gc
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from functools import partial
from typing import Any

import pytest
from sqlalchemy import event, lambda_stmt, orm, select, text
from sqlalchemy.exc import InvalidRequestError
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm.attributes import flag_modified

from dockyard import Service, Transaction, UnavailableError
from tests.framework.handlers.accounts import BALANCE, DEPOSIT, SEED_SQL, Account, Invoice
from tests.framework.handlers.handler_kinds import Note
from tests.support.running_service import RunningService, rows, run_service
from tests.support.temp_databases import DatabaseFactory

RESET = "UPDATE accounts SET balance = 100, credit = 0, tags = '[]'"


Work = Callable[[AsyncSession], Awaitable[object]]


async def lock_account(session: AsyncSession, lock: Any = True, **options: Any) -> Account:
    return await session.get_one(Account, 1, with_for_update=lock, **options)


async def lock_invoice(
    session: AsyncSession, loader: Any, lock: Any = True, **options: Any
) -> Invoice:
    return await session.get_one(
        Invoice, 1, with_for_update=lock, options=[loader(Invoice.account)], **options
    )


async def lock_in_a_savepoint(session: AsyncSession) -> None:
    async with session.begin_nested():
        await lock_account(session)


async def lock_in_a_stream(session: AsyncSession) -> None:
    query = (
        select(Invoice.id, Account).join(Account).with_for_update().execution_options(yield_per=1)
    )
    assert len([row async for row in await session.stream(query)]) == 2


async def lock_with_refresh(session: AsyncSession) -> None:
    await session.refresh(await session.get(Account, 1), with_for_update=True)


ALIAS = orm.aliased(Account)
LOADERS = (orm.selectinload, orm.subqueryload, orm.immediateload, orm.joinedload)
ACCOUNT_LOCKS: dict[str, Work] = {
    "get": lock_account,
    "share": partial(lock_account, lock={"read": True}),
    "of": partial(lock_account, lock={"of": Account}),
    "of a column": partial(lock_account, lock={"of": Account.id}),
    "of an alias": lambda session: session.scalar(select(ALIAS).with_for_update(of=ALIAS)),
    "joined": partial(lock_invoice, loader=orm.joinedload),
    "savepoint": lock_in_a_savepoint,
    "lambda": lambda session: session.scalar(
        lambda_stmt(lambda: select(Account).with_for_update())
    ),
    "stream": lock_in_a_stream,
}
RELOADS: dict[str, Work] = {
    "refresh": lock_with_refresh,
    "populate": partial(lock_account, populate_existing=True),
}
INVOICE_LOCKS: dict[str, Work] = {
    f"{loader.__name__} {populate}": partial(
        lock_invoice, loader=loader, lock={"of": Invoice}, populate_existing=populate
    )
    for loader in LOADERS
    for populate in (False, True)
}
INVOICE_LOCKS["whole invoice"] = partial(lock_invoice, loader=orm.selectinload)


@pytest.fixture
async def url(make_database: DatabaseFactory) -> str:
    return await make_database("bank", seed_sql=SEED_SQL)


@pytest.fixture
async def running(url: str) -> AsyncIterator[RunningService]:
    async with run_service(Service("bank"), url) as running:
        yield running


@pytest.mark.parametrize("is_kept", [True, False], ids=["kept", "collected"])
async def test_a_lock_hides_no_change_since_an_earlier_read(url: str, is_kept: bool) -> None:
    service = Service("bank")
    locks = ACCOUNT_LOCKS | RELOADS | INVOICE_LOCKS

    @service.command()
    async def pay(tx: Transaction, note: Note) -> None:
        accounts = [await tx.session.get_one(Account, 1)]
        balance = accounts[0].balance
        if not is_kept:
            accounts.clear()
            gc.collect(0)
        if balance == 100:
            await rows(url, DEPOSIT)

        await locks[note.name](tx.session)
        (await tx.session.get_one(Account, 1)).balance = balance - 1

    async with run_service(service, url):
        for name in locks:
            await rows(url, RESET)
            await pay(Note(name), key=None)
            assert await rows(url, BALANCE) == [(199,)], name


async def test_a_row_that_is_locked_and_not_written_is_never_stale(running: RunningService) -> None:
    async def read_and_lock(lock: Work) -> int:
        await running.rows(RESET)
        async with running.service.transaction() as tx:
            account = await tx.session.get_one(Account, 1)
            await running.rows(DEPOSIT)
            await lock(tx.session)
            return account.balance

    for lock in ACCOUNT_LOCKS.values():
        with pytest.raises(UnavailableError, match="when you first read it"):
            await read_and_lock(lock)
    for lock in RELOADS.values():
        assert await read_and_lock(lock) == 200
    for (
        lock
    ) in INVOICE_LOCKS.values():  # They do not lock the account, so its change is no conflict.
        await read_and_lock(lock)


async def test_a_lock_keeps_what_a_plain_session_keeps(running: RunningService) -> None:
    async def change(session: AsyncSession, lock: Work) -> None:
        options = [orm.selectinload(Account.invoices), orm.undefer(Account.credit)]
        account = await session.get_one(Account, 1, options=options)
        with session.no_autoflush:
            account.balance -= 1
            account.tags.append("paid")
            await lock(session)
        await lock(session)
        account.credit += len(account.invoices)
        flag_modified(account, "tags")

        await session.flush()
        account.tags.append("after a flush")
        await lock(session)
        flag_modified(account, "tags")

    for lock in (*ACCOUNT_LOCKS.values(), INVOICE_LOCKS["whole invoice"]):
        await running.rows(RESET)
        async with AsyncSession(running.context.database.engine) as plain, plain.begin():
            await change(plain, lock)
        expected = await running.rows("TABLE accounts")

        await running.rows(RESET)
        async with running.service.transaction() as tx:
            await change(tx.session, lock)
        assert await running.rows("TABLE accounts") == expected, lock


async def test_a_locking_query_has_the_result_of_a_plain_session(running: RunningService) -> None:
    async def check(session: AsyncSession) -> None:
        account = await session.get_one(Account, 1)
        query = select(Account, Account.id).with_for_update(read=True, of=Account)
        assert (await session.scalars(query.join(Invoice))).all() == [account, account]

        query = query.options(orm.joinedload(Account.invoices))
        assert (await session.execute(query)).unique().one().Account is account
        with pytest.raises(InvalidRequestError, match="unique"):
            (await session.execute(query)).all()

    async with AsyncSession(running.context.database.engine) as plain:
        await check(plain)
    async with running.service.transaction() as tx:
        await check(tx.session)


async def test_a_lock_shows_what_the_transactions_own_sql_has_changed(
    running: RunningService,
) -> None:
    for first_lock in (None, True):
        for name, lock in (ACCOUNT_LOCKS | RELOADS).items():
            await running.rows(RESET)
            async with running.service.transaction() as tx:
                account = await lock_account(tx.session, first_lock)
                await tx.session.execute(text(DEPOSIT))
                await lock(tx.session)
                account.balance -= 1
            assert await running.rows(BALANCE) == [(199,)], name


async def test_locking_a_parent_checks_a_child_that_was_read_before(
    running: RunningService,
) -> None:
    async def add_up(session: AsyncSession) -> None:
        invoice = await session.get_one(Invoice, 1)
        await running.rows("UPDATE invoices SET amount = 7")
        account = await lock_account(session, options=[orm.selectinload(Account.invoices)])
        assert invoice in account.invoices

    with pytest.raises(UnavailableError, match="Invoice was changed"):
        async with running.service.transaction() as tx:
            await add_up(tx.session)


async def test_a_lock_reloads_a_computed_column_and_keeps_a_change_in_place(
    running: RunningService,
) -> None:
    class Summary:
        doubled: int
        tags: list[object]

    doubled = orm.column_property(Account.__table__.c.balance * 2)
    orm.registry().map_imperatively(Summary, Account.__table__, properties={"doubled": doubled})

    async with running.service.transaction() as tx:
        summary = await tx.session.get_one(Summary, 1)
        await tx.session.execute(text(DEPOSIT))
        await tx.session.get_one(Summary, 1, with_for_update=True)
        assert summary.doubled == 400

        summary.tags = [(1, 2)]  # PostgreSQL returns a list instead of the tuple.
        await tx.session.flush()
        summary.tags.append("kept")
        await tx.session.get_one(Summary, 1, with_for_update=True)
        assert "kept" in summary.tags


async def test_a_row_of_a_with_query_does_not_count_as_locked(running: RunningService) -> None:
    async def pay(session: AsyncSession) -> None:
        query = select(orm.aliased(Account, select(Account).cte())).with_for_update()
        account = (await session.scalars(query)).one()
        await running.rows(DEPOSIT)
        account.balance -= 1

    with pytest.raises(UnavailableError, match="was changed"):
        async with running.service.transaction() as tx:
            await pay(tx.session)


@pytest.mark.parametrize("group_commit", [False, True], ids=["alone", "grouped"])
async def test_handlers_that_read_and_then_lock_one_row_all_succeed(
    url: str, group_commit: bool
) -> None:
    service = Service("bank")

    async def pay(tx: Transaction, note: Note) -> None:
        balance = (await tx.session.get_one(Account, 1)).balance
        (await lock_account(tx.session)).balance = balance - 1

    commands = [
        service.command(name=name, group_commit=group_commit)(pay) for name in ("one", "other")
    ]
    async with run_service(service, url):
        await asyncio.gather(*(command(Note(""), key=None) for command in commands * 10))
    assert await rows(url, BALANCE) == [(80,)]


async def test_locking_a_prefetched_row_again_costs_no_check(url: str) -> None:
    service = Service("bank")
    statements: list[str] = []

    class Balance:
        balance: int

    orm.registry().map_imperatively(
        Balance, Account.__table__, include_properties=["id", "balance"]
    )

    @service.command(group_commit=True)
    async def pay(tx: Transaction, note: Note) -> None:
        (await tx.session.get_one(Balance, 1, with_for_update=True)).balance -= 1

    @pay.prefetch
    async def lock(tx: Transaction, notes: Sequence[Note]) -> object:
        connection = (await tx.session.connection()).sync_connection
        event.listen(
            connection, "before_cursor_execute", lambda *arguments: statements.append(arguments[2])
        )
        return await tx.session.get(Balance, 1, with_for_update=True)

    async with run_service(service, url):
        await asyncio.gather(*(pay(Note(""), key=None) for _ in range(3)))
    assert [statement.split()[0] for statement in statements] == [
        "SELECT",
        *["SELECT", "UPDATE"] * 3,
    ]
