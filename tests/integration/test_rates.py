"""Rate limits: what many processes grant together is what the algorithm grants, and no promise comes too early."""

import asyncio
import multiprocessing
from collections.abc import AsyncIterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from itertools import pairwise

import pytest
import pytest_asyncio
from hypothesis import given
from hypothesis import strategies as st
from redis.asyncio import Redis

from dockyard.local.ports import free_port
from libs.resilience.rate import Policy, decide, later
from libs.resilience.rate_limiter import LocalRateLimiter, RedisRateLimiter
from libs.runtime.clock import SystemClock
from tests.fakes.manual_clock import ManualClock
from tests.waiting import HANGS_SECONDS

POLICIES = (Policy("burst", 20, 1), Policy("sustained", 100, 10))
# What comes back of it while a test lasts is next to nothing.
SCARCE = Policy("scarce", 400, 40_000)
PROCESSES = 4


@given(
    st.lists(st.tuples(st.floats(0, 3), st.integers(1, 25)), max_size=60),
    st.lists(st.builds(Policy, st.just("p"), st.integers(1, 50), st.integers(1, 10)), min_size=1, max_size=3),
)
def test_who_comes_when_told_is_let_in_and_a_moment_earlier_is_not(
    asked: Sequence[tuple[float, int]], policies: Sequence[Policy]
) -> None:
    now, arrivals = 1_000_000_000, [0] * len(policies)
    for pause, cost in asked:
        now += int(pause * 1_000_000)
        arrivals, answer = decide(policies, arrivals, now, cost)
        if cost > min(policy.quota for policy in policies):
            assert not answer.allowed
        elif not answer.allowed:
            late = round(answer.retry_after_seconds * 1_000_000)
            assert decide(policies, arrivals, now + late, cost)[1].allowed
            assert not decide(policies, arrivals, now + late - 1, cost)[1].allowed
        left = min(one.quota for one in answer.left)
        assert left >= 0 and (left == 0 or decide(policies, arrivals, now, left)[1].allowed)


def test_a_refusal_that_is_repeated_says_what_would_be_said_now() -> None:
    policies, asked_us = (Policy("burst", 1, 1), Policy("sustained", 3, 10)), 1_000_000_000
    arrivals = [0, 0]
    for _ in range(3):
        asked_us += 1_000_000
        arrivals, _taken = decide(policies, arrivals, asked_us, 1)
    refused = decide(policies, arrivals, asked_us, 1)[1]
    assert refused.retry_after_seconds > 1
    for seconds in (0.0, 0.5, 1.0, 1.2):
        now = decide(policies, arrivals, asked_us + int(seconds * 1_000_000), 1)[1]
        assert later(refused, seconds).fields == now.fields


def test_over_any_time_nobody_gets_more_than_the_quota_and_what_has_come_back_since() -> None:
    policy, clock = Policy("p", 10, 2), ManualClock()
    limiter = LocalRateLimiter([policy], clock)
    granted = []
    for _ in range(2_000):
        granted += [clock.monotonic()] * limiter.decide("ada", 1).allowed
        clock.advance(0.01)
    assert len(granted) == pytest.approx(10 + 20 * 10 / 2, abs=1)
    assert all(later - earlier >= 0.2 - 0.011 for earlier, later in pairwise(granted[10:]))


@pytest_asyncio.fixture
async def redis(clean_redis: str) -> AsyncIterator[Redis]:
    client = Redis.from_url(clean_redis)
    yield client
    await client.aclose()


async def test_redis_and_the_algorithm_say_the_same(redis: Redis) -> None:
    limiter = RedisRateLimiter(redis, "test", POLICIES, SystemClock(), HANGS_SECONDS)
    answers = await asyncio.gather(*(limiter.take("ada", cost) for cost in (5, 15, 1, 3)), limiter.take("grace", 20))
    arrivals = [0, 0]
    for cost, answer in zip((5, 15, 1, 3), answers, strict=False):
        arrivals, expected = decide(POLICIES, arrivals, 10**15, cost)
        assert (answer.allowed, answer.retry_after_seconds) == (expected.allowed, expected.retry_after_seconds)
        assert [one.quota for one in answer.left] == [one.quota for one in expected.left]
    assert answers[-1].allowed, "another caller has a quota of its own"
    await limiter.drain()


async def test_four_processes_grant_together_what_one_would(redis: Redis, clean_redis: str) -> None:
    """What was granted and what is left are the quota and what came back meanwhile, to the last request."""
    limiter = RedisRateLimiter(redis, "test", [SCARCE], SystemClock(), HANGS_SECONDS)
    began = await now(redis)
    with ProcessPoolExecutor(PROCESSES, multiprocessing.get_context("forkserver")) as pool:
        counts = await asyncio.gather(
            *(asyncio.get_running_loop().run_in_executor(pool, granted, clean_redis) for _ in range(PROCESSES))
        )
    left = (await limiter.take("ada", 0)).left[0]
    came_back = (await now(redis) - began) * SCARCE.quota / SCARCE.window_seconds
    assert SCARCE.quota <= sum(counts) + left.quota <= SCARCE.quota + came_back + 1
    await limiter.drain()


async def now(redis: Redis) -> float:
    seconds, microseconds = await redis.time()
    return float(seconds + microseconds / 1_000_000)


def granted(url: str) -> int:
    """How often one process may, before it may not."""

    async def ask() -> int:
        async with Redis.from_url(url) as redis:
            limiter = RedisRateLimiter(redis, "test", [SCARCE], SystemClock(), HANGS_SECONDS)
            count, all_allowed = 0, True
            while all_allowed:
                answers = await asyncio.gather(*(limiter.take("ada") for _ in range(8)))
                count += sum(one.allowed for one in answers)
                all_allowed = all(one.allowed for one in answers)
            await limiter.drain()
            return count

    return asyncio.run(ask())


async def test_a_clock_that_went_back_refuses_nobody_for_as_long(redis: Redis) -> None:
    policy, clock = Policy("p", 10, 1), ManualClock()
    seconds, _ = await redis.time()
    await redis.set("test:p:ada", (seconds + 3600) * 1_000_000)
    local = LocalRateLimiter([policy], clock)
    local.decide("ada", 10)
    clock.advance(-3600)
    limiter = RedisRateLimiter(redis, "test", [policy], SystemClock(), HANGS_SECONDS)
    for told in (await limiter.take("ada"), local.decide("ada", 1)):
        assert told.retry_after_seconds == pytest.approx(0.1)
        assert [one.quota for one in told.left] == [0]
    await limiter.drain()


async def test_who_comes_before_his_time_is_refused_without_a_call(redis: Redis) -> None:
    clock, policy = ManualClock(), Policy("p", 2, 1_000)
    limiter = RedisRateLimiter(redis, "test", [policy], clock, HANGS_SECONDS)
    told = [await limiter.take("ada") for _ in range(3)][-1]
    await redis.flushdb()
    clock.advance(told.retry_after_seconds - 1)
    again = await limiter.take("ada")
    assert again.retry_after_seconds == pytest.approx(1)
    assert (await limiter.take("grace")).allowed
    clock.advance(1)
    assert (await limiter.take("ada")).allowed
    await limiter.drain()


async def test_while_redis_is_away_each_process_decides_alone(clean_redis: str) -> None:
    clock = ManualClock()
    async with Redis(port=free_port()) as nobody:
        limiter = RedisRateLimiter(nobody, "test", [Policy("p", 2, 1)], clock)
        assert [(await limiter.take("ada")).allowed for _ in range(3)] == [True, True, False]
        clock.advance(1)
        assert (await limiter.take("ada")).allowed
        await limiter.drain()
