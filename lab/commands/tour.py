"""The `dockyard tour` command, which explains and demonstrates distributed-systems patterns."""

import select
import signal
import sys
from collections import Counter
from collections.abc import Mapping, Sequence
from functools import partial
from itertools import zip_longest
from pathlib import Path
from textwrap import wrap
from typing import Annotated

import typer
from rich.console import Group, RenderableType

from dockyard_cli import (
    EXIT_FAILED,
    HomeOption,
    JsonOption,
    PlainTextLine,
    PlatformEndpoints,
    ResponsiveTable,
    exit_codes_help,
    find_platform,
    print_result,
    print_stderr,
)
from dockyard_cli.user_input import parse_names
from lab.tour.audience import Audience, Event
lazy from dockyard import UnavailableError
lazy from lab.tour.lab import Lab
lazy from lab.tour.registry import SCENARIOS, STOPS
lazy from lab.tour.stop import Outcome, Stop, Verdict, visit

WIDTH = 80
TIME_WIDTH = 8
BAR_WIDTH = 20
STYLES = {"": "", "good": "green", "warn": "yellow", "bad": "red"}


def register(app: typer.Typer) -> None:
    app.command(epilog=exit_codes_help("a stop failed"))(tour)


def tour(
    home: HomeOption,
    names: Annotated[
        list[str] | None, typer.Argument(help="The stops to run. Omit them to list the scenarios.")
    ] = None,
    without: Annotated[
        bool, typer.Option("--without", help="Show what happens without the pattern.")
    ] = False,
    checks: Annotated[
        bool, typer.Option("--checks", help="Also print what a scenario has checked.")
    ] = False,
    experiments: Annotated[
        bool, typer.Option("--experiments", help="Also list the longer experiments.")
    ] = False,
    run_all: Annotated[
        bool, typer.Option("--all", help="Run every stop, with and without its pattern.")
    ] = False,
    as_json: JsonOption = False,
) -> None:
    """Explain and demonstrate distributed-systems patterns.

    A scenario runs on the platform that is up, takes seconds and leaves it healthy. With --without, it runs its
    control, on a temporary platform if that needs changed services. An experiment always starts temporary platforms,
    and runs both. A stop that needs a program that is not installed is skipped.
    """
    names = parse_names(names)
    if unknown := [name for name in names if name not in STOPS]:
        raise typer.BadParameter(f"there is no stop {unknown[0]!r}: choose from {', '.join(STOPS)}")

    if not (names or run_all):
        stops = [stop for stop in STOPS.values() if experiments or stop.name in SCENARIOS]
        listed = [
            {"stop": stop.name, "title": stop.title, "demonstration": stop.demonstration}
            for stop in stops
        ]
        print_result({"stops": listed}, as_json, partial(_render_list, stops))
        return

    stops = [stop for stop in STOPS.values() if run_all or stop.name in names]
    lacking = [stop.name for stop in stops if not stop.control]
    if without and lacking:
        choices = ", ".join(stop.name for stop in STOPS.values() if stop.control)
        raise typer.BadParameter(
            f"{lacking[0]} cannot run without its pattern: choose from {choices}"
        )

    # A stop must also end its fault if this command is terminated or its terminal is closed.
    for ending in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(ending, signal.default_int_handler)
    lab = Lab(print_stderr, _find_running_platform(home), Audience if as_json else TerminalAudience)
    verdicts = []

    try:
        for number, stop in enumerate(stops, 1):
            heading = f"{stop.title} ({number} of {len(stops)})" if len(stops) > 1 else stop.title
            parts = {"demonstrate": not without, "compare": without or run_all or not stop.lesson}
            if as_json:
                print_stderr(heading)
            else:
                _print_introduction(stop, heading, **parts)

            verdicts.append(visit(stop, lab, **parts))
            if not as_json:
                _print_ending(stop, verdicts[-1], checks=checks)
    finally:
        lab.stop_platforms()

    counts = Counter(verdict.verdict for verdict in verdicts)
    if as_json or run_all:
        print_result(
            {"stops": verdicts},
            as_json,
            lambda: ", ".join(f"{n} {outcome}" for outcome, n in counts.items()),
        )
    if counts[Outcome.FAILED]:
        sys.exit(EXIT_FAILED)


class TerminalAudience(Audience):
    """A printer of a scenario's events as they happen."""

    _has_prompted = False

    def display(self, event: Event) -> None:
        text_width = WIDTH - TIME_WIDTH - (BAR_WIDTH + 1 if event.bar else 0)
        first, *rest = wrap(event.text, text_width, break_long_words=False, break_on_hyphens=False)
        bar = "█" * max(round(min(event.bar, 1) * BAR_WIDTH), 1) if event.bar else ""
        lines = [
            f"{event.seconds:4.1f} s  {first:{text_width}} {bar}",
            *(" " * TIME_WIDTH + line for line in rest),
        ]

        _print_lines(lines, STYLES[event.tone])
        if event.command:
            _print_lines([event.command], "bold")

    def compare(self, columns: Mapping[str, Sequence[str]]) -> None:
        width = WIDTH // len(columns)
        cells = []
        for heading, texts in columns.items():
            wrapped = [line for text in texts for line in _wrap_item(text, width - 2)]
            cells.append([heading, "─" * (width - 2), *wrapped])

        rows = zip_longest(*cells, fillvalue="")
        lines = ["".join(f"{cell:{width}}" for cell in row) for row in rows]
        _print_lines(["", *lines, ""])

    def is_user_repairing(self) -> bool:
        if not sys.stdin.isatty():
            return False

        if not self._has_prompted:
            self._has_prompted = True
            prompt = "Press Enter to run it, or use another terminal or the console."
            _print_lines([" " * TIME_WIDTH + prompt], "bold")

        has_input, _, _ = select.select([sys.stdin], [], [], 0)
        if has_input:
            sys.stdin.readline()
        return not has_input

    def finish(self, *, keeps_orders: bool) -> None:
        """Print the events that have a mark on one line, each at its time, and how to inspect the orders."""
        if marked := [event for event in self.events if event.mark]:
            start = marked[0].seconds
            length = marked[-1].seconds - marked[0].seconds
            axis = ""
            for event in marked:
                column = round((event.seconds - start) / (length or 1) * 64)
                axis = axis.ljust(column, "─") + event.mark
            _print_lines(["", f"   0 s  {axis} {length:.1f} s"])

        order_ids = list(dict.fromkeys(event.order_id for event in self.events if event.order_id))
        details = [
            f"Details: dockyard order show {order_id}" for order_id in order_ids if keeps_orders
        ]
        _print_lines(["", *details, ""] if details else [""], "dim")


def _wrap_item(text: str, width: int) -> list[str]:
    return wrap(text, width, subsequent_indent="  ", break_on_hyphens=False) or [""]


def _print_lines(lines: Sequence[str], style: str = "") -> None:
    print_result(
        lines, False, lambda: Group(*(PlainTextLine(line.rstrip(), style) for line in lines))
    )


def _find_running_platform(home: Path) -> PlatformEndpoints | None:
    try:
        return find_platform(home)
    except UnavailableError:
        return None


def _render_list(stops: Sequence[Stop]) -> RenderableType:
    scenarios = ResponsiveTable(
        "stop", "demonstration", title="Scenarios, on the platform that is up"
    )
    experiments = ResponsiveTable(
        "stop", "demonstration", title="Experiments, on temporary platforms"
    )

    for stop in stops:
        table = scenarios if stop.lesson else experiments
        table.add_row(stop.name, stop.demonstration)

    hint = PlainTextLine(
        "Start with `dockyard tour saga --without`, and then `dockyard tour saga`."
    )
    if len(stops) == len(SCENARIOS):
        return Group(
            scenarios,
            "",
            hint,
            PlainTextLine("`--experiments` also lists CAP, consensus, gossip and more."),
        )

    engines = "The stops after consistent-hashing take minutes, and most need `make install-ha install-cassandra`."
    return Group(scenarios, "", experiments, "", hint, PlainTextLine(engines))


def _print_introduction(stop: Stop, heading: str, *, demonstrate: bool, compare: bool) -> None:
    control = stop.control if compare else f"dockyard tour {stop.name} --without"
    facts = {
        "Code": ", ".join(stop.code),
        "Page": f"docs/{stop.page}",
        "Demonstration": demonstrate and stop.demonstration,
        "Without the pattern": stop.control and control,
    }
    paragraphs = [
        " ".join(stop.lines),
        "",
        *(f"{label}: {text}" for label, text in facts.items() if text),
        "",
    ]

    _print_lines([heading], "bold")
    _print_lines(
        [line for text in paragraphs for line in wrap(text, WIDTH, break_on_hyphens=False) or [""]]
    )


def _print_ending(stop: Stop, verdict: Verdict, *, checks: bool) -> None:
    """Print a scenario's lesson, or the verdict. The checks are an experiment's only report, so it always has them."""
    has_lesson = bool(stop.lesson) and verdict.verdict is Outcome.PASSED
    if checks or not has_lesson:
        print_result(verdict, False, partial(_render_checks, verdict))

    if not has_lesson:
        ending = f"{verdict.stop} {verdict.verdict}{verdict.reason and ': '}{verdict.reason}"
    elif verdict.demonstration:
        ending = stop.lesson
    else:
        ending = f"Now with the pattern: dockyard tour {stop.name}"
    _print_lines([*wrap(ending, WIDTH, break_on_hyphens=False), ""], "bold")


def _render_checks(verdict: Verdict) -> RenderableType:
    tables: list[RenderableType] = []
    for part, observations in (
        ("demonstration", verdict.demonstration),
        ("control", verdict.control),
    ):
        table = ResponsiveTable(part, "observed", "expected", "")
        for item in observations or ():
            is_as_predicted = item.is_as_predicted(is_control=part == "control")
            if item.met:
                result = "met"
            elif is_as_predicted:
                result = "missed, as it should"
            else:
                result = "missed"

            table.add_row(
                item.name,
                str(item.value),
                item.expected,
                result,
                style="" if is_as_predicted else "red",
            )

        if observations:
            tables += [table, ""]

    return Group(*tables)
