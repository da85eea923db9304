"""Tests that simulate a circuit breaker in front of a healthy, flaky, slow or unavailable dependency."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from random import Random  # noqa: TID251  (seeded)

import pytest

from dockyard.errors import UnavailableError
from dockyard.resilience.circuit_breaker import BreakerConfig, CircuitBreaker
from tests.support.fakes.manual_clock import ManualClock

CONFIG = BreakerConfig(slow_seconds=3)
LATENCY_SECONDS = 0.005


@dataclass(slots=True)
class BreakerCallCounts:
    """The number of calls that succeeded, failed, or were rejected by the circuit breaker during one period."""

    succeeded: int = 0
    failed: int = 0
    rejected: int = 0

    @property
    def attempted(self) -> int:
        return self.succeeded + self.failed


class DependencyBehindBreaker:
    """A simulated dependency behind a circuit breaker, with a configurable call rate, latency and failure rate."""

    def __init__(self, per_second: float, seed: int = 1) -> None:
        self.clock = ManualClock()
        self.breaker = CircuitBreaker("bank", CONFIG, self.clock)
        self.failure_rate = 0.0
        self.latency_seconds = LATENCY_SECONDS
        self._pause_seconds = 1 / per_second
        self._random = Random(seed)  # noqa: S311  (not used for security)

    async def _respond(self) -> None:
        self.clock.advance(self.latency_seconds)
        if self._random.random() < self.failure_rate:
            raise UnavailableError("down")

    async def serve(
        self, seconds: float, until: Callable[[], bool] = lambda: False
    ) -> BreakerCallCounts:
        stats, ends_at = BreakerCallCounts(), self.clock.monotonic() + seconds
        while self.clock.monotonic() < ends_at and not until():
            try:
                await self.breaker.call(self._respond)
                stats.succeeded += 1
            except UnavailableError as error:
                rejected = error.code == "breaker-open"
                stats.rejected += rejected
                stats.failed += not rejected
            self.clock.advance(self._pause_seconds)
        return stats

    def is_open(self) -> bool:
        return self.breaker.state != "closed"


@pytest.mark.parametrize("per_second", [2, 50, 1000])
async def test_occasional_failures_never_open_the_breaker(per_second: float) -> None:
    dependency = DependencyBehindBreaker(per_second)
    dependency.failure_rate = 0.05
    stats = await dependency.serve(10_000 / per_second)
    assert stats.rejected == 0 and stats.failed > 0


@pytest.mark.parametrize("per_second", [2, 50, 1000])
async def test_open_breaker_probes_during_an_outage_and_closes_on_recovery(
    per_second: float,
) -> None:
    dependency = DependencyBehindBreaker(per_second)
    await dependency.serve(CONFIG.window_seconds)
    dependency.failure_rate = 1.0
    until_open = await dependency.serve(60, until=dependency.is_open)
    # The breaker opens once half of its window has failed. The window is limited by both call count and time.
    assert until_open.failed <= min(CONFIG.max_calls, CONFIG.window_seconds * per_second) / 2 + 1
    during_outage = await dependency.serve(60)
    assert during_outage.succeeded == 0
    assert 30 <= during_outage.failed <= 60 / CONFIG.open_seconds
    dependency.failure_rate = 0.0
    started_at = dependency.clock.monotonic()
    await dependency.serve(60, until=lambda: not dependency.is_open())
    assert dependency.clock.monotonic() - started_at <= CONFIG.open_seconds + 2 / per_second
    assert (await dependency.serve(5)).rejected == 0


async def test_high_failure_rate_makes_most_calls_fail_fast() -> None:
    """Check that the circuit breaker refuses most calls while two thirds of a dependency's responses are failures.

    A breaker that counted only consecutive failures would rarely open at this failure rate.
    """
    dependency = DependencyBehindBreaker(per_second=100)
    dependency.failure_rate = 0.67
    stats = await dependency.serve(60)
    assert stats.rejected > 0.5 * (stats.rejected + stats.attempted)


async def test_slow_responses_open_the_breaker() -> None:
    """Check that the circuit breaker opens when many calls succeed but exceed the slow-call threshold."""
    dependency, may_respond = DependencyBehindBreaker(per_second=100), asyncio.Event()
    async with asyncio.TaskGroup() as group:
        for _ in range(100):
            group.create_task(dependency.breaker.call(may_respond.wait))
        await asyncio.sleep(0)
        dependency.clock.advance(CONFIG.slow_seconds * 1.1)
        may_respond.set()
    assert dependency.is_open()
    await dependency.serve(2 * CONFIG.open_seconds)
    assert not dependency.is_open()
