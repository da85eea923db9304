"""G13: code inside a transaction cannot commit by itself or wait for a commit, and code outside one still can."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from datetime import timedelta
from functools import partial
from typing import Any

import pytest
from sqlalchemy import text
from sqlalchemy.ext.asyncio import AsyncSession

from dockyard import (
    Action,
    ExternalCall,
    RecordedEvent,
    RejectedError,
    Saga,
    SagaRun,
    Service,
    Transaction,
)
from dockyard.db import Connection
from tests.framework.handlers.bad_handlers import CATALOGUE, Behaviour
from tests.framework.handlers.handler_kinds import (
    KINDS,
    NOTES_TABLE,
    Note,
    Notebook,
    check_isolation,
    run_notes,
)
from tests.support.running_service import together
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

__all__ = ["run_notes"]

INSERT = text("INSERT INTO notes VALUES (:name)")
COUNT = text("SELECT count(*) FROM notes")
INNER, VALUES = Note("inner"), {"name": "inner"}
CREDIT = Action("notes", "add-credit", request=Note, result=Note)
PAY = Action("notes", "pay", request=Note, result=Note)

Work = Callable[[Transaction], Awaitable[object]]
service, saga = Service("notes"), Saga("note", input=Note)
notebooks = service.repository(Notebook)


@service.command()
async def credit(tx: Transaction, note: Note) -> None:
    await tx.session.execute(INSERT, {"name": note.name})


@service.action(CREDIT, timeout_seconds=WAIT_TIMEOUT_SECONDS)
async def credit_action(tx: Transaction, note: Note) -> Note:
    await credit.function(tx, note)
    return note


@service.external_action(PAY)
async def pay(call: ExternalCall, note: Note) -> Note:
    await credit(note, key=None)
    return note


@service.projection(of=Notebook, tables=[NOTES_TABLE])
async def note_list(session: AsyncSession, event: RecordedEvent) -> None: ...


@saga.pivot
async def credit_step(tx: Transaction, run: SagaRun[Note]) -> None:
    await credit.function(tx, run.input)


sagas = service.coordinator(saga)


@service.command(name="outer")
async def in_command(tx: Transaction, work: Any) -> None:
    await credit.function(tx, Note(tx.new_id("outer")))
    await work(tx)


async def in_block(work: Work) -> None:
    async with service.transaction() as tx:
        await credit.function(tx, Note("outer"))
        await work(tx)


async def open_a_transaction(_: object) -> None:
    async with service.transaction() as tx:
        await credit.function(tx, INNER)


async def write_in_a_session(_: object) -> None:
    async with service.session() as session:
        await session.execute(INSERT, VALUES)


async def add_in_a_session(_: object) -> None:
    async with service.session() as session:
        with suppress(RuntimeError):
            session.add(object())


async def write_through_the_engine(_: object) -> None:
    async with service.context.database.engine.begin() as connection:
        await connection.execute(INSERT, VALUES)


async def use_a_task_group(_: object) -> None:
    async with asyncio.TaskGroup() as group:
        group.create_task(credit(INNER, key=None))


async def reject_instead(_: object) -> None:
    try:
        await credit(INNER, key=None)
    except RuntimeError:
        raise RejectedError("the credit has failed") from None


async def leave_a_task_behind(tx: Transaction) -> None:
    tx.schedule(credit, INNER, after=timedelta(days=1))  # The task starts while this is written.
    asyncio.gather(credit(INNER, key=None), return_exceptions=True)


async def credit_all(connection: Connection, notes: list[Note]) -> None:
    await credit(notes[0], key=None)


async def defer_a_command(tx: Transaction) -> None:
    tx.defer(credit_all, INNER)


FUNCTION, OWN_SESSION, END = (
    "`await credit.function(tx, request)`",
    "use `tx.session`",
    "let the handler or block end",
)
MISTAKES: list[tuple[Work, str]] = [
    (lambda _: credit(INNER, key=None), FUNCTION),
    (lambda _: credit.execute(INNER, key="key"), FUNCTION),
    (lambda _: asyncio.gather(credit(INNER, key=None), return_exceptions=True), FUNCTION),
    (lambda _: asyncio.wait_for(credit(INNER, key=None), WAIT_TIMEOUT_SECONDS), FUNCTION),
    (use_a_task_group, FUNCTION),
    (reject_instead, FUNCTION),
    (leave_a_task_behind, FUNCTION),
    (defer_a_command, FUNCTION),
    (open_a_transaction, "use that transaction's `tx`"),
    (write_in_a_session, OWN_SESSION),
    (add_in_a_session, OWN_SESSION),
    (write_through_the_engine, OWN_SESSION),
    (lambda _: service.context.database.execute_write(INSERT, VALUES), OWN_SESSION),
    (lambda tx: tx.session.execute(text("/* now */ commit")), END),
    (lambda tx: tx.session.execute(text("ROLLBACK AND CHAIN")), END),
    (lambda tx: tx.connection.execute(text("END")), END),
    (lambda tx: tx.connection.run("SELECT 1; COMMIT"), END),
    (lambda _: credit_action(INNER, key="key"), "a step of a saga"),
    (lambda _: credit_action.undo("earlier"), "a step of a saga"),
    (lambda _: pay(INNER, key="key"), "a step of a saga"),
    (lambda _: sagas.call(CREDIT, "id", INNER), "a step of a saga"),
    (lambda _: sagas.wait("id", 1), "after the commit"),
    (lambda _: note_list.catch_up(), "after the commit"),
    (lambda _: notebooks.wait_for("id", bool, 1), "after the commit"),
    (lambda _: anext(notebooks.follow("id", bool, 1)), "after the commit"),
]


@pytest.mark.parametrize("run", [partial(in_command, key=None), in_block], ids=["command", "block"])
async def test_a_second_commit_is_forbidden_with_the_remedy_and_fails_the_transaction(
    run_notes: Any, run: Any
) -> None:
    async with run_notes(service) as running:
        wrong = []
        for number, (mistake, remedy) in enumerate(MISTAKES):
            (outcome,) = await together(run(mistake))
            notes = await running.rows("DELETE FROM notes RETURNING name")
            if notes or not isinstance(outcome, RuntimeError) or remedy not in str(outcome):
                wrong.append((number, outcome, notes))
        assert wrong == []


@pytest.mark.sweep_except(
    "after_hook-grouped", "local_step-alone", "subscriber-alone", "projection-grouped"
)
@pytest.mark.parametrize("group_commit", [False, True], ids=["alone", "grouped"])
@pytest.mark.parametrize("kind", KINDS)
async def test_every_kind_of_handler_fails_alone_even_if_it_catches_the_forbidden_call(
    run_notes: Any, kind: Any, group_commit: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def catch_the_forbidden_call(_: AsyncSession) -> None:
        with suppress(RuntimeError):
            await open_a_transaction(None)

    monkeypatch.setitem(CATALOGUE, "catches", Behaviour(catch_the_forbidden_call, "RuntimeError"))
    await check_isolation(run_notes, kind, ["catches"], group_commit=group_commit)


async def test_reads_and_work_after_the_commit_stay_allowed(run_notes: Any) -> None:
    has_committed, saga_ids = asyncio.Event(), []

    async def credit_later() -> None:
        await has_committed.wait()
        await credit(Note("task"), key=None)

    async def work(tx: Transaction) -> None:
        async with service.session() as session:
            assert await session.scalar(COUNT) == 0
        await tx.session.commit()
        await tx.connection.run(
            "SAVEPOINT s; SELECT '; COMMIT'; ROLLBACK TO s; DO $$ BEGIN NULL; END $$ -- ; END"
        )
        saga_ids.append(tx.new_id("note"))
        sagas.start(tx, saga, saga_ids[0], Note("step"))
        group.create_task(credit_later())
        tx.after_commit(lambda: group.create_task(open_a_transaction(None)))

    async with run_notes(service) as running:
        async with asyncio.TaskGroup() as group:
            await in_command(work, key=None)
            has_committed.set()
        await sagas.wait(saga_ids[0], WAIT_TIMEOUT_SECONDS)
        await in_block(lambda _: sagas.wait(saga_ids[0], 0))
        await pay(Note("external"), key="key")
        names = await running.rows("SELECT name FROM notes WHERE name NOT LIKE 'outer%' ORDER BY 1")

    assert names == [("external",), ("inner",), ("step",), ("task",)]


async def test_a_connection_that_a_handler_has_read_from_can_write_again(run_notes: Any) -> None:
    async def read(_: Transaction) -> None:
        async with service.session() as session:
            await session.scalar(COUNT)

    async with run_notes(service) as running:
        await together(*(in_command(read, key=None) for _ in range(24)))
        await together(*(credit(Note(str(number)), key=None) for number in range(24)))
        assert await running.rows(COUNT.text) == [(48,)]
