"""Tests that the state which a failed `apply` leaves behind is never stored, cached or given to a reader."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import dataclass

import pytest

from dockyard import Aggregate, RejectedError, Service, ServiceSettings
from dockyard.context import watcher
from tests.support.running_service import run_service
from tests.support.waiting import WAIT_TIMEOUT_SECONDS


@dataclass(frozen=True)
class Deposited:
    amount: int


class Account(Aggregate, events=[Deposited], snapshot_every=1):
    balance: int = 0

    def apply(self, event: Deposited) -> None:
        self.balance += event.amount
        if self.balance < 0:
            raise RejectedError("the account is overdrawn")


service: Service[ServiceSettings] = Service("bank")
accounts = service.repository(Account)


@pytest.fixture(autouse=True)
async def running(url: str, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[None]:
    monkeypatch.setattr(watcher, "POLL_INTERVAL_SECONDS", 10 * WAIT_TIMEOUT_SECONDS)
    async with run_service(service, url, background_tasks=True):
        async with service.transaction() as tx:
            tx.add(account := Account("stored"))
            account.record(Deposited(10))
        yield


def overdraw(account: Account) -> None:
    with pytest.raises(RejectedError):
        account.record(Deposited(-1000))


async def wait_for_version(account_id: str, version: int) -> Account:
    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS / 2):
        return await accounts.wait_for(
            account_id, lambda account: account.version >= version, WAIT_TIMEOUT_SECONDS
        )


async def test_damaged_aggregate_cannot_record_or_be_added() -> None:
    overdraw(account := Account("new"))
    with pytest.raises(RuntimeError, match=r"tx\.load"):
        account.record(Deposited(2000))
    async with service.transaction() as tx:
        with pytest.raises(RuntimeError, match=r"tx\.load"):
            tx.add(account)


@pytest.mark.parametrize("is_flushed", [False, True])
@pytest.mark.parametrize("account_id", ["stored", "new"])
async def test_load_replaces_a_damaged_aggregate_and_keeps_its_events(
    account_id: str, is_flushed: bool
) -> None:
    async with service.transaction() as tx:
        if account_id == "new":
            tx.add(account := Account("new"))
            account.record(Deposited(10))
        account = await tx.load(Account, account_id)
        account.record(Deposited(5))
        if is_flushed:
            await tx.unit.flush()
        overdraw(account)
        account = await tx.load(Account, account_id, expected_version=2)
        account.record(Deposited(1))
    for read in (account, await accounts.get(account_id), await wait_for_version(account_id, 3)):
        assert (read.version, read.balance) == (3, 16)


@pytest.mark.parametrize("is_flushed", [False, True])
async def test_waiters_get_the_committed_state_and_not_the_damaged_object(is_flushed: bool) -> None:
    async with asyncio.TaskGroup() as group:
        waiting = group.create_task(wait_for_version("stored", 2))
        async with service.transaction() as tx:
            account = await tx.load(Account, "stored")
            account.record(Deposited(5))
            if is_flushed:
                await tx.unit.flush()
            overdraw(account)
    assert [waiting.result().balance, (await wait_for_version("stored", 2)).balance] == [15, 15]
