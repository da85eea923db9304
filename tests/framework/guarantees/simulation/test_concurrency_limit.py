"""Tests that admission control keeps services of many shapes useful. They run in virtual time."""

import asyncio
import math

import pytest

from tests.framework.guarantees.simulation.service_shapes import Shape, SimulatedService
from tests.support.virtual_time import run_in_virtual_time
from tests.support.waiting import work_for

SHAPES = {
    "one locked row, 200 ms": Shape(1, 5, lambda _: 0.2),
    "4 workers, 500 ms": Shape(4, 8, lambda _: 0.5),
    "4 workers, 500 ms on average": Shape(4, 8, lambda s: s.random.expovariate(2), 8),
    "8 workers, 100 ms": Shape(8, 80, lambda _: 0.1),
    "100 workers, 1 s": Shape(100, 100, lambda _: 1),
    "100 workers, 4 s": Shape(100, 25, lambda _: 4, 20),
    "100 workers, 2 to 6 s": Shape(100, 25, lambda s: s.random.uniform(2, 6), 20),
    "100 workers, a tenth takes 20 s": Shape(
        100, 48, lambda s: 20 if s.random.random() < 0.1 else 0.1, 30
    ),
    "8 workers, 100 ms, then 1 s": Shape(8, 8, lambda s: 0.1 if s.now < 10 else 1),
    "100 workers, 100 ms, then 4 s": Shape(100, 25, lambda s: 0.1 if s.now < 10 else 4, 20),
    "8 workers, 100 ms, after a stall": Shape(
        8, 80, lambda s: 25 - s.now if 10 < s.now < 24 else 0.1
    ),
    "20 workers, 2 s": Shape(20, 10, lambda _: 2),
    "50 workers, 3 s on average": Shape(50, 16.6, lambda s: s.random.expovariate(1 / 3), 20),
    "8 workers, 4 s, then 200 ms": Shape(8, 40, lambda s: 4 if s.now < 20 else 0.2),
    # The capacity of these three is their throughput with 64 clients, as the drills measure it.
    "batches, 400 ms and 20 ms for each item": Shape(
        1000, 38, lambda s: 0.4 + 0.02 * s.busy_workers
    ),
    "batches on a noisy machine": Shape(
        1000, 22, lambda s: (0.3 + 0.04 * s.busy_workers) * (1 + math.sin(s.now) / 3)
    ),
    "batches on a slow machine": Shape(1000, 28, lambda s: 1 + 0.02 * s.busy_workers),
    "60 workers, 1.25 s": Shape(60, 48, lambda _: 1.25),
    "4 workers, 500 ms, times out after 2 s": Shape(4, 8, lambda _: 0.5, timeout_seconds=2),
    "4 workers, 500 ms, times out after 1 s": Shape(4, 8, lambda _: 0.5, timeout_seconds=1),
    "4 workers, 100 ms, times out after 400 ms": Shape(4, 40, lambda _: 0.1, timeout_seconds=0.4),
    "a tenth always times out": Shape(
        50, 50, lambda s: 9 if s.random.random() < 0.1 else 0.8, timeout_seconds=2
    ),
}
# These have enough workers for any load. Their capacity is only the rate at which requests arrive.
SLOW_ROUTES = {
    "median 4 s": Shape(10_000, 10, lambda s: s.random.lognormvariate(1.39, 0.5), math.inf),
    "2 to 6 s": Shape(10_000, 20, lambda s: s.random.uniform(2, 6), math.inf),
    "6 s": Shape(10_000, 15, lambda _: 6, math.inf),
}
MIN_GOODPUT_PERCENT = 85


def measure(shape: Shape, *phases: tuple[float, float], is_protected: bool = True) -> float:
    return run_in_virtual_time(
        SimulatedService(shape, is_protected=is_protected).measure_goodput(*phases)
    )


@pytest.mark.parametrize("load", [0.7, 3])
@pytest.mark.parametrize("name", SHAPES)
def test_goodput_stays_near_what_is_possible(name: str, load: float) -> None:
    assert measure(SHAPES[name], (load, 30), (load, 120)) >= MIN_GOODPUT_PERCENT


@pytest.mark.parametrize("name", ["4 workers, 500 ms", "4 workers, 500 ms, times out after 1 s"])
def test_the_control_collapses_under_a_flood_that_the_limit_survives(name: str) -> None:
    phases = [(10, 30), (10, 60)]

    assert measure(SHAPES[name], *phases, is_protected=False) < 5
    assert measure(SHAPES[name], *phases) >= 60


def test_a_tiny_service_recovers_once_it_has_worked_off_the_initial_limit() -> None:
    one_per_second = Shape(1, 1, lambda _: 1)

    assert measure(one_per_second, (3, 30), (3, 120)) >= 50
    assert measure(one_per_second, (3, 120), (3, 300)) >= 75


def test_a_service_that_thrashes_keeps_most_of_its_goodput() -> None:
    """The limit aims at a latency, which this service reaches only after its throughput has begun to fall."""
    shape = Shape(1000, 20, lambda s: max(1, s.busy_workers / 20) ** 1.5)

    assert measure(shape, (3, 30), (3, 120)) >= 75


def test_latency_does_not_drift_in_a_long_overload() -> None:
    assert (
        measure(SHAPES["4 workers, 500 ms on average"], (1.5, 900), (1.5, 120))
        >= MIN_GOODPUT_PERCENT
    )


@pytest.mark.parametrize(
    "name", ["4 workers, 500 ms", "100 workers, 4 s", "batches on a noisy machine"]
)
def test_rejections_end_with_the_overload(name: str) -> None:
    assert measure(SHAPES[name], (3, 60), (0.6, 15), (0.6, 30)) == 100


def test_a_dependency_that_slows_down_at_light_load_causes_no_rejection() -> None:
    assert measure(SHAPES["100 workers, 100 ms, then 4 s"], (0.15, 120)) == 100


@pytest.mark.parametrize("name", SLOW_ROUTES)
def test_a_slow_route_with_a_declared_latency_is_served_from_the_start(name: str) -> None:
    async def count_refusals(seed: int) -> int:
        service = SimulatedService(SLOW_ROUTES[name], seed=seed, max_latency_seconds=15)
        await service.measure_goodput((1, 60))
        return service.refusals

    assert [run_in_virtual_time(count_refusals(seed)) for seed in range(40)] == [0] * 40


def test_requests_that_hang_do_not_use_up_the_slots() -> None:
    shape = Shape(10_000, 20, lambda s: 3600 if s.random.random() < 0.05 else 0.1)

    assert measure(shape, (1, 300), (1, 60)) >= 90


@pytest.mark.parametrize("earlier_load", [0, 0.1, 3])
@pytest.mark.parametrize(
    ("name", "size"),
    [("4 workers, 500 ms", 20), ("8 workers, 100 ms", 200), ("100 workers, 1 s", 200)],
)
def test_a_burst_that_can_finish_in_time_is_served_after_idling(
    name: str, size: int, earlier_load: float
) -> None:
    async def send_burst() -> list[bool]:
        service = SimulatedService(SHAPES[name])
        if earlier_load:
            await service.measure_goodput((earlier_load, 15))

        await work_for(600)
        return await asyncio.gather(*(service.request() for _ in range(size)))

    assert sum(run_in_virtual_time(send_burst())) == size


def test_a_burst_is_served_after_a_slow_dependency_has_recovered() -> None:
    shape = Shape(8, 80, lambda s: 4 if s.now < 60 else 0.1)

    async def send_burst() -> int:
        service = SimulatedService(shape)
        await service.measure_goodput((0.1, 50))
        await work_for(30)
        await service.measure_goodput((0.01, 60))
        return sum(await asyncio.gather(*(service.request() for _ in range(200))))

    assert run_in_virtual_time(send_burst()) == 200
