"""Tests that a handler which takes no locks overwrites no change of another transaction."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, suppress
from itertools import count
from typing import Any

import asyncpg
import pytest
from sqlalchemy import inspect, select, text, update
from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import defer
from sqlalchemy.orm.attributes import flag_modified

from dockyard import (
    ExternalCall,
    NotFoundError,
    RejectedError,
    Saga,
    Service,
    Transaction,
    UnavailableError,
)
from dockyard.db import lost_updates
from dockyard.handlers import executor, setbacks
from tests.framework.handlers.handler_kinds import ONE_ATTEMPT, WRITE, Note, Notebook
from tests.framework.handlers.wallets import SEED_SQL, Card, Savings, Wallet
from tests.support.running_service import RunningService, describe, rows, run_service, together
from tests.support.temp_databases import DatabaseFactory
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, work_for

DEPOSIT, USE_CARD = "UPDATE wallets SET balance = balance + 100", "UPDATE cards SET uses = uses + 1"


Write = Callable[[AsyncSession, Savings], Awaitable[None]]


async def debit(session: AsyncSession, wallet: Wallet) -> None:
    wallet.balance -= 1


async def reserve(session: AsyncSession, wallet: Wallet) -> None:
    wallet.reserved += 1


async def add_bonus(session: AsyncSession, wallet: Savings) -> None:
    wallet.bonus += 1


async def delete(session: AsyncSession, wallet: Wallet) -> None:
    await session.delete(wallet)


async def tag_in_place(session: AsyncSession, wallet: Wallet) -> None:
    wallet.tags.append("mine")
    flag_modified(wallet, "tags")


async def use_card(session: AsyncSession, wallet: Wallet) -> None:
    wallet.cards[0].uses += 1


async def orphan_card(session: AsyncSession, wallet: Wallet) -> None:
    wallet.cards.clear()


async def debit_after_own_sql(session: AsyncSession, wallet: Wallet) -> None:
    async with session.begin_nested():
        await session.execute(text("UPDATE wallets SET reserved = reserved + 1"))
    wallet.balance -= 1


async def debit_in_a_statement(session: AsyncSession, wallet: Wallet) -> None:
    await session.execute(update(Wallet).values(balance=wallet.balance - 1))


async def debit_after_locking_a_part(session: AsyncSession, wallet: Wallet) -> None:
    await session.refresh(wallet, ["reserved"], with_for_update=True)
    wallet.balance -= 1


async def reject_after_any_error(session: AsyncSession, wallet: Wallet) -> None:
    wallet.balance -= 1
    try:
        await session.flush()
    except Exception as error:
        raise RejectedError("the debit has failed") from error


@pytest.fixture
async def url(make_database: DatabaseFactory) -> str:
    return await make_database("notes", seed_sql=SEED_SQL)


@pytest.fixture
async def running(url: str) -> AsyncIterator[RunningService]:
    async with run_service(Service("notes"), url) as running:
        yield running


@pytest.mark.parametrize(
    ("write", "other_sql", "lock"),
    [
        *(
            (write, DEPOSIT, None)
            for write in (debit, reserve, add_bonus, delete, reject_after_any_error)
        ),
        (debit_after_own_sql, DEPOSIT, None),
        (debit_in_a_statement, DEPOSIT, None),
        (debit_after_locking_a_part, DEPOSIT, None),
        (debit, "DELETE FROM savings", None),
        (debit, DEPOSIT, {"read": True, "key_share": True}),
        (debit, DEPOSIT, {"of": Savings.__table__}),
        (tag_in_place, """UPDATE wallets SET tags = '["theirs"]'""", None),
        (use_card, USE_CARD, True),
        (orphan_card, USE_CARD, True),
    ],
    ids=lambda value: getattr(value, "__name__", ""),
)
async def test_a_handler_runs_again_if_the_row_that_it_writes_has_changed(
    url: str, write: Write, other_sql: str, lock: Any
) -> None:
    service, runs = Service("notes"), list[Note]()

    @service.command()
    async def change(tx: Transaction, note: Note) -> None:
        runs.append(note)
        if wallet := await tx.session.get(Savings, 1, with_for_update=lock):
            if len(runs) == 1:
                await rows(url, other_sql)
            await write(tx.session, wallet)

    async with run_service(service, url):
        await change(Note(""), key="key")
    assert len(runs) == 2


async def test_losers_do_not_fail_each_other(url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(setbacks, "MAX_REPEAT_WAIT_SECONDS", WAIT_TIMEOUT_SECONDS)
    replicas, runs, all_have_read = (
        [Service("notes"), Service("notes")],
        list[Note](),
        asyncio.Barrier(4),
    )

    async def use(tx: Transaction, note: Note) -> None:
        runs.append(note)
        card = await tx.session.get_one(Card, 1)
        await (all_have_read.wait() if card.uses == 0 else work_for(0.2))
        card.uses += 1

    commands = [
        replica.command(name=name)(use) for replica in replicas for name in ("one", "other")
    ]
    async with (
        run_service(replicas[0], url),
        run_service(replicas[1], url),
    ):
        await together(*(command(Note(""), key=None) for command in commands))
    assert await rows(url, "SELECT uses FROM cards") == [(4,)]
    assert len(runs) == 4 + 3


async def test_a_loser_that_hangs_does_not_stop_the_others(url: str) -> None:
    service = Service("notes")

    @service.command()
    async def lose_once(tx: Transaction, note: Note) -> None:
        card = await tx.session.get_one(Card, 1)
        if card.uses == 0:
            await rows(url, USE_CARD)
        card.uses += 1

    async with (
        run_service(service, url) as running,
        running.context.database.engine.begin() as hung,
    ):
        assert await hung.scalar(setbacks.TRY_LOCK_REPEATS, {"row": "Card (1,)"})
        await lose_once(Note(""), key=None)
        assert await hung.scalar(select(Card.uses)) == 2


async def test_a_loser_keeps_time_for_its_repeat(
    running: RunningService, monkeypatch: pytest.MonkeyPatch
) -> None:
    ticks = count(step=0.1)
    monkeypatch.setattr(setbacks, "MONOTONIC", lambda: next(ticks))

    async with running.context.database.engine.begin() as hung:
        assert await hung.scalar(setbacks.TRY_LOCK_REPEATS, {"row": "row"})
        async with running.service.transaction() as tx:
            await setbacks.wait_for_other_repeats(tx.connection, "row", expires_at=0.9)

    assert next(ticks) < 0.9


@pytest.mark.parametrize(
    "read", ["kept", "dropped", "dropped before a statement", "unlocked again"]
)
async def test_a_block_that_loses_a_race_fails_with_the_remedy(
    running: RunningService, read: str
) -> None:
    async def use(session: AsyncSession) -> None:
        savepoint = await session.begin_nested()
        cards = [await session.get_one(Card, 1, with_for_update=read == "unlocked again" or None)]
        uses = (cards.pop() if read.startswith("dropped") else cards[0]).uses
        await savepoint.rollback()
        await running.rows(USE_CARD)
        if read.endswith("statement"):
            await session.execute(update(Card).values(uses=uses + 1))
        else:
            card = await session.get_one(Card, 1)
            card.uses = uses + 1  # The value that the other transaction has written.

    with pytest.raises(UnavailableError, match="with_for_update"):
        async with running.service.transaction() as tx:
            await use(tx.session)
    assert await running.rows("SELECT uses FROM cards") == [(1,)]


async def flush_a_change(session: AsyncSession, card: Card) -> None:
    card.uses += 5
    await session.flush()


async def flush_a_deletion(session: AsyncSession, card: Card) -> None:
    await session.delete(card)
    await session.flush()


async def update_another_card(session: AsyncSession, card: Card) -> None:
    await session.execute(update(Card).where(Card.id == 2).values(uses=5))


async def change_in_an_inner_savepoint(session: AsyncSession, card: Card) -> None:
    async with session.begin_nested():
        card.uses += 5


async def lock_after_own_sql(session: AsyncSession, card: Card) -> None:
    await session.execute(text(USE_CARD))
    await session.get(Card, 1, with_for_update=True)


async def fail_a_flush(session: AsyncSession, card: Card) -> None:
    card.uses = 2**40
    await session.flush()


@pytest.mark.parametrize("group_commit", [False, True], ids=["alone", "grouped"])
@pytest.mark.parametrize(
    "lock_card",
    [
        flush_a_change,
        flush_a_deletion,
        update_another_card,
        change_in_an_inner_savepoint,
        lock_after_own_sql,
        fail_a_flush,
    ],
)
async def test_a_row_is_checked_again_after_a_savepoint_has_released_its_lock(
    url: str, lock_card: Callable[[AsyncSession, Card], Awaitable[None]], group_commit: bool
) -> None:
    service = Service("notes")

    @service.command(group_commit=group_commit)
    async def use(tx: Transaction, note: Note) -> None:
        card = await tx.session.get_one(Card, 1)
        uses = card.uses

        with suppress(LookupError, DBAPIError):
            async with tx.session.begin_nested():
                await lock_card(tx.session, card)
                raise LookupError

        if uses == 0:
            await rows(url, USE_CARD)
        card.uses = uses + 10

    async with run_service(service, url):
        await use(Note(""), key=None)
    assert await rows(url, "SELECT uses FROM cards") == [(11,)]


async def refresh_after_own_sql(session: AsyncSession, card: Card) -> None:
    await update_another_card(session, card)
    await session.execute(text(USE_CARD))
    await session.refresh(card)


async def delete_after_own_sql(session: AsyncSession, card: Card) -> None:
    await lock_after_own_sql(session, card)
    await flush_a_deletion(session, card)


async def reload_in_an_inner_savepoint(session: AsyncSession, card: Card) -> None:
    async with session.begin_nested():
        await lock_after_own_sql(session, card)


async def lock_and_refresh(session: AsyncSession, card: Card) -> None:
    await session.get(Card, 1, with_for_update=True)
    await session.refresh(card)


@pytest.mark.parametrize("is_locked", [False, True], ids=["unlocked", "locked"])
@pytest.mark.parametrize(
    ("reload_card", "has_changed"),
    [
        (lock_after_own_sql, True),
        (refresh_after_own_sql, True),
        (delete_after_own_sql, True),
        (reload_in_an_inner_savepoint, True),
        (lock_and_refresh, False),
    ],
)
async def test_an_object_keeps_no_value_that_a_savepoint_has_rolled_back(
    running: RunningService,
    reload_card: Callable[[AsyncSession, Card], Awaitable[None]],
    has_changed: bool,
    is_locked: bool,
) -> None:
    async with running.service.transaction() as tx:
        card = await tx.session.get_one(Card, 1, with_for_update=is_locked or None)

        savepoint = await tx.session.begin_nested()
        await reload_card(tx.session, card)
        await savepoint.rollback()

        if has_changed:
            card = await tx.session.get_one(Card, 1)  # This loads only an expired object.
        card.uses += 10

    assert await running.rows("SELECT uses FROM cards") == [(10,)]


async def test_a_handler_keeps_no_value_that_a_locking_refresh_has_loaded_in_a_savepoint(
    url: str,
) -> None:
    service = Service("notes")

    @service.command()
    async def use(tx: Transaction, note: Note) -> None:
        card = await tx.session.get_one(Card, 1)

        savepoint = await tx.session.begin_nested()
        await tx.session.execute(text(USE_CARD))
        await tx.session.refresh(card, with_for_update=True)
        await savepoint.rollback()

        card = await tx.session.get_one(Card, 1)
        card.uses += 10

    async with run_service(service, url):
        await use(Note(""), key=None)
    assert await rows(url, "SELECT uses FROM cards") == [(10,)]


async def test_a_savepoint_that_has_loaded_another_column_expires_only_that_column(
    running: RunningService,
) -> None:
    async with running.service.transaction() as tx:
        card = await tx.session.get_one(Card, 1, options=[defer(Card.uses)])

        savepoint = await tx.session.begin_nested()
        await update_another_card(tx.session, card)
        await tx.session.execute(text(USE_CARD))
        await tx.session.refresh(card, ["uses"])
        await savepoint.rollback()

        assert inspect(card).unloaded == {"uses"}


async def test_a_rollback_to_a_savepoint_causes_no_conflict_with_earlier_writes(
    running: RunningService,
) -> None:
    async with running.service.transaction() as tx:
        card = await tx.session.get_one(Card, 1)
        async with tx.session.begin_nested():
            card.uses = 1

        savepoint = await tx.session.begin_nested()
        await flush_a_change(tx.session, card)
        await tx.session.refresh(card)
        await flush_a_change(tx.session, card)
        await savepoint.rollback()
        card.uses = 2

    assert await running.rows("SELECT uses FROM cards") == [(2,)]


@pytest.mark.parametrize("is_own_session", [False, True], ids=["framework", "application"])
async def test_a_savepoint_covers_the_statements_that_bypass_the_session(
    running: RunningService, is_own_session: bool
) -> None:
    async with AsyncExitStack() as stack:
        own = None
        if is_own_session:
            own = await stack.enter_async_context(AsyncSession(running.context.database.engine))
            await stack.enter_async_context(own.begin())
        tx = await stack.enter_async_context(running.service.transaction(own))

        savepoint = await tx.session.begin_nested()
        await tx.connection.count(text(USE_CARD))
        await savepoint.rollback()

        with suppress(DBAPIError, asyncpg.PostgresError):
            async with tx.session.begin_nested():
                await tx.connection.execute(text("SELECT 1 / 0"))

        await tx.connection.count(text(DEPOSIT))

    assert await running.rows("SELECT uses, balance FROM cards, wallets") == [(0, 110)]


async def test_a_handler_that_overwrites_its_own_sql_is_a_bug_and_no_outage(url: str) -> None:
    service = Service("notes")

    @service.command()
    async def change(tx: Transaction, note: Note) -> None:
        card = await tx.session.get_one(Card, 1)
        await tx.session.execute(text(USE_CARD))
        card.uses += 10

    async with run_service(service, url):
        with pytest.raises(RuntimeError, match="refresh the object"):
            await change(Note(""), key=None)


async def test_many_rows_with_values_that_have_no_equality_are_no_conflict(
    running: RunningService,
) -> None:
    async with running.service.transaction() as tx:
        tx.session.add_all(
            Wallet(id=number, balance=1, owner=object()) for number in range(2, 1200)
        )
    async with running.service.transaction() as tx:
        for wallet in await tx.session.scalars(select(Wallet)):
            wallet.balance -= 1
    assert await running.rows("SELECT sum(balance) FROM wallets") == [(9,)]


async def test_locked_rows_and_an_applications_own_session_are_not_checked(
    running: RunningService, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delattr(lost_updates, "require_unchanged")
    async with running.service.transaction() as tx:
        wallet = await tx.session.get_one(Wallet, 1)
        await tx.session.get(Wallet, 1, with_for_update=True)
        wallet.balance -= 1
    async with (
        AsyncSession(running.context.database.engine) as own,
        own.begin(),
        running.service.transaction(own),
    ):
        (await own.get_one(Wallet, 1)).balance -= 1


@pytest.mark.parametrize("kind", ["command", "action", "two-phase", "local", "hook"])
async def test_repeats_are_bounded_and_cost_no_attempt_and_no_outside_call(
    url: str, kind: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(executor, "MAX_CONFLICT_REPEATS", 1)
    monkeypatch.setattr(
        setbacks, "MAX_CONTESTED_ROWS", 0
    )  # Like work on many rows, the handler cannot lock first.
    service, calls, deposits = Service("notes"), list[Note](), [DEPOSIT] * 7
    saga = Saga(
        "pay", input=Note, retry=ONE_ATTEMPT, completion_retry=ONE_ATTEMPT, outage_wait_seconds=0
    )

    async def lose(tx: Transaction, argument: Any) -> Note:
        (await tx.session.get_one(Wallet, 1)).balance -= 1
        with suppress(IndexError):
            await rows(url, deposits.pop())
        return Note("")

    async def call_outside(call: ExternalCall, note: Note) -> Note:
        calls.append(note)
        return note

    command = service.command()(lose)
    handler: Any = lose
    if kind == "hook":
        service.external_action(WRITE)(call_outside).after(handler)
    else:
        service.action(WRITE)(lose).compensate(handler)
    if kind == "local":
        saga.local(compensate=False)(lose)
    else:
        saga.step(WRITE, lambda run: run.input, compensate=kind != "hook")
    sagas = service.coordinator(saga := saga.as_two_phase() if kind == "two-phase" else saga)

    async with run_service(service, url, background_tasks=True):
        if kind == "command":
            outcomes = [describe(*await together(command(Note(""), key="key"))) for _ in range(4)]
            assert outcomes == [*["version-conflict"] * 3, "done"]
        else:
            assert (
                await sagas.run(saga, Note(""), key=None, wait_seconds=WAIT_TIMEOUT_SECONDS)
            ).state == "completed"
    assert await rows(url, "SELECT balance FROM wallets") == [(709,)]
    assert len(calls) == (kind == "hook")


@pytest.mark.parametrize("group_commit", [False, True], ids=["alone", "grouped"])
async def test_commands_that_load_or_create_one_aggregate_all_succeed(
    url: str, group_commit: bool
) -> None:
    service = Service("notes")
    misses = count(1)
    two_have_missed = asyncio.Event()

    async def write(tx: Transaction, note: Note) -> None:
        try:
            notebook = await tx.load(Notebook, "shared")
        except NotFoundError:
            # Otherwise the first command could commit before a second one looks, and none would conflict.
            if next(misses) == 2:
                two_have_missed.set()
            await two_have_missed.wait()
            tx.add(notebook := Notebook("shared"))
        notebook.record(note)

    commands = [
        service.command(name=name, group_commit=group_commit)(write) for name in ("one", "other")
    ]
    async with run_service(service, url):
        outcomes = await together(*(command(Note(""), key=None) for command in commands * 5))
    assert list(map(describe, outcomes)) == ["done"] * 10
    assert await rows(url, "SELECT count(*) FROM dockyard.events") == [(10,)]
