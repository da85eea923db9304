"""Tests that a task which outlives a rejected handler, as after `asyncio.gather`, adds nothing to the transaction."""

import asyncio
from collections.abc import Awaitable, Callable
from datetime import timedelta
from functools import partial

import pytest
from sqlalchemy import select, text

from dockyard import RejectedError, Service, Transaction
from dockyard.handlers.invocations import invoke_handlers
from dockyard.handlers.watchdog import Invocation, run_handler
from tests.framework.handlers.handler_kinds import Note, Notebook
from tests.framework.participant.hotels import Hotel
from tests.support.running_service import describe, run_service, together

STATE = (
    "SELECT hotels::text, (SELECT count(*) FROM dockyard.events), (SELECT count(*) FROM dockyard.jobs)"
    " FROM hotels ORDER BY 1"
)
service = Service("hotels")


class Race:
    """Two handlers. The first is rejected while its task is paused, and the second lets that task finish."""

    def __init__(self, write: Write) -> None:
        self.is_paused, self.may_resume = asyncio.Event(), asyncio.Event()
        self._write = write
        self._tasks: list[asyncio.Future[tuple[None]]] = []

    async def pause(self) -> None:
        self.is_paused.set()
        await self.may_resume.wait()

    async def reject(self, tx: Transaction) -> None:
        if not self._tasks:  # The handler runs again if its group fails.
            self._tasks.append(asyncio.gather(self._write(tx, self)))
        await self.is_paused.wait()
        raise RejectedError("the hotel is full", code="full")

    async def resume(self, tx: Transaction) -> None:
        hotel = await tx.session.get_one(Hotel, "beta")
        hotel.name = "beta"  # The task must not flush this, and fail the handler.
        self.may_resume.set()
        await together(*self._tasks)


Write = Callable[[Transaction, Race], Awaitable[None]]


@service.command(group_commit=True)
async def in_group(tx: Transaction, handler: Callable[[Transaction], Awaitable[None]]) -> None:
    await handler(tx)


@service.command()
async def remind(tx: Transaction, note: Note) -> None: ...


async def add_a_row(tx: Transaction, race: Race) -> None:
    await race.pause()
    tx.session.add(Hotel(name="gamma", free=1))


async def change_its_row(tx: Transaction, race: Race) -> None:
    hotel = await tx.session.get_one(Hotel, "alpha")
    await race.pause()
    hotel.free = 0


async def change_a_row_of_the_group(tx: Transaction, race: Race) -> None:
    await race.pause()
    (await tx.session.get_one(Hotel, "beta")).free = 0


async def merge_a_row(tx: Transaction, race: Race) -> None:
    await race.pause()
    await tx.session.merge(Hotel(name="beta", free=0))


async def merge_rows(tx: Transaction, race: Race) -> None:
    await race.pause()
    with tx.session.no_autoflush:
        await tx.session.merge_all([Hotel(name="beta", free=0)])


async def finish_a_query(tx: Transaction, race: Race) -> None:
    race.is_paused.set()
    for hotel in await tx.session.scalars(select(Hotel)):
        hotel.free = 0


async def finish_the_second_of_two_reads(tx: Transaction, race: Race) -> None:
    async def check() -> None:
        await tx.session.get_one(Hotel, "alpha")
        race.is_paused.set()

    await tx.session.connection()
    _, hotel = await asyncio.gather(check(), tx.session.get_one(Hotel, "beta"))
    hotel.free = 0


async def send_sql(tx: Transaction, race: Race) -> None:
    await race.pause()
    await tx.session.execute(text("DELETE FROM hotels"))


async def run_a_hook(tx: Transaction, race: Race) -> None:
    await run_handler(
        tx.unit.context.settings, tx.connection, Invocation("hook", partial(send_sql, tx, race))
    )


async def set_a_timer(tx: Transaction, race: Race) -> None:
    await race.pause()
    tx.schedule(remind, Note(""), after=timedelta(days=1))


async def record_an_event(tx: Transaction, race: Race) -> None:
    notebook = await tx.load(Notebook, "first")
    await race.pause()
    notebook.record(Note("late"))


@pytest.mark.parametrize(
    "write",
    [
        add_a_row,
        change_its_row,
        change_a_row_of_the_group,
        merge_a_row,
        merge_rows,
        finish_a_query,
        finish_the_second_of_two_reads,
        send_sql,
        run_a_hook,
        set_a_timer,
        record_an_event,
    ],
)
@pytest.mark.parametrize("sharing", ["group", "savepoints"])
async def test_the_task_of_a_rejected_handler_writes_nothing(
    hotels_url: str, sharing: str, write: Write
) -> None:
    async with run_service(service, hotels_url) as running:
        async with service.transaction() as tx:
            tx.add(notebook := Notebook("first"))
            notebook.record(Note("first"))
        before = await running.rows(STATE)

        race = Race(write)
        if sharing == "group":
            outcomes = await together(
                in_group(race.reject, key=None), in_group(race.resume, key=None)
            )
        else:
            async with service.transaction() as tx:
                outcomes = await invoke_handlers(
                    tx.unit, [Invocation("reject", partial(race.reject, tx))]
                )
                outcomes += await invoke_handlers(
                    tx.unit, [Invocation("resume", partial(race.resume, tx))]
                )

        assert list(map(describe, outcomes)) == ["full", "done"]
        assert await running.rows(STATE) == before
