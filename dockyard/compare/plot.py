"""The comparison as one picture: throughput, latency, CPU, and what others see meanwhile."""

from collections.abc import Sequence
from pathlib import Path

from matplotlib.axes import Axes

from dockyard.compare.result import Comparison, ModeResult
from dockyard.pictures import RED, columns, cpu, latencies, pairs, rates, save, sheet

LATENCY_MS_MIN = 10.0


def draw(comparison: Comparison, path: Path) -> None:
    figure = sheet(11.0, 7.5)
    ((throughput, latency), (used, seen)) = figure.subplots(2, 2)
    styles = comparison.modes
    rates(throughput, [style.orders_per_s for style in styles], [style.orders_per_s_by_slice for style in styles])
    throughput.set_title("orders per second (dots: slices)", fontsize=10)
    p50, p99 = [style.latency_ms.p50 for style in styles], [style.latency_ms.p99 for style in styles]
    latencies(latency, p50, p99, LATENCY_MS_MIN)
    cpu(used, [style.cost_per_order.cpu_ms_by_process for style in styles])
    _seen(seen, styles)
    for axes in (throughput, latency, used, seen):
        columns(axes, [style.coordination for style in styles])
    machine = comparison.machine
    figure.suptitle(
        f"One checkout, {len(styles)} styles: {comparison.orders_per_mode} orders each, "
        f"{comparison.customers} customers, {machine.get('cores', '?')} cores ({machine.get('cpu', 'unknown')})",
        fontsize=10,
    )
    save(figure, path)


def _seen(axes: Axes, styles: Sequence[ModeResult]) -> None:
    pairs(axes, [style.stock_held_ms.p50 for style in styles], [style.inconsistent_ms.p50 for style in styles])
    for number, style in enumerate(styles):
        if style.never_consistent:
            axes.annotate(
                f"{style.never_consistent} for ever",
                (number + 0.2, style.inconsistent_ms.p50),
                xytext=(0, 14),
                textcoords="offset points",
                ha="center",
                fontsize=8,
                color=RED,
            )
    axes.margins(y=0.2)
    axes.set_title("stock kept from others, and seen half done: p50, ms", fontsize=10)
    axes.legend(["stock kept", "half done"], fontsize=8, frameon=False)
