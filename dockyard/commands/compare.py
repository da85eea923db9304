"""`dockyard compare`."""

import sys
from typing import TYPE_CHECKING, Annotated

import typer

from dockyard.terminal import EXIT_FAILED, JsonOption, PlotOption, answer, complain, drawer

if TYPE_CHECKING:
    from dockyard.compare.plan import Plan
    from dockyard.compare.result import Comparison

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
    from dockyard.compare.plan import HONEST, Plan, parse_styles
    from dockyard.compare.table import shown

    plan = Plan(parse_styles(coordination), orders, seed)
    draw = None if plot is None else drawer("dockyard.compare.plot")
    comparison = _compared(plan, keep)
    if draw is not None and plot is not None:
        draw(comparison, plot)
        complain(f"drawn into {plot}")
    answer(comparison, as_json, lambda: shown(comparison))
    broken = any(one.coordination in HONEST and not one.kept_its_promise for one in comparison.modes)
    if broken or comparison.unattributed_violations:
        sys.exit(EXIT_FAILED)


def _compared(plan: "Plan", keep: bool) -> "Comparison":
    import uvloop

    from dockyard.compare.run import Comparing
    from dockyard.local.options import Options, allowing_naive
    from dockyard.local.own import own_platform
    from libs.runtime.clock import SystemClock

    with own_platform("compare", allowing_naive(Options()), complain, keep=keep) as platform:
        return uvloop.run(Comparing(plan, platform, SystemClock(), complain).compare())
