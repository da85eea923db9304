"""Tests, in virtual time, of how long the rate limiter waits for Redis."""

import asyncio
from typing import Any

import pytest
from redis.asyncio import ConnectionPool, Redis

from dockyard.resilience import RateLimitPolicy
from dockyard.resilience.rate_limiter import RedisRateLimiter
from tests.support.virtual_time import LoopClock, block_loop, run_in_virtual_time
from tests.support.waiting import work_for

POLICY = RateLimitPolicy.parse("5/h")
ROUND_TRIPS_TO_CONNECT = 12


class DistantRedis(Redis):
    """A client whose server denies every request, so only the fallback allows one."""

    round_trips = 1
    round_trip_seconds = 0.001
    pause_seconds = 0.0

    async def execute_command(self, *arguments: Any, **_: Any) -> list[int]:
        for _trip in range(self.round_trips):
            block_loop(self.pause_seconds)
            await work_for(self.round_trip_seconds)

        key_count: int = arguments[2]
        return [POLICY.window_us] * key_count


@pytest.mark.parametrize(
    ("round_trip_seconds", "pause_seconds", "query"),
    [(0.04, 0, ""), (0.2, 0, ""), (0.001, 3, ""), (6, 0, "socket_timeout=10")],
)
def test_a_healthy_redis_decides_every_request(
    round_trip_seconds: float, pause_seconds: float, query: str
) -> None:
    async def scenario() -> None:
        redis = DistantRedis(connection_pool=ConnectionPool.from_url(f"redis://distant?{query}"))
        redis.round_trip_seconds = round_trip_seconds
        redis.pause_seconds = pause_seconds
        limiter = RedisRateLimiter(redis, "test", LoopClock())

        for client, round_trips in enumerate((ROUND_TRIPS_TO_CONNECT, 1, ROUND_TRIPS_TO_CONNECT)):
            redis.round_trips = round_trips
            assert not (await limiter.acquire(POLICY, str(client))).allowed

    run_in_virtual_time(scenario())


def test_a_redis_that_hangs_delays_only_the_first_requests() -> None:
    clock = LoopClock()
    redis = DistantRedis(connection_pool=ConnectionPool())
    limiter = RedisRateLimiter(redis, "test", clock)

    async def is_delayed(number: int) -> bool:
        await work_for(number / 10)
        sent_at = clock.monotonic()
        assert (await limiter.acquire(POLICY, str(number))).allowed
        return clock.monotonic() > sent_at

    async def scenario() -> None:
        await limiter.acquire(POLICY, "ada")
        redis.round_trip_seconds = 3600
        assert sum(await asyncio.gather(*map(is_delayed, range(600)))) <= 11

        redis.round_trip_seconds = 0.001
        await work_for(6)
        assert not (await limiter.acquire(POLICY, "grace")).allowed

    run_in_virtual_time(scenario())
