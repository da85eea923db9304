"""Distributed rate limiting: GCRA in one Redis script, so all replicas of a service share each client's quota.

While Redis is unavailable, each process enforces the full quota on its own. Clients may then get one quota per replica,
but no request within the quota is rejected. See docs/patterns/rate-limiting.md.
"""

import asyncio
from collections import OrderedDict
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from typing import Protocol

from redis.asyncio import Redis
from redis.exceptions import RedisError

from dockyard.batching.batcher import Batcher
from dockyard.clock import Clock
from dockyard.errors import DockyardError, UnavailableError
from dockyard.network.redis_client import open_redis
from dockyard.resilience.gcra import MICROSECONDS_PER_SECOND, RateLimitDecision, RateLimitPolicy, decide
from dockyard.telemetry.logs import get_logger

REDIS_TIMEOUT_SECONDS = 0.1
# After a failed call, requests are limited locally for this long before Redis is tried again.
FALLBACK_DURATION_SECONDS = 1.0
LOCAL_CLIENTS_MAX = 100_000
# To be formatted with the namespace and the service's name.
KEY_PREFIX = "{}:rate:{}"

# `dockyard.resilience.gcra.decide` for a batch of requests. KEYS: the arrival time of each request's client. ARGV: the
# window and the interval of each request's policy, in microseconds. Returns `RateLimitDecision.ahead_us` for each.
GCRA_SCRIPT = """
local time = redis.call('TIME')
local now, results = time[1] * 1000000 + time[2], {}
for n, key in ipairs(KEYS) do
    local window, interval = tonumber(ARGV[2 * n - 1]), tonumber(ARGV[2 * n])
    results[n] = math.min(math.max(tonumber(redis.call('GET', key) or 0) - now, 0), window)
    local reset = results[n] + interval
    if reset <= window then
        redis.call('SET', key, string.format('%.0f', now + reset), 'PX', math.ceil(reset / 1000))
    end
end
return results
"""
# Moves the arrival time KEYS[1] back by the interval ARGV[1]. The key keeps its expiry.
RELEASE_SCRIPT = "if redis.call('EXISTS', KEYS[1]) == 1 then redis.call('DECRBY', KEYS[1], ARGV[1]) end"

log = get_logger(__name__)


class RateLimiter(Protocol):
    """The interface of a rate limiter, which tracks how much of its quota each client has used."""

    async def acquire(self, policy: RateLimitPolicy, client: str) -> RateLimitDecision:
        """Count one request against a client's rate limit and return the decision. A denied one uses no quota."""
        ...

    async def release(self, policy: RateLimitPolicy, client: str) -> None:
        """Give back the quota that one allowed request has used."""
        ...


class LocalRateLimiter:
    """An in-memory rate limiter for one process that tracks the most recent `LOCAL_CLIENTS_MAX` clients."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._arrivals_us: OrderedDict[tuple[str, str], int] = OrderedDict()

    async def acquire(self, policy: RateLimitPolicy, client: str) -> RateLimitDecision:
        """Count one request against a client's rate limit in this process's memory, and return the decision."""
        now_us, key = round(self._clock.monotonic() * MICROSECONDS_PER_SECOND), (policy.name, client)
        decision = decide(policy, self._arrivals_us.pop(key, now_us), now_us)
        self._arrivals_us[key] = now_us + decision.reset_us
        # A client whose arrival time has passed has its whole quota, like an unknown one.
        while len(self._arrivals_us) > LOCAL_CLIENTS_MAX or next(iter(self._arrivals_us.values())) < now_us:
            self._arrivals_us.popitem(last=False)
        return decision

    async def release(self, policy: RateLimitPolicy, client: str) -> None:
        """Give back the quota that one allowed request has used."""
        if (policy.name, client) in self._arrivals_us:
            self._arrivals_us[policy.name, client] -= policy.interval_us


@asynccontextmanager
async def open_rate_limiter(url: str, namespace: str, name: str, clock: Clock) -> AsyncIterator["RedisRateLimiter"]:
    """Open a Redis rate limiter whose keys start with the installation's namespace. It connects on first use."""
    async with open_redis(url) as redis:
        limiter = RedisRateLimiter(redis, KEY_PREFIX.format(namespace, name), clock)
        yield limiter
        await limiter.drain()


class RedisRateLimiter:
    """A Redis rate limiter shared by all replicas that batches its checks and limits locally if Redis is down."""

    def __init__(self, redis: Redis, prefix: str, clock: Clock, timeout_seconds: float = REDIS_TIMEOUT_SECONDS) -> None:
        self._prefix = prefix
        self._clock = clock
        self._timeout_seconds = timeout_seconds
        self._fallback = LocalRateLimiter(clock)
        self._fallback_until = 0.0
        self._script = redis.register_script(GCRA_SCRIPT)
        self._release_script = redis.register_script(RELEASE_SCRIPT)
        self._batcher: Batcher[tuple[RateLimitPolicy, str], RateLimitDecision] = Batcher(
            "rate limits", self._acquire_batch
        )

    async def acquire(self, policy: RateLimitPolicy, client: str) -> RateLimitDecision:
        """Count one request against a client's rate limit in Redis, or in this process while Redis is unavailable."""
        if self._clock.monotonic() >= self._fallback_until:
            try:
                return await self._batcher.submit((policy, client))
            except DockyardError as error:
                log.warning("rate limiter: using the per-process limit", extra={"error": error.message})
        return await self._fallback.acquire(policy, client)

    async def release(self, policy: RateLimitPolicy, client: str) -> None:
        """Give back the quota that one allowed request has used. If Redis fails meanwhile, the quota stays used."""
        if self._clock.monotonic() < self._fallback_until:
            await self._fallback.release(policy, client)
            return
        with suppress(RedisError, OSError, TimeoutError):
            async with asyncio.timeout(self._timeout_seconds):
                await self._release_script([self._key(policy, client)], [policy.interval_us])

    async def drain(self) -> None:
        """Wait for the rate limiter's Redis calls in flight to finish."""
        await self._batcher.drain()

    def _key(self, policy: RateLimitPolicy, client: str) -> str:
        return f"{self._prefix}:{policy.name}:{client}"

    async def _acquire_batch(self, requests: Sequence[tuple[RateLimitPolicy, str]]) -> Sequence[RateLimitDecision]:
        keys = [self._key(policy, client) for policy, client in requests]
        arguments = [number for policy, _ in requests for number in (policy.window_us, policy.interval_us)]
        try:
            async with asyncio.timeout(self._timeout_seconds):
                results = await self._script(keys, arguments)
        except (RedisError, OSError, TimeoutError) as error:
            self._fallback_until = self._clock.monotonic() + FALLBACK_DURATION_SECONDS
            raise UnavailableError(f"the rate limit script failed in Redis: {error!r}") from error
        return [RateLimitDecision(policy, ahead_us) for (policy, _), ahead_us in zip(requests, results, strict=True)]
