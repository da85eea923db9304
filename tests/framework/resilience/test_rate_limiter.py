"""Tests of rate limiting: the GCRA algorithm, its Redis script, and the per-process fallback."""

import asyncio
from collections.abc import AsyncIterator, Sequence

import pytest
import pytest_asyncio
from hypothesis import given
from hypothesis import strategies as st
from redis.asyncio import Redis

from dockyard.clock import SystemClock
from dockyard.resilience.gcra import MICROSECONDS_PER_SECOND, RateLimitPolicy, decide
from dockyard.resilience.rate_limiter import LocalRateLimiter, RedisRateLimiter, open_rate_limiter
from dockyard_cli.local.ports import free_port
from tests.support.fakes.manual_clock import ManualClock
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until

# No quota is restored while a test runs.
NO_REFILL_POLICY = RateLimitPolicy("scarce", 40, 400_000)


@given(
    st.lists(st.integers(0, MICROSECONDS_PER_SECOND), max_size=60),
    st.builds(RateLimitPolicy, st.just("p"), st.integers(1, 7), st.integers(1, 10)),
)
def test_retry_after_and_remaining_are_exact(
    pauses_us: Sequence[int], policy: RateLimitPolicy
) -> None:
    now, arrival = 10**9, 0
    for pause in pauses_us:
        now += pause
        decision = decide(policy, arrival, now)
        arrival = now + decision.reset_us
        assert decide(policy, arrival, now).allowed == (decision.remaining > 0)
        if not decision.allowed:
            retry_at = now + round(decision.retry_after_seconds * MICROSECONDS_PER_SECOND)
            assert decide(policy, arrival, retry_at).allowed
            assert not decide(policy, arrival, retry_at - 1).allowed


async def test_a_client_gets_its_quota_and_then_the_steady_rate() -> None:
    policy, clock = RateLimitPolicy("p", 10, 2), ManualClock()
    limiter, allowed = LocalRateLimiter(clock), 0
    for _ in range(2_000):
        allowed += (await limiter.acquire(policy, "ada")).allowed
        clock.advance(0.01)
    assert allowed == pytest.approx(10 + 20 * 10 / 2, abs=1)


@pytest_asyncio.fixture
async def redis(clean_redis: str) -> AsyncIterator[Redis]:
    client = Redis.from_url(clean_redis)
    yield client
    await client.aclose()


async def test_a_release_gives_back_the_quota_of_one_request(redis: Redis) -> None:
    for limiter in (
        RedisRateLimiter(redis, "test", SystemClock(), WAIT_TIMEOUT_SECONDS),
        LocalRateLimiter(ManualClock()),
    ):
        await limiter.release(NO_REFILL_POLICY, "ada")
        first, second = [
            (await limiter.acquire(NO_REFILL_POLICY, "ada")).remaining for _ in range(2)
        ]
        await limiter.release(NO_REFILL_POLICY, "ada")
        assert (first, second, (await limiter.acquire(NO_REFILL_POLICY, "ada")).remaining) == (
            39,
            38,
            38,
        )


async def test_the_redis_script_decides_like_the_local_limiter(redis: Redis) -> None:
    small, large = RateLimitPolicy("small", 2, 400_000), RateLimitPolicy("large", 3, 900_000)
    requests = [(small, "ada"), (large, "ada")] * 4 + [(small, "grace")]
    shared, local = (
        RedisRateLimiter(redis, "test", SystemClock(), WAIT_TIMEOUT_SECONDS),
        LocalRateLimiter(ManualClock()),
    )

    decisions = await asyncio.gather(*(shared.acquire(*request) for request in requests))

    assert decisions == [await local.acquire(*request) for request in requests]
    await shared.drain()


async def test_quotas_are_stored_in_the_namespace_of_the_installation(
    redis: Redis, clean_redis: str
) -> None:
    async with open_rate_limiter(clean_redis, "staging", "order", SystemClock()) as limiter:

        async def reached_redis() -> bool:
            await limiter.acquire(NO_REFILL_POLICY, "ada")
            return bool(await redis.keys())

        await until(reached_redis)
    assert await redis.keys() == [b"staging:rate:order:scarce:ada"]


async def test_replicas_share_one_quota(redis: Redis) -> None:
    replicas = [
        RedisRateLimiter(redis, "test", SystemClock(), WAIT_TIMEOUT_SECONDS) for _ in range(4)
    ]

    decisions = await asyncio.gather(
        *(replica.acquire(NO_REFILL_POLICY, "ada") for replica in replicas * NO_REFILL_POLICY.quota)
    )

    assert sum(decision.allowed for decision in decisions) == NO_REFILL_POLICY.quota
    for replica in replicas:
        await replica.drain()


async def test_a_clock_that_is_set_back_does_not_lock_clients_out(redis: Redis) -> None:
    policy, clock = RateLimitPolicy("p", 10, 1), ManualClock()
    seconds, _ = await redis.time()
    await redis.set("test:p:ada", (seconds + 3600) * MICROSECONDS_PER_SECOND)
    local = LocalRateLimiter(clock)
    await local.acquire(policy, "ada")
    clock.advance(-3600)
    shared = RedisRateLimiter(redis, "test", SystemClock(), WAIT_TIMEOUT_SECONDS)

    for decision in (await shared.acquire(policy, "ada"), await local.acquire(policy, "ada")):
        assert (decision.retry_after_seconds, decision.remaining) == (0.1, 0)
    await shared.drain()


async def test_each_process_limits_on_its_own_while_redis_is_unavailable() -> None:
    policy, clock = RateLimitPolicy("p", 2, 1), ManualClock()
    async with Redis.from_url(f"redis://127.0.0.1:{free_port()}") as unreachable:
        limiter = RedisRateLimiter(unreachable, "test", clock)
        assert [(await limiter.acquire(policy, "ada")).allowed for _ in range(3)] == [
            True,
            True,
            False,
        ]
        clock.advance(1)
        assert (await limiter.acquire(policy, "ada")).allowed
        await limiter.drain()
