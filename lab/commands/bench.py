"""The `dockyard bench` command, which measures order throughput, latency and resource usage."""

import sys
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, TypeVar

import typer

from dockyard.errors import InvalidRequestError
from dockyard_cli import EXIT_FAILED, HomeOption, JsonOption, ensure_platform, print_result, print_stderr
from lab.commands.options import load_plotter
from lab.load.order_generator import OrderSize
from shop.coordination_modes import CoordinationMode

if TYPE_CHECKING:
    from dockyard.runtime import Clock
    from dockyard_cli import PlatformEndpoints
    from lab.load.benchmark import BenchmarkTarget
    from lab.load.concurrency_sweep import ConcurrencySweepResult
    from lab.load.single_benchmark import BenchmarkResult

P = TypeVar("P")
R = TypeVar("R")
BenchmarkFunction = Callable[[P, "BenchmarkTarget", "Clock", Callable[[str], None]], Coroutine[Any, Any, R]]

CONCURRENCY_MAX = 1000
SERVERS = ("postgres", "redis")
# Options that are valid only without --sweep, and options that are valid only with it.
SINGLE_RUN_OPTIONS, SWEEP_OPTIONS = ("concurrency", "lines", "baseline"), ("rounds", "plot")


def register(app: typer.Typer) -> None:
    app.command()(bench)


def bench(  # noqa: PLR0913, PLR0917  # (one parameter per CLI option)
    context: typer.Context,
    home: HomeOption,
    coordination: Annotated[
        CoordinationMode, typer.Option(help="Coordination mode; naive is expected to fail.")
    ] = CoordinationMode.ORCHESTRATED,
    concurrency: Annotated[int, typer.Option(min=1, max=CONCURRENCY_MAX, help="Number of concurrent clients.")] = 64,
    seconds: Annotated[float, typer.Option(min=1, max=3600, help="Duration of each measurement.")] = 15.0,
    lines: Annotated[OrderSize, typer.Option(help="Lines per order: one, or 5 to 15 as in TPC-C.")] = OrderSize.ONE,
    seed: Annotated[int, typer.Option(help="Random seed. The same seed generates the same orders.")] = 1,
    baseline: Annotated[
        bool,
        typer.Option("--baseline", help="Also measure a baseline: four plain SQL commits per order in one process."),
    ] = False,
    sweep: Annotated[
        bool,
        typer.Option(
            "--sweep",
            help="Measure 1, 16 and 64 clients, and 64 clients with TPC-C orders, each with its baseline.",
        ),
    ] = False,
    rounds: Annotated[int, typer.Option(min=1, max=100, help="With --sweep: number of measurements per level.")] = 3,
    plot: Annotated[
        Path | None,
        typer.Option(dir_okay=False, help="With --sweep: save a PNG chart here (needs matplotlib)."),
    ] = None,
    as_json: JsonOption = False,
) -> None:
    """Measure order throughput, latency and resource usage.

    Starts the platform if it is not running. Shipping rejects one order in ten, which is then compensated. CPU and
    database usage are measured only for a local instance. A `--target` file must have the development key, which signs
    the customers' tokens.

    Exits with code 1 if an order fails or the final audit finds a violation, as it does in naive mode. Naive mode exits
    with code 2 if the platform was started without `--set order.allow_naive=true`.
    """
    from lab.load.concurrency_sweep import ConcurrencySweepPlan, run_sweep
    from lab.load.result_tables import render_result
    from lab.load.single_benchmark import BenchmarkPlan, run_benchmark

    _reject_unused_options(context, sweep=sweep)
    draw = None if plot is None else load_plotter("lab.load.plot")
    with _open_target(home, coordination) as target:
        if baseline and "postgres" not in target.pids:
            raise InvalidRequestError(
                "--baseline can only measure a PostgreSQL server that `dockyard up` started: omit the option"
            )
        result: BenchmarkResult | ConcurrencySweepResult
        if sweep:
            result = _run_measurement(run_sweep, ConcurrencySweepPlan(coordination, rounds, seconds, seed), target)
        else:
            result = _run_measurement(
                run_benchmark, BenchmarkPlan(coordination, concurrency, seconds, lines, seed, baseline), target
            )
    if draw is not None and plot is not None:
        draw(result, plot)
        print_stderr(f"chart saved to {plot}")
    print_result(result, as_json, lambda: render_result(result))
    if result.violations or result.failed:
        sys.exit(EXIT_FAILED)


def _reject_unused_options(context: typer.Context, *, sweep: bool) -> None:
    """Raise `InvalidRequestError` if `dockyard bench` got an option that it would ignore.

    Some options apply only with `--sweep`, and others only without it.
    """
    for name in SINGLE_RUN_OPTIONS if sweep else SWEEP_OPTIONS:
        source = context.get_parameter_source(name)
        if source is not None and source.name == "COMMANDLINE":
            raise InvalidRequestError(f"--{name} has no effect {'with' if sweep else 'without'} --sweep: omit it")


@contextmanager
def _open_target(home: Path, coordination: CoordinationMode) -> "Iterator[BenchmarkTarget]":
    from dockyard_cli import PlatformOptions
    from lab.commands.options import with_naive_allowed

    options = PlatformOptions.from_environ()
    if coordination is CoordinationMode.NAIVE:
        options = with_naive_allowed(options)
    with ensure_platform(home, options) as platform:
        yield build_target(platform)


def _run_measurement(measure: "BenchmarkFunction[P, R]", plan: P, target: "BenchmarkTarget") -> R:
    import uvloop

    from dockyard.runtime import SystemClock

    return uvloop.run(measure(plan, target, SystemClock(), print_stderr))


def build_target(platform: "PlatformEndpoints") -> "BenchmarkTarget":
    """Collect the service addresses, tokens, database URLs and process ids needed to benchmark a running platform.

    Only processes that `dockyard up` started are included in CPU measurements.
    """
    from dockyard.errors import NotFoundError
    from dockyard_cli import HOST, LocalPlatform, audit_database_urls, http_addresses, with_admin_scheme
    from lab.load.benchmark import BenchmarkTarget
    from lab.load.tokens import sign_tokens

    addresses, tokens = http_addresses(platform), sign_tokens(platform)
    if not isinstance(platform, LocalPlatform):
        return BenchmarkTarget(addresses, tokens, audit_database_urls(platform), {})
    pids = {name: platform.pid(name) for name in platform.processes}
    for name in SERVERS:
        try:
            pids[name] = platform.pid(name)
        except NotFoundError:
            print_stderr(f"{name} is an external server, so its CPU usage is not measured")
    admin_urls = {name: with_admin_scheme(process.admin_url) for name, process in platform.processes.items()}
    order_addresses = [(HOST, process.http_port) for process in platform.replicas("order").values()]
    return BenchmarkTarget(addresses, tokens, platform.database_urls, pids, admin_urls, order_addresses)
