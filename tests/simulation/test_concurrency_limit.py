"""Simulation tests of admission control in front of a service whose batches grow with the load.

With `n` orders in flight, one takes 30 ms plus 3 ms for each of them, as measured on the platform. So accepting more
orders adds latency but hardly any throughput. All randomness comes from a seed.
"""

import asyncio
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import count
from random import Random  # noqa: TID251  (seeded)
from statistics import median

import pytest

from dockyard.errors import OverloadedError
from dockyard.resilience.admission import OVERLOAD_QUEUE_SHARE, AdmissionController
from dockyard.resilience.concurrency_limit import LATENCY_TOLERANCE, LIMIT_MIN, PROBE_INTERVAL_SECONDS
from tests.fakes.client_task_group import ClientTaskGroup
from tests.fakes.manual_clock import ManualClock

TICK_SECONDS = 0.005
BASE_LATENCY_SECONDS, PER_ORDER_LATENCY_SECONDS = 0.030, 0.003
CAPACITY = 1 / PER_ORDER_LATENCY_SECONDS
# The throughput that a drill measures with 64 clients. `CAPACITY` is the limit for any number of clients.
MEASURED_THROUGHPUT = 64 / (BASE_LATENCY_SECONDS + 64 * PER_ORDER_LATENCY_SECONDS)
IN_FLIGHT_MAX = 500
SLOW_CARD_SECONDS = 5.0
# The median latency of accepted orders: the wait in the short queue, plus the latency target.
MEDIAN_LATENCY_SECONDS_MAX = (
    1.3 * (OVERLOAD_QUEUE_SHARE + 1) * LATENCY_TOLERANCE * (BASE_LATENCY_SECONDS + PER_ORDER_LATENCY_SECONDS)
)


@dataclass(slots=True)
class SimulatedInFlightOrder:
    """An order that the simulated service is processing.

    `remaining` is the work left, where 1 is an average order. When the work is done, an order with a slow card waits
    until `waits_until`.
    """

    started_at: float
    remaining: float
    waits_until: float = 0.0


@dataclass(slots=True)
class LoadStats:
    """The latencies of completed orders and the number of rejected orders during one period."""

    latencies: list[float] = field(default_factory=list)
    rejected: int = 0

    @property
    def orders(self) -> int:
        return len(self.latencies)


class SimulatedOrderService(ClientTaskGroup):
    """A simulated service that processes all admitted orders concurrently, and slows down as their number grows."""

    def __init__(self, seed: int = 1, *, slow_cards: float = 0.0, card_seconds: float = SLOW_CARD_SECONDS) -> None:
        self.clock = ManualClock()
        self.controller = AdmissionController(
            "orders", capacity=IN_FLIGHT_MAX, latency_seconds_max=60, clock=self.clock
        )
        self.times_slower = 1.0
        self.is_stalled = False
        self._slow_cards = slow_cards
        self._card_seconds = card_seconds
        self._random = Random(seed)  # noqa: S311  (not used for security)
        self._keys: Iterator[int] = count()
        self._in_flight: dict[int, SimulatedInFlightOrder] = {}

    async def serve(self, seconds: float, per_second: float) -> LoadStats:
        stats = LoadStats()
        until = self.clock.monotonic() + seconds
        while self.clock.monotonic() < until:
            await self.arrive(self._sample_poisson(per_second * TICK_SECONDS), stats)
            self._work(stats)
            self.clock.advance(TICK_SECONDS)
            # The controller polls in real time, of which almost none passes here.
            self.controller.release("no such order")
        return stats

    async def arrive(self, orders: int, stats: LoadStats) -> None:
        for key in (next(self._keys) for _ in range(orders)):
            self.spawn(self._order(key, stats))
        if self.has_pending:
            await asyncio.sleep(0)

    async def _order(self, key: int, stats: LoadStats) -> None:
        arrived_at = self.clock.monotonic()
        try:
            await self.controller.acquire(key)
        except OverloadedError:
            stats.rejected += 1
        else:
            self._in_flight[key] = SimulatedInFlightOrder(arrived_at, self._random.uniform(0.5, 1.5))

    def _sample_poisson(self, expected: float) -> int:
        """Return a random, Poisson-distributed number of arriving orders with the mean `expected`."""
        passed, number = self._random.expovariate(1), 0
        while passed < expected:
            passed, number = passed + self._random.expovariate(1), number + 1
        return number

    def _work(self, stats: LoadStats) -> None:
        now = self.clock.monotonic()
        busy = sum(work.remaining > 0 for work in self._in_flight.values())
        done = TICK_SECONDS / ((BASE_LATENCY_SECONDS + PER_ORDER_LATENCY_SECONDS * busy) * self.times_slower)
        for key, work in list(self._in_flight.items()):
            if work.remaining > 0 and not self.is_stalled:
                work.remaining -= done
                if work.remaining <= 0 and self._random.random() < self._slow_cards:
                    work.waits_until = now + self._card_seconds
            if work.remaining <= 0 and now >= work.waits_until:
                del self._in_flight[key]
                self.controller.release(key, sample=True)
                stats.latencies.append(now - work.started_at)


async def test_nothing_is_rejected_below_capacity() -> None:
    async with SimulatedOrderService() as service:
        assert (await service.serve(60, 0.75 * CAPACITY)).rejected == 0


async def test_a_short_spike_is_queued_and_served() -> None:
    async with SimulatedOrderService() as service:
        await service.serve(5, 10)
        stats = LoadStats()
        await service.arrive(300, stats)
        assert (await service.serve(2, 10)).orders >= 300
        assert stats.rejected == 0


@pytest.mark.parametrize("times", [1.5, 3, 10])
async def test_overload_keeps_goodput_near_peak_and_latency_bounded(times: float) -> None:
    async with SimulatedOrderService() as service:
        await service.serve(5, times * CAPACITY)
        stats = await service.serve(20, times * CAPACITY)
        assert stats.orders / 20 > 0.9 * MEASURED_THROUGHPUT
        assert median(stats.latencies) < MEDIAN_LATENCY_SECONDS_MAX


@pytest.mark.sweep_except("3.0")
@pytest.mark.parametrize("times", [3.0, 1 / 3])
async def test_the_limit_follows_a_change_in_machine_speed_under_load(times: float) -> None:
    async with SimulatedOrderService() as service:
        await service.serve(20, 3 * CAPACITY)
        service.times_slower = times
        await service.serve(PROBE_INTERVAL_SECONDS + 5, 3 * CAPACITY / times)
        stats = await service.serve(20, 3 * CAPACITY / times)
        assert stats.orders / 20 > 0.9 * MEASURED_THROUGHPUT / times
        assert median(stats.latencies) < MEDIAN_LATENCY_SECONDS_MAX * times


async def test_rejections_end_with_the_overload() -> None:
    async with SimulatedOrderService() as service:
        await service.serve(10, 3 * CAPACITY)
        await service.serve(5, 0.75 * CAPACITY)
        assert (await service.serve(20, 0.75 * CAPACITY)).rejected == 0


@pytest.mark.sweep
async def test_latency_does_not_drift_in_a_long_overload() -> None:
    async with SimulatedOrderService() as service:
        # Measure over two probe intervals, because each single latency estimate is noisy.
        seconds = 2 * PROBE_INTERVAL_SECONDS
        first = await service.serve(seconds, 1.5 * CAPACITY)
        await service.serve(300, 1.5 * CAPACITY)
        assert median((await service.serve(seconds, 1.5 * CAPACITY)).latencies) < 1.2 * median(first.latencies)


async def test_orders_with_slow_cards_do_not_block_the_slots() -> None:
    async with SimulatedOrderService(slow_cards=0.05) as service:
        await service.serve(5, 10)
        await service.serve(10, 3 * CAPACITY)
        stats = await service.serve(20, 3 * CAPACITY)
        assert stats.orders / 20 > 0.75 * CAPACITY
        assert median(stats.latencies) < MEDIAN_LATENCY_SECONDS_MAX


async def test_the_limit_grows_quickly_when_the_latency_is_the_providers() -> None:
    async with SimulatedOrderService(slow_cards=1.0, card_seconds=1.0) as service:
        await service.serve(20, 2)
        assert (await service.serve(20, CAPACITY / 2)).rejected == 0


async def test_few_orders_are_admitted_during_a_stall_and_all_afterwards() -> None:
    async with SimulatedOrderService() as service:
        await service.serve(10, CAPACITY / 2)
        service.is_stalled = True
        await service.serve(10, CAPACITY / 2)
        assert len(service.controller.in_flight) <= 2 * LIMIT_MIN
        service.is_stalled = False
        await service.serve(10, CAPACITY / 2)
        assert (await service.serve(20, CAPACITY / 2)).rejected == 0
