"""The `dockyard drill` commands, which test the platform under failures and overload."""

from collections.abc import Sequence
from statistics import fmean
from typing import Annotated

import typer
from rich.console import Group, RenderableType

from lab.load.goodput import MIN_OVERLOAD_SECONDS, RAMP_UP_SECONDS
lazy from dockyard_cli import JsonOption, PlainTextLine, ResponsiveTable, exit_codes_help
lazy from lab.drill.registry import DRILLS
lazy from lab.drill.report import DrillReport, DrillResult, format_metric
lazy from lab.report import PlotOption, Reporter

SUMMARIES = {
    "overload": f"Send three times the platform's capacity for at least {MIN_OVERLOAD_SECONDS} s, and check goodput.",
    "retry-storm": "Make every call to the payment provider fail.",
    "metastable": "Send a short load spike of customers that retry.",
    "rolling-restart": "Replace every service's process under load.",
    "kill": "Kill each process in turn, with two replicas per service.",
    "freeze": "Freeze the busiest replica of the order service for longer than its lease.",
    "partition": "Cut one replica of the order service off from its database.",
    "database-restart": "Kill the database server repeatedly, and let it restart each time.",
    "failover": "Kill and partition the PostgreSQL primary in turn, and let Patroni promote a standby.",
    "redis-failover": "Kill the Redis primary repeatedly, and let Sentinel promote a replica that lags.",
    "cassandra": "Freeze, kill and replace Cassandra nodes while several devices edit each cart.",
    "cap": "Partition the shop, and show what each side still serves.",
}
DETAILS = """

Runs on a temporary platform, and then on a control group without the protection. The drill passes if the audit is
clean, its objectives are met and it beats the control group. A missed budget is only reported.
"""
GOODPUT_ROW_SECONDS = 5

SecondsOption = Annotated[
    float, typer.Option(min=5, max=1800, help="Duration of the load or fault.")
]
ControlOption = Annotated[bool, typer.Option(help="Also run the control group.")]


def register(app: typer.Typer) -> None:
    drills = typer.Typer(no_args_is_help=True, help="Run a failure or overload drill.")
    for name, summary in SUMMARIES.items():
        _add_command(drills, name, summary)
    app.add_typer(drills, name="drill")


def _add_command(drills: typer.Typer, name: str, summary: str) -> None:
    @drills.command(name, help=summary + DETAILS, epilog=exit_codes_help("an objective was missed"))
    def drill(
        seconds: SecondsOption = 30.0,
        control: ControlOption = True,
        plot: PlotOption = None,
        as_json: JsonOption = False,
    ) -> None:
        reporter = Reporter(as_json, plot, "save_drill_chart")
        selected = DRILLS[name]

        protected_result = selected.run(seconds, protected=True)
        control_result = (
            selected.run(seconds, protected=False) if control and selected.comparison else None
        )

        report = selected.build_report(protected_result, control_result)
        reporter.finish(report, lambda: _render(report), passed=report.passed)


def _render(report: DrillReport) -> RenderableType:
    tables = []
    for kind, checks, colour in (
        ("objective", report.objectives, "red"),
        ("budget", report.budgets, "yellow"),
    ):
        table = ResponsiveTable(kind, "measured", "target", "")
        for item in checks:
            table.add_row(
                item.metric,
                item.measured,
                item.target,
                "met" if item.met else "missed",
                style="" if item.met else colour,
            )
        if checks:
            tables.append(table)

    names = ["protected", "control group"][: len(report.runs)]
    metrics = ResponsiveTable("metric", *names, right=names)
    for metric in report.runs[0].metrics:
        metrics.add_row(metric, *(format_metric(result.metrics[metric]) for result in report.runs))
    for outcome in sorted({item for result in report.runs for item in result.outcomes}):
        metrics.add_row(
            f"customers: {outcome}",
            *(str(result.outcomes.get(outcome, 0)) for result in report.runs),
        )

    observations = []
    for name, result in zip(names, report.runs, strict=True):
        if result.observations:
            observations += [
                PlainTextLine(f"{name}:", "bold"),
                *map(PlainTextLine, result.observations),
            ]

    return Group(
        PlainTextLine(report.hypothesis, "bold"),
        *observations,
        *_render_goodput(names, report.runs),
        metrics,
        *tables,
        PlainTextLine("passed" if report.passed else "failed", "bold"),
    )


def _render_goodput(names: Sequence[str], runs: Sequence[DrillResult]) -> list[RenderableType]:
    """Return a table of each run's goodput over time, or nothing if the drill does not measure goodput."""
    seconds = len(runs[0].goodput_by_second)
    if seconds == 0:
        return []

    table = ResponsiveTable("goodput, orders/s", *names, right=names)
    for start in range(0, seconds, GOODPUT_ROW_SECONDS):
        end = min(start + GOODPUT_ROW_SECONDS, seconds)
        note = " (not counted)" if end <= RAMP_UP_SECONDS else ""
        rates = [fmean(run.goodput_by_second[start:end]) for run in runs]
        table.add_row(f"{start} to {end} s{note}", *(f"{rate:.1f}" for rate in rates))

    return [table]
