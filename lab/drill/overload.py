"""The load shedding drill, in which orders arrive at three times the platform's capacity."""

import asyncio

from lab.drill.definition import DrillDefinition
from lab.drill.environment import SAMPLE_INTERVAL_SECONDS, DrillEnvironment
from lab.drill.report import ControlGroupCriterion, DrillResult, MetricLimit, build_open_loop_result
from lab.load.machine import read_resident_bytes
from lab.load.open_loop import RECOVERY_TIME_METRIC, RequestOutcome, find_recovery_second, p99_ms

# The load before, during and after the overload, as a multiple of the capacity.
LIGHT_LOAD_FACTOR, OVERLOAD_FACTOR, RECOVERY_LOAD_FACTOR = 0.05, 3.0, 0.6
LIGHT_LOAD_SECONDS, RECOVERY_PHASE_SECONDS = 5.0, 15.0
GOODPUT_METRIC = "goodput, % of capacity"
P99_METRIC = "p99 of accepted orders, ms"
P99_RATIO_METRIC = "p99 of accepted orders / p99 at full load"
MEMORY_METRIC = "memory growth of the order service, %"


async def run(env: DrillEnvironment, seconds: float, *, protected: bool) -> DrillResult:
    """Run the overload drill, and return goodput, latency, memory growth and recovery time.

    It applies a light load, three times the platform's capacity for `seconds`, and then a normal load.
    """
    capacity = await env.measure_capacity()
    generator = env.create_load_generator()
    light_samples = await generator.run(LIGHT_LOAD_FACTOR * capacity, LIGHT_LOAD_SECONDS)
    env.on_progress(f"sending {OVERLOAD_FACTOR * capacity:.0f} orders/s for {seconds:.0f} s")
    memory_bytes: list[int] = []
    async with asyncio.TaskGroup() as group:
        sampling = group.create_task(_sample_memory(env, memory_bytes))
        overload = group.create_task(generator.run(OVERLOAD_FACTOR * capacity, seconds))
        await env.clock.sleep(seconds)
        env.on_progress(f"the overload is over; sending {RECOVERY_LOAD_FACTOR * capacity:.0f} orders/s")
        recovery_samples = await generator.run(RECOVERY_LOAD_FACTOR * capacity, RECOVERY_PHASE_SECONDS)
        samples = await overload
        sampling.cancel()
    generator.close()
    goodput = (
        sum(sample.is_served and sample.offset_seconds + sample.latency_seconds <= seconds for sample in samples)
        / seconds
    )
    # Requests that timed out count too: leaving them out would understate the latency under overload.
    accepted_ms = p99_ms(samples, RequestOutcome.FINISHED, RequestOutcome.PENDING, RequestOutcome.FAILED)
    metrics = {
        "capacity, orders/s": round(capacity, 1),
        "goodput, orders/s": round(goodput, 1),
        GOODPUT_METRIC: round(100 * goodput / capacity),
        "p99 at light load, ms": p99_ms(light_samples, RequestOutcome.FINISHED),
        "p99 at full load, ms": env.full_load_p99_ms,
        P99_METRIC: accepted_ms,
        P99_RATIO_METRIC: round(accepted_ms / env.full_load_p99_ms, 1),
        "p99 of rejections, ms": p99_ms(samples, RequestOutcome.REJECTED),
        MEMORY_METRIC: round(100 * (max(memory_bytes) / memory_bytes[0] - 1), 1),
        RECOVERY_TIME_METRIC: find_recovery_second(recovery_samples),
    }
    return build_open_loop_result(protected, metrics, samples, recovery_samples, seconds)


async def _sample_memory(env: DrillEnvironment, memory_bytes: list[int]) -> None:
    """Keep appending the resident memory of the order service to a list, until the task is cancelled."""
    pid = env.platform.pid("order")
    while True:
        memory_bytes.append(read_resident_bytes(pid))
        await env.clock.sleep(SAMPLE_INTERVAL_SECONDS)


OVERLOAD_DRILL = DrillDefinition(
    "overload",
    "At three times its capacity, the platform rejects the excess and completes the accepted orders in time.",
    run,
    budgets=[
        MetricLimit(GOODPUT_METRIC, at_least=75),
        MetricLimit(P99_RATIO_METRIC, at_most=3),
        MetricLimit(MEMORY_METRIC, at_most=25),
        MetricLimit(RECOVERY_TIME_METRIC, at_most=10),
    ],
    comparison=ControlGroupCriterion(P99_METRIC),
    disabled_in_control={"order": "concurrency-limit"},
)
