"""Shared Matplotlib colours and bar charts for benchmark, comparison and drill results."""

from collections.abc import Mapping, Sequence
from pathlib import Path

from matplotlib.axes import Axes
from matplotlib.backends.backend_agg import FigureCanvasAgg
from matplotlib.figure import Figure

from shop.checkout_steps import PARTICIPANTS

DOTS_PER_INCH = 130
# The Okabe-Ito palette, which stays distinguishable for colour-blind readers and in greyscale.
BLUE, ORANGE, GREEN, RED, PURPLE, SKY, YELLOW, GREY = (
    "#0072B2", "#E69F00", "#009E73", "#D55E00", "#CC79A7", "#56B4E9", "#F0E442", "#999999"
)  # fmt: skip
PROCESS_COLOURS = {
    "order": BLUE,
    "inventory": GREEN,
    "payment": ORANGE,
    "shipping": PURPLE,
    "psp": YELLOW,
    "postgres": SKY,
    "redis": RED,
    "load": GREY,
}
PROCESS_COLOURS |= {name: "black" for name in PARTICIPANTS if name not in PROCESS_COLOURS}


def create_figure(width: float, height: float) -> Figure:
    """Create an empty Matplotlib figure, sized in inches, with a white background that is readable on any page."""
    figure = Figure(figsize=(width, height), layout="constrained", facecolor="white")
    FigureCanvasAgg(figure)
    return figure


def save_figure(figure: Figure, path: Path) -> None:
    figure.savefig(path, dpi=DOTS_PER_INCH, facecolor="white")


def set_categories(axes: Axes, names: Sequence[str]) -> None:
    """Label the categories on the x axis of a bar chart, add a light grid and hide the top and right borders."""
    axes.set_xticks(range(len(names)), names, fontsize=9)
    axes.spines[["top", "right"]].set_visible(False)
    axes.grid(axis="y", alpha=0.25)
    axes.set_axisbelow(True)


def plot_rates(axes: Axes, totals: Sequence[float], samples: Sequence[Sequence[float]]) -> None:
    """Plot throughput as a bar chart: one bar per overall rate, with a dot for each individual measurement."""
    axes.bar(range(len(totals)), totals, color=SKY)
    for index, (rate, points) in enumerate(zip(totals, samples, strict=True)):
        axes.scatter([index + 0.25] * len(points), points, color=BLUE, s=10, zorder=3)
        axes.text(index, rate, f"{rate:.0f}", ha="center", va="bottom", fontsize=9)


def plot_latencies(axes: Axes, p50: Sequence[float], p99: Sequence[float], ms_min: float) -> None:
    plot_paired_bars(axes, p50, p99)
    axes.set_title("order completion latency, ms", fontsize=10)
    axes.set_yscale("log")
    axes.set_ylim(bottom=ms_min)
    axes.legend(["p50", "p99"], fontsize=8, frameon=False)


def plot_cpu(axes: Axes, ms_by_process: Sequence[Mapping[str, float]]) -> None:
    """Plot CPU milliseconds per order as stacked bars, with one segment for each service or server."""
    bottom = [0.0] * len(ms_by_process)
    for name, colour in PROCESS_COLOURS.items():
        # Add up the replicas of a service ("order", "order-2", ...).
        heights = [
            sum(ms for process, ms in cpu_ms.items() if process.partition("-")[0] == name) for cpu_ms in ms_by_process
        ]
        axes.bar(range(len(bottom)), heights, bottom=bottom, color=colour, label=name)
        bottom = [below + height for below, height in zip(bottom, heights, strict=True)]
    for index, total in enumerate(bottom):
        axes.text(index, total, f"{total:.1f}", ha="center", va="bottom", fontsize=8)
    axes.set_title("CPU per order by process, ms", fontsize=10)
    axes.set_ylim(0, max(bottom, default=0.0) * 1.3 or 1.0)
    axes.legend(fontsize=7, ncols=4, frameon=False, loc="upper center")


def plot_paired_bars(axes: Axes, left: Sequence[float], right: Sequence[float], label_format: str = "%.0f") -> None:
    for shift, values, colour in ((-0.2, left, SKY), (0.2, right, ORANGE)):
        bars = axes.bar([index + shift for index in range(len(values))], values, width=0.38, color=colour)
        axes.bar_label(bars, fmt=label_format, fontsize=8)
