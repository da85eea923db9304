"""Tests of the rate limiter with a Redis that is busy, unreachable or frozen."""

import asyncio
import logging
from collections.abc import AsyncIterator

import pytest
import pytest_asyncio
from redis.asyncio import Redis
from yarl import URL

from dockyard.clock import SystemClock
from dockyard.resilience import RateLimitPolicy
from dockyard.resilience.rate_limiter import PROBE_INTERVAL_SECONDS, RedisRateLimiter
from dockyard.testing.fault_proxy import FaultProxy
from tests.support.fakes.manual_clock import ManualClock
from tests.support.waiting import until

LOGINS = RateLimitPolicy.parse("5/2400h")


async def log_in(limiter: RedisRateLimiter, times: int) -> int:
    decisions = await asyncio.gather(*(limiter.acquire(LOGINS, "ada") for _ in range(times)))
    return sum(decision.allowed for decision in decisions)


class Replicas:
    """Two rate limiters that reach Redis through a proxy."""

    def __init__(self, proxy: FaultProxy, redis: Redis, caplog: pytest.LogCaptureFixture) -> None:
        self.proxy = proxy
        self._caplog = caplog
        self._clock = ManualClock()
        self.first = RedisRateLimiter(redis, "test", self._clock)
        self.second = RedisRateLimiter(redis, "test", self._clock)

    async def end_outage(self) -> None:
        async def have_recovered() -> bool:
            self._clock.advance(PROBE_INTERVAL_SECONDS)
            return (
                self._caplog.text.count("using Redis again")
                == self._caplog.text.count("Redis failed")
                > 0
            )

        await self.proxy.open()
        await until(have_recovered)


@pytest_asyncio.fixture
async def replicas(clean_redis: str, caplog: pytest.LogCaptureFixture) -> AsyncIterator[Replicas]:
    caplog.set_level(logging.INFO, "dockyard.resilience.rate_limiter")
    url = URL(clean_redis)
    assert url.host and url.port
    proxy = FaultProxy((url.host, url.port))
    await proxy.open()

    async with Redis.from_url(str(url.with_port(proxy.port))) as redis:
        replicas = Replicas(proxy, redis, caplog)
        yield replicas
        await replicas.first.drain()
        await replicas.second.drain()
    await proxy.cut()


@pytest.mark.parametrize("loses_data", [False, True])
async def test_an_outage_gives_no_fresh_quota(
    replicas: Replicas, clean_redis: str, loses_data: bool
) -> None:
    assert await log_in(replicas.second, 2) == 2
    assert await log_in(replicas.first, 1) == 1

    await replicas.proxy.cut()
    assert await log_in(replicas.first, 10) == 2
    if loses_data:
        async with Redis.from_url(clean_redis) as redis:
            await redis.flushdb()

    await replicas.end_outage()
    assert await log_in(replicas.second, 10) == 0
    assert await log_in(replicas.first, 10) == 0


async def test_the_counts_of_all_replicas_add_up_after_an_outage(replicas: Replicas) -> None:
    await replicas.proxy.cut()
    await log_in(replicas.first, 2)
    await log_in(replicas.second, 3)
    await replicas.second.release(LOGINS, "ada")

    await replicas.end_outage()
    assert await log_in(replicas.first, 10) == 1


async def test_a_call_that_times_out_counts_once(replicas: Replicas) -> None:
    await log_in(replicas.first, 1)
    await replicas.proxy.freeze()
    assert await log_in(replicas.first, 2) == 2

    await replicas.end_outage()
    assert await log_in(replicas.second, 10) == 2


@pytest.mark.real_timeouts
async def test_a_burst_waits_for_a_connection_that_the_application_uses(clean_redis: str) -> None:
    async with Redis.from_url(clean_redis, max_connections=1) as redis:
        first, second = (RedisRateLimiter(redis, "test", SystemClock()) for _ in range(2))
        await log_in(first, 5)

        _, allowed = await asyncio.gather(redis.blpop(["jobs"], 1), log_in(second, 5000))

        assert allowed == 0
