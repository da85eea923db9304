"""Tests that the admission controller, which limits concurrent requests, queues or rejects the excess."""

import asyncio

import pytest

from dockyard.errors import OverloadedError, UnavailableError
from dockyard.request.metadata import RequestMetadata, set_request_metadata
from dockyard.resilience.admission import (
    OVERLOAD_QUEUE_SHARE,
    OVERLOAD_WINDOW_SECONDS,
    QUIET_SECONDS,
    AdmissionController,
)
from dockyard.resilience.backpressure import Backpressure
from dockyard.resilience.concurrency_limit import EXPIRY_FACTOR, INITIAL_LIMIT, WorkOutcome
from tests.support.fakes.client_task_group import ClientTaskGroup
from tests.support.fakes.manual_clock import ManualClock
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

MAX_QUEUE = 40


class AdmissionControllerHarness(ClientTaskGroup):
    """A test harness that runs simulated clients against an admission controller and records their outcomes.

    `fill` takes all the controller's slots, with the keys 0, 1, 2 and so on.
    """

    def __init__(self, queue_timeout_seconds: float = 3600) -> None:
        self.clock = ManualClock()
        self.lags: dict[str, float] = {}
        self.controller = AdmissionController(
            "orders",
            max_concurrency=INITIAL_LIMIT + MAX_QUEUE,
            max_latency_seconds=queue_timeout_seconds,
            clock=self.clock,
            backpressure=Backpressure("orders", {"outbox": 1.0}, self.lags.get),
        )
        self.admitted: list[str] = []
        self.rejected: list[str] = []

    async def fill(self) -> None:
        for key in range(INITIAL_LIMIT):
            await self.controller.acquire(key)

    async def arrive(self, *keys: str) -> list[asyncio.Task[None]]:
        requests = [self.spawn(self._request(key)) for key in keys]
        await self.run_until_idle()
        return requests

    async def release(self, count: int) -> None:
        for key in list(self.controller.in_flight)[:count]:
            self.controller.release(key, WorkOutcome.ABORTED)
        await self.run_until_idle()

    async def _request(self, key: str) -> None:
        try:
            await self.controller.acquire(key)
            self.admitted.append(key)
        except OverloadedError:
            self.rejected.append(key)


def keys(prefix: str, count: int) -> list[str]:
    return [f"{prefix}{number}" for number in range(count)]


async def test_queued_requests_are_admitted_in_arrival_order() -> None:
    async with AdmissionControllerHarness() as service:
        await service.fill()
        await service.arrive("a", "b", "c")
        assert service.admitted == []
        await service.release(2)
        assert (service.admitted, service.rejected) == (["a", "b"], [])


async def test_a_full_queue_rejects_at_once() -> None:
    async with AdmissionControllerHarness() as service:
        await service.fill()
        await service.arrive(*keys("queued", MAX_QUEUE), "extra")
        assert service.rejected == ["extra"]
        assert service.controller.is_overloaded
        with pytest.raises(OverloadedError):
            service.controller.check()


async def test_the_queue_is_short_until_the_overload_is_over() -> None:
    short = int(OVERLOAD_QUEUE_SHARE * INITIAL_LIMIT)
    async with AdmissionControllerHarness() as service:
        await service.fill()
        await service.arrive(*keys("first", MAX_QUEUE), "extra")
        await service.release(MAX_QUEUE // 2)
        await service.release(MAX_QUEUE // 2)
        await service.arrive(*keys("second", short), "late")
        assert service.rejected == ["extra", "late"]

        service.clock.advance(OVERLOAD_WINDOW_SECONDS)
        await service.arrive(*keys("third", MAX_QUEUE - short))
        assert service.rejected == ["extra", "late"]


async def test_slow_work_keeps_its_slot_and_only_work_that_hangs_loses_it() -> None:
    async with AdmissionControllerHarness(queue_timeout_seconds=100) as service:
        await service.fill()
        service.clock.advance(100 * (EXPIRY_FACTOR - 1))
        await service.arrive("a")
        assert service.admitted == []

        service.clock.advance(100)
        await service.arrive("b")
        assert sorted(service.admitted) == ["a", "b"]


async def test_the_beginning_of_each_overload_is_logged_once(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async with AdmissionControllerHarness() as service:
        await service.fill()
        await service.arrive(*keys("queued", MAX_QUEUE))
        for _ in range(5):
            await service.arrive("extra")
            service.clock.advance(QUIET_SECONDS / 2)
        (record,) = map(vars, caplog.records)
        assert (record["limit"], record["latency_seconds"]) == (INITIAL_LIMIT, 0)

        service.clock.advance(QUIET_SECONDS)
        await service.arrive("extra")
        assert len(caplog.records) == 2


async def test_a_request_whose_deadline_has_passed_in_the_queue_is_not_begun() -> None:
    async def request() -> None:
        set_request_metadata(RequestMetadata(deadline=0))
        with pytest.raises(UnavailableError, match="deadline"):
            await service.controller.acquire("late")

    async with AdmissionControllerHarness() as service:
        await service.fill()
        late = service.spawn(request())
        await service.arrive("a")
        await service.release(1)
        await late

        assert service.admitted == ["a"]


async def test_a_request_that_waits_too_long_is_rejected() -> None:
    async with AdmissionControllerHarness(queue_timeout_seconds=0.01) as service:
        await service.fill()
        (request,) = await service.arrive("a")
        await asyncio.wait_for(request, WAIT_TIMEOUT_SECONDS)
        await service.release(1)
        assert service.rejected == ["a"]
        assert "a" not in service.controller.in_flight


@pytest.mark.parametrize("granted_first", [False, True])
async def test_a_cancelled_request_leaves_its_slot_to_the_next(granted_first: bool) -> None:
    async with AdmissionControllerHarness() as service:
        await service.fill()
        cancelled, _ = await service.arrive("a", "b")
        if granted_first:
            service.controller.release(0)
        cancelled.cancel()
        service.controller.release(0)
        await service.run_until_idle()
        assert service.admitted == ["b"]


async def test_backpressure_rejection_skips_the_queue_and_ends_with_the_lag() -> None:
    async with AdmissionControllerHarness() as service:
        service.lags["outbox"] = 2.0
        await service.arrive("a")
        service.lags["outbox"] = 0.0
        await service.arrive("b")
        assert (service.rejected, service.admitted) == (["a"], ["b"])


async def run_full_round(service: AdmissionControllerHarness, seconds: float) -> None:
    await service.fill()
    service.clock.advance(seconds)
    for key in range(INITIAL_LIMIT):
        service.controller.release(key)


async def test_the_queue_takes_only_the_work_that_can_start_in_time() -> None:
    async with AdmissionControllerHarness() as service:
        # This is the target latency, so 32 slots let 40 requests start within the queue's timeout.
        service.controller = AdmissionController(
            "orders", max_latency_seconds=1000, clock=service.clock
        )
        await run_full_round(service, 800)

        await service.arrive(*keys("flood", 200))
        assert len(service.admitted) == INITIAL_LIMIT
        assert 200 - len(service.rejected) - INITIAL_LIMIT in {40, 41}


async def test_an_overload_outlasts_one_latency_without_a_refusal() -> None:
    async with AdmissionControllerHarness() as service:
        await run_full_round(service, 3)
        await service.arrive(*keys("flood", 200))

        service.clock.advance(4)
        assert service.controller.is_overloaded
        service.clock.advance(3)
        assert not service.controller.is_overloaded


@pytest.mark.parametrize(("lag_seconds", "expected"), [(0, 25), (5, 100)])
async def test_load_shedding_looks_up_fewer_replays_than_backpressure(
    lag_seconds: float, expected: int
) -> None:
    look_ups = []

    async def is_replay() -> None:
        look_ups.append(None)

    async with AdmissionControllerHarness() as service:
        await service.arrive(*keys("flood", 200))
        service.lags["outbox"] = lag_seconds

        for key in keys("retry", 200):
            with pytest.raises(OverloadedError):
                await service.controller.acquire(key, is_replay)

    assert len(look_ups) == expected
