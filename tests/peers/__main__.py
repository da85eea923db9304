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

from dockyard.commands.bench import target_of
from dockyard.load import floor
from dockyard.load.floor import Floor
from dockyard.load.machine import describe, format_machine
from dockyard.load.measure import POSTGRES, WARM_UP_SECONDS, Bench
from dockyard.load.orders import Coordination, Lines
from dockyard.local.options import Options
from dockyard.local.own import own_platform
from dockyard.local.platform import Platform
from dockyard.terminal import complain
from libs.runtime.clock import SystemClock, chance
from tests.peers import by_hand
from tests.peers.engines import Engines
from tests.peers.steps import SCHEMA

CUSTOMERS = (1, 16, 64)
FLOOR, RESTATE, DOCKYARD = "four bare commits", "Restate", "**Dockyard**"

# Measures one engine, given the number of concurrent customers and the duration in seconds.
Measure = Callable[[int, float], Awaitable[Floor]]
# The result of each round, by engine and number of customers.
Results = Mapping[str, Mapping[int, Sequence[Floor]]]


async def measure(platform: Platform, rounds: int, seconds: float) -> Results:
    """Start all engines and measure them. Raises AssertionError if Dockyard's audit finds a violation."""
    target, clock = target_of(platform), SystemClock()
    bench, postgres = Bench(target, Coordination.ORCHESTRATED, 1, clock, complain), target.pids[POSTGRES]

    async def dockyard(customers: int, seconds: float) -> Floor:
        await bench.load(customers, Lines.ONE, min(seconds, 1.0))
        ours = await bench.measure(customers, Lines.ONE, seconds)
        return Floor(ours.orders_per_s, ours.p50_ms, ours.cpu_ms_per_order)

    await bench.open()
    await bench.load(max(CUSTOMERS), Lines.ONE, WARM_UP_SECONDS)
    async with AsyncExitStack() as closing:
        for name, tables in floor.TABLES.items():
            await closing.enter_async_context(
                floor.temporary_schema(target.database_urls[name], SCHEMA, f"{tables};{by_hand.TABLE}")
            )
        start = Engines(closing.enter_context(ExitStack()), platform.home.path, target.database_urls)
        others = {
            "hand-written saga": await start.serve("by_hand"),
            RESTATE: await start.restate(),
            "DBOS": await start.serve("on_dbos"),
        }
        measures = {name: partial(one.measure, postgres, clock=clock) for name, one in others.items()}
        results = await run_rounds({FLOOR: bench.floor, **measures, DOCKYARD: dockyard}, rounds, seconds)
    audit = await bench.audit()
    assert audit.settled and not audit.violations, audit
    return results


async def run_rounds(measures: Mapping[str, Measure], rounds: int, seconds: float) -> Results:
    results: dict[str, dict[int, list[Floor]]] = {name: defaultdict(list) for name in measures}
    for number in range(1, rounds + 1):
        for customers in CUSTOMERS:
            for name in sorted(measures, key=lambda _: chance()):
                results[name][customers].append(await measures[name](customers, seconds))
            rates = ", ".join(f"{name} {one[customers][-1].orders_per_s:.0f}" for name, one in results.items())
            complain(f"[{number}/{rounds}] orders/s with {customers} customers: {rates}")
    return results


def table(results: Results) -> str:
    """Format the medians of all rounds as Markdown, followed by the median and range of the per-round ratios."""

    def figures(rounds: Sequence[Floor]) -> str:
        rate, p50, cpu = (median(getattr(one, name) for one in rounds) for name in Floor.__slots__)
        return f"{rate:,.0f}; {p50:.1f}; {cpu:.1f}"

    def ratios(figure: str, other: str, digits: int) -> list[str]:
        pairs = (zip(results[DOCKYARD][one], results[other][one], strict=True) for one in CUSTOMERS)
        each = [[getattr(ours, figure) / getattr(theirs, figure) for ours, theirs in rounds] for rounds in pairs]
        return [f"{median(one):.{digits}f} ({min(one):.{digits}f} to {max(one):.{digits}f})" for one in each]

    rows = [
        ["orders/s; median latency in ms; CPU ms per order", "1 customer", *map(str, CUSTOMERS[1:])],
        ["---"] * (1 + len(CUSTOMERS)),
        *([name, *(figures(loads[one]) for one in CUSTOMERS)] for name, loads in results.items()),
        ["throughput, Dockyard / Restate", *ratios("orders_per_s", RESTATE, 2)],
        ["CPU, Dockyard / four bare commits", *ratios("cpu_ms_per_order", FLOOR, 1)],
        ["latency, Dockyard / four bare commits", *ratios("p50_ms", FLOOR, 1)],
    ]
    return "".join(f"| {' | '.join(row)} |\n" for row in rows)


def main(arguments: Sequence[str]) -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.peers", description=__doc__)
    parser.add_argument("--rounds", type=int, default=5, help="number of rounds (default: 5)")
    parser.add_argument("--seconds", type=float, default=3.0, help="duration of each measurement (default: 3)")
    options = parser.parse_args(arguments)
    if options.rounds < 1 or options.seconds <= 0:
        parser.error("--rounds and --seconds must be greater than 0")
    with own_platform("peers", Options(), complain) as platform:
        results = uvloop.run(measure(platform, options.rounds, options.seconds))
    print(table(results))
    print(f"Rounds: {options.rounds} of {options.seconds:g} s. Machine: {format_machine(describe())}.")


if __name__ == "__main__":
    main(sys.argv[1:])
