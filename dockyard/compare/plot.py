"""The comparison as one picture: throughput, latency, CPU, and what others see meanwhile."""

from collections.abc import Sequence
from pathlib import Path

from matplotlib.axes import Axes

from dockyard.charts import (
    RED,
    create_figure,
    plot_cpu,
    plot_latencies,
    plot_paired_bars,
    plot_rates,
    save_figure,
    set_categories,
)
from dockyard.compare.result import ComparisonResult, ModeResult

LATENCY_MS_MIN = 10.0


def plot_comparison(comparison: ComparisonResult, path: Path) -> None:
    figure = create_figure(11.0, 7.5)
    ((throughput, latency), (cpu_usage, consistency)) = figure.subplots(2, 2)
    modes = comparison.modes
    plot_rates(throughput, [mode.orders_per_s for mode in modes], [mode.orders_per_s_by_slice for mode in modes])
    throughput.set_title("orders per second (dots: slices)", fontsize=10)
    p50, p99 = [mode.latency_ms.p50 for mode in modes], [mode.latency_ms.p99 for mode in modes]
    plot_latencies(latency, p50, p99, LATENCY_MS_MIN)
    plot_cpu(cpu_usage, [mode.cost_per_order.cpu_ms_by_process for mode in modes])
    _plot_consistency(consistency, modes)
    for axes in (throughput, latency, cpu_usage, consistency):
        set_categories(axes, [mode.coordination for mode in modes])
    machine = comparison.machine
    figure.suptitle(
        f"One checkout, {len(modes)} styles: {comparison.orders_per_mode} orders each, "
        f"{comparison.customers} customers, {machine.get('cores', '?')} cores ({machine.get('cpu', 'unknown')})",
        fontsize=10,
    )
    save_figure(figure, path)


def _plot_consistency(axes: Axes, modes: Sequence[ModeResult]) -> None:
    plot_paired_bars(axes, [mode.stock_held_ms.p50 for mode in modes], [mode.inconsistent_ms.p50 for mode in modes])
    for index, mode in enumerate(modes):
        if mode.never_consistent:
            axes.annotate(
                f"{mode.never_consistent} for ever",
                (index + 0.2, mode.inconsistent_ms.p50),
                xytext=(0, 14),
                textcoords="offset points",
                ha="center",
                fontsize=8,
                color=RED,
            )
    axes.margins(y=0.2)
    axes.set_title("stock kept from others, and seen half done: p50, ms", fontsize=10)
    axes.legend(["stock kept", "half done"], fontsize=8, frameon=False)
