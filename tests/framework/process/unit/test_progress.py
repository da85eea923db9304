"""Tests that a worker that lags, is stuck, or was stopped by a stray cancellation does not go unnoticed."""

import asyncio
from collections.abc import Sequence

import httpx
import pytest
from fastapi import APIRouter

from dockyard.batching.batcher import Batcher
from dockyard.clock import StrayCancellationError, SystemClock
from dockyard.db.backlog_monitor import POLL_INTERVAL_SECONDS
from dockyard.errors import UnavailableError
from dockyard.http.app import create_app
from dockyard.process import lag_registry, progress
from dockyard.process.background_tasks import retry_forever
from dockyard.process.dependency_check import CHECK_INTERVAL_SECONDS, check_dependency
from dockyard.telemetry import metrics, names
from tests.framework.guarantees.simulation.fake_participant import run_until_idle
from tests.support.fakes.manual_clock import ManualClock


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> ManualClock:
    clock = ManualClock()
    monkeypatch.setattr(progress, "_monotonic", clock.monotonic)
    return clock


async def get_readiness() -> httpx.Response:
    transport = httpx.ASGITransport(create_app("trips", "Trips.", APIRouter()))
    async with httpx.AsyncClient(transport=transport, base_url="http://trips") as http:
        return await http.get("/readyz")


async def test_stuck_loop_fails_readiness_and_shows_in_the_metric(clock: ManualClock) -> None:
    async def hang() -> None:
        await asyncio.Event().wait()

    async with asyncio.TaskGroup() as group:
        worker = group.create_task(
            retry_forever(hang, clock, "consuming", {"group": "hotels-trips"})
        )
        await run_until_idle()
        clock.advance(progress.MAX_ROUND_SECONDS + 5)
        response = await get_readiness()
        labels = {"worker": "consuming hotels-trips"}
        seconds = metrics.REGISTRY.get_sample_value("dockyard_worker_stuck_seconds", labels)
        worker.cancel()
    assert (response.status_code, seconds) == (503, 5)
    assert "consuming hotels-trips" in response.text
    assert (await get_readiness()).status_code == 200


async def test_loop_that_keeps_failing_in_an_outage_is_not_stuck(clock: ManualClock) -> None:
    async def fail() -> None:
        raise UnavailableError("the database is down")

    async with asyncio.TaskGroup() as group:
        worker = group.create_task(retry_forever(fail, clock, "publishing", {}))
        await run_until_idle()
        clock.advance(10 * progress.MAX_ROUND_SECONDS)
        stuck = progress.stuck_workers()
        worker.cancel()
    assert not stuck


async def test_each_handler_extends_the_limit_by_its_timeout(clock: ManualClock) -> None:
    with progress.expect("worker", 10):
        for _ in range(3):
            progress.report_progress(600)
            clock.advance(600)
            assert not progress.stuck_workers()
        clock.advance(11)
        assert progress.stuck_workers() == {"worker": 1}


async def test_stuck_batch_is_reported(clock: ManualClock) -> None:
    async def outlast_the_limit(items: Sequence[int]) -> list[list[str]]:
        clock.advance(progress.MAX_ROUND_SECONDS + 1)
        return [list(progress.stuck_workers())]

    assert await Batcher("saga log", outlast_the_limit).submit(1) == ["batch saga log"]


async def test_stray_cancellation_fails_the_loop_and_its_task_group() -> None:
    async def await_cancelled_future() -> None:
        raise asyncio.CancelledError

    with pytest.raises(ExceptionGroup) as raised:
        async with asyncio.TaskGroup() as group:
            group.create_task(retry_forever(await_cancelled_future, SystemClock(), "consuming", {}))
    assert raised.group_contains(StrayCancellationError)


async def test_stray_cancellation_fails_only_its_own_item_of_a_batch() -> None:
    async def handle(items: Sequence[int]) -> Sequence[int]:
        if 2 in items:
            raise asyncio.CancelledError
        return items

    batcher = Batcher("test", handle)
    first, second, third = await asyncio.gather(
        *map(batcher.submit, (1, 2, 3)), return_exceptions=True
    )
    assert (first, type(second), third) == (1, StrayCancellationError, 3)


def lag_gauge(component: str) -> float | None:
    return metrics.REGISTRY.get_sample_value(names.METRIC_LAG_SECONDS, {"component": component})


def test_lag_grows_until_the_next_report() -> None:
    clock = ManualClock()
    lag_registry.report_lag("test component", 2.0, clock)
    clock.advance(40)
    assert lag_gauge("test component") == 42.0
    assert lag_registry.stalled_components()["test component"] == 42.0
    lag_registry.report_lag("test component", 0, clock)
    assert lag_gauge("test component") == 0
    assert "test component" not in lag_registry.stalled_components()


def test_the_pause_between_two_polls_is_not_lag() -> None:
    clock = ManualClock()
    lag_registry.report_lag("test component", 0, clock)
    clock.advance(POLL_INTERVAL_SECONDS + 1)
    assert lag_gauge("test component") == 0


async def test_a_dependency_check_ages_while_it_fails_or_hangs() -> None:
    clock, script, ages = ManualClock(), ["pass", "fail", "fail", "pass", "hang"], []

    async def ping() -> None:
        match script.pop(0):
            case "fail":
                raise UnavailableError("down")
            case "hang":
                await asyncio.Event().wait()

    async with asyncio.TaskGroup() as group:
        task = group.create_task(check_dependency("test", ping, clock))
        await run_until_idle()
        for _ in range(6):
            clock.advance(CHECK_INTERVAL_SECONDS)
            await run_until_idle()
            ages.append(
                metrics.REGISTRY.get_sample_value(
                    "dockyard_dependency_check_age_seconds", {"dependency": "test"}
                )
            )
        task.cancel()
    assert ages == [intervals * CHECK_INTERVAL_SECONDS for intervals in (0, 1, 2, 0, 1, 2)]
