"""Tests of a two-phase commit rollback that races with the prepare of the same transaction.

Without coordination, the rollback would find nothing prepared and then block on the prepare's row locks.
"""

import asyncio
from typing import Any, cast

import pytest

from dockyard.errors import LockTimeoutError
from dockyard.participant.prepare_manager import TwoPhasePrepareManager
from dockyard.participant.prepared_transactions import PreparedTransactionStore


class GatedFakeTwoPhaseDatabase:
    """A fake database whose prepares block until `may_finish` is set. It records its operations in `events`."""

    def __init__(self) -> None:
        self.started, self.may_finish = asyncio.Event(), asyncio.Event()
        self.events: list[str] = []

    async def prepare(self, transaction_id: str, work: object, lock_timeout_ms: int) -> str:
        self.started.set()
        await self.may_finish.wait()
        self.events.append("prepared")
        return transaction_id

    async def roll_back(self, transaction_id: str) -> bool:
        self.events.append("rolled back")
        return True


async def unused_work(connection: object, command: str, wait_for_locks: bool) -> Any:
    raise AssertionError("the fake database must not call the work function")


@pytest.fixture
def database() -> GatedFakeTwoPhaseDatabase:
    return GatedFakeTwoPhaseDatabase()


@pytest.fixture
def prepare_manager(database: GatedFakeTwoPhaseDatabase) -> TwoPhasePrepareManager[str, str]:
    return TwoPhasePrepareManager(cast(PreparedTransactionStore, database), "test", unused_work, str, in_flight_max=1)


async def test_rollback_waits_for_a_running_prepare(
    database: GatedFakeTwoPhaseDatabase, prepare_manager: TwoPhasePrepareManager[str, str]
) -> None:
    async with asyncio.TaskGroup() as group:
        group.create_task(prepare_manager.prepare("t1"))
        await database.started.wait()
        group.create_task(prepare_manager.roll_back("t1"))
        for _ in range(5):
            await asyncio.sleep(0)
        database.may_finish.set()
    assert database.events == ["prepared", "rolled back"]


async def test_no_wait_rollback_of_a_running_prepare_raises_a_lock_timeout(
    database: GatedFakeTwoPhaseDatabase, prepare_manager: TwoPhasePrepareManager[str, str]
) -> None:
    async with asyncio.TaskGroup() as group:
        group.create_task(prepare_manager.prepare("t1"))
        await database.started.wait()
        with pytest.raises(LockTimeoutError):
            await prepare_manager.roll_back("t1", wait_for_locks=False)
        database.may_finish.set()
    assert database.events == ["prepared"]
