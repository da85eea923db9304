"""The `dockyard bench` command, which measures order throughput, latency and resource usage."""

from pathlib import Path
from typing import Annotated

import typer
lazy import uvloop

from dockyard.errors import InvalidRequestError
from lab.load.order_generator import OrderSize
from shop.coordination_modes import CoordinationMode
lazy from dockyard_cli import JsonOption
lazy from dockyard_cli.remote_deployment import audit_database_urls
lazy from lab.chosen_platform import ExplicitHomeOption
lazy from lab.load.benchmark import Benchmark, BenchmarkResult, run_benchmark
lazy from lab.load.concurrency_sweep import ConcurrencySweepResult, run_sweep
lazy from lab.load.result_tables import render_result
lazy from lab.report import Reporter
lazy from lab.runner import POSTGRES, attach_runner

MAX_CONCURRENCY = 1000
# Options that are valid only without --sweep, and options that are valid only with it.
SINGLE_LEVEL_OPTIONS = ("concurrency", "lines", "baseline")
SWEEP_OPTIONS = ("rounds", "plot")


def register(app: typer.Typer) -> None:
    app.command()(bench)


def bench(  # noqa: PLR0913, PLR0917  # (one parameter per CLI option)
    typer_context: typer.Context,
    home: ExplicitHomeOption = None,
    coordination: Annotated[
        CoordinationMode, typer.Option(help="Coordination mode; naive is expected to fail.")
    ] = CoordinationMode.ORCHESTRATED,
    concurrency: Annotated[
        int, typer.Option(min=1, max=MAX_CONCURRENCY, help="Number of concurrent clients.")
    ] = 64,
    seconds: Annotated[
        float, typer.Option(min=1, max=3600, help="Duration of each measurement.")
    ] = 15.0,
    lines: Annotated[
        OrderSize, typer.Option(help="Lines per order: one, or 5 to 15 as in TPC-C.")
    ] = OrderSize.ONE,
    seed: Annotated[
        int, typer.Option(help="Random seed. The same seed generates the same orders.")
    ] = 1,
    baseline: Annotated[
        bool,
        typer.Option(
            "--baseline",
            help="Also measure a baseline: four plain SQL commits per order in one process.",
        ),
    ] = False,
    sweep: Annotated[
        bool,
        typer.Option(
            "--sweep",
            help="Measure 1, 16 and 64 clients, and 64 clients with TPC-C orders, each with its baseline.",
        ),
    ] = False,
    rounds: Annotated[
        int, typer.Option(min=1, max=100, help="With --sweep: number of measurements per level.")
    ] = 3,
    plot: Annotated[
        Path | None,
        typer.Option(
            dir_okay=False, help="With --sweep: save a PNG chart here (needs matplotlib)."
        ),
    ] = None,
    as_json: JsonOption = False,
) -> None:
    """Measure order throughput, latency and resource usage.

    Shipping rejects one order in ten, which is then compensated. CPU and database usage are measured only for a local
    instance. A `--target` file must have the development key, which signs the customers' tokens.

    Runs on a temporary platform, whose data is deleted if the benchmark passes. With `--home`, it uses that platform,
    starts it if it is not running, and leaves 1,000 test products and its orders there.

    Exits with code 1 if an order fails or the final audit finds a violation, as it does in naive mode. On a running
    platform, naive mode exits with code 2 unless the order service's setting `COORDINATION_MODES` lists it.
    """
    _reject_unused_options(typer_context, sweep=sweep)
    reporter = Reporter(as_json, plot, "save_sweep_chart")

    with attach_runner(home, coordination) as runner:
        audit_database_urls(runner.platform)  # Reports a missing URL before the measurement.
        if baseline and POSTGRES not in runner.pids:
            raise InvalidRequestError(
                "--baseline can only measure a PostgreSQL server that `dockyard up` started: omit the option"
            )

        benchmark = Benchmark(runner, coordination, seed)
        result: BenchmarkResult | ConcurrencySweepResult
        if sweep:
            result = uvloop.run(run_sweep(benchmark, rounds, seconds))
        else:
            result = uvloop.run(
                run_benchmark(benchmark, concurrency, lines, seconds, with_baseline=baseline)
            )

        # A failure exits inside the block, so that a temporary platform keeps its data and logs.
        passed = not (result.violations or result.failed)
        reporter.finish(result, lambda: render_result(result), passed=passed)


def _reject_unused_options(typer_context: typer.Context, *, sweep: bool) -> None:
    """Raise `InvalidRequestError` if `dockyard bench` got an option that it would ignore.

    Some options apply only with `--sweep`, and others only without it.
    """
    for name in SINGLE_LEVEL_OPTIONS if sweep else SWEEP_OPTIONS:
        source = typer_context.get_parameter_source(name)
        if source is not None and source.name == "COMMANDLINE":
            raise InvalidRequestError(
                f"--{name} has no effect {'with' if sweep else 'without'} --sweep: omit it"
            )
