"""Tests of the default paths: a rejection without a savepoint, and outside calls without hooks."""

import asyncio
import re
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import Any

import pytest

from dockyard import (
    Action,
    ExternalCall,
    InDoubtError,
    RejectedError,
    Saga,
    SagaRun,
    Service,
    Transaction,
    UnavailableError,
)
from dockyard.clock import SystemClock
from dockyard.context.framework_context import FrameworkContext
from dockyard.context.unit_of_work import open_unit
from dockyard.handlers.keyed_locks import KeyedLocks
from dockyard.idempotency.barrier import Operation
from dockyard.request.metadata import ClientDisconnectFlag, RequestMetadata, use_request_metadata
from tests.framework.handlers.gated_rooms import Gate, Rooms, set_free
from tests.framework.saga.unit.scheduler_harness import http_error
from tests.support.running_service import RunningService, describe, run_service, together
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until

UPDATE, CALL = Action("hotels", "update", request=Rooms), Action("hotels", "call", request=Rooms)
SELECT_FREE = "SELECT free FROM hotels WHERE name = 'alpha'"


@asynccontextmanager
async def run_hotels(url: str, *, rejects: bool) -> AsyncIterator[RunningService]:
    service = Service("hotels")

    async def check() -> None:
        if rejects:
            raise RejectedError("no room", code="sold-out")

    @service.action(UPDATE)
    async def update(tx: Transaction, rooms: Rooms) -> None:
        await set_free(tx, rooms)
        async with asyncio.TaskGroup() as group:  # A rejection stays one in an `ExceptionGroup`.
            group.create_task(check())

    async with run_service(service, url) as running:
        yield running


def run_before_second_transaction(
    monkeypatch: pytest.MonkeyPatch, rival: Callable[[], Awaitable[object]]
) -> None:
    opened = []

    @asynccontextmanager
    async def unit(context: FrameworkContext, **options: Any) -> AsyncIterator[Any]:
        opened.append(options)
        if len(opened) == 2:
            await rival()
        async with open_unit(context, **options) as unit:
            yield unit

    monkeypatch.setattr("dockyard.handlers.executor.open_unit", unit)


@pytest.mark.parametrize(
    ("rival", "first", "retry"),
    [
        ("nothing", "sold-out", "sold-out"),
        ("duplicate", "done", "done"),
        ("compensation", "already-compensated", "already-compensated"),
        ("outage", "unavailable", "done"),
    ],
)
async def test_a_rejection_counts_only_if_it_is_stored_first(
    hotels_url: str, rival: str, first: str, retry: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with (
        run_hotels(hotels_url, rejects=True) as strict,
        run_hotels(hotels_url, rejects=False) as lenient,
    ):

        async def interfere() -> None:
            if rival == "outage":
                raise UnavailableError("the database is down")
            if rival == "duplicate":
                await lenient.execute(UPDATE, "t1", Rooms(free=77))
            if rival == "compensation":
                await lenient.execute(UPDATE, "t1", operation=Operation.UNDO)

        run_before_second_transaction(monkeypatch, interfere)
        outcomes = await together(strict.execute(UPDATE, "t1", Rooms(free=77)))
        outcomes += await together(lenient.execute(UPDATE, "t1", Rooms(free=77)))

        assert list(map(describe, outcomes)) == [first, retry]
        assert (await strict.rows(SELECT_FREE) == [(77,)]) == (retry == "done")


@pytest.mark.parametrize("group_commit", [False, True])
async def test_a_queued_invocation_of_a_disconnected_client_is_not_begun(
    hotels_url: str, group_commit: bool
) -> None:
    service, gate, client = Service("hotels"), Gate(), ClientDisconnectFlag()
    book = service.command(group_commit=group_commit, ordering_key=lambda _: "all")(gate.wait)

    async with run_service(service, hotels_url), asyncio.TaskGroup() as group:
        group.create_task(book(Rooms(), key=None))
        await gate.until_reached(1)
        with use_request_metadata(RequestMetadata(client=client)):
            queued = group.create_task(together(book(Rooms(), key=None)))
        await asyncio.sleep(0)
        client.is_disconnected = True
        gate.opened.set()
    assert list(map(describe, queued.result())) == ["deadline-exceeded"]


async def test_a_pivot_whose_commit_is_in_doubt_runs_once_with_a_frozen_clock(
    hotels_url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    service, saga, clock, runs = Service("hotels"), Saga("stay", input=Rooms), SystemClock(), []
    vars(clock)["now"] = lambda now=clock.now(): now  # noqa: B008

    @saga.pivot
    async def confirm(tx: Transaction, run: SagaRun[Rooms]) -> None:
        runs.append(run.id)

    sagas = service.coordinator(saga)
    async with run_service(service, hotels_url, clock=clock, background_tasks=True) as hotels:

        @asynccontextmanager
        async def lose_first_response(
            context: FrameworkContext, **options: Any
        ) -> AsyncIterator[Any]:
            async with open_unit(context, **options) as unit:
                yield unit
            if len(runs) == 1:
                raise InDoubtError("the connection was lost during the commit")

        monkeypatch.setattr("dockyard.handlers.executor.open_unit", lose_first_response)
        await sagas.run(saga, Rooms(), wait_seconds=0, key=None)
        await until(lambda: hotels.rows("SELECT FROM dockyard.sagas WHERE status = 'ended'"))

        async def has_stopped() -> bool:
            return not sagas._running().runtime.scheduler.drivers

        await until(has_stopped)
    assert len(runs) == 1


async def test_waiters_get_a_lock_by_rank_even_if_the_next_is_cancelled() -> None:
    locks, order = KeyedLocks(), []

    async def wait(rank: str) -> None:
        async with locks.hold("row", rank):
            order.append(rank)

    async with asyncio.TaskGroup() as group:
        async with locks.hold("row", "z"):
            tasks = {rank: group.create_task(wait(rank)) for rank in "cab"}
            await asyncio.sleep(0)
        tasks["a"].cancel()
    assert order == ["b", "c"]


@asynccontextmanager
async def run_caller(
    url: str, function: Callable[[ExternalCall, Rooms], Awaitable[None]]
) -> AsyncIterator[RunningService]:
    service = Service("hotels")
    service.external_action(CALL, timeout_seconds=WAIT_TIMEOUT_SECONDS)(function)
    async with run_service(service, url) as running:
        yield running


async def test_replicas_that_begin_the_same_calls_make_each_once(hotels_url: str) -> None:
    called: list[str] = []

    async def call(call: ExternalCall, rooms: Rooms) -> None:
        called.append(call.transaction_id)

    ids = [f"t{number}" for number in range(10, 30)]
    async with run_caller(hotels_url, call) as first, run_caller(hotels_url, call) as second:
        await asyncio.gather(
            *(first.execute(CALL, id_, Rooms()) for id_ in ids),
            *(second.execute(CALL, id_, Rooms()) for id_ in ids[::-1]),
        )
    assert sorted(called) == ids


async def test_no_replica_repeats_a_call_before_the_time_that_the_outside_system_has_named(
    hotels_url: str,
) -> None:
    errors = [http_error(429, "900")]

    async def call(call: ExternalCall, rooms: Rooms) -> None:
        if errors:
            raise errors.pop()

    async with run_caller(hotels_url, call) as first, run_caller(hotels_url, call) as second:
        for replica, operation in (
            (first, Operation.DO),
            (second, Operation.DO),
            (second, Operation.UNDO),
        ):
            (error,) = await together(
                replica.execute(CALL, "t1", Rooms() if operation == "do" else None, operation)
            )
            assert isinstance(error, InDoubtError) and 600 < (error.retry_after_seconds or 0) <= 900
        assert await first.rows(
            "SELECT open_attempts FROM dockyard.external_calls WHERE operation = 'do'"
        ) == [(0,)]
        await first.rows("UPDATE dockyard.external_calls SET throttled_until = now()")
        await second.execute(CALL, "t1", Rooms())


@pytest.mark.parametrize("table", ["barrier", "external_calls"])
async def test_a_locked_call_delays_no_other_result(hotels_url: str, table: str) -> None:
    gate = Gate()
    async with run_caller(hotels_url, gate.wait) as hotels, asyncio.TaskGroup() as group:  # type: ignore[arg-type]
        locked, free = (
            group.create_task(hotels.execute(CALL, name, Rooms())) for name in ("locked", "free")
        )
        await gate.until_reached(2)
        async with hotels.locking(
            f"SELECT FROM dockyard.{table} WHERE transaction_id = 'locked' FOR UPDATE"
        ):
            gate.opened.set()
            await free
            await hotels.wait_for_lock_waiter()
        await locked
        assert await hotels.rows("SELECT count(result) FROM dockyard.barrier") == [(2,)]


async def test_a_key_that_is_being_claimed_fails_no_other_intent(hotels_url: str) -> None:
    async def call(call: ExternalCall, rooms: Rooms) -> None: ...

    claim = "INSERT INTO dockyard.barrier VALUES ('locked', 'call', 'do', '', NULL, 'undo')"
    async with (
        run_caller(hotels_url, call) as hotels,
        asyncio.TaskGroup() as group,
        hotels.locking(claim),
    ):
        group.create_task(together(hotels.execute(CALL, "locked", Rooms())))
        await asyncio.sleep(0)
        await hotels.execute(CALL, "free", Rooms())


async def test_no_call_begins_after_the_drain(hotels_url: str) -> None:
    async def call(call: ExternalCall, rooms: Rooms) -> None: ...

    async with run_caller(hotels_url, call) as hotels:
        for drain in hotels.context.lifecycle.drain_hooks:
            await drain()
        with pytest.raises(UnavailableError, match="shutting down"):
            await hotels.execute(CALL, "t1", Rooms())


@pytest.mark.parametrize("is_analysed", [False, True])
async def test_plans_that_are_cached_for_small_tables_read_no_whole_index(
    hotels_url: str, is_analysed: bool
) -> None:
    service, saga = Service("hotels"), Saga("stay", input=Rooms)

    @saga.external(compensate=False)
    async def call(call: ExternalCall, run: SagaRun[Rooms]) -> None: ...

    sagas = service.coordinator(saga)
    async with run_service(service, hotels_url, background_tasks=True) as hotels:
        await sagas.run(saga, Rooms(), wait_seconds=WAIT_TIMEOUT_SECONDS, key=None)
        if is_analysed:
            await hotels.rows(
                "ANALYZE dockyard.barrier, dockyard.external_calls, dockyard.sagas, dockyard.saga_log, dockyard.jobs"
            )
        pool = hotels.context.reserved_database.engine
        async with pool.connect() as first, pool.connect() as second:
            plans = "\n".join([await explain_prepared(first), await explain_prepared(second)])
    assert "sagas_pkey" in plans
    assert (
        re.findall(
            r"Index.*Scan.*\n(?!\s*Index Cond: \(+(?:transaction_id|saga_id|saga|id|turn) =)", plans
        )
        == []
    )


async def explain_prepared(connection: Any) -> str:
    driver, lines = (await connection.get_raw_connection()).driver_connection, []
    query = "SELECT name, cardinality(parameter_types) FROM pg_prepared_statements WHERE statement ~ 'dockyard[.]'"
    for name, count in await driver.fetch(f"{query} AND statement !~ 'pg_prepared'"):
        lines += [
            line
            for (line,) in await driver.fetch(
                f"EXPLAIN EXECUTE {name}({', '.join(['NULL'] * count)})"
            )
        ]
    return "\n".join(lines)
