"""`dockyard bench`."""

import os
import sys
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, TypeVar

import typer

from dockyard.asking import up_meanwhile
from dockyard.load.orders import Coordination, Lines
from dockyard.terminal import EXIT_FAILED, HomeOption, JsonOption, PlotOption, answer, complain, drawer
from libs.kernel.errors import Invalid

if TYPE_CHECKING:
    from dockyard.deployment import Found
    from dockyard.load.bench import Result
    from dockyard.load.ladder import Ladder
    from dockyard.load.measure import Target
    from libs.runtime.clock import Clock

P = TypeVar("P")
R = TypeVar("R")
Measure = Callable[[P, "Target", "Clock", Callable[[str], None]], Coroutine[Any, Any, R]]

CONCURRENCY_MAX = 1000
SERVERS = ("postgres", "redis")
# Options that say what a ladder decides itself, and those that only a ladder heeds.
OF_ONE_LOAD, OF_A_LADDER = ("concurrency", "lines", "baseline"), ("rounds", "plot")


def register(app: typer.Typer) -> None:
    app.command()(bench)


def bench(  # noqa: PLR0913, PLR0917  (whatever a load can differ in)
    context: typer.Context,
    home: HomeOption,
    coordination: Annotated[
        Coordination, typer.Option(help="How the orders are coordinated; naive is expected to fail.")
    ] = Coordination.ORCHESTRATED,
    concurrency: Annotated[int, typer.Option(min=1, max=CONCURRENCY_MAX, help="Customers at once.")] = 64,
    seconds: Annotated[float, typer.Option(min=1, max=3600, help="How long to measure, in each turn.")] = 15.0,
    lines: Annotated[Lines, typer.Option(help="Lines of each order: one, or 5 to 15 as in TPC-C.")] = Lines.ONE,
    seed: Annotated[int, typer.Option(help="The same seed draws the same orders.")] = 1,
    baseline: Annotated[
        bool,
        typer.Option("--baseline", help="Measure four bare commits an order as well, by one process: a yardstick."),
    ] = False,
    sweep: Annotated[
        bool,
        typer.Option(
            "--sweep",
            help="Measure 1, 16 and 64 customers, and 64 with TPC-C's lines, in turns, and the yardstick beside each.",
        ),
    ] = False,
    rounds: Annotated[int, typer.Option(min=1, max=100, help="How many turns each of a ladder's loads has.")] = 3,
    plot: PlotOption = None,
    as_json: JsonOption = False,
) -> None:
    """Measure finished orders per second, latency, and what an order costs; starts the platform if it is not up.

    One order in ten is refused at shipping and undone. Exit code 1 when the audit after it finds a violation: so naive,
    which undoes nothing, ends with 1. Exit code 2 when naive orders are asked of a platform that was started without
    `--allow-naive`. CPU and databases are counted where the processes are those of a local instance.
    """
    from dockyard.load.bench import Plan, run
    from dockyard.load.ladder import LadderPlan, climb
    from dockyard.load.table import shown

    _check_of_use(context, sweep=sweep)
    draw = None if plot is None else drawer("dockyard.load.plot")
    with _target(home, coordination) as target:
        if baseline and "postgres" not in target.pids:
            raise Invalid("--baseline counts the CPU of a PostgreSQL that `dockyard up` has started: leave it out here")
        found: Result | Ladder
        if sweep:
            found = _measured(climb, LadderPlan(coordination, rounds, seconds, seed), target)
        else:
            found = _measured(run, Plan(coordination, concurrency, seconds, lines, seed, baseline), target)
    if draw is not None and plot is not None:
        draw(found, plot)
        complain(f"drawn into {plot}")
    answer(found, as_json, lambda: shown(found))
    if found.violations or found.failed:
        sys.exit(EXIT_FAILED)


def _check_of_use(context: typer.Context, *, sweep: bool) -> None:
    """Raises Invalid for an option that was given and would do nothing."""
    for name in OF_ONE_LOAD if sweep else OF_A_LADDER:
        source = context.get_parameter_source(name)
        if source is not None and source.name == "COMMANDLINE":
            raise Invalid(f"--{name} does nothing {'with' if sweep else 'without'} --sweep: leave it out")


@contextmanager
def _target(home: Path, coordination: Coordination) -> "Iterator[Target]":
    from dockyard.local.options import allowing_naive, from_environ

    options = from_environ(os.environ)
    if coordination is Coordination.NAIVE:
        options = allowing_naive(options)
    with up_meanwhile(home, options) as found:
        yield target_of(found)


def _measured(measure: "Measure[P, R]", plan: P, target: "Target") -> R:
    import uvloop

    from libs.runtime.clock import SystemClock

    return uvloop.run(measure(plan, target, SystemClock(), complain))


def target_of(platform: "Found") -> "Target":
    """The running platform as a target; processes that are not ours to start are not ours to count."""
    from dockyard.certificates import admin_url
    from dockyard.deployment import audited, http_addresses
    from dockyard.load.measure import Target
    from dockyard.local.platform import Platform
    from libs.kernel.errors import NotFound
    from libs.topology import HOST

    addresses = http_addresses(platform)
    if not isinstance(platform, Platform):
        return Target(addresses, audited(platform), {})
    pids = {name: platform.pid(name) for name in platform.processes}
    for name in SERVERS:
        try:
            pids[name] = platform.pid(name)
        except NotFound:
            complain(f"{name} is a server of your own: its CPU is not counted")
    admin_urls = {name: admin_url(one.admin_url) for name, one in platform.processes.items()}
    entrances = [(HOST, one.http_port) for one in platform.replicas("order").values()]
    return Target(addresses, platform.database_urls, pids, admin_urls, entrances)
