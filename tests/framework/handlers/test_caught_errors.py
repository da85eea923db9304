"""G13: other work does not change a handler's outcome, even if the handler catches database errors."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Any

import asyncpg
import pytest
from sqlalchemy import func, select, text
from sqlalchemy.exc import DBAPIError

from dockyard import Service, Transaction
from tests.framework.handlers.handler_kinds import NOTES, Note
from tests.support.running_service import RunningService, describe, run_service, together
from tests.support.temp_databases import DatabaseFactory
from tests.support.waiting import until

SEED_SQL = ("CREATE TABLE wallets AS SELECT generate_series(1, 2) AS id, 0 AS balance",)
PAY_FIRST = "UPDATE wallets SET balance = balance + 1 WHERE id = 1"
PAY_SECOND = "UPDATE wallets SET balance = balance + 1 WHERE id = 2"
LOCK_SECOND = "SELECT FROM wallets WHERE id = 2 FOR UPDATE"
BALANCES = "SELECT array_agg(balance ORDER BY id) FROM wallets"
SET_OWN_TIMEOUT = "SET LOCAL lock_timeout = 20"
SHORT_SECONDS = 0.5

Work = Callable[[Transaction], Awaitable[object]]

service = Service("bank")


@service.command(timeout_seconds=60)
async def run(tx: Transaction, work: Any) -> None:
    await tx.session.execute(text(PAY_FIRST))
    await work(tx)


@service.command(timeout_seconds=2)
async def run_briefly(tx: Transaction, work: Any) -> None:
    await work(tx)


@pytest.fixture
async def url(make_database: DatabaseFactory) -> str:
    return await make_database("bank", seed_sql=SEED_SQL)


@pytest.fixture
async def running(url: str) -> AsyncIterator[RunningService]:
    """Run the service with a short lock timeout, which follows from the default timeout of handlers."""
    settings: dict[str, Any] = {"handler_timeout_seconds": SHORT_SECONDS, "breakpoint_seconds": 0}
    async with run_service(service, url, **settings) as running:
        yield running


async def try_statements(tx: Transaction, *statements: str) -> None:
    with suppress(DBAPIError):
        async with tx.session.begin_nested():
            for statement in statements:
                await tx.session.execute(text(statement))


async def try_to_pay(tx: Transaction) -> None:
    await try_statements(tx, PAY_SECOND)


async def try_a_fixed_statement(tx: Transaction) -> None:
    with suppress(asyncpg.PostgresError):
        async with tx.session.begin_nested():
            await tx.connection.run(PAY_SECOND)


async def try_after_a_rolled_back_timeout(tx: Transaction) -> None:
    await try_statements(tx, SET_OWN_TIMEOUT, "SELECT 1 / 0")
    await try_to_pay(tx)


async def try_after_a_restored_timeout(tx: Transaction) -> None:
    previous = await tx.session.scalar(text("SHOW lock_timeout"))
    await tx.session.execute(text(SET_OWN_TIMEOUT))
    await tx.session.execute(select(func.set_config("lock_timeout", previous, True)))
    await try_to_pay(tx)


async def try_with_another_timeout(tx: Transaction) -> None:
    await try_statements(tx, "SET LOCAL statement_timeout = '50s'", PAY_SECOND)


async def try_after_set_config(tx: Transaction) -> None:
    await tx.session.execute(select(func.set_config("lock_timeout", "20", True)))
    await try_statements(tx, "SELECT 1 / 0")
    await try_to_pay(tx)


async def try_with(tx: Transaction, *, statements: tuple[str, ...]) -> None:
    await try_statements(tx, *statements)


@pytest.mark.parametrize(
    "work",
    [
        try_to_pay,
        try_a_fixed_statement,
        try_after_a_rolled_back_timeout,
        try_after_a_restored_timeout,
        try_with_another_timeout,
    ],
)
async def test_dockyards_lock_timeout_fails_a_handler_that_catches_it(
    running: RunningService, work: Work
) -> None:
    async with running.locking(LOCK_SECOND):
        (outcome,) = await together(run(work, key=None))

    assert describe(outcome) == "database-busy"
    assert await running.rows(BALANCES) == [([0, 0],)]


async def test_a_block_fails_as_a_handler_does(running: RunningService) -> None:
    async def pay() -> None:
        async with service.transaction() as tx:
            await try_to_pay(tx)

    async with running.locking(LOCK_SECOND):
        (outcome,) = await together(pay())

    assert describe(outcome) == "database-busy"


async def test_a_handler_may_catch_the_errors_that_it_has_asked_for(
    running: RunningService,
) -> None:
    own_errors = [
        (f"{LOCK_SECOND} NOWAIT",),
        (f"{LOCK_SECOND} SKIP LOCKED",),
        ("LOCK wallets NOWAIT",),
        (SET_OWN_TIMEOUT, PAY_SECOND),
        ("SET LOCAL statement_timeout = 200", "SELECT pg_sleep(60)"),
    ]
    works: list[Work] = [partial(try_with, statements=statements) for statements in own_errors]
    works.append(try_after_set_config)

    async with running.locking(LOCK_SECOND):
        for work in works:
            await run(work, key=None)

    assert await running.rows(BALANCES) == [([len(works), 0],)]


async def test_a_caught_deadlock_fails_the_handler(url: str) -> None:
    """The other transaction waits first. The handler closes the cycle after that one's only check."""
    other = await asyncpg.connect(url)

    async def close_the_cycle(tx: Transaction) -> None:
        tasks.create_task(other.execute(f"BEGIN; {LOCK_SECOND}; {PAY_FIRST}; ROLLBACK"))
        await until(has_checked_for_deadlocks)
        await try_to_pay(tx)

    async def has_checked_for_deadlocks() -> object:
        return await running.rows(
            "SELECT FROM pg_locks WHERE pid = $1"
            " AND waitstart < now() - 2 * current_setting('deadlock_timeout')::interval",
            other.get_server_pid(),
        )

    async with run_service(service, url) as running, asyncio.TaskGroup() as tasks:
        (outcome,) = await together(run(close_the_cycle, key=None))
    await other.close()

    assert describe(outcome) == "database-busy"
    assert "40P01" in outcome.message


@pytest.mark.real_timeouts
async def test_a_caught_statement_timeout_counts_as_the_handlers_own(url: str) -> None:
    async with run_service(service, url, database_statement_timeout_seconds=1) as running:
        work = partial(try_with, statements=("SELECT pg_sleep(60)",))
        (outcome,) = await together(run(work, key=None))

        assert describe(outcome) == "handler-timeout"
        assert await running.rows(BALANCES) == [([0, 0],)]


@pytest.mark.real_timeouts
async def test_a_caught_statement_timeout_behind_a_table_lock_does_not_count(url: str) -> None:
    work = partial(try_with, statements=("SET LOCAL lock_timeout = 0", PAY_SECOND))

    async with (
        run_service(service, url, database_statement_timeout_seconds=1) as running,
        running.locking("LOCK wallets"),
    ):
        (outcome,) = await together(run_briefly(work, key=None))

    assert describe(outcome) == "database-busy"


@pytest.mark.real_timeouts
async def test_a_handler_that_goes_on_until_its_timeout_is_not_blamed(
    running: RunningService,
) -> None:
    async def try_and_hang(tx: Transaction) -> None:
        await try_to_pay(tx)
        await asyncio.Event().wait()

    async with running.locking(LOCK_SECOND):
        (outcome,) = await together(run_briefly(try_and_hang, key=None))

    assert describe(outcome) == "database-busy"


@pytest.mark.parametrize("kind", ["grouped command", "batch subscriber"])
async def test_work_whose_lock_timeout_is_short_runs_again_and_waits(
    url: str, clean_redis: str, kind: str
) -> None:
    service = Service("notes")
    service.publishes(NOTES)

    async def pay_both(tx: Transaction, note: Note) -> None:
        await try_statements(tx, PAY_FIRST)
        await try_statements(tx, PAY_SECOND)
        runs.append(note)

    async def has_skipped_a_wallet() -> bool:
        return bool(runs)

    async def is_paid() -> bool:
        return await running.rows(BALANCES) != [([0, 0],)]

    runs: list[Note] = []
    pay = service.command(group_commit=True)(pay_both)

    @service.subscribe_batch(NOTES, Note)
    async def pay_all(batch: Sequence[tuple[Transaction, Note]]) -> None:
        await pay_both(*batch[0])

    redis: dict[str, Any] = {"redis_url": clean_redis, "redis_namespace": "notes"}

    async with (
        run_service(service, url, background_tasks=True, **redis) as running,
        asyncio.TaskGroup() as tasks,
    ):
        async with running.locking(LOCK_SECOND):
            if kind == "batch subscriber":
                async with service.transaction() as tx:
                    tx.publish(NOTES, Note("due"), key="payroll")
            else:
                tasks.create_task(pay(Note("due"), key=None))
            await until(has_skipped_a_wallet)

        await until(is_paid)
        assert await running.rows(BALANCES) == [([1, 1],)]
