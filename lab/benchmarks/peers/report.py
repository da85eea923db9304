"""The benchmark's results as Markdown tables and as a chart."""

from collections.abc import Mapping, Sequence
from itertools import product
from pathlib import Path
from statistics import median

from matplotlib.axes import Axes

from lab.charts import BLUE, GREEN, ORANGE, SKY, create_figure, save_figure, set_categories
from lab.load.sql_baseline import BaselineResult

CLIENTS = (1, 16, 64)
ORM_FORM = "ORM steps"
LEAN_FORM = "Lean steps"

DOCKYARD = "Dockyard"
DOCKYARD_GROUPED = "Dockyard, group commit"
RESTATE = "Restate"
DBOS = "DBOS"
NO_ENGINE = "No engine"

COLOURS = {DOCKYARD: BLUE, DOCKYARD_GROUPED: SKY, RESTATE: ORANGE, DBOS: GREEN}
BAR_WIDTH = 0.2

# The result of each round, by engine and number of clients.
ResultsByEngine = Mapping[str, Mapping[int, Sequence[BaselineResult]]]


def format_table(results: ResultsByEngine) -> str:
    """Format each engine's medians, and the median and range of Dockyard's throughput ratios within a round."""
    rows = [
        ["Sagas per second (median latency, CPU per saga)", *map(_describe_load, CLIENTS)],
        ["---"] * (1 + len(CLIENTS)),
    ]
    for name, loads in results.items():
        rows.append([name, *(_format_medians(loads[clients]) for clients in CLIENTS)])

    for peer, own in product((RESTATE, DBOS), (DOCKYARD, DOCKYARD_GROUPED)):
        ratios = [
            _format_ratios(results[own][clients], results[peer][clients]) for clients in CLIENTS
        ]
        rows.append([f"{own} / {peer} (range)", *ratios])
    return "".join(f"| {' | '.join(row)} |\n" for row in rows)


def save_chart(results_by_form: Mapping[str, ResultsByEngine], path: Path) -> None:
    """Save a bar chart of the engines' median throughput in each form, with a dot for each round."""
    figure = create_figure(11.0, 3.8)
    panels = figure.subplots(1, len(results_by_form), sharey=True)
    for axes, (form, results) in zip(panels, results_by_form.items(), strict=True):
        _plot_throughput(axes, results)
        axes.set_title(f"{form} (bars: median; dots: rounds)", fontsize=10)

    panels[0].set_ylabel("sagas per second")
    panels[0].legend(frameon=False, loc="upper left")
    save_figure(figure, path)


def _plot_throughput(axes: Axes, results: ResultsByEngine) -> None:
    for index, name in enumerate(COLOURS):
        offset = (index - (len(COLOURS) - 1) / 2) * BAR_WIDTH
        positions = [load + offset for load in range(len(CLIENTS))]
        rates = [[result.orders_per_s for result in results[name][clients]] for clients in CLIENTS]

        medians = [median(rounds) for rounds in rates]
        bars = axes.bar(positions, medians, BAR_WIDTH * 0.92, color=COLOURS[name], label=name)
        axes.bar_label(bars, fmt="%.0f", fontsize=9)
        for position, rounds in zip(positions, rates, strict=True):
            axes.scatter(
                [position + BAR_WIDTH * 0.38] * len(rounds), rounds, color="black", s=6, zorder=3
            )

    set_categories(axes, [_describe_load(clients) for clients in CLIENTS])


def _describe_load(clients: int) -> str:
    return "1 client" if clients == 1 else f"{clients} clients"


def _format_medians(rounds: Sequence[BaselineResult]) -> str:
    rate = median(result.orders_per_s for result in rounds)
    latency_ms = median(result.p50_ms for result in rounds)
    cpu_ms = median(result.cpu_ms_per_order for result in rounds)
    return f"**{rate:,.0f}** ({latency_ms:.1f} ms, {cpu_ms:.1f} ms)"


def _format_ratios(ours: Sequence[BaselineResult], theirs: Sequence[BaselineResult]) -> str:
    ratios = [
        own.orders_per_s / other.orders_per_s for own, other in zip(ours, theirs, strict=True)
    ]
    return f"{median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"
