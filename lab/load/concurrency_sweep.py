"""The benchmark of `dockyard bench --sweep`, which measures several concurrency levels in interleaved rounds.

Interleaving spreads background load on the machine over all levels.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, fields, replace
from statistics import median
from typing import Any, cast

from lab.load.benchmark import Benchmark, BenchmarkMetrics
from lab.load.database_usage import CommitAndStatementCounts
from lab.load.machine import describe_machine
from lab.load.order_generator import OrderSize
from lab.load.sql_baseline import BaselineResult
from lab.runner import POSTGRES

# The number of concurrent clients and the order size at each level.
LOAD_LEVELS = ((1, OrderSize.ONE), (16, OrderSize.ONE), (64, OrderSize.ONE), (64, OrderSize.TPCC))
# Per level, before the first round.
WARM_UP_SECONDS = 1.5
BASELINE_SECONDS = 1.0


@dataclass(frozen=True, slots=True, kw_only=True)
class SweepLevelResult(BenchmarkMetrics):
    """The benchmark result of one concurrency level, in which each metric is the median of all rounds.

    Attributes:
        failed: The total number of failed orders in all rounds, not a median.
        baseline: The plain SQL baseline at the same concurrency, or None for an external PostgreSQL server.
    """

    concurrency: int
    lines: str
    orders_per_s_by_round: tuple[float, ...]
    baseline: BaselineResult | None


@dataclass(frozen=True, slots=True)
class ConcurrencySweepResult:
    """The result of a benchmark at several client counts: metrics for each, audit violations and machine details.

    `databases_idle_per_s` is the database usage without load. The per-order usage includes it.
    """

    coordination: str
    rounds: int
    levels: Sequence[SweepLevelResult]
    databases_idle_per_s: CommitAndStatementCounts
    commits_before_response: float | None
    violations: int
    violations_by_coordination: Mapping[str, int]
    machine: Mapping[str, str | int | float]

    @property
    def failed(self) -> int:
        return sum(level.failed for level in self.levels)


async def run_sweep(benchmark: Benchmark, rounds: int, seconds: float) -> ConcurrencySweepResult:
    """Benchmark order placement with 1, 16 and 64 concurrent clients, and return the median results of each.

    Creates the test products and warms up first. Each round then measures every load level, including one with large
    (TPC-C) orders, and a plain SQL baseline unless PostgreSQL is external. At the end, the databases are audited for
    guarantee violations.
    """
    runner = benchmark.runner
    idle = await benchmark.measure_idle()
    await runner.seed()

    runner.on_progress("warming up")
    for concurrency, lines in LOAD_LEVELS:
        await benchmark.run_load(concurrency, lines, WARM_UP_SECONDS)
    commits = await benchmark.measure_commits_before_response()

    metrics_by_level: dict[tuple[int, OrderSize], list[BenchmarkMetrics]] = {
        level: [] for level in LOAD_LEVELS
    }
    baselines: dict[tuple[int, OrderSize], list[BaselineResult]] = {
        level: [] for level in LOAD_LEVELS
    }

    for step, (concurrency, lines) in enumerate(LOAD_LEVELS * rounds, 1):
        metrics = await benchmark.measure(concurrency, lines, seconds)
        metrics_by_level[concurrency, lines].append(metrics)
        if POSTGRES in runner.pids:
            baseline = await benchmark.run_baseline(concurrency, BASELINE_SECONDS)
            baselines[concurrency, lines].append(baseline)

        counter = f"[{step}/{rounds * len(LOAD_LEVELS)}]"
        runner.on_progress(
            f"{counter} {format_level(concurrency, lines)}: {metrics.orders_per_s:.0f} orders/s"
        )

    report = await runner.audit()
    levels = [
        summarise_level(*level, metrics_by_level[level], baselines[level]) for level in LOAD_LEVELS
    ]
    return ConcurrencySweepResult(
        benchmark.coordination,
        rounds,
        levels,
        idle,
        commits,
        len(report.violations),
        report.count_by_coordination(),
        describe_machine(),
    )


def format_level(concurrency: int, lines: str) -> str:
    """Format a benchmark's client count and order size as a label, such as "64 clients, tpcc lines"."""
    clients = "clients" if concurrency > 1 else "client"
    size = "" if lines == OrderSize.ONE else f", {lines} lines"
    return f"{concurrency} {clients}{size}"


def summarise_level(
    concurrency: int,
    lines: str,
    rounds: Sequence[BenchmarkMetrics],
    baselines: Sequence[BaselineResult],
) -> SweepLevelResult:
    """Combine the benchmark rounds of one concurrency level into medians and a total of failed orders."""
    medians = recursive_median(rounds).to_dict()
    medians["failed"] = sum(item.failed for item in rounds)
    return SweepLevelResult(
        **medians,
        concurrency=concurrency,
        lines=lines,
        orders_per_s_by_round=tuple(item.orders_per_s for item in rounds),
        baseline=recursive_median(baselines) if baselines else None,
    )


def recursive_median[T](values: Sequence[T]) -> T:
    """Return the median of numbers, or the median of each key or field of mappings and dataclasses.

    A key that is missing from a mapping counts as 0.
    """
    first: Any = values[0]
    if isinstance(first, int | float):
        return cast(T, round(median(cast(Sequence[float], values)), 3))

    if isinstance(first, Mapping):
        mappings = cast(Sequence[Mapping[str, Any]], values)
        keys = dict.fromkeys(key for item in mappings for key in item)
        by_key = {key: recursive_median([item.get(key, 0) for item in mappings]) for key in keys}
        return cast(T, by_key)

    names = [item.name for item in fields(first)]
    by_field = {name: recursive_median([getattr(item, name) for item in values]) for name in names}
    return cast(T, replace(first, **by_field))
