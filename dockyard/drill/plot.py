"""A drill as a picture: how many customers were served, by the second of arrival."""

from pathlib import Path

from dockyard.charts import BLUE, RED, create_figure, save_figure
from dockyard.drill.report import DrillReport


def plot_report(report: DrillReport, path: Path) -> None:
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
