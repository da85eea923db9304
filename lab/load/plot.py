"""The chart of `dockyard bench --sweep --plot`: throughput, latency, CPU and database usage by load level."""

from pathlib import Path

from lab.charts import (
    create_figure,
    plot_cpu,
    plot_latencies,
    plot_paired_bars,
    plot_rates,
    save_figure,
    set_categories,
)
from lab.load.concurrency_sweep import ConcurrencySweepResult, format_level
from lab.load.database_usage import CommitAndStatementCounts

LATENCY_MS_MIN = 1.0


def save_chart(sweep: ConcurrencySweepResult, path: Path) -> None:
    """Plot a benchmark's throughput, latency, CPU and database usage at each client count, as a PNG file."""
    figure = create_figure(11.0, 7.5)
    ((throughput, latency), (cpu_usage, databases)) = figure.subplots(2, 2)
    levels = sweep.levels
    plot_rates(throughput, [level.orders_per_s for level in levels], [level.orders_per_s_by_round for level in levels])
    throughput.set_title("orders per second (dots: rounds)", fontsize=10)
    if baselines := [f"{level.baseline.orders_per_s:.0f}" for level in levels if level.baseline]:
        throughput.set_xlabel(f"plain SQL baseline: {', '.join(baselines)} orders/s", fontsize=8)
    plot_latencies(latency, [level.p50_ms for level in levels], [level.p99_ms for level in levels], LATENCY_MS_MIN)
    plot_cpu(cpu_usage, [level.cpu_ms_by_process for level in levels])
    usages = [sum(level.databases_per_order.values(), CommitAndStatementCounts()) for level in levels]
    plot_paired_bars(databases, [usage.commits for usage in usages], [usage.statements for usage in usages], "%.1f")
    databases.set_title("database usage per order", fontsize=10)
    databases.legend(["commits", "statements"], fontsize=8, frameon=False)
    for axes in (throughput, latency, cpu_usage, databases):
        set_categories(axes, [format_level(level.concurrency, level.lines).replace(", ", ",\n") for level in levels])
    machine = sweep.machine
    figure.suptitle(
        f"{sweep.coordination} orders, medians of {sweep.rounds} rounds, "
        f"{machine.get('cores', '?')} cores ({machine.get('cpu', 'unknown')})",
        fontsize=10,
    )
    save_figure(figure, path)
