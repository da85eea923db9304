"""`dockyard drill`."""

import gc
import sys
from typing import TYPE_CHECKING, Annotated

import typer

from dockyard.terminal import EXIT_FAILED, JsonOption, PlotOption, answer, complain, drawer, exits

if TYPE_CHECKING:
    from rich.console import RenderableType

    from dockyard.drill.drill import Drill
    from dockyard.drill.report import Report, Run

# What each does, for the list of commands: the drills themselves are imported only when one is run.
SAYS = {
    "overload": "Ask for three times as many orders as the platform can do.",
    "breaker": "Let the card processor take every request and answer none.",
    "retry-storm": "Let every payment fail, and everybody ask again.",
    "metastable": "Send a short rush of customers who come back for what they did not get.",
    "noisy-neighbour": "Let one customer order more than the platform can do.",
    "rolling-restart": "Give every service a new process while customers order.",
    "kill": "Kill one process after the other, of services that have two.",
    "freeze": "Let the busiest process of the order service stand still for longer than its lease.",
    "partition": "Cut one process of the order service off from its database.",
    "failover": "Kill the database server, and again when it is back.",
    "recovery": "Kill the only process of the order service while thousands of orders are under way.",
}
HOW = """

Starts platforms of its own, one after the other, and removes them afterwards: first with what protects it, then, as a
control group, without. Customers come whether those before them were served or not.
"""

SecondsOption = Annotated[float, typer.Option(min=5, max=600, help="How long it lasts.")]
ControlOption = Annotated[bool, typer.Option(help="Do the same to a platform without its protection.")]


def register(app: typer.Typer) -> None:
    drills = typer.Typer(no_args_is_help=True, help="Do to a platform what it is protected from.")
    for name, says in SAYS.items():
        _add(drills, name, says)
    app.add_typer(drills, name="drill")


def _add(drills: typer.Typer, name: str, says: str) -> None:
    @drills.command(name, help=says + HOW, epilog=exits("an objective was missed"))
    def drill(
        seconds: SecondsOption = 30.0,
        control: ControlOption = True,
        plot: PlotOption = None,
        as_json: JsonOption = False,
    ) -> None:
        from dockyard.drill.drills import DRILLS

        draw = None if plot is None else drawer("dockyard.drill.plot")
        wanted = DRILLS[name]
        found = _run(wanted, seconds, protected=True)
        other = _run(wanted, seconds, protected=False) if control and wanted.is_compared else None
        report = wanted.report(found, other)
        if draw is not None and plot is not None:
            draw(report, plot)
            complain(f"drawn into {plot}")
        answer(report, as_json, lambda: _shown(report))
        if not report.passed:
            sys.exit(EXIT_FAILED)


def _run(drill: "Drill", seconds: float, *, protected: bool) -> "Run":
    import uvloop

    from dockyard.drill.ground import Ground
    from dockyard.drill.open_loop import room_for_connections
    from dockyard.local.own import own_platform
    from libs.runtime.clock import SystemClock

    complain("with its protection" if protected else "without its protection")
    room_for_connections()
    # A collection that looks at all that was imported takes up to 100 ms, which would count as the platform's latency.
    gc.freeze()
    with own_platform("drill", drill.options(protected=protected), complain) as platform:
        return uvloop.run(drill.run(Ground(platform, SystemClock(), complain), seconds, protected=protected))


def _shown(report: "Report") -> "RenderableType":
    from rich.console import Group

    from dockyard.tables import Line, Table

    checks = Table("objective", "found", "")
    for one in report.checks:
        checks.add_row(one.objective, one.found, "met" if one.met else "missed", style="" if one.met else "red")
    names = ["with its protection", "without"][: len(report.runs)]
    runs = Table("figure", *names, right=names)
    for figure in report.runs[0].figures:
        runs.add_row(figure, *(_told(run.figures[figure]) for run in report.runs))
    for outcome in sorted({one for run in report.runs for one in run.outcomes}):
        runs.add_row(f"customers: {outcome}", *(str(run.outcomes.get(outcome, 0)) for run in report.runs))
    return Group(Line(report.hypothesis, "bold"), checks, runs)


def _told(figure: float | None) -> str:
    return "never" if figure is None else f"{figure:g}"
