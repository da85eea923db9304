"""Releases (G14) and retention while sagas are waiting."""

import pytest

from dockyard import Saga, ServiceSettings, UnavailableError
from dockyard.clock import RANDOM_BYTES, sortable_id
from dockyard.errors import StartupError
from dockyard.saga.log.interface import Room
from dockyard.saga.log.postgres import saga_purge
from tests.framework.saga.loans import (
    THREE_DAYS,
    Application,
    Loans,
    Review,
    declare_approval,
    new_saga,
)

APPROVAL = declare_approval()[1]


def declare(version: int = 1, wait: str = "approval") -> Saga[Application]:
    saga = new_saga(version=version)
    saga.wait(wait, signal=Review, timeout=THREE_DAYS)
    return saga


async def test_release_that_drops_or_redefines_the_version_of_a_waiting_saga_must_abandon_it(
    settings: ServiceSettings,
) -> None:
    async with Loans(declare()).running(settings) as first:
        loan_id = await first.start_waiting()

    for saga, problem in (
        (declare(2), "is no longer declared"),
        (declare(1, "review"), "step approval was removed"),
    ):
        with pytest.raises(
            StartupError, match=f"Version 1 of saga loan has 1 unfinished saga, but.* {problem}"
        ):
            async with Loans(saga).running(settings):
                pass

    async with Loans(declare(2)).running(
        settings.model_copy(update={"abandon_changed_sagas": True})
    ) as second:
        assert (await second.wait(loan_id)).state == "forced"
        assert await second.signal(loan_id, APPROVAL) == "too-late"


async def test_replica_without_the_version_leaves_a_waiting_saga_to_one_that_has_it(
    settings: ServiceSettings,
) -> None:
    async with Loans(declare(2), declare()).running(settings) as new:
        loan_id = await new.start_waiting()

    async with Loans(declare()).running(settings) as rolled_back:
        runtime = rolled_back.sagas._running().runtime
        for request in (rolled_back.signal(loan_id, APPROVAL), rolled_back.abort(loan_id)):
            with pytest.raises(UnavailableError, match="does not declare version 2 of loan"):
                await request
        assert await runtime.count_stranded_sagas() == 0
        await rolled_back.advance(THREE_DAYS)
        assert not await runtime.log.find_runnable({"loan": Room(10, 10)}, [], [])
        assert await runtime.count_stranded_sagas() == 1
        assert await rolled_back.query("SELECT status FROM dockyard.sagas") == ["waiting"]

    async with Loans(declare(2), declare()).running(settings) as restored:
        assert (await restored.wait(loan_id)).state == "compensated"


async def test_waits_are_purged_only_with_their_ended_saga(settings: ServiceSettings) -> None:
    saga = declare()
    ended, waiting = (
        sortable_id("loan", 1_700_000_000_000 + number, bytes(RANDOM_BYTES)) for number in range(2)
    )
    async with Loans(saga).running(settings) as loans:
        async with loans.service.transaction() as tx:
            for loan_id in (ended, waiting):
                loans.sagas.start(tx, saga, loan_id, Application())
        await loans.signal(ended, APPROVAL)
        assert [(await loans.wait(loan_id)).state for loan_id in (ended, waiting)] == [
            "completed",
            "waiting",
        ]
        await loans.query(
            "UPDATE dockyard.sagas SET updated_at = now() - interval '31 days' RETURNING 1"
        )

        context = loans.service.context
        async for _ in saga_purge(context.database, 30, context.clock)():
            pass

        for table in ("sagas", "saga_log", "saga_waits"):
            assert set(await loans.query(f"SELECT saga_id FROM dockyard.{table}")) == {waiting}  # noqa: S608
        assert await loans.signal(waiting, APPROVAL) == "accepted"
        assert (await loans.wait(waiting)).state == "completed"
