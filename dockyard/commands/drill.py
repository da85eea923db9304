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

# The help texts are here so that listing the commands does not import the drills.
SUMMARIES = {
    "overload": "Send orders at three times the platform's capacity.",
    "breaker": "Make the payment provider accept every request and never respond.",
    "retry-storm": "Make every call to the payment provider fail.",
    "metastable": "Send a short load spike of customers that retry.",
    "noisy-neighbour": "Let one customer send more orders than the platform can handle.",
    "rolling-restart": "Replace every service's process under load.",
    "kill": "Kill each process in turn, with two replicas per service.",
    "freeze": "Freeze the busiest replica of the order service for longer than its lease.",
    "partition": "Cut one replica of the order service off from its database.",
    "failover": "Kill the database server, and again after each restart.",
    "recovery": "Kill the only order process while thousands of orders are in flight.",
}
DETAILS = """

Runs on a temporary platform, and then on a control group without the protection. The drill passes if the audit is
clean, its objectives are met and it beats the control group. Latency, goodput and memory budgets are only reported.
"""

SecondsOption = Annotated[float, typer.Option(min=5, max=600, help="Duration of the load or fault.")]
ControlOption = Annotated[bool, typer.Option(help="Also run the control group.")]


def register(app: typer.Typer) -> None:
    drills = typer.Typer(no_args_is_help=True, help="Run a failure or overload drill.")
    for name, summary in SUMMARIES.items():
        _add(drills, name, summary)
    app.add_typer(drills, name="drill")


def _add(drills: typer.Typer, name: str, summary: str) -> None:
    @drills.command(name, help=summary + DETAILS, epilog=exits("an objective was missed"))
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
        other = _run(wanted, seconds, protected=False) if control and wanted.comparison else None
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

    complain("starting the protected platform" if protected else "starting the control group")
    room_for_connections()
    # A collection that looks at all that was imported takes up to 100 ms, which would count as the platform's latency.
    gc.freeze()
    with own_platform("drill", drill.options(protected=protected), complain) as platform:
        return uvloop.run(drill.run(Ground(platform, SystemClock(), complain), seconds, protected=protected))


def _shown(report: "Report") -> "RenderableType":
    from rich.console import Group

    from dockyard.drill.report import formatted
    from dockyard.tables import Line, Table

    tables = []
    for kind, checks, colour in (("objective", report.objectives, "red"), ("budget", report.budgets, "yellow")):
        table = Table(kind, "measured", "target", "")
        for one in checks:
            table.add_row(
                one.metric, one.measured, one.target, "met" if one.met else "missed", style="" if one.met else colour
            )
        if checks:
            tables.append(table)
    names = ["protected", "control group"][: len(report.runs)]
    runs = Table("figure", *names, right=names)
    for figure in report.runs[0].metrics:
        runs.add_row(figure, *(formatted(run.metrics[figure]) for run in report.runs))
    for outcome in sorted({one for run in report.runs for one in run.outcomes}):
        runs.add_row(f"customers: {outcome}", *(str(run.outcomes.get(outcome, 0)) for run in report.runs))
    return Group(Line(report.hypothesis, "bold"), runs, *tables, Line("passed" if report.passed else "failed", "bold"))
