"""Drills in which a stub replaces the payment provider, fails on purpose and counts the requests that it gets."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager

from aiohttp import web

from lab.drill.definition import DrillDefinition
from lab.drill.environment import DrillEnvironment
from lab.drill.report import ControlGroupCriterion, DrillResult, MetricLimit, build_open_loop_result
from lab.load.open_loop import (
    RECOVERY_TIME_METRIC,
    ClientRetryProfile,
    RequestOutcome,
    RequestSample,
    find_recovery_second,
    p99_ms,
)
from lab.runner import LocalRunner

PROVIDER_SERVICE = "psp"
LOAD_FACTOR = 0.3
# Customers leave after a second, and their orders continue.
CLIENT_PROFILE = ClientRetryProfile(timeout_seconds=1)
# At a low order rate the breaker opens only when the successes before the outage have left its window of 10 seconds.
OUTAGE_SECONDS_MIN = 20.0
RECOVERY_PHASE_SECONDS = 20.0
REQUESTS_METRIC = "requests to the provider"
CONCURRENT_REQUESTS_METRIC = "most concurrent requests to the provider"
# Rejected orders count too: they are demand that the provider would otherwise see.
AMPLIFICATION_METRIC = "provider requests per order sent"


class StubPaymentProvider:
    """A fake payment provider that responds with `behaviour` and records its request count and peak concurrency."""

    def __init__(self, behaviour: Callable[[], Awaitable[web.Response]]) -> None:
        self._behaviour = behaviour
        self._in_flight = 0
        self.request_count = 0
        self.peak_concurrency = 0

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        self.request_count += 1
        self._in_flight += 1
        self.peak_concurrency = max(self.peak_concurrency, self._in_flight)
        try:
            return await self._behaviour()
        finally:
            self._in_flight -= 1


async def respond_unavailable() -> web.Response:
    return web.json_response({"status": 503, "detail": "simulated provider outage"}, status=503)


async def never_respond() -> web.Response:
    """Simulate a hung payment provider by blocking the request until the client disconnects."""
    response: asyncio.Future[web.Response] = asyncio.get_running_loop().create_future()
    return await response


@asynccontextmanager
async def replace_provider(
    env: LocalRunner, behaviour: Callable[[], Awaitable[web.Response]]
) -> AsyncIterator[StubPaymentProvider]:
    """Replace the payment provider with a stub inside the `async with` block, then restart the real one."""
    await asyncio.to_thread(env.platform.stop, PROVIDER_SERVICE)
    provider = StubPaymentProvider(behaviour)
    runner = web.ServerRunner(web.Server(provider.handle, handler_cancellation=True), shutdown_timeout=1.0)
    try:
        await runner.setup()
        await web.TCPSite(runner, *env.addresses[PROVIDER_SERVICE]).start()
        yield provider
    finally:
        await runner.cleanup()
        await asyncio.to_thread(env.platform.restart, PROVIDER_SERVICE)


async def run_breaker(env: DrillEnvironment, seconds: float, *, protected: bool) -> DrillResult:
    """Run the circuit breaker drill, in which the provider accepts every request and never responds."""
    seconds = max(seconds, OUTAGE_SECONDS_MIN)
    capacity = await env.measure_capacity()
    outage_load, recovery_load = env.create_load_generator(profile=CLIENT_PROFILE), env.create_load_generator()
    env.on_progress(f"the provider hangs for {seconds:.0f} s; sending {LOAD_FACTOR * capacity:.0f} orders/s")
    async with replace_provider(env, never_respond) as provider:
        samples = await outage_load.run(LOAD_FACTOR * capacity, seconds)
        peak_concurrency, request_count = provider.peak_concurrency, provider.request_count
    env.on_progress("the provider responds again")
    recovery_samples = await recovery_load.run(LOAD_FACTOR * capacity, RECOVERY_PHASE_SECONDS)
    for generator in (outage_load, recovery_load):
        generator.close()
    metrics = {
        "orders accepted": _count_accepted(samples),
        REQUESTS_METRIC: request_count,
        CONCURRENT_REQUESTS_METRIC: peak_concurrency,
        RECOVERY_TIME_METRIC: find_recovery_second(recovery_samples),
        "p99 after the outage, ms": p99_ms(recovery_samples, RequestOutcome.FINISHED, RequestOutcome.PENDING),
    }
    return build_open_loop_result(protected, metrics, samples, recovery_samples, seconds)


BREAKER_DRILL = DrillDefinition(
    "breaker",
    "The circuit breaker stops calls to a provider that hangs, and orders continue once it responds again.",
    run_breaker,
    objectives=[MetricLimit(CONCURRENT_REQUESTS_METRIC, at_most=128)],
    budgets=[MetricLimit(RECOVERY_TIME_METRIC, at_most=10)],
    comparison=ControlGroupCriterion(REQUESTS_METRIC),
    disabled_in_control={"payment": "breaker"},
)


async def run_retry_storm(env: DrillEnvironment, seconds: float, *, protected: bool) -> DrillResult:
    """Run the retry storm drill, in which every call to the provider fails and is retried.

    The breaker's window starts with 100 successes, so it opens when 50 customers have failed. Until then each of their
    sagas makes about six requests, and afterwards the breaker admits one a second. The first burst is thus some 300
    requests, so a run that sends fewer orders than that misses the budget.
    """
    capacity = await env.measure_capacity()
    generator = env.create_load_generator(profile=CLIENT_PROFILE)
    env.on_progress(f"every payment fails for {seconds:.0f} s; sending {LOAD_FACTOR * capacity:.0f} orders/s")
    async with replace_provider(env, respond_unavailable) as provider:
        samples = await generator.run(LOAD_FACTOR * capacity, seconds)
        request_count = provider.request_count
    generator.close()
    metrics = {
        "orders accepted": _count_accepted(samples),
        REQUESTS_METRIC: request_count,
        AMPLIFICATION_METRIC: round(request_count / max(len(samples), 1), 2),
    }
    return build_open_loop_result(protected, metrics, samples)


def _count_accepted(samples: Sequence[RequestSample]) -> int:
    return sum(sample.outcome in {RequestOutcome.FINISHED, RequestOutcome.PENDING} for sample in samples)


RETRY_STORM_DRILL = DrillDefinition(
    "retry-storm",
    "When every call to the provider fails, retries add little to its load.",
    run_retry_storm,
    budgets=[MetricLimit(AMPLIFICATION_METRIC, at_most=1.15)],
    comparison=ControlGroupCriterion(AMPLIFICATION_METRIC),
    disabled_in_control={"payment": "breaker,retry-budget"},
)
