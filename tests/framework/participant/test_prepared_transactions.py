"""Tests of two-phase commit on a real PostgreSQL: lock waits, deadlines, and servers that do not support it."""

import asyncio
from pathlib import Path
from typing import Any

import pytest
from sqlalchemy import text

from dockyard import ExecutionMode, RejectedError, Service, Transaction, UnavailableError
from dockyard.batching.batcher import MONOTONIC
from dockyard.db.errors import DEADLOCK
from dockyard.db.schema import migrate
from dockyard.idempotency.barrier import Operation
from dockyard.participant import two_phase
from dockyard.participant.action_command import ActionCommand
from dockyard.participant.registered_actions import ParticipantRuntime
from tests.framework.participant.hotels import BLOCK, RESERVE, Rooms
from tests.framework.participant.hotels import service as hotels_service
from tests.support.postgres_servers import private_postgres
from tests.support.running_service import RunningService, run_service, together

PREPARE = ExecutionMode.PREPARE
POOL_SIZE = 4
SELECT_PREPARED = "SELECT gid FROM pg_prepared_xacts WHERE database = current_database()"


async def prepare(hotels: RunningService, transaction_id: str, hotel: str = "alpha") -> Any:
    return await hotels.execute(RESERVE, transaction_id, Rooms(hotel), mode=PREPARE)


async def finish(
    hotels: RunningService, transaction_id: str, operation: Operation = Operation.CONFIRM
) -> None:
    await hotels.execute(RESERVE, transaction_id, operation=operation, mode=PREPARE)


async def test_lock_waiters_do_not_block_the_holder_or_other_rows(hotels: RunningService) -> None:
    async def prepare_and_roll_back(transaction_id: str) -> None:
        await prepare(hotels, transaction_id)
        await finish(hotels, transaction_id, Operation.UNDO)

    first = await prepare(hotels, "holder")
    async with asyncio.TaskGroup() as group:
        waiters = [
            group.create_task(prepare_and_roll_back(f"waiter-{number}")) for number in range(12)
        ]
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

    with pytest.raises(
        UnavailableError, match="deadline passed before the transaction was prepared"
    ):
        await hotels.context.get(ParticipantRuntime).execute(command, deadline_at)

    assert await hotels.rows(SELECT_PREPARED) == []


async def test_a_server_without_prepared_transactions_rejects_the_vote(
    server_directory: Path,
) -> None:
    service = Service("hotels")

    @service.action(BLOCK)
    async def block(tx: Transaction, request: Rooms) -> None: ...

    with private_postgres(server_directory, "no-2pc", max_prepared_transactions="0") as url:
        await migrate(url, None)
        async with run_service(service, url) as hotels:
            with pytest.raises(RejectedError, match="max_prepared_transactions = 0"):
                await hotels.execute(BLOCK, "t1", Rooms(), mode=PREPARE)
            await hotels.execute(BLOCK, "t1", operation=Operation.UNDO, mode=PREPARE)


async def test_waiting_prepares_leave_connections_for_commits(hotels_url: str) -> None:
    """Each prepare waits for a different row, so that only the limit on lock waiters keeps a connection free."""
    names = [f"hotel-{number}" for number in range(POOL_SIZE + 1)]
    async with run_service(hotels_service, hotels_url, database_pool_size=POOL_SIZE) as hotels:
        await hotels.rows("INSERT INTO hotels SELECT unnest($1::text[]), 10", names)
        for name in names:
            await prepare(hotels, f"first-{name}", name)
        async with asyncio.TaskGroup() as group:
            for name in names:
                group.create_task(prepare(hotels, f"second-{name}", name))
            await hotels.wait_for_lock_waiter()
            # If these had to wait until a prepare timed out and gave up its connection, that prepare would raise.
            for name in names:
                await finish(hotels, f"first-{name}")
        for name in names:
            await finish(hotels, f"second-{name}")
        assert await hotels.rows(
            "SELECT DISTINCT free FROM hotels WHERE name = ANY($1)", names
        ) == [(8,)]


async def test_deadlock_between_prepare_and_transaction_is_retriable(
    hotels: RunningService,
) -> None:
    """The prepare has its idempotency record and waits for the hotel. The other transaction needs the reverse."""
    has_locked = asyncio.Event()

    async def lock_in_reverse() -> None:
        async with hotels.service.transaction() as tx:
            await tx.session.execute(text("SELECT FROM hotels FOR UPDATE"))
            has_locked.set()
            await hotels.wait_for_lock_waiter()
            await tx.session.execute(text("LOCK TABLE dockyard.barrier"))

    async def prepare_and_commit() -> None:
        await has_locked.wait()
        await prepare(hotels, "t1")
        await finish(hotels, "t1")

    # PostgreSQL may abort either of them.
    (error,) = filter(None, await together(lock_in_reverse(), prepare_and_commit()))
    assert isinstance(error, UnavailableError) and DEADLOCK in error.message
    await prepare_and_commit()
    assert await hotels.rows("SELECT free FROM hotels WHERE name = 'alpha'") == [(9,)]
