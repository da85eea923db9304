"""A benchmark of the same four-step saga on Dockyard, Restate and DBOS (`make bench-peers`).

Dockyard runs the saga with two kinds of start. Each round measures every engine at each load, in alternating order.
Progress goes to stderr, and a Markdown table to stdout. The benchmark fails if a response or an effect in the databases
is wrong. See docs/performance.md.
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
from lab.benchmarks.peers.checkout_steps import FORMS
from lab.benchmarks.peers.databases import create_databases, run_postgres
from lab.benchmarks.peers.engine_launcher import EngineLauncher
from lab.benchmarks.peers.load_generator import LoadGenerator, RunningEngine
from lab.benchmarks.peers.report import (
    CLIENTS,
    DBOS,
    DOCKYARD_NAMES,
    FASTAPI,
    NO_ENGINE,
    RESTATE,
    ResultsByEngine,
    format_table,
    save_chart,
)
from lab.load.machine import describe_machine, format_machine
from lab.load.sql_baseline import BaselineResult


async def run_benchmark(rounds: int, seconds: float) -> ResultsByEngine:
    """Start PostgreSQL, with fsync on, and the engines. Return the results of every round."""
    with ExitStack() as stack:
        print_stderr("starting PostgreSQL and the engines")
        directory = Path(stack.enter_context(TemporaryDirectory(prefix="dockyard-peers-")))
        admin_url, postgres_pid = stack.enter_context(run_postgres(directory))
        urls = await create_databases(admin_url, (*FORMS, "dbos"))
        load, launcher = LoadGenerator(urls, postgres_pid), EngineLauncher(stack, directory, urls)
        engines = {
            **{name: await launcher.dockyard(form) for form, name in DOCKYARD_NAMES.items()},
            RESTATE: await launcher.restate(),
            DBOS: await launcher.serve("dbos_checkout"),
            FASTAPI: await launcher.fastapi(),
            NO_ENGINE: await launcher.serve("no_engine"),
        }
        results = await run_rounds(load, engines, rounds, seconds)
        print_stderr(f"all {await load.check_effects():,} sagas had the correct response and effects")
    return results


async def run_rounds(
    load: LoadGenerator, engines: Mapping[str, RunningEngine], rounds: int, seconds: float
) -> ResultsByEngine:
    for name, engine in engines.items():
        print_stderr(f"warming up: {name}")
        await load.measure(engine, max(CLIENTS), seconds)
    results = {name: {clients: list[BaselineResult]() for clients in CLIENTS} for name in engines}
    for number in range(1, rounds + 1):
        for clients in CLIENTS:
            for name in engines if number % 2 else reversed(list(engines)):
                result = await load.measure(engines[name], clients, seconds)
                results[name][clients].append(result)
                print_stderr(f"[{number}/{rounds}] {name}, concurrency {clients}: {result.orders_per_s:.0f} sagas/s")
    return results


def main(arguments: Sequence[str]) -> None:
    parser = argparse.ArgumentParser(prog="python -m lab.benchmarks.peers", description=__doc__)
    parser.add_argument("--rounds", type=int, default=3, help="number of rounds (default: 3)")
    parser.add_argument("--seconds", type=float, default=4.0, help="duration of each measurement (default: 4)")
    parser.add_argument("--json", action="store_true", help="print every measurement as JSON instead of the table")
    parser.add_argument("--plot", type=Path, metavar="FILE", help="save a chart to this PNG file")
    options = parser.parse_args(arguments)
    if options.rounds < 1 or options.seconds <= 0:
        parser.error("--rounds and --seconds must be greater than 0")
    if options.plot and not options.plot.parent.is_dir():
        parser.error(f"--plot: the directory {options.plot.parent} does not exist")

    results, machine = uvloop.run(run_benchmark(options.rounds, options.seconds)), describe_machine()
    if options.json:
        print(json.dumps({"seconds": options.seconds, "machine": machine, "results": results}, default=asdict))
    else:
        print(format_table(results))
        print(f"Rounds: {options.rounds} of {options.seconds:g} s. Machine: {format_machine(machine)}.")
    if options.plot:
        save_chart(results, options.plot)


if __name__ == "__main__":
    main(sys.argv[1:])
