"""Tests of how invocations share connections and wait for their turn, while others are slow, blocked or cancelled."""

import asyncio
from dataclasses import replace

import pytest
from sqlalchemy import text
from sqlalchemy.exc import StatementError

from dockyard import Action, RetryPolicy, Saga, SagaRun, Service, Transaction
from dockyard.batching.batcher import MONOTONIC
from dockyard.errors import LockTimeoutError
from dockyard.handlers import executor
from dockyard.request.metadata import current_request
from tests.framework.handlers.gated_rooms import Gate, Rooms, set_free
from tests.support.running_service import describe, rows, run_service, together
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until, work_for

SLEEP = text("SELECT pg_sleep(600)")
HAS_QUEUED = "SELECT 1 FROM dockyard.saga_log WHERE saga_id = $1 AND entry->>'kind' = 'queued'"
LONG = WAIT_TIMEOUT_SECONDS
# With the default pool size.
INVOCATIONS_PER_HANDLER = 6


async def test_slow_invocations_do_not_keep_another_handler_from_waiting_for_a_row(
    hotels_url: str,
) -> None:
    service, gate = Service("hotels"), Gate()
    slow, update = service.command(timeout_seconds=LONG)(gate.wait), service.command()(set_free)

    async with run_service(service, hotels_url) as hotels, asyncio.TaskGroup() as group:
        for _ in range(INVOCATIONS_PER_HANDLER):
            group.create_task(slow(Rooms(), key=None))
        await gate.until_reached(INVOCATIONS_PER_HANDLER)
        async with hotels.locking("SELECT FROM hotels FOR UPDATE"):
            waiter = group.create_task(update(Rooms(), key=None))
            await hotels.wait_for_lock_waiter()
        await waiter
        gate.opened.set()


def test_updates_of_one_row_with_different_values_wait_together() -> None:
    def name_row(*values: object) -> str:
        error = LockTimeoutError("locked")
        error.__cause__ = StatementError(
            "", "UPDATE hotels SET free = $1 WHERE name = $2", values, None
        )
        return executor._name_locked_row(error)

    assert name_row(1, "alpha") == name_row(2, "alpha") != name_row(1, "beta")


@pytest.mark.parametrize(
    "waits_for", ["its handler", "a connection", "its handler after a failed group"]
)
async def test_an_invocation_fails_when_it_has_waited_too_long_for_its_turn(
    hotels_url: str, monkeypatch: pytest.MonkeyPatch, waits_for: str
) -> None:
    service, gate, finished = Service("hotels"), Gate(), []

    async def book(tx: Transaction, rooms: Rooms) -> None:
        if tx.unit.group_timing:
            raise RuntimeError("the group fails")
        await gate.wait(tx, rooms)
        finished.append(rooms.hotel)

    slow = service.command(timeout_seconds=LONG, group_commit="group" in waits_for)(book)
    other = service.command(name="other", timeout_seconds=LONG)(book)
    # Two more invocations take the remaining connections.
    running = [slow] * INVOCATIONS_PER_HANDLER + [other] * 2 * (waits_for == "a connection")

    async with run_service(service, hotels_url), asyncio.TaskGroup() as group:
        for command in running:
            group.create_task(command(Rooms(), key=None))
        await gate.until_reached(len(running))
        monkeypatch.setattr(
            type(service.settings),
            "timeouts",
            replace(service.settings.timeouts, queue_seconds=0.05),
        )
        outcomes = await together(running[-1](Rooms("late"), key=None))
        gate.opened.set()

    assert (list(map(describe, outcomes)), set(finished)) == (["queue-timeout"], {"alpha"})


@pytest.mark.real_timeouts
async def test_attempts_that_only_waited_are_not_counted(hotels_url: str) -> None:
    service, gate, once = Service("hotels"), Gate(), RetryPolicy(1, 0, 0.05)
    slow = service.action(Action("hotels", "slow", request=Rooms), timeout_seconds=LONG)(gate.wait)
    update = service.action(Action("hotels", "update", request=Rooms))(set_free)
    queued, locked = (
        Saga(name, input=Rooms, outage_wait_seconds=0) for name in ("queued", "locked")
    )
    for saga, handler in ((queued, slow), (locked, update)):
        saga.step(
            handler.action, lambda run: run.input, compensate=False, retry=once, timeout_seconds=3
        )
    sagas = service.coordinator(queued, locked)

    async with (
        run_service(service, hotels_url, background_tasks=True) as hotels,
        asyncio.TaskGroup() as group,
    ):
        for number in range(INVOCATIONS_PER_HANDLER):
            group.create_task(slow(Rooms(), key=str(number)))
        await gate.until_reached(INVOCATIONS_PER_HANDLER)
        waiting = await sagas.run(queued, Rooms(), wait_seconds=0, key=None)
        await until(lambda: rows(hotels_url, HAS_QUEUED, waiting.saga_id))
        async with hotels.locking("SELECT FROM hotels FOR UPDATE"):
            blocked = await sagas.run(locked, Rooms(), wait_seconds=0, key=None)
            await until(lambda: rows(hotels_url, HAS_QUEUED, blocked.saga_id))
        gate.opened.set()
        assert (await sagas.wait(waiting.saga_id, LONG)).state == "completed"
        assert (await sagas.wait(blocked.saga_id, LONG)).state == "completed"


@pytest.mark.parametrize(("contract_seconds", "handler_seconds"), [(100, None), (None, 100)])
@pytest.mark.real_timeouts
async def test_default_timeout_of_a_step_covers_that_of_its_action(
    hotels_url: str, contract_seconds: int | None, handler_seconds: int | None
) -> None:
    service, saga, seconds_left = Service("hotels"), Saga("stay", input=Rooms), []
    action = Action("hotels", "slow", request=Rooms, timeout_seconds=contract_seconds)
    saga.step(action, lambda run: run.input, compensate=False)
    sagas = service.coordinator(saga)

    @service.action(action, timeout_seconds=handler_seconds)
    async def slow(tx: Transaction, rooms: Rooms) -> None:
        seconds_left.append(current_request().deadline - MONOTONIC())

    async with run_service(service, hotels_url, background_tasks=True):
        await sagas.run(saga, Rooms(), wait_seconds=LONG, key=None)

    assert slow.timeout_seconds == 100 and 50 < seconds_left[0] < 106


async def test_an_invocation_keeps_its_ordering_key_after_its_caller_is_cancelled(
    hotels_url: str,
) -> None:
    service, gate, committed = Service("hotels"), Gate(), []

    @service.command(ordering_key=lambda rooms: rooms.hotel, timeout_seconds=LONG)
    async def update(tx: Transaction, rooms: Rooms) -> None:
        if rooms.free == 1:
            await gate.wait(tx, rooms)
        tx.after_commit(lambda: committed.append(rooms.free))

    async with run_service(service, hotels_url), asyncio.TaskGroup() as group:
        first = group.create_task(update(Rooms(free=1), key=None))
        await gate.until_reached(1)
        first.cancel()
        group.create_task(update(Rooms(free=2), key=None))
        await update(Rooms("beta"), key=None)
        await update(Rooms("beta"), key=None)
        gate.opened.set()

    assert committed == [0, 0, 1, 2]


async def test_sagas_whose_steps_have_the_same_name_do_not_share_a_queue(hotels_url: str) -> None:
    service, gate = Service("hotels"), Gate()
    stuck, healthy = Saga("stuck", input=Rooms), Saga("healthy", input=Rooms)
    stuck.local(name="confirm", compensate=False, timeout_seconds=2 * LONG)(gate.wait)

    @healthy.local(compensate=False)
    async def confirm(tx: Transaction, run: SagaRun[Rooms]) -> None: ...

    sagas = service.coordinator(stuck, healthy)

    async def start(saga: Saga[Rooms]) -> str:
        async with service.transaction() as tx:
            sagas.start(tx, saga, saga_id := tx.new_id("stay"), Rooms())
        return saga_id

    async with run_service(service, hotels_url, background_tasks=True):
        for _ in range(INVOCATIONS_PER_HANDLER):
            await start(stuck)
        await gate.until_reached(INVOCATIONS_PER_HANDLER)
        status = await sagas.wait(await start(healthy), LONG)
        gate.opened.set()

    assert status.state == "completed"


@pytest.mark.parametrize("uses_session", [True, False], ids=["session", "connection"])
@pytest.mark.real_timeouts
async def test_a_timeout_cancels_the_running_statement(hotels_url: str, uses_session: bool) -> None:
    service = Service("hotels")

    @service.command(timeout_seconds=0.5)
    async def sleep_in_sql(tx: Transaction, rooms: Rooms) -> None:
        await (tx.session.execute(SLEEP) if uses_session else tx.connection.execute(SLEEP))

    async def has_ended() -> bool:
        query = "SELECT FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'PgSleep'"
        return not await rows(hotels_url, query)

    async with run_service(service, hotels_url, database_statement_timeout_seconds=600):
        assert list(map(describe, await together(sleep_in_sql(Rooms(), key=None)))) == [
            "handler-timeout"
        ]
        await until(has_ended)


@pytest.mark.real_timeouts
async def test_keeping_a_transaction_alive_does_not_disturb_a_streamed_result(
    hotels_url: str,
) -> None:
    """An empty statement could collide with a fetch, so none is sent, and the transaction may be idle for longer."""
    service = Service("hotels")

    @service.command(timeout_seconds=LONG)
    async def read_all(tx: Transaction, rooms: Rooms) -> None:
        backend = await tx.session.scalar(text("SELECT pg_backend_pid()"))
        result = await tx.session.stream(text("SELECT generate_series(1, 200)"))
        await work_for(service.settings.database_idle_transaction_timeout_seconds + 0.5)
        last_query = await rows(
            hotels_url, "SELECT query FROM pg_stat_activity WHERE pid = $1", backend
        )
        assert last_query == [("SELECT generate_series(1, 200)",)]
        assert len(await result.all()) == 200

    async with run_service(service, hotels_url):
        await read_all(Rooms(), key=None)


@pytest.mark.real_timeouts
async def test_a_backlog_is_split_into_groups_that_finish_in_time(
    hotels_url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    service = Service("hotels")
    units = []

    @service.command(group_commit=True)
    async def book(tx: Transaction, rooms: Rooms) -> None:
        units.append(tx.unit)
        await work_for(0.05)

    async with run_service(service, hotels_url, group_commit_timeout_seconds=2):
        monkeypatch.setattr(
            type(service.settings),
            "timeouts",
            replace(service.settings.timeouts, queue_seconds=LONG),
        )
        await asyncio.gather(*(book(Rooms(), key=None) for _ in range(60)))

    assert len(units) == 60, "no invocation has run twice"
    assert 1 < max(map(units.count, units)) <= 2 / 0.05
