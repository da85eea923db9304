"""The circuit breaker drill, in which the payment provider accepts every request and never responds."""

from lab.drill.definition import DrillDefinition
from lab.drill.environment import DrillEnvironment
from lab.drill.report import ControlGroupCriterion, DrillRunResult, MetricUpperLimit
from lab.drill.stub_payment_provider import never_respond, replace_provider
from lab.load.open_loop import (
    RECOVERY_TIME_METRIC,
    ClientRetryProfile,
    RequestOutcome,
    count_outcomes,
    count_served_by_second,
    find_recovery_second,
    p99_ms,
)

LOAD_FACTOR = 0.3
CLIENT_PROFILE = ClientRetryProfile(timeout_seconds=1)
# At a low order rate the breaker opens only when the successes before the outage have left its window of 10 seconds.
OUTAGE_SECONDS_MIN = 20.0
RECOVERY_PHASE_SECONDS = 20.0
REQUESTS_METRIC = "requests to the provider"
CONCURRENT_REQUESTS_METRIC = "most concurrent requests to the provider"


async def run(env: DrillEnvironment, seconds: float, *, protected: bool) -> DrillRunResult:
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
    return DrillRunResult(
        protected,
        {
            "orders accepted": sum(
                sample.outcome in {RequestOutcome.FINISHED, RequestOutcome.PENDING} for sample in samples
            ),
            REQUESTS_METRIC: request_count,
            CONCURRENT_REQUESTS_METRIC: peak_concurrency,
            RECOVERY_TIME_METRIC: find_recovery_second(recovery_samples),
            "p99 after the outage, ms": p99_ms(recovery_samples, RequestOutcome.FINISHED, RequestOutcome.PENDING),
        },
        count_outcomes(samples),
        count_served_by_second([*samples, *(sample.shift(seconds) for sample in recovery_samples)]),
    )


BREAKER_DRILL = DrillDefinition(
    "breaker",
    "The circuit breaker stops calls to a provider that hangs, and orders continue once it responds again.",
    run,
    objectives=[MetricUpperLimit(CONCURRENT_REQUESTS_METRIC, 128)],
    budgets=[MetricUpperLimit(RECOVERY_TIME_METRIC, 10)],
    comparison=ControlGroupCriterion(REQUESTS_METRIC),
    disabled_in_control={"payment": "breaker"},
)
