"""The `dockyard compare` command, which benchmarks the ways to coordinate a checkout, such as saga and TCC."""

import sys
from typing import TYPE_CHECKING, Annotated

import typer

from dockyard_cli import EXIT_FAILED, JsonOption, print_result, print_stderr
from lab.commands.options import PlotOption, load_plotter

if TYPE_CHECKING:
    from lab.compare.plan import ComparisonPlan
    from lab.compare.result import ComparisonResult

ORDERS_MAX = 100_000


def register(app: typer.Typer) -> None:
    app.command()(compare)


def compare(
    orders: Annotated[int, typer.Option(min=10, max=ORDERS_MAX, help="Number of orders per mode.")] = 2000,
    seed: Annotated[int, typer.Option(help="Random seed. Every mode gets the same generated orders.")] = 1,
    coordination: Annotated[
        str,
        typer.Option(show_default="all", help="Comma-separated modes in display order, such as tcc,naive."),
    ] = "orchestrated,choreographed,tcc,twophase,naive",
    plot: PlotOption = None,
    keep: Annotated[bool, typer.Option("--keep", help="Keep the temporary platform's data and logs.")] = False,
    as_json: JsonOption = False,
) -> None:
    """Compare the cost and guarantees of the checkout coordination modes.

    The modes are orchestrated and choreographed sagas, TCC, two-phase commit and naive (no coordination). Runs the same
    orders in each mode on a temporary platform with empty databases, and removes the platform afterwards.

    Exits with code 1 if any mode except naive leaves an order unfinished or fails the audit.
    """
    from lab.compare.plan import GUARANTEED_MODES, ComparisonPlan, parse_modes
    from lab.compare.result_table import render_comparison

    plan = ComparisonPlan(parse_modes(coordination), orders, seed)
    draw = None if plot is None else load_plotter("lab.compare.plot")
    comparison = _run_comparison(plan, keep)
    if draw is not None and plot is not None:
        draw(comparison, plot)
        print_stderr(f"chart saved to {plot}")
    print_result(comparison, as_json, lambda: render_comparison(comparison))
    broken = any(result.coordination in GUARANTEED_MODES and not result.meets_guarantees for result in comparison.modes)
    if broken or comparison.unattributed_violations:
        sys.exit(EXIT_FAILED)


def _run_comparison(plan: "ComparisonPlan", keep: bool) -> "ComparisonResult":
    import uvloop

    from dockyard.runtime import SystemClock
    from dockyard_cli import PlatformOptions, temporary_platform
    from lab.commands.options import with_naive_allowed
    from lab.compare.runner import ComparisonRunner

    with temporary_platform(with_naive_allowed(PlatformOptions()), print_stderr, keep=keep) as platform:
        return uvloop.run(ComparisonRunner(plan, platform, SystemClock(), print_stderr).run())
