"""A breaker in front of a peer that is well, half well, slow, or gone for a while; what is drawn comes from a seed."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from random import Random  # noqa: TID251  (drawn from a seed)

import pytest

from libs.kernel.errors import Unavailable
from libs.resilience.breaker import BreakerConfig, CircuitBreaker
from tests.fakes.manual_clock import ManualClock

CONFIG = BreakerConfig()
ANSWER_SECONDS = 0.005


@dataclass(slots=True)
class Seen:
    """What callers had of one stretch of time, in calls."""

    answered: int = 0
    failed: int = 0
    refused: int = 0

    @property
    def asked(self) -> int:
        return self.answered + self.failed


class Peer:
    """Asked once every so often, by callers of whom each is another."""

    def __init__(self, per_second: float, seed: int = 1) -> None:
        self.clock = ManualClock()
        self.breaker = CircuitBreaker("bank", CONFIG, self.clock)
        self.failing = 0.0
        self.answer_seconds = ANSWER_SECONDS
        self._pause_seconds = 1 / per_second
        self._random = Random(seed)  # noqa: S311  (nothing secret)

    async def _answer(self) -> None:
        self.clock.advance(self.answer_seconds)
        if self._random.random() < self.failing:
            raise Unavailable("down")

    async def serve(self, seconds: float, until: Callable[[], bool] = lambda: False) -> Seen:
        seen, ends_at = Seen(), self.clock.monotonic() + seconds
        while self.clock.monotonic() < ends_at and not until():
            try:
                await self.breaker.call(self._answer)
                seen.answered += 1
            except Unavailable as error:
                refused = error.code == "breaker-open"
                seen.refused += refused
                seen.failed += not refused
            self.clock.advance(self._pause_seconds)
        return seen

    def is_open(self) -> bool:
        return self.breaker.state != "closed"


@pytest.mark.parametrize("per_second", [2, 50, 1000])
async def test_a_peer_that_fails_now_and_then_is_never_left_alone(per_second: float) -> None:
    peer = Peer(per_second)
    peer.failing = 0.05
    seen = await peer.serve(10_000 / per_second)
    assert seen.refused == 0 and seen.failed > 0


@pytest.mark.parametrize("per_second", [2, 50, 1000])
async def test_a_peer_that_is_gone_is_asked_about_once_a_second_and_again_as_soon_as_it_is_back(
    per_second: float,
) -> None:
    peer = Peer(per_second)
    await peer.serve(CONFIG.window_seconds)
    peer.failing = 1.0
    noticed = await peer.serve(60, until=peer.is_open)
    # Half of the window, or as long as it lasts.
    assert noticed.failed <= min(CONFIG.calls_max, CONFIG.window_seconds * per_second) / 2 + 1
    gone = await peer.serve(60)
    assert gone.answered == 0
    assert 30 <= gone.failed <= 60 / CONFIG.open_seconds
    peer.failing = 0.0
    began = peer.clock.monotonic()
    await peer.serve(60, until=lambda: not peer.is_open())
    assert peer.clock.monotonic() - began <= CONFIG.open_seconds + 2 / per_second
    assert (await peer.serve(5)).refused == 0


async def test_a_peer_that_does_a_third_of_its_work_is_spared_most_of_it() -> None:
    """Failures in a row would hardly ever be many."""
    peer = Peer(per_second=100)
    peer.failing = 0.67
    seen = await peer.serve(60)
    assert seen.refused > 0.5 * (seen.refused + seen.asked)


async def test_a_peer_that_answers_all_too_late_is_left_alone() -> None:
    """Its callers do not wait for each other: a hundred of them came at once."""
    peer, answers = Peer(per_second=100), asyncio.Event()
    async with asyncio.TaskGroup() as group:
        for _ in range(100):
            group.create_task(peer.breaker.call(answers.wait))
        await asyncio.sleep(0)
        peer.clock.advance(CONFIG.slow_seconds * 1.1)
        answers.set()
    assert peer.is_open()
    await peer.serve(2 * CONFIG.open_seconds)
    assert not peer.is_open()
