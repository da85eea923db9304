"""Tests that a handler which waits for other work, or loses against it, is not blamed for that and gets its turn."""

import asyncio
import threading
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

import pytest
from sqlalchemy import select, text
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

from dockyard import Action, Service, Transaction, UnavailableError
from dockyard.db import Connection
from dockyard.db.database import Database
from dockyard.handlers import executor
from dockyard.handlers.watchdog import Invocation, run_handler
from tests.support.running_service import describe, rows, run_service, together
from tests.support.temp_databases import DatabaseFactory
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until, work_for

SEED_SQL = ("CREATE TABLE counters AS SELECT generate_series(1, 100) AS id, 0 AS value",)
# A quick writer. It would wait for a handler that has locked the row, so the test leaves it out then.
ADD_UNLESS_LOCKED = """
    UPDATE counters SET value = value + 1
     WHERE id = (SELECT id FROM counters WHERE id <= $1 ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED)
"""
ADD = "UPDATE counters SET value = value + 1 WHERE id = 1"
IDLE_SECONDS = 1.0


class Base(DeclarativeBase):
    pass


class Counter(Base):
    __tablename__ = "counters"

    id: Mapped[int] = mapped_column(primary_key=True)
    value: Mapped[int]


@dataclass
class Work:
    row_count: int = 1


@pytest.fixture
async def url(make_database: DatabaseFactory) -> str:
    return await make_database("counters", seed_sql=SEED_SQL)


class SlowWriter:
    """A handler that a quick writer overtakes in every run, unless all of its rows are locked."""

    def __init__(self, url: str) -> None:
        self._url = url

    async def add(self, tx: Transaction, work: Work) -> None:
        counters = (
            await tx.session.scalars(select(Counter).where(Counter.id <= work.row_count))
        ).all()
        await rows(self._url, ADD_UNLESS_LOCKED, work.row_count)
        for counter in counters:
            counter.value += 1000


def block_the_event_loop() -> None:
    threading.Event().wait(1.5 * IDLE_SECONDS)


@pytest.mark.parametrize("row_count", [1, 3])
async def test_a_slow_handler_wins_after_three_losses(url: str, row_count: int) -> None:
    service = Service("counters")
    add = service.command()(SlowWriter(url).add)

    async with run_service(service, url):
        await add(Work(row_count), key=None)

    assert await rows(url, "SELECT value FROM counters WHERE id = 1") == [(1003,)]


async def test_losses_add_up_over_the_attempts_of_a_step(
    url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(executor, "MAX_CONFLICT_REPEATS", 1)
    service = Service("counters")
    add = service.action(Action("counters", "add", request=Work))(SlowWriter(url).add)

    async with run_service(service, url) as running:
        with pytest.raises(UnavailableError, match="was changed"):
            await running.execute(add.action, "first", Work())
        await running.execute(add.action, "first", Work())


async def test_work_that_keeps_losing_logs_the_remedy_once(
    url: str, caplog: pytest.LogCaptureFixture
) -> None:
    service = Service("counters")
    add = service.command()(SlowWriter(url).add)

    async with run_service(service, url):
        (outcome,) = await together(add(Work(100), key=None))

    assert describe(outcome) == "version-conflict"
    assert (
        sum(
            "keeps losing" in message and "with_for_update" in message
            for message in caplog.messages
        )
        == 1
    )


@pytest.mark.parametrize(
    ("lock", "setting", "handler_seconds", "caller_seconds"),
    [
        pytest.param(ADD, "lock_timeout = 100", 60, 600, id="lock timeout"),
        pytest.param(ADD, "statement_timeout = 500", 60, 600, id="statement timeout"),
        pytest.param(
            "LOCK counters", "statement_timeout = 3000", 60, 600, id="statement timeout on a table"
        ),
        pytest.param(ADD, "lock_timeout = 0", 1, 600, id="handler timeout"),
        pytest.param(ADD, "lock_timeout = 0", 600, 2, id="caller's timeout"),
    ],
)
@pytest.mark.real_timeouts
async def test_a_wait_for_a_lock_is_reported_as_that_whichever_limit_ends_it(
    url: str, lock: str, setting: str, handler_seconds: float, caller_seconds: float
) -> None:
    service = Service("counters")

    @service.action(Action("counters", "add", request=Work), timeout_seconds=handler_seconds)
    async def add(tx: Transaction, work: Work) -> None:
        await tx.session.execute(text(f"SET LOCAL {setting}"))
        await tx.session.execute(text(ADD))

    async with run_service(service, url, database_statement_timeout_seconds=600) as running:
        async with running.locking(lock), asyncio.timeout(WAIT_TIMEOUT_SECONDS):
            (outcome,) = await together(
                running.execute(add.action, "first", Work(), caller_seconds=caller_seconds)
            )
        await running.execute(add.action, "first", Work())

    assert describe(outcome) == "database-busy"
    assert await rows(url, "SELECT value FROM counters WHERE id = 1") == [
        (2 if lock == ADD else 1,)
    ]


@pytest.mark.parametrize(
    ("wait_seconds", "work_seconds", "expected"),
    [
        pytest.param(1.5, 1, "done", id="gets its own time"),
        pytest.param(1, 600, "handler-timeout", id="uses up its own time"),
        pytest.param(3, 1.5, "database-busy", id="reaches twice its timeout"),
    ],
)
@pytest.mark.real_timeouts
async def test_a_wait_for_a_lock_does_not_use_up_the_timeout(
    url: str, wait_seconds: float, work_seconds: float, expected: str
) -> None:
    service = Service("counters")
    has_begun = asyncio.Event()

    @service.command(timeout_seconds=2)
    async def add(tx: Transaction, work: Work) -> None:
        has_begun.set()
        await tx.session.execute(text(ADD))
        await work_for(work_seconds)

    # Pings are rare with this idle timeout, and the wait must still be noticed.
    settings: dict[str, Any] = {"database_idle_transaction_timeout_seconds": 600}
    async with (
        run_service(service, url, **settings) as running,
        asyncio.TaskGroup() as tasks,
        running.locking(ADD),
    ):
        outcomes = tasks.create_task(together(add(Work(), key=None)))
        await has_begun.wait()
        await work_for(wait_seconds)

    assert list(map(describe, outcomes.result())) == [expected]


@pytest.mark.real_timeouts
async def test_a_wait_for_a_lock_is_still_counted_when_the_checks_get_no_response(
    url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    service = Service("counters")
    has_been_found = asyncio.Event()
    find_blocked = Database._find_blocked

    async def respond_until_found(database: Database, pids: list[int]) -> list[bool | None]:
        if has_been_found.is_set():
            await work_for(1.2)
        blocked = await find_blocked(database, pids)
        if any(blocked):
            has_been_found.set()
        return blocked

    monkeypatch.setattr(Database, "_find_blocked", respond_until_found)

    @service.command(timeout_seconds=3)
    async def add(tx: Transaction, work: Work) -> None:
        await tx.session.execute(text("SET LOCAL lock_timeout = 0"))
        await tx.session.execute(text(ADD))

    async with (
        run_service(service, url, database_statement_timeout_seconds=600) as running,
        asyncio.TaskGroup() as tasks,
        running.locking(ADD),
    ):
        outcomes = tasks.create_task(together(add(Work(), key=None)))
        await has_been_found.wait()
        await work_for(4)

    assert list(map(describe, outcomes.result())) == ["done"]


@pytest.mark.real_timeouts
async def test_a_wait_that_begins_shortly_before_the_callers_timeout_is_reported(url: str) -> None:
    service = Service("counters")

    @service.action(Action("counters", "add", request=Work), timeout_seconds=600)
    async def add(tx: Transaction, work: Work) -> None:
        await tx.session.execute(text("SET LOCAL lock_timeout = 0"))
        await work_for(2)
        await tx.session.execute(text(ADD))

    async with (
        run_service(service, url, database_statement_timeout_seconds=600) as running,
        running.locking(ADD),
        asyncio.timeout(WAIT_TIMEOUT_SECONDS),
    ):
        (outcome,) = await together(running.execute(add.action, "first", Work(), caller_seconds=2))

    assert describe(outcome) == "database-busy"


async def test_a_slow_check_for_a_lock_wait_delays_no_commit(
    url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    service = Service("counters")
    is_checking = asyncio.Event()

    async def never_respond(_connection: Connection) -> bool:
        is_checking.set()
        return await asyncio.Event().wait()

    @service.command()
    async def add(tx: Transaction, work: Work) -> None:
        await tx.session.execute(text(ADD))
        await is_checking.wait()

    monkeypatch.setattr(Connection, "check_blocked", never_respond)
    async with run_service(service, url), asyncio.timeout(WAIT_TIMEOUT_SECONDS):
        await add(Work(), key=None)


@pytest.mark.parametrize("afterwards", ["writes", "waits", "returns"])
@pytest.mark.real_timeouts
async def test_an_idle_transaction_timeout_counts_and_names_the_remedy(
    url: str, afterwards: str
) -> None:
    service = Service("counters")

    @service.command(timeout_seconds=WAIT_TIMEOUT_SECONDS)
    async def render(tx: Transaction, work: Work) -> None:
        await tx.session.execute(text(ADD))
        block_the_event_loop()
        if afterwards == "waits":
            await rows(url, "SELECT")
        if afterwards != "returns":
            await tx.session.execute(text(ADD))

    async with run_service(service, url, database_idle_transaction_timeout_seconds=IDLE_SECONDS):
        (outcome,) = await together(render(Work(), key=None))

    assert describe(outcome) == "handler-timeout"
    assert "asyncio.to_thread" in outcome.message


@pytest.mark.real_timeouts
async def test_an_idle_block_fails_with_the_remedy(url: str) -> None:
    service = Service("counters")

    async def pause() -> None:
        async with service.transaction() as tx:
            await tx.session.execute(text(ADD))
            await rows(url, ADD)  # This waits until the server has ended the transaction.
            await tx.session.execute(text(ADD))

    async with run_service(service, url, database_idle_transaction_timeout_seconds=IDLE_SECONDS):
        with pytest.raises(UnavailableError, match="DATABASE_IDLE_TRANSACTION_TIMEOUT_SECONDS"):
            await pause()


@pytest.mark.parametrize(
    ("max_freezes", "parked"), [(1, []), (100, [("timer:render",)])], ids=["once", "always"]
)
@pytest.mark.real_timeouts
async def test_a_neighbour_that_blocks_the_event_loop_parks_no_good_work(
    url: str, max_freezes: int, parked: list[tuple[str]]
) -> None:
    service = Service("counters")
    freezes = 0

    @service.command()
    async def render(tx: Transaction, work: Work) -> None:
        nonlocal freezes
        await tx.session.execute(text("SELECT pg_sleep(0.1)"))
        if freezes < max_freezes:
            freezes += 1
            block_the_event_loop()

    @service.command()
    async def add(tx: Transaction, work: Work) -> None:
        await tx.session.execute(text("SELECT pg_sleep(0.3)"))
        await tx.session.execute(text(ADD))

    async def have_ended() -> bool:
        return not await rows(
            url, "SELECT FROM dockyard.jobs WHERE kind LIKE 'timer:%' AND NOT parked"
        )

    async with run_service(
        service, url, background_tasks=True, database_idle_transaction_timeout_seconds=IDLE_SECONDS
    ):
        async with service.transaction() as tx:
            tx.schedule(add, Work(), after=timedelta(0))
            tx.schedule(render, Work(), after=timedelta(0))
        await until(have_ended)

    assert await rows(url, "SELECT kind FROM dockyard.jobs WHERE parked") == parked
    assert await rows(url, "SELECT value FROM counters WHERE id = 1") == [(1,)]


@pytest.mark.real_timeouts
async def test_a_slow_statement_before_a_handler_is_not_taken_for_an_idle_transaction(
    url: str,
) -> None:
    """The framework's own statements, such as the claim of a key, may wait for longer than the idle timeout."""
    service = Service("counters")

    async def add_after_a_slow_statement() -> None:
        async with service.transaction() as tx:
            await tx.connection.run(f"SELECT pg_sleep({1.5 * IDLE_SECONDS})")
            add = Invocation("add", lambda: tx.connection.run(ADD), timeout_seconds=1)
            await run_handler(service.settings, tx.connection, add)

    async with (
        run_service(
            service, url, database_idle_transaction_timeout_seconds=IDLE_SECONDS
        ) as running,
        running.locking(ADD),
    ):
        (outcome,) = await together(add_after_a_slow_statement())

    assert describe(outcome) == "database-busy"
