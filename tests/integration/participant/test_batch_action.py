"""Tests of actions whose one handler receives a whole batch of commands."""

from collections.abc import AsyncIterator
from typing import Any

import pytest

from dockyard import ExecutionMode, RejectedError, Service
from dockyard.execution.barrier import Operation
from dockyard.participant import ActionBatch
from tests.integration.participant.hotels import RESERVE, Entry, Reservation, Rooms
from tests.running_service import RunningService, describe, run_service, together

service = Service("hotels")
batch_sizes: list[int] = []


@service.batch_action(RESERVE)
async def reserve(batch: ActionBatch[Rooms, Reservation]) -> list[Any]:
    batch_sizes.append(len(batch.items))
    outcomes: list[Any] = []
    for item in batch.items:
        rooms = item.request if item.has_request else Rooms(item.result.hotel, item.result.count)
        if rooms.fault == "full":
            outcomes.append(RejectedError("the hotel is full", code="full"))
            continue
        item.tx.session.add(Entry(transaction_id=item.tx.id, phase=item.phase, hotel=rooms.hotel, rooms=rooms.count))
        match rooms.fault:
            case "bug":
                raise ZeroDivisionError
            case "raised-rejection":
                raise RejectedError("the hotel is full", code="full")
            case "wrong-type":
                outcomes.append(rooms)
            case "":
                outcomes.append(Reservation(rooms.hotel, rooms.count) if item.has_request else None)
    return outcomes


@pytest.fixture
async def hotels(hotels_url: str) -> AsyncIterator[RunningService]:
    async with run_service(service, hotels_url) as running:
        yield running


async def read_journal(hotels: RunningService) -> list[tuple[Any, ...]]:
    return await hotels.rows("SELECT transaction_id, phase, rooms FROM journal ORDER BY number")


async def test_one_call_gets_every_phase_but_no_duplicate_or_empty_compensation(hotels: RunningService) -> None:
    await hotels.execute(RESERVE, "t1", Rooms(count=1), mode=ExecutionMode.RESERVE)
    await hotels.execute(RESERVE, "t2", Rooms(count=2), mode=ExecutionMode.RESERVE)
    await hotels.execute(RESERVE, "t3", Rooms(count=3))
    await hotels.execute(RESERVE, "t4", Rooms(count=4))

    outcomes = await together(
        hotels.execute(RESERVE, "t1", operation=Operation.CONFIRM),
        hotels.execute(RESERVE, "t2", operation=Operation.UNDO),
        hotels.execute(RESERVE, "t3", operation=Operation.UNDO),
        hotels.execute(RESERVE, "t4", Rooms(count=4)),
        hotels.execute(RESERVE, "t5", operation=Operation.UNDO),
        hotels.execute(RESERVE, "t6", Rooms(count=6)),
        hotels.execute(RESERVE, "t7", Rooms(count=7), mode=ExecutionMode.RESERVE),
    )

    assert [outcome and outcome.count for outcome in outcomes] == [1, 2, 3, 4, None, 6, 7]
    assert batch_sizes[-1] == 5
    assert (await read_journal(hotels))[4:] == [
        ("t1", "confirm", 1),
        ("t2", "cancel", 2),
        ("t3", "compensate", 3),
        ("t6", "act", 6),
        ("t7", "try", 7),
    ]


async def test_returned_rejection_is_final_and_affects_only_its_item(hotels: RunningService) -> None:
    outcomes = await together(reserve(Rooms(fault="full"), transaction_id="t1"), reserve(Rooms(), transaction_id="t2"))
    assert list(map(describe, outcomes)) == ["full", "done"]

    calls = len(batch_sizes)
    assert list(map(describe, await together(reserve(Rooms(fault="full"), transaction_id="t1")))) == ["full"]
    assert len(batch_sizes) == calls


@pytest.mark.parametrize("fault", ["bug", "raised-rejection", "wrong-type", "no-outcome"])
async def test_faulty_handler_fails_only_the_command_that_triggers_it(hotels: RunningService, fault: str) -> None:
    first, faulty, last = await together(
        reserve(Rooms(), transaction_id="t1"),
        reserve(Rooms(fault=fault), transaction_id="t2"),
        reserve(Rooms(), transaction_id="t3"),
    )
    assert first == last == Reservation("alpha", 1)
    assert isinstance(faulty, Exception) and not isinstance(faulty, RejectedError)
    assert sorted(await read_journal(hotels)) == [("t1", "act", 1), ("t3", "act", 1)]
