"""The `dockyard compare` command, which benchmarks the ways to coordinate a checkout, such as saga and TCC."""

from typing import Annotated

import typer
lazy import uvloop

lazy from dockyard_cli import JsonOption
lazy from dockyard_cli.local.options import PlatformOptions
lazy from lab.compare.comparison import Comparison
lazy from lab.compare.plan import GUARANTEED_MODES, ComparisonPlan, parse_modes
lazy from lab.compare.result_table import render_comparison
lazy from lab.load.closed_loop import ALL_MODES
lazy from lab.report import PlotOption, Reporter
lazy from lab.runner import Runner, start_runner

MAX_ORDERS = 100_000


def register(app: typer.Typer) -> None:
    app.command()(compare)


def compare(
    orders: Annotated[
        int, typer.Option(min=10, max=MAX_ORDERS, help="Number of orders per mode.")
    ] = 2000,
    seed: Annotated[
        int, typer.Option(help="Random seed. Every mode gets the same generated orders.")
    ] = 1,
    coordination: Annotated[
        str,
        typer.Option(
            show_default="all", help="Comma-separated modes in display order, such as tcc,naive."
        ),
    ] = "orchestrated,choreographed,tcc,twophase,naive",
    plot: PlotOption = None,
    keep: Annotated[
        bool, typer.Option("--keep", help="Keep the temporary platform's data and logs.")
    ] = False,
    as_json: JsonOption = False,
) -> None:
    """Compare the cost and guarantees of the checkout coordination modes.

    The modes are orchestrated and choreographed sagas, TCC, two-phase commit and naive (no coordination). Runs the same
    orders in each mode on a temporary platform with empty databases, and removes the platform afterwards.

    Exits with code 1 if any mode except naive leaves an order unfinished or fails the audit.
    """
    plan = ComparisonPlan(parse_modes(coordination), orders, seed)
    reporter = Reporter(as_json, plot, "save_comparison_chart")

    options = PlatformOptions().with_settings("order", coordination_modes=ALL_MODES)
    with start_runner(options, Runner, keep=keep) as runner:
        result = uvloop.run(Comparison(plan, runner).run())

    passed = all(
        mode.meets_guarantees for mode in result.modes if mode.coordination in GUARANTEED_MODES
    )
    reporter.finish(
        result,
        lambda: render_comparison(result),
        passed=passed and not result.unattributed_violations,
    )
