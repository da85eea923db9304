"""Finished orders per second, their latency, and what one of them costs, load generator included."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from dockyard.load.databases import DatabaseWork
from dockyard.load.floor import Floor
from dockyard.load.machine import describe
from dockyard.load.measure import FLOOR_SECONDS, WARM_UP_SECONDS, Bench, Figures, Target
from dockyard.load.orders import Lines
from libs.runtime.clock import Clock


@dataclass(frozen=True, slots=True)
class Plan:
    """A run: how the orders are coordinated, how many customers at once, for how long, with how many lines each."""

    coordination: str
    concurrency: int
    seconds: float
    lines: Lines
    seed: int
    baseline: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Result(Figures):
    """The figures of a run, and what the audit found after it; `baseline` is what four commits cost.

    `databases_idle_per_s` is what all databases do for nobody: part of what they did for the orders.
    """

    coordination: str
    concurrency: int
    lines: str
    databases_idle_per_s: DatabaseWork
    commits_before_response: float | None
    violations: int
    violations_by_coordination: Mapping[str, int]
    machine: Mapping[str, str | int | float]
    baseline: Floor | None


async def run(plan: Plan, target: Target, clock: Clock, tell: Callable[[str], None]) -> Result:
    """One run of the plan against a platform that is up, and the audit after it.

    Raises Invalid when the platform does not take orders of this style.
    """
    bench = Bench(target, plan.coordination, plan.seed, clock, tell)
    idle = await bench.open()
    tell(f"warming up for {WARM_UP_SECONDS:.0f} s")
    await bench.load(plan.concurrency, plan.lines, WARM_UP_SECONDS)
    tell(f"measuring for {plan.seconds:.0f} s with {plan.concurrency} customers")
    figures = await bench.measure(plan.concurrency, plan.lines, plan.seconds)
    before_answer = await bench.commits_before_response()
    floor = None
    if plan.baseline:
        tell(f"measuring four bare commits an order for {FLOOR_SECONDS:.0f} s")
        floor = await bench.floor(plan.concurrency)
    report = await bench.audit()
    return Result(
        **figures.by_name(),
        coordination=plan.coordination,
        concurrency=plan.concurrency,
        lines=plan.lines.value,
        databases_idle_per_s=idle,
        commits_before_response=before_answer,
        violations=len(report.violations),
        violations_by_coordination=report.by_coordination(),
        machine=describe(),
        baseline=floor,
    )
