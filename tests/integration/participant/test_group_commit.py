"""Tests that handlers which share a database transaction cannot corrupt or stall each other."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress

import pytest
from sqlalchemy import select, text
from sqlalchemy.exc import IntegrityError

from dockyard import Service, Transaction, UnavailableError
from dockyard.db import Connection
from dockyard.participant.action_command import ActionCommand
from dockyard.participant.runtime import ParticipantRuntime
from tests.integration.participant.hotels import BLOCK, RESERVE, Entry, Hotel, Rooms
from tests.running_service import RunningService, describe, rows, run_service, together


async def commit(tx: Transaction) -> None:
    await tx.session.commit()


async def close(tx: Transaction) -> None:
    await tx.session.close()


async def ignore_failed_flush(tx: Transaction) -> None:
    tx.session.add(Hotel(name="gamma", free=-1))
    with suppress(IntegrityError):
        await tx.session.flush()


@pytest.mark.parametrize("position", [1, 2], ids=["middle", "last"])
@pytest.mark.parametrize("misuse", [commit, close, ignore_failed_flush])
async def test_handler_that_ends_the_shared_savepoint_neither_loses_nor_repeats_writes(
    hotels_url: str, misuse: Callable[[Transaction], Awaitable[None]], position: int
) -> None:
    service = Service("hotels")

    @service.action(BLOCK)
    async def block(tx: Transaction, request: Rooms) -> None:
        tx.session.add(Entry(transaction_id=tx.id, phase="block", hotel=request.hotel, rooms=1))
        if tx.id == f"t{position}":
            await misuse(tx)

    async with run_service(service, hotels_url) as hotels:
        outcomes = await together(*(hotels.execute(BLOCK, f"t{number}", Rooms()) for number in range(3)))

    succeeded = [(f"t{number}",) for number in range(3) if number != position or misuse is commit]
    assert [(f"t{number}",) for number, outcome in enumerate(outcomes) if outcome is None] == succeeded
    assert await rows(hotels_url, "SELECT transaction_id FROM journal ORDER BY 1") == succeeded


@pytest.mark.parametrize("uses_get", [True, False], ids=["get", "select"])
async def test_locking_a_row_refreshes_the_copy_that_the_batch_has_already_loaded(
    hotels_url: str, uses_get: bool
) -> None:
    service = Service("hotels")

    @service.action(BLOCK)
    async def block(tx: Transaction, request: Rooms) -> None:
        if uses_get:
            hotel = await tx.session.get_one(Hotel, request.hotel, with_for_update=True)
        else:
            hotel = (await tx.session.scalars(select(Hotel).filter_by(name=request.hotel).with_for_update())).one()
        hotel.free -= request.count

    @block.prefetch
    async def load(tx: Transaction, requests: Sequence[Rooms]) -> Sequence[Hotel]:
        unlocked = (await tx.session.scalars(select(Hotel))).all()
        await rows(hotels_url, "UPDATE hotels SET free = 5")  # Another replica.
        return unlocked

    async with run_service(service, hotels_url) as hotels:
        await asyncio.gather(hotels.execute(BLOCK, "t1", Rooms()), hotels.execute(BLOCK, "t2", Rooms()))

    assert await rows(hotels_url, "SELECT free FROM hotels WHERE name = 'alpha'") == [(3,)]


async def test_batch_waits_for_a_lock_once_and_not_once_per_command(hotels_url: str) -> None:
    service = Service("hotels")
    lock_timeouts: list[str] = []

    @service.action(BLOCK)
    async def block(tx: Transaction, request: Rooms) -> None:
        lock_timeouts.append(await tx.session.scalar(text("SHOW lock_timeout")))
        await tx.session.get_one(Hotel, request.hotel, with_for_update={"nowait": True})  # Fails as a timeout does.

    commands = [ActionCommand(BLOCK, f"t{i}", request=Rooms(name)) for i, name in enumerate(["alpha", "alpha", "beta"])]
    async with (
        run_service(service, hotels_url) as hotels,
        hotels.locking("SELECT FROM hotels WHERE name = 'alpha' FOR UPDATE"),
        hotels.context.unit() as unit,
    ):
        outcomes = await hotels.context.get(ParticipantRuntime).execute_in_unit(unit, commands)
        assert await unit.connection.session.scalar(text("SHOW lock_timeout")) == "5s"

    assert [describe(outcome) for outcome in outcomes] == ["database-busy", "database-busy", "done"]
    assert lock_timeouts.count("5s") == 1


async def test_failed_write_of_an_earlier_handler_is_raised_to_the_caller(hotels: RunningService) -> None:
    async def write(connection: Connection, items: list[None]) -> None:
        raise UnavailableError("another transaction was first", code="version-conflict")

    commands = [ActionCommand(RESERVE, f"t{number}", request=Rooms()) for number in range(2)]
    async with hotels.service.transaction() as tx:
        tx.defer(write, None)
        with pytest.raises(UnavailableError, match="was first"):
            await hotels.context.get(ParticipantRuntime).execute_in_unit(tx.unit, commands)
