"""The `dockyard tour` command, which explains and demonstrates distributed-systems patterns."""

from collections import Counter
from functools import partial
from typing import Annotated

import typer
from rich.console import Group, RenderableType

from dockyard_cli import JsonOption, PlainTextLine, ResponsiveTable, exit_codes_help, print_result, print_stderr
from lab.report import Reporter
from lab.tour.lab import Lab
from lab.tour.registry import STOPS
from lab.tour.stop import Stop, Verdict, visit


def register(app: typer.Typer) -> None:
    app.command(epilog=exit_codes_help("a stop failed"))(tour)


def tour(
    names: Annotated[list[str] | None, typer.Argument(help="The stops to run. Omit them to list all.")] = None,
    run_all: Annotated[bool, typer.Option("--all", help="Run every stop.")] = False,
    as_json: JsonOption = False,
) -> None:
    """Explain and demonstrate eighteen distributed-systems patterns.

    Each stop runs on a temporary platform. It passes if its demonstration holds and its control, which lacks the
    pattern, fails. A stop that needs a program that is not installed is skipped.
    """
    if unknown := [name for name in names or () if name not in STOPS]:
        raise typer.BadParameter(f"there is no stop {unknown[0]!r}: choose from {', '.join(STOPS)}")
    if not (names or run_all):
        listed = [
            {"stop": stop.name, "title": stop.title, "demonstration": stop.demonstration} for stop in STOPS.values()
        ]
        print_result({"stops": listed}, as_json, lambda: _render_list(listed))
        return
    verdicts = _visit([stop for stop in STOPS.values() if run_all or stop.name in (names or ())], as_json)
    counts = Counter(verdict.verdict for verdict in verdicts)
    summary = ", ".join(f"{count} {outcome}" for outcome, count in counts.items())
    Reporter(as_json).finish(
        {"stops": verdicts}, lambda: summary, passed=all(item.verdict != "failed" for item in verdicts)
    )


def _visit(stops: list[Stop], as_json: bool) -> list[Verdict]:
    lab, verdicts = Lab(print_stderr), []
    try:
        for number, stop in enumerate(stops, 1):
            heading = f"{stop.title} ({number} of {len(stops)})"
            if as_json:
                print_stderr(heading)
            else:
                print_result(stop, as_json, partial(_render_stop, stop, heading))
            verdicts.append(visit(stop, lab))
            if not as_json:
                print_result(verdicts[-1], as_json, partial(_render_verdict, verdicts[-1]))
    finally:
        lab.stop_platforms()
    return verdicts


def _render_list(stops: list[dict[str, str]]) -> RenderableType:
    table = ResponsiveTable("stop", "demonstration")
    for stop in stops:
        table.add_row(stop["stop"], stop["demonstration"])
    hints = (
        "Run some with `dockyard tour STOP...`, or all with `dockyard tour --all`.",
        "The stops after consistent-hashing take minutes, and most need `make install-ha install-cassandra`.",
    )
    return Group(table, "", *map(PlainTextLine, hints))


def _render_stop(stop: Stop, heading: str) -> RenderableType:
    facts = {
        "Code": ", ".join(stop.code),
        "Page": f"docs/{stop.page}",
        "Demonstration": stop.demonstration,
        "Control": stop.control or "none",
    }
    lines = [*stop.lines, "", *(f"{label}: {text}" for label, text in facts.items()), ""]
    return Group(PlainTextLine(heading, "bold"), *map(PlainTextLine, lines))


def _render_verdict(verdict: Verdict) -> RenderableType:
    tables: list[RenderableType] = []
    for run, observations in (("demonstration", verdict.demonstration), ("control", verdict.control)):
        table = ResponsiveTable(run, "observed", "expected", "")
        for item in observations or ():
            is_as_predicted = item.is_as_predicted(is_control=run == "control")
            result = "met" if item.met else "missed, as it should" if is_as_predicted else "missed"
            table.add_row(item.name, str(item.value), item.expected, result, style="" if is_as_predicted else "red")
        tables += [table, ""] if observations else []
    summary = f"{verdict.stop} {verdict.verdict}{verdict.reason and ': '}{verdict.reason}"
    return Group(*tables, PlainTextLine(summary, "bold"), "")
