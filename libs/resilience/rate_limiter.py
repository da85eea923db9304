"""Distributed rate limiting: GCRA in one Redis script, so all replicas of a service share each client's quota.

While Redis is unavailable, each process enforces the full quota on its own. Clients may then get one quota per replica,
but no request within the quota is rejected.
"""

import asyncio
from collections import OrderedDict
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import Protocol

from redis.asyncio import Redis
from redis.exceptions import RedisError

from libs.kernel.errors import DockyardError, Unavailable
from libs.resilience.rate import Policy, Verdict, decide, later, verdict
from libs.runtime.batching import Batcher
from libs.runtime.clock import Clock
from libs.runtime.redis_client import open_redis
from libs.telemetry.logs import get_logger

# Nobody waits longer for leave to begin; and a Redis that did not give it in time is left alone for a moment.
ANSWER_SECONDS = 0.1
PAUSE_SECONDS = 1.0
CALLERS_MAX = 100_000

# libs.resilience.rate.decide for many callers, one after the other. KEYS: a number for each caller under each policy.
# ARGV: how many policies, the window in microseconds and the quota of each, and what each caller asks for. Answers the
# time, and for each caller how late it would be and the arrival times that are kept.
TAKE = """
local time = redis.call('TIME')
local now, policies = time[1] * 1000000 + time[2], tonumber(ARGV[1])
local answers = {now}
for caller = 0, #KEYS / policies - 1 do
    local cost, late = tonumber(ARGV[2 + 2 * policies + caller]), nil
    local before, after = {}, {}
    for n = 1, policies do
        local window, quota = tonumber(ARGV[2 * n]), tonumber(ARGV[2 * n + 1])
        before[n] = math.max(tonumber(redis.call('GET', KEYS[caller * policies + n]) or 0), now)
        before[n] = math.min(before[n], now + window)
        after[n] = before[n] + math.floor(cost * window / quota)
        late = math.max(late or after[n] - now - window, after[n] - now - window)
    end
    answers[#answers + 1] = late
    for n = 1, policies do
        if late <= 0 then
            local left = math.ceil((after[n] - now) / 1000)
            redis.call('SET', KEYS[caller * policies + n], string.format('%.0f', after[n]), 'PX', math.max(left, 1))
        end
        answers[#answers + 1] = late <= 0 and after[n] or before[n]
    end
end
return answers
"""

log = get_logger(__name__)

Asked = tuple[str, int]
"""Who asks, and for how much."""


class Refusals:
    """Who was told when to come back: until then nobody has to be asked about him."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        # Since when each caller is refused so much, and how he was told.
        self._told: OrderedDict[Asked, tuple[float, Verdict]] = OrderedDict()
        self._until = 0.0

    @property
    def are_any(self) -> bool:
        return self._clock.monotonic() < self._until

    def of(self, caller: str, cost: int = 1) -> Verdict | None:
        """What he was told, as it is by now; None when he may ask."""
        told = self._told.get((caller, cost))
        if told is None:
            return None
        since, refusal = told
        seconds = self._clock.monotonic() - since
        return later(refusal, seconds) if seconds < refusal.retry_after_seconds else None

    def note(self, asked: Asked, since: float, answer: Verdict) -> None:
        """What a caller was told who asked at that moment."""
        self._told.pop(asked, None)
        if not answer.allowed:
            self._told[asked] = since, answer
            self._until = max(self._until, since + answer.retry_after_seconds)
            if len(self._told) > CALLERS_MAX:
                self._told.popitem(last=False)


class RateLimiter(Protocol):
    refusals: Refusals

    async def take(self, caller: str, cost: int = 1) -> Verdict:
        """Takes that much of the caller's quota, under every policy or under none."""
        ...


class LocalRateLimiter:
    """For one process."""

    def __init__(self, policies: Sequence[Policy], clock: Clock) -> None:
        self._policies = policies
        self._clock = clock
        self._arrivals: OrderedDict[str, Sequence[int]] = OrderedDict()
        self.refusals = Refusals(clock)

    async def take(self, caller: str, cost: int = 1) -> Verdict:
        now, answer = self._clock.monotonic(), self.decide(caller, cost)
        self.refusals.note((caller, cost), now, answer)
        return answer

    def decide(self, caller: str, cost: int) -> Verdict:
        now = round(self._clock.monotonic() * 1_000_000)
        before = self._arrivals.pop(caller, [0] * len(self._policies))
        self._arrivals[caller], answer = decide(self._policies, before, now, cost)
        if len(self._arrivals) > CALLERS_MAX:
            self._arrivals.popitem(last=False)
        return answer


@asynccontextmanager
async def shared_rates(
    url: str, namespace: str, name: str, policies: Sequence[Policy], clock: Clock
) -> AsyncIterator["RedisRateLimiter"]:
    """Create a limiter whose keys start with the installation's namespace. It connects on first use."""
    async with open_redis(url) as redis:
        limiter = RedisRateLimiter(redis, f"{namespace}:rate:{name}", policies, clock)
        yield limiter
        await limiter.drain()


class RedisRateLimiter:
    """For all processes with the same Redis and the same `name`. Those who ask at once are answered by one call.

    Who was told when to come back is refused without a call until then: only a Redis that forgets brings that forward.
    """

    def __init__(
        self,
        redis: Redis,
        name: str,
        policies: Sequence[Policy],
        clock: Clock,
        answer_seconds: float = ANSWER_SECONDS,
    ) -> None:
        self._name = name
        self._policies = policies
        self._clock = clock
        self._answer_seconds = answer_seconds
        self._alone = LocalRateLimiter(policies, clock)
        self._alone_until = 0.0
        self.refusals = Refusals(clock)
        self._take = redis.register_script(TAKE)
        self._asking: Batcher[Asked, Verdict] = Batcher("rate limits", self._ask)

    async def take(self, caller: str, cost: int = 1) -> Verdict:
        told = self.refusals.of(caller, cost)
        if told is not None:
            return told
        now, asked = self._clock.monotonic(), (caller, cost)
        answer = await self._answer(asked, now)
        self.refusals.note(asked, now, answer)
        return answer

    async def _answer(self, asked: Asked, now: float) -> Verdict:
        if now >= self._alone_until:
            try:
                return await self._asking.submit(asked)
            except DockyardError as error:
                log.warning("rates are limited by this process alone", extra={"error": error.message})
        return self._alone.decide(*asked)

    async def drain(self) -> None:
        await self._asking.drain()

    async def _ask(self, asked: Sequence[Asked]) -> Sequence[Verdict | DockyardError]:
        keys = [f"{self._name}:{policy.name}:{caller}" for caller, _ in asked for policy in self._policies]
        about = [number for policy in self._policies for number in (policy.window_us, policy.quota)]
        try:
            async with asyncio.timeout(self._answer_seconds):
                now, *answers = await self._take(keys, [len(self._policies), *about, *(cost for _, cost in asked)])
        except (RedisError, OSError, TimeoutError) as error:
            self._alone_until = self._clock.monotonic() + PAUSE_SECONDS
            raise Unavailable(f"Redis does not say who may: {error!r}") from error
        size = 1 + len(self._policies)
        return [
            verdict(self._policies, answers[at + 1 : at + size], now, answers[at])
            for at in range(0, len(answers), size)
        ]
