"""The chart of `dockyard compare --plot`: throughput, latency, CPU and consistency by coordination mode."""

from collections.abc import Sequence
from pathlib import Path

from matplotlib.axes import Axes

from lab.charts import (
    RED,
    create_figure,
    plot_cpu,
    plot_latencies,
    plot_paired_bars,
    plot_rates,
    save_figure,
    set_categories,
)
from lab.compare.result import ComparisonResult, CoordinationModeResult

LATENCY_MS_MIN = 10.0


def save_chart(comparison: ComparisonResult, path: Path) -> None:
    """Plot a comparison of the coordination modes and save the chart as a PNG file."""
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
        f"{len(modes)} coordination modes: {comparison.orders_per_mode} orders each, "
        f"{comparison.customers} clients, {machine.get('cores', '?')} cores ({machine.get('cpu', 'unknown')})",
        fontsize=10,
    )
    save_figure(figure, path)


def _plot_consistency(axes: Axes, modes: Sequence[CoordinationModeResult]) -> None:
    plot_paired_bars(axes, [mode.stock_held_ms.p50 for mode in modes], [mode.inconsistent_ms.p50 for mode in modes])
    for index, mode in enumerate(modes):
        if mode.never_consistent:
            axes.annotate(
                f"{mode.never_consistent} never\nconsistent",
                (index + 0.2, mode.inconsistent_ms.p50),
                xytext=(0, 14),
                textcoords="offset points",
                ha="center",
                fontsize=8,
                color=RED,
            )
    axes.margins(y=0.2)
    axes.set_title("stock hold time and inconsistency window: p50, ms", fontsize=10)
    axes.legend(["stock held", "inconsistent"], fontsize=8, frameon=False)
