"""Tests that a supervised background task is restarted and reported when it ends, unless the error is fatal."""

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager
from functools import partial
from typing import Any

import pytest

from dockyard.clock import SystemClock
from dockyard.errors import UnavailableError
from dockyard.process import lag_registry
from dockyard.process.background_tasks import SupervisedTask, assign_task_names, retry_forever
from dockyard.process.restart_policy import RestartPolicy
from dockyard.telemetry import metrics
from tests.support.fakes.manual_clock import ManualClock
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

POLICY = RestartPolicy(initial_delay_seconds=1.0, max_delay_seconds=1.0, stable_seconds=10.0)


class FlakyWorker:
    """A fake background worker that raises its next preset error on each start, and later runs until cancelled.

    A failure of None makes it return instead.
    """

    def __init__(self, *failures: BaseException | None) -> None:
        self.failures = list(failures)
        self.starts = 0

    async def run(self) -> None:
        self.starts += 1
        if self.failures:
            failure = self.failures.pop(0)
            if failure is None:
                return
            raise failure
        await asyncio.Event().wait()


@asynccontextmanager
async def supervised(worker: FlakyWorker, clock: ManualClock) -> AsyncIterator[asyncio.Task[None]]:
    async with asyncio.TaskGroup() as group:
        task = group.create_task(
            SupervisedTask("flaky-worker", worker.run, clock, policy=POLICY).run()
        )
        yield task
        task.cancel()


async def advance_until(clock: ManualClock, is_done: Callable[[], bool]) -> None:
    """Advance a fake clock one second at a time until `is_done` returns true."""
    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
        while not is_done():
            await asyncio.sleep(0)
            clock.advance(1)


@pytest.mark.parametrize(
    "failure",
    [
        ConnectionResetError("by peer"),
        AssertionError(),
        ExceptionGroup("two", [ValueError(), OSError()]),
        None,
    ],
)
async def test_task_that_fails_or_returns_is_restarted(failure: Exception | None) -> None:
    worker, clock = FlakyWorker(failure, failure), ManualClock()
    async with supervised(worker, clock) as task:
        await advance_until(clock, lambda: worker.starts == 3)
        assert not task.done()


async def test_stray_cancelled_error_restarts_the_task() -> None:
    worker, clock = FlakyWorker(asyncio.CancelledError("the channel was closed")), ManualClock()
    async with supervised(worker, clock) as task:
        await advance_until(clock, lambda: worker.starts == 2 or task.done())
        assert not task.done()


async def test_cancelled_task_is_not_restarted() -> None:
    worker = FlakyWorker()
    async with supervised(worker, ManualClock()) as task:
        await asyncio.sleep(0)
        await asyncio.sleep(0)
        task.cancel()
        await asyncio.wait([task])
        assert task.cancelled() and worker.starts == 1


async def fail_to_clean_up() -> None:
    """Wait forever and raise during cancellation, like a client that fails to release its connection."""
    try:
        await asyncio.Event().wait()
    finally:
        raise UnavailableError("the connection cannot be released")


@pytest.mark.parametrize(
    "target",
    [
        SupervisedTask("failing cleanup", fail_to_clean_up, SystemClock()).run,
        partial(retry_forever, fail_to_clean_up, SystemClock(), "waiting", {}),
    ],
    ids=["SupervisedTask", "retry_forever"],
)
async def test_cancellation_masked_by_a_cleanup_error_still_stops_the_task(
    target: Callable[[], Coroutine[Any, Any, None]],
) -> None:
    async with asyncio.TaskGroup() as group:
        task = group.create_task(target())
        await asyncio.sleep(0)
        task.cancel()
        await asyncio.wait([task], timeout=WAIT_TIMEOUT_SECONDS)
        assert task.cancelled()


class FatalError(Exception):
    """An exception that a test declares fatal, to check that a background task that raises it is not restarted."""


@pytest.mark.parametrize(
    "failure", [FatalError(), ExceptionGroup("nested task group", [OSError(), FatalError()])]
)
async def test_fatal_error_is_raised(failure: Exception) -> None:
    with pytest.raises(FatalError):
        await SupervisedTask(
            "flaky-worker",
            FlakyWorker(failure).run,
            ManualClock(),
            (MemoryError, FatalError),
            POLICY,
        ).run()


async def test_crash_looping_task_is_reported_as_stalled_until_stable(
    caplog: pytest.LogCaptureFixture,
) -> None:
    worker, clock = FlakyWorker(*[OSError("disk failure")] * 40), ManualClock()
    labels = {"task": "flaky-worker"}
    before = (
        metrics.REGISTRY.get_sample_value("dockyard_background_task_restarts_total", labels) or 0.0
    )
    with caplog.at_level(logging.ERROR):
        async with supervised(worker, clock):
            await advance_until(clock, lambda: worker.starts == 40)
            assert lag_registry.stalled_components()["task flaky-worker"] >= 30
            await advance_until(clock, lambda: worker.starts == 41)
            clock.advance(2 * POLICY.stable_seconds)
            assert "task flaky-worker" not in lag_registry.stalled_components()
    assert (
        metrics.REGISTRY.get_sample_value("dockyard_background_task_restarts_total", labels)
        == before + 40
    )
    counts = [vars(record)["count"] for record in caplog.records]
    assert counts == [1, 2, 4, 8, 16, 32], (
        "a failure is logged only when the count is a power of two"
    )


def test_tasks_are_named_after_their_class_or_function() -> None:
    assert [
        *assign_task_names(
            [FlakyWorker().run, partial(FlakyWorker().run), test_cancelled_task_is_not_restarted]
        )
    ] == [
        "FlakyWorker",
        "FlakyWorker 2",
        "test_cancelled_task_is_not_restarted",
    ]


def test_task_can_set_its_own_name() -> None:
    named_worker = FlakyWorker()
    named_worker.task_name = "custom name"  # type: ignore[attr-defined]
    assert [*assign_task_names([FlakyWorker().run, named_worker.run])] == [
        "FlakyWorker",
        "custom name",
    ]
