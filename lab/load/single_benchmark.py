"""The default benchmark of `dockyard bench`, which measures throughput, latency and cost at one concurrency."""

from collections.abc import Mapping
from dataclasses import dataclass

from dockyard_cli import PlatformEndpoints
from lab.load.benchmark import BASELINE_SECONDS, Benchmark, BenchmarkMetrics
from lab.load.database_usage import CommitAndStatementCounts
from lab.load.machine_info import describe_machine
from lab.load.order_generator import OrderSize
from lab.load.sql_baseline import BaselineResult
from lab.runner import WARM_UP_SECONDS, Runner


@dataclass(frozen=True, slots=True)
class BenchmarkPlan:
    """The parameters of a single benchmark run, such as coordination mode, concurrent clients and duration."""

    coordination: str
    concurrency: int
    seconds: float
    lines: OrderSize
    seed: int
    baseline: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class BenchmarkResult(BenchmarkMetrics):
    """The result of a single benchmark run: its metrics, audit violations and machine details.

    Attributes:
        databases_idle_per_s: The database usage without load. The per-order usage includes it.
        baseline: The plain SQL baseline, if the plan requested it.
    """

    coordination: str
    concurrency: int
    lines: str
    databases_idle_per_s: CommitAndStatementCounts
    commits_before_response: float | None
    violations: int
    violations_by_coordination: Mapping[str, int]
    machine: Mapping[str, str | int | float]
    baseline: BaselineResult | None


async def run_benchmark(plan: BenchmarkPlan, runner: Runner[PlatformEndpoints]) -> BenchmarkResult:
    """Benchmark order placement on a running platform with a fixed number of concurrent clients.

    Creates the test products and warms up first. Afterwards, measures the plain SQL baseline if the plan requests it,
    and audits the databases for guarantee violations.
    """
    benchmark = Benchmark(runner, plan.coordination, plan.seed)
    idle = await benchmark.measure_idle()
    await runner.seed()
    runner.on_progress(f"warming up for {WARM_UP_SECONDS:.0f} s")
    await benchmark.run_load(plan.concurrency, plan.lines, WARM_UP_SECONDS)
    runner.on_progress(f"measuring for {plan.seconds:.0f} s with {plan.concurrency} clients")
    metrics = await benchmark.measure(plan.concurrency, plan.lines, plan.seconds)
    commits = await benchmark.measure_commits_before_response()
    baseline = None
    if plan.baseline:
        runner.on_progress(f"measuring the plain SQL baseline for {BASELINE_SECONDS:.0f} s")
        baseline = await benchmark.run_baseline(plan.concurrency)
    report = await runner.audit()
    return BenchmarkResult(
        **metrics.to_dict(),
        coordination=plan.coordination,
        concurrency=plan.concurrency,
        lines=plan.lines.value,
        databases_idle_per_s=idle,
        commits_before_response=commits,
        violations=len(report.violations),
        violations_by_coordination=report.count_by_coordination(),
        machine=describe_machine(),
        baseline=baseline,
    )
