"""The retry storm drill, in which a stub replaces the payment provider, fails every request and counts them."""

import asyncio
import socket
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

from starlette.responses import JSONResponse
from starlette.types import Receive, Scope, Send

from dockyard.http.server import HttpServer, HttpServerOptions
from lab.drill.definition import DrillDefinition
from lab.drill.environment import DrillEnvironment
from lab.drill.report import ControlGroupCriterion, DrillResult, MetricLimit, build_open_loop_result
from lab.load.open_loop import (
    ClientRetryProfile,
    RequestOutcome,
    RequestSample,
)
from lab.runner import LocalRunner

PROVIDER_SERVICE = "psp"
LOAD_FACTOR = 0.3
# Customers leave after a second, and their orders continue.
CLIENT_PROFILE = ClientRetryProfile(timeout_seconds=1)
REQUESTS_METRIC = "requests to the provider"
# Rejected orders count too: they are demand that the provider would otherwise see.
AMPLIFICATION_METRIC = "provider requests per order sent"


class StubPaymentProvider:
    """A fake payment provider that counts its requests and responds to each with 503."""

    def __init__(self) -> None:
        self.request_count = 0

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            return

        self.request_count += 1
        response = JSONResponse({"status": 503, "detail": "simulated provider outage"}, 503)
        await response(scope, receive, send)


@asynccontextmanager
async def replace_provider(env: LocalRunner) -> AsyncIterator[StubPaymentProvider]:
    """Replace the payment provider with a stub inside the `async with` block, then restart the real one."""
    await asyncio.to_thread(env.platform.stop, PROVIDER_SERVICE)
    provider = StubPaymentProvider()
    options = HttpServerOptions(drain_seconds=1, parser="httptools")

    try:
        listener = socket.create_server(env.addresses[PROVIDER_SERVICE])
        server = HttpServer(provider, listener, options)
        async with asyncio.TaskGroup() as group:
            await server.start(group)
            await server.wait_until_started()
            try:
                yield provider
            finally:
                await server.stop()
    finally:
        await asyncio.to_thread(env.platform.restart, PROVIDER_SERVICE)


async def run_retry_storm(env: DrillEnvironment, seconds: float, *, protected: bool) -> DrillResult:
    """Run the retry storm drill, in which every call to the provider fails and is retried.

    The breaker's window starts with 100 successes, so it opens when 50 customers have failed. Until then each of their
    sagas makes about six requests, and afterwards the breaker admits one a second. The first burst is thus some 300
    requests, so a run that sends fewer orders than that misses the budget.
    """
    capacity = await env.measure_capacity()
    generator = env.create_load_generator(profile=CLIENT_PROFILE)

    env.on_progress(
        f"every payment fails for {seconds:.0f} s; sending {LOAD_FACTOR * capacity:.0f} orders/s"
    )
    async with replace_provider(env) as provider:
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
    return sum(
        sample.outcome in {RequestOutcome.FINISHED, RequestOutcome.PENDING} for sample in samples
    )


RETRY_STORM_DRILL = DrillDefinition(
    "retry-storm",
    "When every call to the provider fails, retries add little to its load.",
    run_retry_storm,
    budgets=[MetricLimit(AMPLIFICATION_METRIC, at_most=1.15)],
    comparison=ControlGroupCriterion(AMPLIFICATION_METRIC),
    disabled_in_control={"payment": "breaker,retry-budget"},
)
