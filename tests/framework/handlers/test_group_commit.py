"""Tests that handlers which share a database transaction cannot corrupt or stall each other."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress

import pytest
from sqlalchemy import select
from sqlalchemy.exc import IntegrityError

from dockyard import RejectedError, Service, Transaction, UnavailableError
from dockyard.db import Connection
from dockyard.participant.action_command import ActionCommand
from dockyard.participant.registered_actions import ParticipantRuntime
from tests.framework.participant.hotels import BLOCK, RESERVE, Entry, Hotel, Rooms
from tests.framework.participant.hotels import service as hotels_service
from tests.support.running_service import RunningService, describe, rows, run_service, together


async def commit(tx: Transaction) -> None:
    await tx.session.commit()


async def close(tx: Transaction) -> None:
    await tx.session.close()


async def roll_back(tx: Transaction) -> None:
    await tx.session.rollback()


async def ignore_failed_flush(tx: Transaction) -> None:
    tx.session.add(Hotel(name="gamma", free=-1))
    with suppress(IntegrityError):
        await tx.session.flush()


@pytest.mark.sweep_except(
    "commit-middle", "close-last", "roll_back-middle", "ignore_failed_flush-last"
)
@pytest.mark.parametrize("position", [1, 2], ids=["middle", "last"])
@pytest.mark.parametrize("misuse", [commit, close, roll_back, ignore_failed_flush])
async def test_handler_that_ends_the_shared_session_neither_loses_nor_repeats_writes(
    hotels_url: str, misuse: Callable[[Transaction], Awaitable[None]], position: int
) -> None:
    service = Service("hotels")

    @service.action(BLOCK, group_commit=True)
    async def block(tx: Transaction, request: Rooms) -> None:
        tx.session.add(Entry(transaction_id=tx.id, phase="block", hotel=request.hotel, rooms=1))
        if tx.id == f"t{position}":
            await misuse(tx)

    async with run_service(service, hotels_url) as hotels:
        outcomes = await together(
            *(hotels.execute(BLOCK, f"t{number}", Rooms()) for number in range(3))
        )

    succeeded = [(f"t{number}",) for number in range(3) if number != position or misuse is commit]
    assert [
        (f"t{number}",) for number, outcome in enumerate(outcomes) if outcome is None
    ] == succeeded
    assert await rows(hotels_url, "SELECT transaction_id FROM journal ORDER BY 1") == succeeded


@pytest.mark.parametrize("uses_get", [True, False], ids=["get", "select"])
async def test_locking_a_row_never_returns_a_stale_copy_that_the_group_has_loaded(
    hotels_url: str, uses_get: bool
) -> None:
    service = Service("hotels")

    @service.action(BLOCK, group_commit=True)
    async def block(tx: Transaction, request: Rooms) -> None:
        if uses_get:
            hotel = await tx.session.get_one(Hotel, request.hotel, with_for_update=True)
        else:
            hotel = (
                await tx.session.scalars(
                    select(Hotel).filter_by(name=request.hotel).with_for_update()
                )
            ).one()
        hotel.free -= request.count

    @block.prefetch
    async def load(tx: Transaction, requests: Sequence[Rooms]) -> Sequence[Hotel]:
        unlocked = (await tx.session.scalars(select(Hotel))).all()
        await rows(
            hotels_url, "UPDATE hotels SET free = 5 WHERE free > 5"
        )  # Another replica, once.
        return unlocked

    async with run_service(service, hotels_url) as hotels:
        await asyncio.gather(
            hotels.execute(BLOCK, "t1", Rooms()), hotels.execute(BLOCK, "t2", Rooms())
        )

    assert await rows(hotels_url, "SELECT free FROM hotels WHERE name = 'alpha'") == [(3,)]


async def test_a_group_is_one_transaction_even_if_handlers_reject_before_they_write(
    hotels_url: str,
) -> None:
    service = Service("hotels")

    @service.action(BLOCK, group_commit=True)
    async def block(tx: Transaction, request: Rooms) -> None:
        hotel = await tx.session.get_one(Hotel, request.hotel, with_for_update=True)
        if hotel.free < request.count:
            raise RejectedError("the hotel is full", code="full")
        hotel.free -= request.count

    async with run_service(service, hotels_url) as hotels:
        outcomes = await together(
            *(hotels.execute(BLOCK, f"t{n}", Rooms(count=n)) for n in (4, 7, 5, 2, 1))
        )

    assert [describe(outcome) for outcome in outcomes] == ["done", "full", "done", "full", "done"]
    assert await rows(hotels_url, "SELECT count(DISTINCT xmin::text) FROM dockyard.barrier") == [
        (1,)
    ]


async def test_a_locked_row_delays_only_the_invocations_of_a_group_that_need_it(
    hotels_url: str,
) -> None:
    async with (
        run_service(hotels_service, hotels_url) as hotels,
        asyncio.TaskGroup() as group,
        hotels.locking("SELECT FROM hotels WHERE name = 'alpha' FOR UPDATE"),
    ):
        waiters = [
            group.create_task(hotels.execute(BLOCK, f"t{number}", Rooms(count=0)))
            for number in range(20)
        ]
        await hotels.execute(BLOCK, "other", Rooms("beta"))
        await hotels.execute(RESERVE, "other", Rooms("beta"))
        assert not any(waiter.done() for waiter in waiters)


async def test_failed_write_of_an_earlier_handler_is_raised_to_the_caller(
    hotels: RunningService,
) -> None:
    async def write(connection: Connection, items: list[None]) -> None:
        raise UnavailableError("another transaction was first", code="version-conflict")

    commands = [ActionCommand(RESERVE, f"t{number}", request=Rooms()) for number in range(2)]
    async with hotels.service.transaction() as tx:
        tx.defer(write, None)
        with pytest.raises(UnavailableError, match="was first"):
            await hotels.context.get(ParticipantRuntime).execute_in_unit(tx.unit, commands)
