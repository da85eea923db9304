"""A benchmark of the same checkout on Dockyard, Restate, DBOS and a hand-written saga (`make bench-peers`).

The other engines run four SQL steps against the same PostgreSQL, with no payment provider, event store, outbox or read
model. Each round measures the engines in random order. The result is printed as a Markdown table.
"""

import argparse
import sys
from collections import defaultdict
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AsyncExitStack, ExitStack
from functools import partial
from statistics import median

import uvloop

from dockyard.runtime.clock import SystemClock, random_fraction
from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform import LocalPlatform
from dockyard_cli.local.temp_platform import temporary_platform
from dockyard_cli.options_and_output import print_stderr
from shop.cli.bench import build_target
from shop.load import sql_baseline
from shop.load.benchmark import POSTGRES, WARM_UP_SECONDS, BenchmarkRunner
from shop.load.machine_info import describe_machine, format_machine
from shop.load.order_generator import CoordinationMode, OrderSize
from shop.load.sql_baseline import BaselineResult
from tests.workflow_engine_benchmark import handwritten_saga
from tests.workflow_engine_benchmark.checkout_steps import SCHEMA
from tests.workflow_engine_benchmark.engine_launcher import EngineLauncher

CUSTOMERS = (1, 16, 64)
BASELINE, RESTATE, DOCKYARD = "plain SQL baseline", "Restate", "**Dockyard**"

# Measures one engine, given the number of concurrent customers and the duration in seconds.
MeasureEngine = Callable[[int, float], Awaitable[BaselineResult]]
# The result of each round, by engine and number of customers.
ResultsByEngine = Mapping[str, Mapping[int, Sequence[BaselineResult]]]


async def measure(platform: LocalPlatform, rounds: int, seconds: float) -> ResultsByEngine:
    """Benchmark the checkout on Dockyard and each other workflow engine, and return the results of every round.

    Raises:
        AssertionError: If Dockyard's audit finds a violation.
    """
    target, clock = build_target(platform), SystemClock()
    bench, postgres = (
        BenchmarkRunner(target, CoordinationMode.ORCHESTRATED, 1, clock, print_stderr),
        target.pids[POSTGRES],
    )

    async def dockyard(customers: int, seconds: float) -> BaselineResult:
        await bench.run_load(customers, OrderSize.ONE, min(seconds, 1.0))
        ours = await bench.measure(customers, OrderSize.ONE, seconds)
        return BaselineResult(ours.orders_per_s, ours.p50_ms, ours.cpu_ms_per_order)

    await bench.prepare()
    await bench.run_load(max(CUSTOMERS), OrderSize.ONE, WARM_UP_SECONDS)
    async with AsyncExitStack() as closing:
        for name, tables in sql_baseline.DDL_BY_SERVICE.items():
            await closing.enter_async_context(
                sql_baseline.temporary_schema(target.database_urls[name], SCHEMA, f"{tables};{handwritten_saga.TABLE}")
            )
        launcher = EngineLauncher(closing.enter_context(ExitStack()), platform.home.path, target.database_urls)
        others = {
            "hand-written saga": await launcher.serve("handwritten_saga"),
            RESTATE: await launcher.restate(),
            "DBOS": await launcher.serve("dbos_checkout"),
        }
        measures = {name: partial(item.measure, postgres, clock=clock) for name, item in others.items()}
        results = await run_rounds({BASELINE: bench.run_baseline, **measures, DOCKYARD: dockyard}, rounds, seconds)
    audit = await bench.audit()
    assert audit.settled and not audit.violations, audit
    return results


async def run_rounds(measures: Mapping[str, MeasureEngine], rounds: int, seconds: float) -> ResultsByEngine:
    results: dict[str, dict[int, list[BaselineResult]]] = {name: defaultdict(list) for name in measures}
    for number in range(1, rounds + 1):
        for customers in CUSTOMERS:
            for name in sorted(measures, key=lambda _: random_fraction()):
                results[name][customers].append(await measures[name](customers, seconds))
            rates = ", ".join(f"{name} {item[customers][-1].orders_per_s:.0f}" for name, item in results.items())
            print_stderr(f"[{number}/{rounds}] orders/s with {customers} customers: {rates}")
    return results


def format_table(results: ResultsByEngine) -> str:
    """Format the engine benchmark as a Markdown table: each engine's medians, and Dockyard's ratios to the others."""

    def format_medians(rounds: Sequence[BaselineResult]) -> str:
        rate, p50, cpu = (median(getattr(item, name) for item in rounds) for name in BaselineResult.__slots__)
        return f"{rate:,.0f}; {p50:.1f}; {cpu:.1f}"

    def ratios(metric: str, other: str, digits: int) -> list[str]:
        pairs = (zip(results[DOCKYARD][item], results[other][item], strict=True) for item in CUSTOMERS)
        ratio_lists = [[getattr(ours, metric) / getattr(theirs, metric) for ours, theirs in rounds] for rounds in pairs]
        return [f"{median(item):.{digits}f} ({min(item):.{digits}f} to {max(item):.{digits}f})" for item in ratio_lists]

    rows = [
        ["orders/s; median latency in ms; CPU ms per order", "1 customer", *map(str, CUSTOMERS[1:])],
        ["---"] * (1 + len(CUSTOMERS)),
        *([name, *(format_medians(loads[item]) for item in CUSTOMERS)] for name, loads in results.items()),
        ["throughput, Dockyard / Restate", *ratios("orders_per_s", RESTATE, 2)],
        ["CPU, Dockyard / plain SQL baseline", *ratios("cpu_ms_per_order", BASELINE, 1)],
        ["latency, Dockyard / plain SQL baseline", *ratios("p50_ms", BASELINE, 1)],
    ]
    return "".join(f"| {' | '.join(row)} |\n" for row in rows)


def main(arguments: Sequence[str]) -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.workflow_engine_benchmark", description=__doc__)
    parser.add_argument("--rounds", type=int, default=5, help="number of rounds (default: 5)")
    parser.add_argument("--seconds", type=float, default=3.0, help="duration of each measurement (default: 3)")
    options = parser.parse_args(arguments)
    if options.rounds < 1 or options.seconds <= 0:
        parser.error("--rounds and --seconds must be greater than 0")
    with temporary_platform(PlatformOptions(), print_stderr) as platform:
        results = uvloop.run(measure(platform, options.rounds, options.seconds))
    print(format_table(results))
    print(f"Rounds: {options.rounds} of {options.seconds:g} s. Machine: {format_machine(describe_machine())}.")


if __name__ == "__main__":
    main(sys.argv[1:])
