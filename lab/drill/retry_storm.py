"""The retry storm drill, in which every call to the payment provider fails and is retried."""

from lab.drill.definition import DrillDefinition
from lab.drill.environment import DrillEnvironment
from lab.drill.report import ControlGroupCriterion, DrillRunResult, MetricUpperLimit
from lab.drill.stub_payment_provider import replace_provider, respond_unavailable
from lab.load.open_loop import ClientRetryProfile, RequestOutcome, count_outcomes, count_served_by_second

LOAD_FACTOR = 0.3
# Customers leave after a second, and their orders continue.
CLIENT_PROFILE = ClientRetryProfile(timeout_seconds=1)
# Rejected orders count too: they are demand that the provider would otherwise see.
AMPLIFICATION_METRIC = "provider requests per order sent"


async def run(env: DrillEnvironment, seconds: float, *, protected: bool) -> DrillRunResult:
    capacity = await env.measure_capacity()
    generator = env.create_load_generator(profile=CLIENT_PROFILE)
    env.on_progress(f"every payment fails for {seconds:.0f} s; sending {LOAD_FACTOR * capacity:.0f} orders/s")
    async with replace_provider(env, respond_unavailable) as provider:
        samples = await generator.run(LOAD_FACTOR * capacity, seconds)
        request_count = provider.request_count
    generator.close()
    accepted = sum(sample.outcome in {RequestOutcome.FINISHED, RequestOutcome.PENDING} for sample in samples)
    return DrillRunResult(
        protected,
        {
            "orders accepted": accepted,
            "requests to the provider": request_count,
            AMPLIFICATION_METRIC: round(request_count / max(len(samples), 1), 2),
        },
        count_outcomes(samples),
        count_served_by_second(samples),
    )


RETRY_STORM_DRILL = DrillDefinition(
    "retry-storm",
    "When every call to the provider fails, retries add little to its load.",
    run,
    budgets=[MetricUpperLimit(AMPLIFICATION_METRIC, 1.15)],
    comparison=ControlGroupCriterion(AMPLIFICATION_METRIC),
    disabled_in_control={"payment": "breaker,retry-budget"},
)
