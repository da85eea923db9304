"""Tests of two-phase commit on a real PostgreSQL: lock waits, deadlines, and servers that do not support it."""

import asyncio
from pathlib import Path
from typing import Any

import pytest

from dockyard import ExecutionMode, RejectedError, Service, Transaction, UnavailableError
from dockyard.db.schema import migrate
from dockyard.execution.barrier import Operation
from dockyard.participant import two_phase
from dockyard.participant.action_command import ActionCommand
from dockyard.participant.runtime import ParticipantRuntime
from dockyard.runtime.batching import MONOTONIC
from tests.integration.participant.hotels import BLOCK, RESERVE, Rooms
from tests.postgres_servers import private_postgres
from tests.running_service import RunningService, run_service

PREPARE = ExecutionMode.PREPARE
SELECT_PREPARED = "SELECT gid FROM pg_prepared_xacts WHERE database = current_database()"


async def prepare(hotels: RunningService, transaction_id: str, hotel: str = "alpha") -> Any:
    return await hotels.execute(RESERVE, transaction_id, Rooms(hotel), mode=PREPARE)


async def finish(hotels: RunningService, transaction_id: str, operation: Operation = Operation.CONFIRM) -> None:
    await hotels.execute(RESERVE, transaction_id, operation=operation, mode=PREPARE)


async def test_lock_waiters_do_not_block_the_holder_or_other_rows(hotels: RunningService) -> None:
    async def prepare_and_roll_back(transaction_id: str) -> None:
        await prepare(hotels, transaction_id)
        await finish(hotels, transaction_id, Operation.UNDO)

    first = await prepare(hotels, "holder")
    async with asyncio.TaskGroup() as group:
        waiters = [group.create_task(prepare_and_roll_back(f"waiter-{number}")) for number in range(12)]
        await hotels.wait_for_lock_waiter()
        assert await prepare(hotels, "holder") == first, "a retry, as after a lost response"
        await prepare(hotels, "other", "beta")
        await finish(hotels, "other")
        assert not any(waiter.done() for waiter in waiters)
        await finish(hotels, "holder")

    assert await hotels.rows("SELECT free FROM hotels") == [(9,), (9,)]


async def test_rollback_waits_for_a_running_prepare(hotels: RunningService) -> None:
    async with asyncio.TaskGroup() as group, hotels.locking("SELECT FROM hotels FOR UPDATE"):
        group.create_task(prepare(hotels, "t1"))
        await hotels.wait_for_lock_waiter()
        group.create_task(finish(hotels, "t1", Operation.UNDO))

    assert await hotels.rows(SELECT_PREPARED) == []
    assert await hotels.rows("SELECT FROM journal") == []


async def test_prepare_past_its_deadline_holds_no_locks(
    hotels: RunningService, monkeypatch: pytest.MonkeyPatch
) -> None:
    deadline_at = MONOTONIC() + 60
    monkeypatch.setattr(two_phase, "MONOTONIC", lambda: deadline_at)
    command = ActionCommand(RESERVE, "t1", request=Rooms(), mode=PREPARE)

    with pytest.raises(UnavailableError, match="deadline passed before the transaction was prepared"):
        await hotels.context.get(ParticipantRuntime).execute(command, deadline_at)

    assert await hotels.rows(SELECT_PREPARED) == []


async def test_a_server_without_prepared_transactions_rejects_the_vote(server_directory: Path) -> None:
    service = Service("hotels")

    @service.action(BLOCK)
    async def block(tx: Transaction, request: Rooms) -> None: ...

    with private_postgres(server_directory, "no-2pc", max_prepared_transactions="0") as url:
        await migrate(url, None)
        async with run_service(service, url) as hotels:
            with pytest.raises(RejectedError, match="max_prepared_transactions = 0"):
                await hotels.execute(BLOCK, "t1", Rooms(), mode=PREPARE)
            await hotels.execute(BLOCK, "t1", operation=Operation.UNDO, mode=PREPARE)
