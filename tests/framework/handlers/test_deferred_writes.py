"""Tests of buffered writes and callbacks: an invocation leaves none if it fails, or if writing them does."""

from collections.abc import AsyncIterator, Sequence
from functools import partial

import pytest
from sqlalchemy import text

from dockyard import RejectedError, Service
from dockyard.context.unit_of_work import UnitOfWork, open_unit
from dockyard.handlers.executor import Executor
from dockyard.handlers.invocations import invoke_handlers
from dockyard.handlers.watchdog import Invocation
from tests.support.running_service import RunningService, describe, run_service, together
from tests.support.temp_databases import DatabaseFactory

SEED_SQL = (
    "CREATE TABLE notes (name text, source text CHECK (name || source <> 'unwritabledeferred'))",
)
INSERT_NOTE = text("INSERT INTO notes VALUES (:name, :source)")
KILL_CONNECTION = text("SELECT pg_terminate_backend(pg_backend_pid())")


@pytest.fixture
async def running(make_database: DatabaseFactory) -> AsyncIterator[RunningService]:
    async with run_service(
        Service("notes"), await make_database("notes", seed_sql=SEED_SQL)
    ) as running:
        yield running


async def write_deferred(unit: UnitOfWork, names: list[str]) -> None:
    if "conflicting" in names:
        raise RejectedError("the note conflicts with another", code="conflicting")
    for name in names:
        await unit.connection.execute(INSERT_NOTE, {"name": name, "source": "deferred"})


async def handle(unit: UnitOfWork, notified: list[str], name: str) -> str:
    """Write a row, defer a second one and add a callback. Then fail, if the name says so."""
    await unit.connection.execute(INSERT_NOTE, {"name": name, "source": "direct"})
    unit.defer(write_deferred, name)
    unit.after_commit(lambda: notified.append(name))
    if name == "rejected":
        raise RejectedError("the note is rejected", code="rejected")
    if name == "invalid":
        await unit.connection.execute(text("SELECT 1 / 0"))
    if name == "disconnected":
        await unit.connection.execute(KILL_CONNECTION)
    return name


async def invoke(notified: list[str], unit: UnitOfWork, names: Sequence[str]) -> Sequence[object]:
    return await invoke_handlers(
        unit, [Invocation("handle", partial(handle, unit, notified, name)) for name in names]
    )


@pytest.mark.sweep_except(
    "handler raises-False-2",
    "statement fails-True-0",
    "writer raises at flush-True-4",
    "statement fails at flush-False-2",
    "connection is lost-True-0",
)
@pytest.mark.parametrize(("group_commit", "position"), [(False, 2), (True, 0), (True, 4)])
@pytest.mark.parametrize(
    ("name", "error"),
    [
        pytest.param("rejected", "rejected", id="handler raises"),
        pytest.param("invalid", "DivisionByZeroError", id="statement fails"),
        pytest.param("conflicting", "conflicting", id="writer raises at flush"),
        pytest.param("unwritable", "CheckViolationError", id="statement fails at flush"),
        pytest.param("disconnected", "unavailable", id="connection is lost"),
    ],
)
async def test_failing_item_leaves_nothing_and_the_others_take_effect_once(
    running: RunningService, name: str, error: str, group_commit: bool, position: int
) -> None:
    others = ["a", "b", "c", "d"]
    notified: list[str] = []
    executor = Executor(
        running.context, "notes", partial(invoke, notified), group_commit=group_commit
    )
    outcomes = await together(*map(executor.submit, [*others[:position], name, *others[position:]]))
    assert describe(outcomes.pop(position)) == error
    assert outcomes == sorted(notified) == others
    assert await running.rows("SELECT * FROM notes ORDER BY name, source") == [
        (other, source) for other in others for source in ("deferred", "direct")
    ]


async def test_failing_item_keeps_what_was_deferred_before_it(running: RunningService) -> None:
    notified: list[str] = []
    async with open_unit(running.context) as unit:
        await handle(unit, notified, "earlier")
        await invoke(notified, unit, ["rejected"])
    assert notified == ["earlier"]
    assert await running.rows("SELECT name FROM notes") == [("earlier",), ("earlier",)]


async def test_failure_of_a_write_deferred_before_it_fails_the_transaction(
    running: RunningService,
) -> None:

    async def defer_then_invoke() -> None:
        async with open_unit(running.context) as unit:
            await handle(unit, [], "conflicting")
            await invoke([], unit, ["a"])

    with pytest.raises(RejectedError):
        await defer_then_invoke()
    assert await running.rows("SELECT * FROM notes") == []
