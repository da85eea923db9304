"""Tests of committing a saga step in the coordinator's own database in one transaction with its log entries.

This local commit applies to a pivot or a last compensation. The result must be the same as when the step and the log
write run separately.
"""

import asyncio
from collections.abc import Callable

import pytest

from dockyard.errors import DockyardError, InDoubtError, UnavailableError
from dockyard.saga.coordinator.scheduler import RETRY_SECONDS
from dockyard.saga.declaration.definition import SagaPlan
from dockyard.saga.log.interface import ENDED
from tests.framework.guarantees.simulation.fake_participant import advance_time, run_until_idle
from tests.framework.saga.unit.scheduler_harness import SchedulerHarness, running_scheduler
from tests.framework.saga.unit.step_builders import pivot, retriable, step

SHORT = SagaPlan("checkout", (step("deduct"), pivot("confirm")))
LONG = SagaPlan("checkout", (step("deduct"), pivot("confirm"), retriable("notify")))


@pytest.mark.parametrize("saga", [SHORT, LONG], ids=["short", "long"])
async def test_local_commit_writes_the_same_log_as_separate_steps(saga: SagaPlan) -> None:
    logs = []
    for local_commit in (False, True):
        async with running_scheduler(sagas=[saga], local_commit=local_commit) as harness:
            harness.start("o1", saga=saga)
            await run_until_idle()
            assert harness.committer.committed == (["o1"] if local_commit else [])
            assert (await harness.load("o1")).status == ENDED
            assert [(saga_id, state.outcome) for saga_id, state in harness.stopped] == [
                ("o1", "completed")
            ]
            assert set(harness.shop.action_counts.values()) == {1}
            records = (await harness.load("o1")).records
            assert [record.seq for record in records] == [*range(1, len(records) + 1)]
            logs.append(await harness.entry_types("o1"))
    assert logs[0] == logs[1]


async def test_last_compensation_commits_with_the_end_entry() -> None:
    logs = []
    for local_commit in (False, True):
        async with running_scheduler(
            local_commit=local_commit, rejected_steps=[("o1", "charge")]
        ) as harness:
            harness.start("o1")
            await run_until_idle()
            assert harness.committer.committed == (["o1"] if local_commit else [])
            assert [(saga_id, state.outcome) for saga_id, state in harness.stopped] == [
                ("o1", "compensated")
            ]
            assert harness.shop.active_effects("o1", "deduct") == 0
            logs.append(await harness.entry_types("o1"))
    assert logs[0] == logs[1]


async def test_slow_local_commit_does_not_delay_other_sagas() -> None:
    gate = asyncio.Event()

    def block_commits(harness: SchedulerHarness) -> None:
        async def commit(*_: object) -> None:
            await gate.wait()

        harness.committer.commit = commit  # type: ignore[method-assign, assignment]

    async with running_scheduler(
        sagas=[LONG], local_commit=True, rejected_steps=[("o2", "deduct")], setup=block_commits
    ) as harness:
        harness.start("o1", saga=LONG)
        await run_until_idle()
        harness.start("o2", saga=LONG)
        await run_until_idle()
        assert await harness.entry_types("o2") == [
            "Started",
            "StepRejected",
            "UndoDecided",
            "Ended",
        ]


def fail_once(error: DockyardError) -> Callable[[], None]:
    """Return a function that raises `error` on its first call and does nothing on later calls."""
    errors = [error]

    def fail() -> None:
        if errors:
            raise errors.pop()

    return fail


@pytest.mark.parametrize("when", ["before", "after"])
async def test_lost_local_commit_is_recovered_from_the_log(when: str) -> None:
    def inject_failure(harness: SchedulerHarness) -> None:
        error = (
            UnavailableError("database unavailable")
            if when == "before"
            else InDoubtError("connection lost during commit")
        )
        setattr(harness.committer, f"_{when}", fail_once(error))

    async with running_scheduler(sagas=[LONG], local_commit=True, setup=inject_failure) as harness:
        harness.start("o1", saga=LONG)
        await run_until_idle()
        await advance_time(harness.clock, 2 * RETRY_SECONDS)
        assert [(saga_id, state.outcome) for saga_id, state in harness.stopped] == [
            ("o1", "completed")
        ]
        assert set(harness.shop.action_counts.values()) == {1}


@pytest.mark.parametrize("saga", [SHORT, LONG], ids=["short", "long"])
async def test_cancel_request_during_the_local_commit_has_no_effect(saga: SagaPlan) -> None:
    async with running_scheduler(sagas=[saga], local_commit=True) as harness:
        harness.committer._before = lambda: harness.scheduler.request_cancel(
            "o1", "changed my mind"
        )
        harness.start("o1", saga=saga)
        await run_until_idle()
        assert [(saga_id, state.outcome) for saga_id, state in harness.stopped] == [
            ("o1", "completed")
        ]
        assert harness.shop.active_effects("o1", "confirm") == 1
        records = (await harness.load("o1")).records
        assert [record.seq for record in records] == [*range(1, len(records) + 1)]
