"""Tests of group commit against PostgreSQL: `UnitOfWork.run_each` isolates the items that share a transaction."""

from collections.abc import AsyncIterator
from functools import partial

import pytest
from sqlalchemy import text

from dockyard import RejectedError, Service, UnavailableError
from dockyard.core.unit_of_work import UnitOfWork
from tests.conftest import DatabaseFactory
from tests.running_service import RunningService, describe, run_service

SEED_SQL = ("CREATE TABLE notes (name text, source text CHECK (name || source <> 'unwritabledeferred'))",)
INSERT_NOTE = text("INSERT INTO notes VALUES (:name, :source)")
KILL_CONNECTION = text("SELECT pg_terminate_backend(pg_backend_pid())")


@pytest.fixture
async def running(make_database: DatabaseFactory) -> AsyncIterator[RunningService]:
    async with run_service(Service("notes"), await make_database("notes", seed_sql=SEED_SQL)) as running:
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


@pytest.mark.parametrize("position", [0, 2, 4])
@pytest.mark.parametrize(
    ("name", "error"),
    [
        pytest.param("rejected", "rejected", id="handler raises"),
        pytest.param("invalid", "DivisionByZeroError", id="statement fails"),
        pytest.param("conflicting", "conflicting", id="writer raises at flush"),
        pytest.param("unwritable", "CheckViolationError", id="statement fails at flush"),
    ],
)
async def test_failing_item_leaves_nothing_and_the_others_take_effect_once(
    running: RunningService, name: str, error: str, position: int
) -> None:
    others = ["a", "b", "c", "d"]
    notified: list[str] = []
    async with running.context.unit() as unit:
        outcomes = await unit.run_each([*others[:position], name, *others[position:]], partial(handle, unit, notified))
        assert notified == []
    assert describe(outcomes.pop(position)) == error
    assert outcomes == notified == others
    assert await running.rows("SELECT * FROM notes ORDER BY name, source") == [
        (other, source) for other in others for source in ("deferred", "direct")
    ]


async def test_failing_item_keeps_what_was_deferred_before_the_batch(running: RunningService) -> None:
    notified: list[str] = []
    async with running.context.unit() as unit:
        await handle(unit, notified, "earlier")
        await unit.run_each(["rejected"], partial(handle, unit, notified))
    assert notified == ["earlier"]
    assert await running.rows("SELECT name FROM notes") == [("earlier",), ("earlier",)]


async def test_failure_of_a_write_deferred_before_the_batch_fails_the_transaction(running: RunningService) -> None:

    async def defer_then_run_batch() -> None:
        async with running.context.unit() as unit:
            await handle(unit, [], "conflicting")
            await unit.run_each(["a", "b"], partial(handle, unit, []))

    with pytest.raises(RejectedError):
        await defer_then_run_batch()
    assert await running.rows("SELECT * FROM notes") == []


async def test_lost_connection_fails_the_whole_batch(running: RunningService) -> None:
    notified: list[str] = []
    outcomes = None
    with pytest.raises(UnavailableError, match="was lost"):
        async with running.context.unit() as unit:
            outcomes = await unit.run_each(["a", "disconnected", "b"], partial(handle, unit, notified))
    assert (outcomes, notified) == (None, [])
    assert await running.rows("SELECT * FROM notes") == []
