"""`make bench-traces` and `make bench-replicas`: what an order costs on platforms that differ in one thing.

They take orders in short turns, in an order that is drawn anew for each round, so that whatever else the machine does
falls on all of them. A ratio is that of a platform's turn to the first platform's turn in the same round. CPU is that
of the platform's processes, its PostgreSQL and its Redis. The exit code is 0 whatever the figures are.
"""

import argparse
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from statistics import median, quantiles

import uvloop

from dockyard.commands.bench import build_target
from dockyard.load.benchmark import INITIAL_STOCK, PARCELS_PER_DAY, REJECTED_SHARE, WARM_UP_SECONDS, BenchmarkTarget
from dockyard.load.closed_loop import LoadResults, run_closed_loop
from dockyard.load.order_generator import FailureScenario, OrderGenerator, OrderSize
from dockyard.load.process_stats import read_tree_cpu_seconds
from dockyard.load.seed import seed_platform
from dockyard.local.options import PlatformOptions
from dockyard.local.platform import LocalPlatform
from dockyard.local.service_config import find_free_offset
from dockyard.tables import Table
from dockyard.terminal import print_result, print_stderr
from libs.runtime.clock import SystemClock, random_fraction
from libs.topology import SERVICE_NAMES

# Beside a platform of the user's own.
FIRST_OFFSET = 1_000


def tracing_options(share: float) -> PlatformOptions:
    """What records this share of its traces. Whoever receives the spans is no part of an order's cost."""
    sampler = {"OTEL_TRACES_SAMPLER": "parentbased_traceidratio", "OTEL_TRACES_SAMPLER_ARG": str(share)}
    return PlatformOptions(store_traces=share > 0, environ=dict.fromkeys(SERVICE_NAMES, sampler))


# What is compared, by what it is called; the first is what the others are compared with.
COMPARISONS: Mapping[str, Mapping[str, PlatformOptions]] = {
    "traces": {"no traces": tracing_options(0), "10 % of them": tracing_options(0.1), "all traces": tracing_options(1)},
    "replicas": {"one order process": PlatformOptions(), "three": PlatformOptions(replicas={"order": 3})},
}


@dataclass(frozen=True, slots=True)
class RoundResult:
    """What an order cost and how long half of them took at most, both in milliseconds."""

    cpu_ms: float
    p50_ms: float


class PlatformLoad:
    """A platform, and its customers, who are spread over the processes of its order service."""

    def __init__(self, target: BenchmarkTarget, customers: int) -> None:
        self._target = target
        self._customers = customers
        self._clock = SystemClock()
        self._orders = iter(OrderGenerator(1, {FailureScenario.UNSERVED_ZONE: REJECTED_SHARE}, OrderSize.ONE, "beside"))

    async def open(self) -> None:
        addresses = self._target.addresses
        await seed_platform(
            addresses, self._clock, run_id="beside", stock=INITIAL_STOCK, parcels_per_day=PARCELS_PER_DAY
        )
        await self.run_round(WARM_UP_SECONDS)

    async def run_round(self, seconds: float) -> RoundResult:
        """Its customers order for so long."""
        tally, processes, deadline = LoadResults(), self._target.pids.values(), self._clock.monotonic() + seconds
        before = sum(read_tree_cpu_seconds(processes).values())
        await run_closed_loop(
            self._target.order_addresses, self._orders, self._customers, deadline, self._clock, tally, traced=True
        )
        cpu_seconds = sum(read_tree_cpu_seconds(processes).values()) - before
        return RoundResult(cpu_seconds * 1000 / len(tally.finished), tally.latency_ms(0.5))


@contextmanager
def platform(home: Path, options: PlatformOptions) -> Iterator[LocalPlatform]:
    platform = LocalPlatform.open(home)
    platform.up(
        replace(options, port_offset=find_free_offset(FIRST_OFFSET)), stop_with_parent=True, report=print_stderr
    )
    try:
        yield platform
    finally:
        platform.down()


async def measure(platforms: Mapping[str, LocalPlatform], customers: int, rounds: int, seconds: float) -> Table:
    loads = {name: PlatformLoad(build_target(running), customers) for name, running in platforms.items()}
    for load in loads.values():
        await load.open()
    results = []
    for number in range(rounds):
        shuffled = sorted(loads, key=lambda _: random_fraction())
        by_name = {name: await loads[name].run_round(seconds) for name in shuffled}
        results.append({name: by_name[name] for name in loads})
        print_stderr(
            f"round {number + 1}: {', '.join(f'{name} {running.cpu_ms:.1f} ms' for name, running in results[-1].items())}"
        )
    return build_table(results)


def build_table(rounds: Sequence[Mapping[str, RoundResult]]) -> Table:
    table = Table("with", "CPU ms an order", "to the first", "half of the rounds", "median latency, ms", "to the first")
    first = next(iter(rounds[0]))
    for name in rounds[0]:
        lower, middle, upper = quantiles([by_name[name].cpu_ms / by_name[first].cpu_ms for by_name in rounds], n=4)
        latency_ratio = median(by_name[name].p50_ms / by_name[first].p50_ms for by_name in rounds)
        table.add_row(
            name,
            f"{median(by_name[name].cpu_ms for by_name in rounds):.2f}",
            f"x{middle:.2f}",
            f"{lower:.2f} to {upper:.2f}",
            f"{median(by_name[name].p50_ms for by_name in rounds):.0f}",
            f"x{latency_ratio:.2f}",
        )
    return table


def main(arguments: Sequence[str]) -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.ab_benchmark", description=__doc__)
    parser.add_argument("subject", choices=COMPARISONS, help="what they differ in")
    parser.add_argument("--customers", type=int, default=64, help="of each platform, at once")
    parser.add_argument("--rounds", type=int, default=30, help="how often they take turns, at least twice")
    parser.add_argument("--seconds", type=float, default=2.0, help="how long a turn lasts")
    options = parser.parse_args(arguments)
    with ExitStack() as stack:
        homes = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="dockyard-beside-")))
        homes.chmod(0o711)
        platforms = {
            name: stack.enter_context(platform(homes / str(number), variant))
            for number, (name, variant) in enumerate(COMPARISONS[options.subject].items())
        }
        table = uvloop.run(measure(platforms, options.customers, options.rounds, options.seconds))
    print_result(None, as_json=False, render=lambda: table)


if __name__ == "__main__":
    main(sys.argv[1:])
