"""Requests as both entrances take them in."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Sequence
from typing import Any

import pytest

from libs.kernel.errors import DockyardError, Unavailable
from libs.kernel.money import Money
from libs.resilience.admission import AdmissionController
from libs.runtime.batching import Batcher
from libs.runtime.clock import Ids
from services.order.adapters.watch import OrderWatch
from services.order.application import Application, Request, Wanted
from services.order.domain import Address, Line, Status, fold, place
from services.order.handlers import OrderCommand, Placing, Written
from tests.cards import SEALER
from tests.fakes.manual_clock import ManualClock
from tests.waiting import HANGS_SECONDS

WANTED = Wanted("ada", (Line("lamp", 1),), "tok_ok", Address("Ada", "Quay 1", "Hamburg", "20457", "DE"), "tcc")


class AllKnown:
    """Every product is in the catalogue."""

    async def complete(self, skus: Collection[str]) -> None:
        return


async def test_a_request_whose_twin_is_being_worked_on_is_answered_and_leaves_nothing_behind() -> None:
    begun, go_on = asyncio.Event(), asyncio.Event()
    asked: list[str] = []

    async def held(items: Sequence[Placing | OrderCommand]) -> Sequence[Written | DockyardError]:
        asked.extend(type(item).__name__ for item in items)
        begun.set()
        await go_on.wait()
        return [Unavailable("over")] * len(items)

    application = application_with(held)
    request = Request("k", b"asked")
    async with asyncio.TaskGroup() as group:
        first = group.create_task(outcome(application, request))
        await begun.wait()
        twin = group.create_task(outcome(application, request))
        await asyncio.sleep(0)
        await asyncio.sleep(0)
        assert twin.done(), "it waits for nobody"
        assert await outcome(application, Request("k", b"something else")) == "idempotency-key-reused"
        go_on.set()
    assert (first.result(), twin.result(), asked) == ("unavailable", "request-in-progress", ["Placing"])


async def test_who_leaves_before_his_order_is_begun_keeps_no_place() -> None:
    begun, go_on = asyncio.Event(), asyncio.Event()

    async def held(items: Sequence[Placing]) -> Sequence[Written | DockyardError]:
        begun.set()
        await go_on.wait()
        return [Unavailable("over")] * len(items)

    application = application_with(held)
    places = application._admission.in_flight
    async with asyncio.TaskGroup() as group:
        group.create_task(outcome(application, Request("first", b"")))
        await begun.wait()
        leaving = group.create_task(outcome(application, Request("second", b"")))
        for _ in range(10):
            await asyncio.sleep(0)
        assert len(places) == 2
        leaving.cancel()
        go_on.set()
    await application._placing.drain()
    assert not places


async def test_whose_wait_is_over_hears_what_is_known_though_the_database_stands_still() -> None:
    class Still:
        async def fold(self, order_id: str) -> None:
            await asyncio.Event().wait()

    async def accepted(items: Sequence[Placing]) -> Sequence[Written | DockyardError]:
        return [Written(fold(place(item.command, {"lamp": Money(1, "EUR")}))) for item in items]

    async with asyncio.timeout(HANGS_SECONDS):
        placed = await application_with(accepted, Still()).place(WANTED, Request("k", b"asked", wait_seconds=0.01))
    assert placed.order.status is Status.PENDING


def application_with(handle: Callable[[Sequence[Any]], Awaitable[Any]], queries: Any = None) -> Application:
    batcher: Batcher[Any, Written] = Batcher("test", handle)
    clock = ManualClock()
    admission = AdmissionController("orders", capacity=10, latency_seconds_max=60, clock=clock)
    return Application(batcher, batcher, queries, AllKnown(), OrderWatch(), clock, Ids(clock), SEALER, admission)


async def outcome(application: Application, request: Request) -> str:
    with pytest.raises(DockyardError) as error:
        await application.place(WANTED, request)
    return error.value.code
