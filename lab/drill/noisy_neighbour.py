"""The rate limit drill: one customer sends more orders than the platform can handle while others keep ordering."""

from dockyard.clock import SystemClock
from lab.drill.definition import DrillDefinition
from lab.drill.environment import DrillEnvironment
from lab.drill.report import ControlGroupCriterion, DrillResult, MetricLimit, build_open_loop_result
from lab.load.load_subprocess import run_in_subprocess
from lab.load.open_loop import OpenLoopLoadGenerator, RequestOutcome, p99_ms, unserved_percent
from lab.load.order_generator import generate_orders

# The load of the noisy customer and of all the others, as multiples of the capacity.
NOISE_FACTOR, BYSTANDER_FACTOR = 1.2, 0.2
# At first the noisy customer still has its whole quota, so these seconds are reported separately.
ONSET_SECONDS = 5.0
P99_METRIC = "other customers' p99, ms"
P99_RATIO_METRIC = "other customers' p99 / their p99 without noise"
UNSERVED_METRIC = "other customers not served, %"


async def run(env: DrillEnvironment, seconds: float, *, protected: bool) -> DrillResult:
    """Run the rate limit drill: measure ordinary customers' latency without and with one that floods the API.

    Each of the two phases is measured for `seconds`.
    """
    capacity = await env.measure_capacity()
    bystanders = env.create_load_generator()
    quiet_samples = await bystanders.run(BYSTANDER_FACTOR * capacity, seconds)
    noise_seconds = ONSET_SECONDS + seconds
    env.on_progress(f"one customer sends {NOISE_FACTOR * capacity:.0f} orders/s for {noise_seconds:.0f} s")
    address, token = env.addresses["order"], env.platform.issuer.issue("noisy-customer")
    async with run_in_subprocess(
        send_noise, address, token, env.new_key_prefix(), NOISE_FACTOR * capacity, noise_seconds
    ) as noise:
        samples = await bystanders.run(BYSTANDER_FACTOR * capacity, noise_seconds)
    bystanders.close()
    quiet_ms, noisy_ms = (
        p99_ms(quiet_samples, *RequestOutcome),
        p99_ms([sample for sample in samples if sample.offset_seconds >= ONSET_SECONDS], *RequestOutcome),
    )
    metrics = {
        "other customers' p99 without noise, ms": quiet_ms,
        "other customers' p99 at the onset, ms": p99_ms(
            [sample for sample in samples if sample.offset_seconds < ONSET_SECONDS], *RequestOutcome
        ),
        P99_METRIC: noisy_ms,
        P99_RATIO_METRIC: round(noisy_ms / quiet_ms, 1),
        UNSERVED_METRIC: unserved_percent(samples),
        "noisy customer's orders not served, %": noise.result(),
    }
    return build_open_loop_result(protected, metrics, samples)


async def send_noise(
    address: tuple[str, int], token: str, key_prefix: str, orders_per_s: float, seconds: float
) -> float:
    """Flood the order API with orders from a single customer, and return the percentage not served in time."""
    generator = OpenLoopLoadGenerator(address, generate_orders(key_prefix, [token]), SystemClock())
    samples = await generator.run(orders_per_s, seconds)
    generator.close()
    return unserved_percent(samples)


NOISY_NEIGHBOUR_DRILL = DrillDefinition(
    "noisy-neighbour",
    "A customer that exceeds its rate limit is rejected, and the other customers are still served quickly.",
    run,
    budgets=[MetricLimit(P99_RATIO_METRIC, at_most=3), MetricLimit(UNSERVED_METRIC, at_most=1)],
    comparison=ControlGroupCriterion(P99_METRIC),
    disabled_in_control={"order": "rate-limit,concurrency-limit"},
)
