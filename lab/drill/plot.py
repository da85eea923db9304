"""The chart of `dockyard drill --plot`: customers served in time, by the second of their arrival."""

from pathlib import Path

from lab.charts import BLUE, RED, create_figure, save_figure
from lab.drill.report import DrillReport


def save_chart(report: DrillReport, path: Path) -> None:
    """Plot the orders served per second in a failure drill, with and without the safeguard, as a PNG file."""
    figure = create_figure(9.0, 4.0)
    axes = figure.subplots()
    for run in report.runs:
        name, colour = ("protected", BLUE) if run.protected else ("control group", RED)
        axes.plot(run.served, color=colour, label=name)
        for second in run.faults:
            axes.axvline(second, color=colour, linewidth=0.8, linestyle=":")
    axes.set_title(f"{report.drill}: customers served in time", fontsize=10)
    axes.set_xlabel("second of arrival")
    axes.set_ylim(bottom=0)
    axes.spines[["top", "right"]].set_visible(False)
    axes.legend(fontsize=8, frameon=False)
    save_figure(figure, path)
