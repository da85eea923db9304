"""`dockyard compare`."""

import sys
from typing import TYPE_CHECKING, Annotated

import typer

from dockyard.terminal import EXIT_FAILED, JsonOption, PlotOption, load_plotter, print_result, print_stderr

if TYPE_CHECKING:
    from dockyard.compare.plan import ComparisonPlan
    from dockyard.compare.result import ComparisonResult

ORDERS_MAX = 100_000


def register(app: typer.Typer) -> None:
    app.command()(compare)


def compare(
    orders: Annotated[int, typer.Option(min=10, max=ORDERS_MAX, help="How many orders of each style.")] = 2000,
    seed: Annotated[int, typer.Option(help="The same seed draws the same orders, for every style.")] = 1,
    coordination: Annotated[
        str,
        typer.Option(show_default="all", help="Which styles, in the order in which they are shown: tcc,naive."),
    ] = "orchestrated,choreographed,tcc,twophase,naive",
    plot: PlotOption = None,
    keep: Annotated[bool, typer.Option("--keep", help="Leave its data and logs where they are.")] = False,
    as_json: JsonOption = False,
) -> None:
    """Run the same orders under every style, in turns, and show what each costs and what it promises.

    Starts a platform of its own on free ports with empty databases, and removes it afterwards. Exit code 1 when a style
    other than naive left an order without an end, or the audit finds a violation of one.
    """
    from dockyard.compare.plan import GUARANTEED_MODES, ComparisonPlan, parse_modes
    from dockyard.compare.table import render_comparison

    plan = ComparisonPlan(parse_modes(coordination), orders, seed)
    draw = None if plot is None else load_plotter("dockyard.compare.plot")
    comparison = _run_comparison(plan, keep)
    if draw is not None and plot is not None:
        draw(comparison, plot)
        print_stderr(f"drawn into {plot}")
    print_result(comparison, as_json, lambda: render_comparison(comparison))
    broken = any(result.coordination in GUARANTEED_MODES and not result.meets_guarantees for result in comparison.modes)
    if broken or comparison.unattributed_violations:
        sys.exit(EXIT_FAILED)


def _run_comparison(plan: "ComparisonPlan", keep: bool) -> "ComparisonResult":
    import uvloop

    from dockyard.compare.runner import ComparisonRunner
    from dockyard.local.options import PlatformOptions, with_naive_allowed
    from dockyard.local.temp_platform import temporary_platform
    from libs.runtime.clock import SystemClock

    with temporary_platform("compare", with_naive_allowed(PlatformOptions()), print_stderr, keep=keep) as platform:
        return uvloop.run(ComparisonRunner(plan, platform, SystemClock(), print_stderr).run())
