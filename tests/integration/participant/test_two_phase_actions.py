"""Tests of actions in two-phase commit that compete with other transactions for rows and connections."""

import asyncio

from sqlalchemy import text

from dockyard import ExecutionMode, UnavailableError
from dockyard.db.errors import DEADLOCK
from dockyard.execution.barrier import Operation
from tests.integration.participant.hotels import RESERVE, Rooms, service
from tests.running_service import RunningService, run_service, together

PREPARE = ExecutionMode.PREPARE
POOL_SIZE = 4


async def test_waiting_prepares_leave_connections_for_commits(hotels_url: str) -> None:
    """Each prepare waits for a different row, so that only the limit on lock waiters keeps a connection free."""
    names = [f"hotel-{number}" for number in range(POOL_SIZE + 1)]
    async with run_service(service, hotels_url, database_pool_size=POOL_SIZE) as hotels:
        await hotels.rows("INSERT INTO hotels SELECT unnest($1::text[]), 10", names)
        for name in names:
            await hotels.execute(RESERVE, f"first-{name}", Rooms(name), mode=PREPARE)
        async with asyncio.TaskGroup() as group:
            for name in names:
                group.create_task(hotels.execute(RESERVE, f"second-{name}", Rooms(name), mode=PREPARE))
            await hotels.wait_for_lock_waiter()
            # If these had to wait until a prepare timed out and gave up its connection, that prepare would raise.
            for name in names:
                await hotels.execute(RESERVE, f"first-{name}", None, Operation.CONFIRM, mode=PREPARE)
        for name in names:
            await hotels.execute(RESERVE, f"second-{name}", None, Operation.CONFIRM, mode=PREPARE)
        assert await hotels.rows("SELECT DISTINCT free FROM hotels WHERE name = ANY($1)", names) == [(8,)]


async def test_deadlock_between_prepare_and_transaction_is_retriable(hotels: RunningService) -> None:
    """The prepare has its idempotency record and waits for the hotel. The other transaction needs the reverse."""
    has_locked = asyncio.Event()

    async def lock_in_reverse() -> None:
        async with hotels.service.transaction() as tx:
            await tx.session.execute(text("SELECT FROM hotels FOR UPDATE"))
            has_locked.set()
            await hotels.wait_for_lock_waiter()
            await tx.session.execute(text("LOCK TABLE barrier"))

    async def prepare_and_commit() -> None:
        await has_locked.wait()
        await hotels.execute(RESERVE, "t1", Rooms(), mode=PREPARE)
        await hotels.execute(RESERVE, "t1", None, Operation.CONFIRM, mode=PREPARE)

    # PostgreSQL may abort either of them.
    (error,) = filter(None, await together(lock_in_reverse(), prepare_and_commit()))
    assert isinstance(error, UnavailableError) and DEADLOCK in error.message
    await prepare_and_commit()
    assert await hotels.rows("SELECT free FROM hotels WHERE name = 'alpha'") == [(9,)]
