"""The load shedding drill, in which orders arrive at three times the platform's capacity."""

import asyncio
import math
from contextlib import closing
from dataclasses import replace
from statistics import fmean

from lab.drill.definition import DrillDefinition
from lab.drill.environment import SAMPLE_INTERVAL_SECONDS, DrillEnvironment
from lab.drill.report import ControlGroupCriterion, DrillResult, MetricLimit, build_open_loop_result
from lab.load.goodput import MIN_OVERLOAD_SECONDS, count_goodput_by_second, steady_goodput
from lab.load.machine import read_resident_bytes
from lab.load.open_loop import RECOVERY_TIME_METRIC, RequestOutcome, find_recovery_second, p99_ms

# The load before, during and after the overload, as a multiple of the capacity.
LIGHT_LOAD_FACTOR = 0.05
OVERLOAD_FACTOR = 3.0
RECOVERY_LOAD_FACTOR = 0.6

LIGHT_LOAD_SECONDS = 5.0
RECOVERY_PHASE_SECONDS = 15.0

GOODPUT_METRIC = "goodput, % of capacity"
P99_METRIC = "p99 of accepted orders, ms"
MEMORY_METRIC = "memory growth of the order service, %"


async def run(env: DrillEnvironment, seconds: float, *, protected: bool) -> DrillResult:
    """Run the overload drill, and return goodput, latency, memory growth and recovery time.

    It applies a light load, three times the platform's capacity, and then a normal load. The overload lasts `seconds`,
    but at least `MIN_OVERLOAD_SECONDS`.
    """
    overload_seconds = max(math.ceil(seconds), MIN_OVERLOAD_SECONDS)
    capacity = await env.measure_capacity()
    overload_rate = OVERLOAD_FACTOR * capacity
    recovery_rate = RECOVERY_LOAD_FACTOR * capacity

    memory_bytes: list[int] = []
    with closing(env.create_load_generator()) as generator:
        light_samples = await generator.run(LIGHT_LOAD_FACTOR * capacity, LIGHT_LOAD_SECONDS)

        async with asyncio.TaskGroup() as group:
            env.on_progress(f"sending {overload_rate:.0f} orders/s for {overload_seconds} s")
            sampling = group.create_task(_sample_memory(env, memory_bytes))
            overload = group.create_task(generator.run(overload_rate, overload_seconds))
            await env.clock.sleep(overload_seconds)

            env.on_progress(f"the overload is over; sending {recovery_rate:.0f} orders/s")
            recovery_samples = await generator.run(recovery_rate, RECOVERY_PHASE_SECONDS)
            samples = await overload
            sampling.cancel()

    # A shared machine's speed drifts. The control group is not measured again, because it still has a backlog.
    if protected:
        capacity_after = await env.measure_capacity()
        capacity = fmean([capacity, capacity_after])

    goodput_by_second = count_goodput_by_second(samples, overload_seconds)
    goodput = steady_goodput(goodput_by_second)
    metrics = {
        "capacity, orders/s": round(capacity, 1),
        "offered load, orders/s": round(overload_rate, 1),
        "goodput, orders/s": round(goodput, 1),
        GOODPUT_METRIC: round(100 * goodput / capacity, 1),
        "p99 at light load, ms": p99_ms(light_samples, RequestOutcome.FINISHED),
        "p99 at full load, ms": env.full_load_p99_ms,
        # Requests that timed out count too: leaving them out would understate the latency under overload.
        P99_METRIC: p99_ms(
            samples, RequestOutcome.FINISHED, RequestOutcome.PENDING, RequestOutcome.FAILED
        ),
        "p99 of rejections, ms": p99_ms(samples, RequestOutcome.REJECTED),
        MEMORY_METRIC: round(100 * (max(memory_bytes) / memory_bytes[0] - 1), 1),
        RECOVERY_TIME_METRIC: find_recovery_second(recovery_samples),
    }

    result = build_open_loop_result(protected, metrics, samples, recovery_samples, overload_seconds)
    return replace(result, goodput_by_second=goodput_by_second)


async def _sample_memory(env: DrillEnvironment, memory_bytes: list[int]) -> None:
    """Keep appending the resident memory of the order service to a list, until the task is cancelled."""
    pid = env.platform.pid("order")
    while True:
        memory_bytes.append(read_resident_bytes(pid))
        await env.clock.sleep(SAMPLE_INTERVAL_SECONDS)


OVERLOAD_DRILL = DrillDefinition(
    "overload",
    "At three times its capacity, the platform rejects the excess and keeps completing orders in time.",
    run,
    objectives=[MetricLimit(GOODPUT_METRIC, at_least=60)],
    budgets=[
        MetricLimit(GOODPUT_METRIC, at_least=85),
        MetricLimit(P99_METRIC, at_most=5000),
        MetricLimit(MEMORY_METRIC, at_most=25),
        MetricLimit(RECOVERY_TIME_METRIC, at_most=10),
    ],
    comparison=ControlGroupCriterion(GOODPUT_METRIC, higher_is_better=True),
    disabled_in_control={"order": "concurrency-limit"},
)
