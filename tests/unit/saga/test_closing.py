"""A pivot or a last undo that is done and written down in one commit leaves what one does that goes step by step."""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any, NoReturn

import pytest

from libs.kernel.errors import DockyardError, InDoubt, Unavailable
from libs.saga.calls import CommandContext
from libs.saga.closing import Closing
from libs.saga.definition import Command, Saga
from libs.saga.executor import FLUSH_SECONDS, SWEEP_SECONDS
from libs.saga.log import ENDED, PARKED, Tail
from tests.simulation.shop import Deliver, pass_time, settle
from tests.unit.saga.sagas import pivot, retriable, step
from tests.unit.saga.test_executor import Bench, bench

SHORT = Saga("checkout", (step("take"), pivot("confirm")))
LONG = Saga("checkout", (step("take"), pivot("confirm"), retriable("tell")))


@pytest.mark.parametrize("saga", [SHORT, LONG], ids=["short", "long"])
async def test_its_log_tells_the_same_story(saga: Saga) -> None:
    stories = []
    for closes in (False, True):
        async with bench(sagas={"checkout": saga}, closes=closes) as b:
            b.start("o1", saga=saga)
            await settle()
            assert b.closer.closed == (["o1"] if closes else [])
            assert (await b.remembered("o1")).status == ENDED
            assert [(saga_id, state.outcome) for saga_id, state in b.rested] == [("o1", "completed")]
            assert set(b.shop.dos.values()) == {1}
            lines = (await b.remembered("o1")).lines
            assert [line.seq for line in lines] == [*range(1, len(lines) + 1)]
            stories.append(await b.words("o1"))
    assert stories[0] == stories[1]


async def test_what_cannot_be_closed_goes_step_by_step() -> None:
    async with bench(sagas={"checkout": SHORT}, closes=True, sold_out=[("o1", "confirm")]) as b:
        b.start("o1", "o2", saga=SHORT)
        await settle()
        assert b.closer.closed == ["o2"]
        assert b.shop.standing("o1", "take") == 0
        assert {saga_id: state.outcome for saga_id, state in b.rested} == {"o1": "undone", "o2": "completed"}


async def test_the_last_undo_is_written_down_with_the_end() -> None:
    stories = []
    for closes in (False, True):
        async with bench(closes=closes, sold_out=[("o1", "charge")]) as b:
            b.start("o1")
            await settle()
            assert b.closer.closed == (["o1"] if closes else [])
            assert [(saga_id, state.outcome) for saga_id, state in b.rested] == [("o1", "undone")]
            assert b.shop.standing("o1", "take") == 0
            stories.append(await b.words("o1"))
    assert stories[0] == stories[1]


async def test_an_undo_before_the_last_one_ends_nothing() -> None:
    long = Saga("checkout", (step("take"), step("charge"), step("book"), pivot("confirm")))
    async with bench(sagas={"checkout": long}, closes=True, sold_out=[("o1", "book")]) as b:
        b.start("o1", saga=long)
        await settle()
        assert b.shop.calls[-1] == "o1 charge.undo"
        assert b.closer.closed == ["o1"]
        assert b.shop.standing("o1", "take") == b.shop.standing("o1", "charge") == 0


async def test_what_others_had_to_write_is_written_though_nothing_could_be_closed() -> None:
    def lose(b: Bench) -> None:
        b.closer._before = failing(Unavailable("gone"))

    sold_out = [("o1", "take"), ("o3", "take")]
    async with bench(sagas={"checkout": LONG}, closes=True, sold_out=sold_out, before=lose) as b:
        b.log.gate.clear()
        b.start("o1", saga=LONG)
        await settle()
        # While that writes, the next two wait for each other's company.
        b.start("o2", "o3", saga=LONG)
        await settle()
        b.log.gate.set()
        await settle()
        assert await b.words("o2") == []
        assert await b.words("o3") == ["Started", "StepRejected", "UndoDecided", "Ended"]


async def test_who_was_queued_again_while_it_was_closed_in_vain_goes_step_by_step() -> None:
    """A flush queues whoever has something unsaved; a second try beside the steps would do both."""
    gate = asyncio.Event()
    tried: list[str] = []

    def hold(b: Bench) -> None:
        async def close(closings: Sequence[Closing], _: Sequence[Tail]) -> None:
            tried.extend(closing.tail.saga_id for closing in closings)
            await gate.wait()

        b.closer.close = close  # type: ignore[method-assign, assignment]

    async with bench(closes=True, before=hold) as b:
        b.start("o1")
        await settle()
        await pass_time(b.clock, 2 * FLUSH_SECONDS)
        gate.set()
        await settle()
        assert tried == ["o1"]
        assert [(saga_id, state.outcome) for saga_id, state in b.rested] == [("o1", "completed")]
        assert (await b.words("o1"))[-1] == "Ended"


def broken(*_: object) -> NoReturn:
    raise AssertionError("its effects must not be undone")


async def test_an_undo_that_cannot_be_had_is_somebodys_concern_at_last() -> None:
    def refuse(b: Bench) -> None:
        b.closer._before = broken

    async def network(_: Command, context: CommandContext, deliver: Deliver) -> Any:
        return broken() if context.operation == "undo" else await deliver()

    async with bench(closes=True, network=network, sold_out=[("o1", "charge")], before=refuse) as b:
        b.start("o1")
        await pass_time(b.clock, 10 * SWEEP_SECONDS)
        assert (await b.remembered("o1")).status == PARKED


async def test_an_undo_whose_command_cannot_be_made_is_somebodys_concern_at_last() -> None:
    saga = Saga("checkout", (replace(step("take"), undo=broken), step("charge"), pivot("confirm")))
    async with bench(sagas={"checkout": saga}, closes=True, sold_out=[("o1", "charge")]) as b:
        b.start("o1", saga=saga)
        await pass_time(b.clock, 10 * SWEEP_SECONDS)
        assert (await b.remembered("o1")).status == PARKED


def failing(error: DockyardError) -> Callable[[], None]:
    """Raises it the first time."""
    errors = [error]

    def fail() -> None:
        if errors:
            raise errors.pop()

    return fail


@pytest.mark.parametrize("moment", ["before", "after"])
async def test_a_commit_that_was_lost_is_looked_for_in_the_log(moment: str) -> None:
    def lose(b: Bench) -> None:
        error = Unavailable("gone") if moment == "before" else InDoubt("lost in the commit")
        setattr(b.closer, f"_{moment}", failing(error))

    async with bench(sagas={"checkout": LONG}, closes=True, before=lose) as b:
        b.start("o1", saga=LONG)
        await settle()
        assert b.rested == []
        await pass_time(b.clock, 2 * SWEEP_SECONDS)
        assert [(saga_id, state.outcome) for saga_id, state in b.rested] == [("o1", "completed")]
        assert set(b.shop.dos.values()) == {1}


@pytest.mark.parametrize("saga", [SHORT, LONG], ids=["short", "long"])
async def test_who_cancels_meanwhile_is_too_late(saga: Saga) -> None:
    async with bench(sagas={"checkout": saga}, closes=True) as b:
        b.closer._before = lambda: b.executor.request_cancel("o1", "changed my mind")
        b.start("o1", saga=saga)
        await settle()
        assert [(saga_id, state.outcome) for saga_id, state in b.rested] == [("o1", "completed")]
        assert b.shop.standing("o1", "confirm") == 1
        lines = (await b.remembered("o1")).lines
        assert [line.seq for line in lines] == [*range(1, len(lines) + 1)]


async def test_what_was_noted_before_is_written_once_though_it_was_about_to_be_written() -> None:
    """The log is flushed now and then; a flush that is under way must not be overtaken by the end of its saga."""
    async with bench(sagas={"checkout": SHORT}, closes=True) as b:
        b.log.gate.clear()
        b.start("o1", saga=SHORT)
        await pass_time(b.clock, 2 * FLUSH_SECONDS)
        b.log.gate.set()
        await settle()
        assert b.closer.closed == ["o1"]
        assert await b.words("o1") == ["Started", "StepDone", "PivotDecided", "StepDone", "Ended"]
