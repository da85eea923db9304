"""A benchmark of the same four-step saga on Dockyard, Restate and DBOS (`make bench-peers`).

The steps run in a second service, with SQLAlchemy models and then as lean SQL. Each round measures every engine at
each load, in alternating order. Progress goes to stderr, and two Markdown tables go to stdout. The benchmark fails if a
response or an effect in a database is wrong. See docs/explanation/performance.md.
"""

import argparse
import json
import sys
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from dataclasses import asdict
from pathlib import Path
from tempfile import TemporaryDirectory

import uvloop

from dockyard_cli import print_stderr
from lab.benchmarks.peers.databases import run_postgres
from lab.benchmarks.peers.engine_launcher import EngineLauncher
from lab.benchmarks.peers.load_generator import RunningEngine, check_effects, measure
from lab.benchmarks.peers.report import (
    CLIENTS,
    DBOS,
    DOCKYARD,
    DOCKYARD_GROUPED,
    LEAN_FORM,
    NO_ENGINE,
    ORM_FORM,
    RESTATE,
    ResultsByEngine,
    format_table,
    save_chart,
)
from lab.load.machine import describe_machine, format_machine
from lab.load.sql_baseline import BaselineResult


async def start_engines(launcher: EngineLauncher) -> Mapping[str, RunningEngine]:
    return {
        DOCKYARD: await launcher.dockyard_across_services("dockyard"),
        DOCKYARD_GROUPED: await launcher.dockyard_across_services("grouped", group_commit=True),
        RESTATE: await launcher.restate("restate"),
        DBOS: await launcher.dbos("dbos"),
        NO_ENGINE: await launcher.no_engine("plain"),
    }


async def run_benchmark(form: str, rounds: int, seconds: float) -> ResultsByEngine:
    """Start PostgreSQL, with fsync on, and the engines of one form. Return the results of every round."""
    with ExitStack() as stack:
        print_stderr(f"{form}: starting PostgreSQL and the engines")
        directory = Path(stack.enter_context(TemporaryDirectory(prefix="dockyard-peers-")))
        admin_url, postgres_pid = stack.enter_context(run_postgres(directory))
        launcher = EngineLauncher(stack, directory, admin_url, uses_orm=form == ORM_FORM)
        engines = await start_engines(launcher)

        results = await run_rounds(engines, postgres_pid, rounds, seconds)

        for name, engine in engines.items():
            await check_effects(engine)
            print_stderr(
                f"{name}: all {len(engine.finished):,} sagas had the correct response and effects"
            )
    return results


async def run_rounds(
    engines: Mapping[str, RunningEngine], postgres_pid: int, rounds: int, seconds: float
) -> ResultsByEngine:
    for name, engine in engines.items():
        print_stderr(f"warming up: {name}")
        await measure(engine, max(CLIENTS), seconds, postgres_pid)

    results = {name: {clients: list[BaselineResult]() for clients in CLIENTS} for name in engines}
    for number in range(1, rounds + 1):
        for clients in CLIENTS:
            for name in engines if number % 2 else reversed(list(engines)):
                result = await measure(engines[name], clients, seconds, postgres_pid)
                results[name][clients].append(result)
                print_stderr(
                    f"[{number}/{rounds}] {name}, concurrency {clients}: {result.orders_per_s:.0f} sagas/s"
                )
    return results


def main(arguments: Sequence[str]) -> None:
    parser = argparse.ArgumentParser(prog="python -m lab.benchmarks.peers", description=__doc__)
    parser.add_argument("--rounds", type=int, default=3, help="number of rounds (default: 3)")
    parser.add_argument(
        "--seconds", type=float, default=4.0, help="duration of each measurement (default: 4)"
    )
    parser.add_argument(
        "--json", action="store_true", help="print every measurement as JSON instead of the tables"
    )
    parser.add_argument("--plot", type=Path, metavar="FILE", help="save a chart to this PNG file")
    options = parser.parse_args(arguments)
    if options.rounds < 1 or options.seconds <= 0:
        parser.error("--rounds and --seconds must be greater than 0")
    if options.plot and not options.plot.parent.is_dir():
        parser.error(f"--plot: the directory {options.plot.parent} does not exist")

    results = {
        form: uvloop.run(run_benchmark(form, options.rounds, options.seconds))
        for form in (ORM_FORM, LEAN_FORM)
    }
    machine = describe_machine()

    if options.json:
        report = {"seconds": options.seconds, "machine": machine, "results": results}
        print(json.dumps(report, default=asdict))
    else:
        for form, results_by_engine in results.items():
            print(f"{form}:\n\n{format_table(results_by_engine)}")
        print(
            f"Rounds: {options.rounds} of {options.seconds:g} s. Machine: {format_machine(machine)}."
        )
    if options.plot:
        save_chart(results, options.plot)


if __name__ == "__main__":
    main(sys.argv[1:])
