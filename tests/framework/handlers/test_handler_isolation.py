"""G13: each bad handler runs as every kind of handler, beside healthy invocations.

The handlers that hang run at the default timeouts.
"""

import asyncio
from typing import Any

import pytest

from dockyard import Service, Transaction
from tests.framework.handlers.bad_handlers import CATALOGUE, QUICK, tenant
from tests.framework.handlers.handler_kinds import (
    KINDS,
    NOTES,
    NOTES_TABLE,
    WRITE,
    Note,
    Notebook,
    action,
    check_isolation,
    command,
    declare_external_action,
    run_notes,
    write_note,
)
from tests.support.participant_commands import UNDO, make_command, send_batch, summarise
from tests.support.running_service import RunningService, together
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

__all__ = ["run_notes"]  # Fixtures.


@pytest.mark.sweep_except(
    "command-alone",
    "action-grouped",
    "before_hook-grouped",
    "after_hook-alone",
    "local_step-alone",
    "pivot-grouped",
    "subscriber-grouped",
    "projection-alone",
)
@pytest.mark.parametrize("group_commit", [False, True], ids=["alone", "grouped"])
@pytest.mark.parametrize("kind", KINDS)
async def test_handlers_that_fail_harm_no_other_invocation(
    run_notes: Any, kind: Any, group_commit: bool
) -> None:
    await check_isolation(run_notes, kind, QUICK, group_commit=group_commit)


@pytest.mark.sweep_except("action-grouped", "pivot-alone")
@pytest.mark.parametrize("group_commit", [False, True], ids=["alone", "grouped"])
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.real_timeouts
async def test_handlers_that_hang_harm_no_other_invocation(
    run_notes: Any, kind: Any, group_commit: bool
) -> None:
    await check_isolation(run_notes, kind, CATALOGUE.keys() - QUICK, group_commit=group_commit)


@pytest.mark.parametrize("kind", [command, action])
async def test_a_group_gives_each_invocation_its_own_context_variables(
    run_notes: Any, kind: Any
) -> None:
    service = Service("notes")
    invoke = kind(service, group_commit=True)
    names = ["sets_a_context_variable", "healthy-1", "healthy-2"]

    async def invoke_as_tenant(running: RunningService, name: str) -> str:
        tenant.set(name)
        await invoke(running, name)
        return tenant.get()

    async with run_notes(service) as running:
        assert await together(*(invoke_as_tenant(running, name) for name in names)) == names
        notes = await running.rows("SELECT * FROM notes")

    assert {name: variable for name, variable, _ in notes} == {name: name for name in names}


@pytest.mark.real_timeouts
async def test_a_timeout_is_logged_with_the_handler_and_where_it_waited(
    run_notes: Any, caplog: pytest.LogCaptureFixture
) -> None:
    service = Service("notes")
    write = service.command(timeout_seconds=0.5)(write_note)

    async with run_notes(service):
        (outcome,) = await together(write(Note("never_returns"), key=None))

    assert str(outcome) == "write_note did not finish within 0.5 s"
    (fields,) = (vars(record) for record in caplog.records if record.message == "handler timed out")
    assert fields["handler"] == "write_note"
    assert "in never_returns" in fields["waiting_at"]


@pytest.mark.real_timeouts
async def test_a_timeout_that_the_coordinator_has_missed_is_reported_to_its_next_attempt(
    run_notes: Any,
) -> None:
    service, erased = Service("notes"), []

    @service.action(WRITE, timeout_seconds=2)
    async def write(tx: Transaction, note: Note) -> Note:
        return note

    @write.compensate
    async def erase(tx: Transaction, note: Note) -> None:
        erased.append(note)
        await asyncio.Event().wait()

    undo = make_command(WRITE, Note("a"), "t1", UNDO, time_left_ms=1)
    async with (
        run_notes(service, batch_response_timeout_seconds=10) as running,
        running.grpc("internal") as channel,
    ):
        await running.execute(WRITE, "t1", Note("a"))
        results = [(await send_batch(channel, undo))[0] for _ in range(2)]

    assert [summarise(result) for result in results] == ["fault handler-timeout"] * 2
    assert len(erased) == 1


async def test_a_handler_that_always_hangs_leaves_connections_for_others(run_notes: Any) -> None:
    service, release = Service("notes"), asyncio.Event()
    write = service.command()(write_note)

    @service.command(timeout_seconds=WAIT_TIMEOUT_SECONDS)
    async def hang(tx: Transaction, note: Note) -> None:
        await release.wait()

    async with run_notes(service) as running, asyncio.TaskGroup() as group:
        for _ in range(30):
            group.create_task(hang(Note(""), key=None))
        await asyncio.sleep(0)
        await write(Note("healthy"), key=None)
        await running.context.database.ping()
        release.set()


@pytest.mark.parametrize(
    "declare",
    [
        lambda service: service.command(),
        lambda service: service.action(WRITE),
        lambda service: service.action(WRITE)(write_note).compensate,
        lambda service: service.action(WRITE)(write_note).prefetch,
        lambda service: service.external_action(WRITE),
        lambda service: declare_external_action(service, group_commit=False).before,
        lambda service: service.subscribe(NOTES, Note),
        lambda service: service.subscribe_batch(NOTES, Note),
        lambda service: service.projection(of=Notebook, tables=[NOTES_TABLE]),
    ],
)
def test_a_handler_with_the_wrong_form_is_refused_where_it_is_declared(declare: Any) -> None:
    def without_async(tx: Transaction, note: Note) -> None: ...

    async def with_three_parameters(tx: Transaction, note: Note, extra: int) -> None: ...

    for function in (without_async, with_three_parameters):
        with pytest.raises(TypeError, match=f"declare it as `async def {function.__name__}"):
            declare(Service("notes"))(function)
