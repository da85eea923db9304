"""Distributed rate limiting: GCRA in one Redis script, so all replicas of a service share each client's quota.

Each process remembers the results from Redis, and continues from them while Redis is unavailable. Afterwards it reports
its counts to Redis, so neither switch renews a quota. See docs/patterns/rate-limiting.md.
"""

import asyncio
from collections import OrderedDict
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from contextvars import Context
from itertools import islice
from typing import NamedTuple, Protocol

from redis.asyncio import Redis
from redis.exceptions import RedisError
from redis.exceptions import TimeoutError as RedisTimeoutError

from dockyard.batching.batcher import Batcher
from dockyard.clock import Clock
from dockyard.errors import DockyardError
from dockyard.network.redis_client import open_redis
from dockyard.network.redis_script import (
    MIN_TIMEOUT_SECONDS,
    TimedRedisScript,
    get_client_timeout_seconds,
)
from dockyard.resilience.gcra import (
    MICROSECONDS_PER_SECOND,
    RateLimitDecision,
    RateLimitPolicy,
    decide,
)
from dockyard.telemetry.logs import get_logger

PROBE_INTERVAL_SECONDS = 1.0
MAX_LOCAL_CLIENTS = 100_000
MAX_QUEUED_REQUESTS = 100_000
MAX_BATCH_SIZE = 1024
# A report to Redis leaves most of each batch to requests.
REPORT_BATCH_SIZE = 256
# To be formatted with the namespace and the service's name.
KEY_PREFIX = "{}:rate:{}"

# `dockyard.resilience.gcra.decide` for a batch of requests. KEYS: the arrival time of each request's client. ARGV: four
# times for each request, in microseconds. The last two are 0 except after an outage: the quota that the process has
# granted without Redis, and the lead that it remembers. Returns `RateLimitDecision.ahead_us` for each request.
GCRA_SCRIPT = """
local time = redis.call('TIME')
local now, results = time[1] * 1000000 + time[2], {}
for n, key in ipairs(KEYS) do
    local window, cost = tonumber(ARGV[4 * n - 3]), tonumber(ARGV[4 * n - 2])
    local unsent, remembered = tonumber(ARGV[4 * n - 1]), tonumber(ARGV[4 * n])

    local stored = math.max(tonumber(redis.call('GET', key) or 0) - now, 0)
    local ahead = math.min(math.max(stored + unsent, remembered), window)
    results[n] = ahead

    if ahead + cost <= window then
        ahead = math.max(ahead + cost, 0)
    end
    if ahead ~= stored then
        redis.call('SET', key, string.format('%.0f', now + ahead), 'PX', math.floor(ahead / 1000) + 1)
    end
end
return results
"""

log = get_logger(__name__)


class RateLimiter(Protocol):
    """The interface of a rate limiter, which tracks how much of its quota each client has used."""

    async def acquire(self, policy: RateLimitPolicy, client: str) -> RateLimitDecision:
        """Count one request against a client's rate limit and return the decision. A denied one uses no quota."""
        ...

    async def release(self, policy: RateLimitPolicy, client: str) -> None:
        """Give back the quota that one allowed request has used."""
        ...


class _QuotaChange(NamedTuple):
    """A change to a client's used quota. `requests` is 1 to acquire, -1 to release, and 0 to change nothing."""

    policy: RateLimitPolicy
    client: str
    requests: int = 0

    @property
    def key(self) -> str:
        return f"{self.policy.name}:{self.client}"

    @property
    def cost_us(self) -> int:
        return self.requests * self.policy.interval_us


# The probe writes a key, because a Redis that is full or read-only still responds to reads.
_PROBE = _QuotaChange(RateLimitPolicy("probe", 1000, 1), "", 1)


@asynccontextmanager
async def open_rate_limiter(
    url: str, namespace: str, name: str, clock: Clock
) -> AsyncIterator[RedisRateLimiter]:
    """Open a Redis rate limiter whose keys start with the installation's namespace. It connects on first use."""
    async with open_redis(url) as redis:
        prefix = KEY_PREFIX.format(namespace, name)
        limiter = RedisRateLimiter(redis, prefix, clock, MIN_TIMEOUT_SECONDS)
        try:
            yield limiter
        finally:
            await limiter.drain()


class RedisRateLimiter:
    """A Redis rate limiter shared by all replicas that batches its checks and limits locally if Redis is down.

    After a failed call, no request waits for Redis until a probe in the background has succeeded.
    `min_timeout_seconds` defaults to the time that the client's own timeout allows.
    """

    def __init__(
        self, redis: Redis, prefix: str, clock: Clock, min_timeout_seconds: float | None = None
    ) -> None:
        min_timeout_seconds = min_timeout_seconds or get_client_timeout_seconds(redis)
        self._prefix = prefix
        self._clock = clock
        self._script = TimedRedisScript(redis, GCRA_SCRIPT, clock, min_timeout_seconds)
        self._batcher: Batcher[_QuotaChange, RateLimitDecision] = Batcher(
            "rate limits",
            self._apply_batch,
            max_batch_size=MAX_BATCH_SIZE,
            max_queue_size=MAX_QUEUED_REQUESTS,
        )

        self._remembered = _ArrivalTimes(clock)
        # Only the requests that were allowed without Redis.
        self._unsent = _ArrivalTimes(clock)
        # The quotas that have not been sent to Redis since its last outage.
        self._unreported: dict[str, _QuotaChange] = {}

        self._is_down = False
        self._recovery: asyncio.Task[None] | None = None

    async def acquire(self, policy: RateLimitPolicy, client: str) -> RateLimitDecision:
        """Count one request against a client's rate limit in Redis, or in this process while Redis is unavailable.

        Raises:
            UnavailableError: If the request's deadline has expired, or too many requests wait for Redis.
        """
        return await self._batcher.submit(_QuotaChange(policy, client, 1))

    async def release(self, policy: RateLimitPolicy, client: str) -> None:
        """Give back the quota that one allowed request has used. If its deadline has expired, the quota stays used."""
        with suppress(DockyardError):
            await self._batcher.submit(_QuotaChange(policy, client, -1))

    async def drain(self) -> None:
        """Wait for the rate limiter's Redis calls in flight to finish, and stop probing."""
        await self._batcher.drain()
        if self._recovery is not None:
            self._recovery.cancel()
            await asyncio.wait([self._recovery])

    async def _apply_batch(self, changes: Sequence[_QuotaChange]) -> Sequence[RateLimitDecision]:
        is_in_doubt = False
        if not self._is_down:
            try:
                return await self._apply_in_redis(changes)
            except (RedisError, OSError) as error:
                log.warning(
                    "rate limiter: Redis failed; using the per-process limit",
                    extra={"error": repr(error)},
                )
                self._is_down = True
                is_in_doubt = isinstance(error, TimeoutError | RedisTimeoutError)

        if self._recovery is None or self._recovery.done():
            loop = asyncio.get_running_loop()
            self._recovery = loop.create_task(self._recover(), context=Context())

        return [self._apply_locally(change, is_in_doubt=is_in_doubt) for change in changes]

    async def _apply_in_redis(self, changes: Sequence[_QuotaChange]) -> Sequence[RateLimitDecision]:
        keys = [f"{self._prefix}:{change.key}" for change in changes]
        arguments: list[int] = []
        for change in changes:
            arguments += (change.policy.window_us, change.cost_us, *self._take_report(change))

        results = await self._script.run(keys, arguments)

        decisions = []
        for change, ahead_us in zip(changes, results, strict=True):
            decision = RateLimitDecision(change.policy, ahead_us)
            self._remembered.record(change, decision)
            decisions.append(decision)
        return decisions

    def _apply_locally(self, change: _QuotaChange, *, is_in_doubt: bool) -> RateLimitDecision:
        decision = self._remembered.apply(change)
        is_denied = change.requests > 0 and not decision.allowed
        if not is_denied and not is_in_doubt:  # Redis may have counted a call that timed out.
            self._unsent.apply(change)
        return decision

    def _take_report(self, change: _QuotaChange) -> tuple[int, int]:
        """Return the script's arguments `unsent` and `remembered`, once after each outage."""
        if self._unreported.pop(change.key, None) is None:
            return 0, 0

        unsent_us = self._unsent.get_ahead_us(change)
        self._unsent.forget(change)
        return unsent_us, self._remembered.get_ahead_us(change)

    async def _recover(self) -> None:
        """Probe Redis until it responds and has this process's counts."""
        while True:
            with suppress(RedisError, OSError, DockyardError):
                await self._apply_in_redis([_PROBE])
                await self._return_to_redis()

            if not self._is_down:
                log.info("rate limiter: using Redis again")
                return
            await self._clock.sleep(PROBE_INTERVAL_SECONDS)

    async def _return_to_redis(self) -> None:
        """Report every quota in use, because other replicas need the counts, and Redis may have lost its data."""
        self._unreported = self._remembered.get_last_changes()
        self._is_down = False

        while self._unreported and not self._is_down:
            last_changes = islice(self._unreported.values(), REPORT_BATCH_SIZE)
            reports = [_QuotaChange(change.policy, change.client) for change in last_changes]
            await asyncio.gather(*map(self._batcher.submit, reports))


class _ArrivalTimes:
    """The theoretical arrival times of the most recent `MAX_LOCAL_CLIENTS` clients, in memory."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._entries: OrderedDict[str, tuple[int, _QuotaChange]] = OrderedDict()

    def apply(self, change: _QuotaChange) -> RateLimitDecision:
        decision = RateLimitDecision(change.policy, self.get_ahead_us(change))
        self.record(change, decision)
        return decision

    def get_ahead_us(self, change: _QuotaChange) -> int:
        now_us = self._now_us()
        arrival_us, _ = self._entries.get(change.key, (now_us, change))
        return decide(change.policy, arrival_us, now_us).ahead_us

    def record(self, change: _QuotaChange, decision: RateLimitDecision) -> None:
        """Store the arrival time that follows from a decision."""
        now_us = self._now_us()
        ahead_us = decision.reset_us
        if change.requests <= 0:
            ahead_us = max(decision.ahead_us + change.cost_us, 0)

        self.forget(change)
        self._entries[change.key] = (now_us + ahead_us, change)

        # A client whose arrival time has passed has its whole quota, like an unknown one.
        while len(self._entries) > MAX_LOCAL_CLIENTS or self._first_arrival_us() < now_us:
            self._entries.popitem(last=False)

    def forget(self, change: _QuotaChange) -> None:
        self._entries.pop(change.key, None)

    def get_last_changes(self) -> dict[str, _QuotaChange]:
        """Return the last change of each quota that is still in use, by its key."""
        now_us = self._now_us()
        return {
            key: change
            for key, (arrival_us, change) in self._entries.items()
            if arrival_us > now_us
        }

    def _first_arrival_us(self) -> int:
        arrival_us, _ = next(iter(self._entries.values()))
        return arrival_us

    def _now_us(self) -> int:
        return round(self._clock.monotonic() * MICROSECONDS_PER_SECOND)


class LocalRateLimiter:
    """An in-memory rate limiter for one process that tracks the most recent `MAX_LOCAL_CLIENTS` clients."""

    def __init__(self, clock: Clock) -> None:
        self._arrivals = _ArrivalTimes(clock)

    async def acquire(self, policy: RateLimitPolicy, client: str) -> RateLimitDecision:
        """Count one request against a client's rate limit in this process's memory, and return the decision."""
        return self._arrivals.apply(_QuotaChange(policy, client, 1))

    async def release(self, policy: RateLimitPolicy, client: str) -> None:
        """Give back the quota that one allowed request has used."""
        self._arrivals.apply(_QuotaChange(policy, client, -1))
