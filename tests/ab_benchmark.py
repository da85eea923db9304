"""An A/B benchmark of platforms that differ in one option (`make bench-traces`, `make bench-replicas`).

The platforms are loaded one at a time in short rounds, in random order, so that background noise affects all of them
equally. Each ratio compares a platform with the first platform in the same round. CPU time includes the platform's
processes, its PostgreSQL and its Redis. The results do not affect the exit code.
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

from dockyard.runtime.clock import SystemClock, random_fraction
from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform import LocalPlatform
from dockyard_cli.local.service_config import find_free_offset
from dockyard_cli.options_and_output import print_result, print_stderr
from dockyard_cli.tables import ResponsiveTable
from lab.commands.bench import build_target
from lab.load.benchmark import INITIAL_STOCK, PARCELS_PER_DAY, REJECTED_SHARE, WARM_UP_SECONDS, BenchmarkTarget
from lab.load.closed_loop import LoadResults, run_closed_loop
from lab.load.order_generator import OrderFailureScenario, OrderGenerator, OrderSize
from lab.load.process_stats import read_tree_cpu_seconds
from lab.load.seed import seed_platform
from shop.service_names import SERVICE_NAMES
from tests.shop_system import SHOP

# Leaves the default ports free for a platform that the user is running.
FIRST_OFFSET = 1_000


def tracing_options(share: float) -> PlatformOptions:
    """Return the options of a platform that samples this share of traces, from 0 to 1.

    The benchmark does not count the CPU time of the process that receives the spans.
    """
    sampler = {"OTEL_TRACES_SAMPLER": "parentbased_traceidratio", "OTEL_TRACES_SAMPLER_ARG": str(share)}
    return PlatformOptions(store_traces=share > 0, environ=dict.fromkeys(SERVICE_NAMES, sampler))


# The variants of each comparison, by label. The first variant is the baseline.
COMPARISONS: Mapping[str, Mapping[str, PlatformOptions]] = {
    "traces": {"no traces": tracing_options(0), "10 % sampled": tracing_options(0.1), "all traces": tracing_options(1)},
    "replicas": {"1 order replica": PlatformOptions(), "3 order replicas": PlatformOptions(replicas={"order": 3})},
}


@dataclass(frozen=True, slots=True)
class BenchmarkRoundResult:
    """The finished orders of one round, and their CPU time per order and median latency in milliseconds."""

    orders: int
    cpu_ms: float
    p50_ms: float


class PlatformLoadGenerator:
    """A load generator for one platform, whose simulated customers each place one order after another.

    The customers are spread over the order service's replicas.
    """

    def __init__(self, target: BenchmarkTarget, customers: int) -> None:
        self._target = target
        self._customers = customers
        self._clock = SystemClock()
        shares = {OrderFailureScenario.UNSERVED_ZONE: REJECTED_SHARE}
        self._orders = iter(OrderGenerator(1, shares, OrderSize.ONE, "ab", tokens=target.tokens.customers))

    async def open(self) -> None:
        addresses, token = self._target.addresses, self._target.tokens.staff
        await seed_platform(
            addresses, self._clock, token=token, run_id="ab", stock=INITIAL_STOCK, parcels_per_day=PARCELS_PER_DAY
        )
        await self.run_round(WARM_UP_SECONDS)

    async def run_round(self, seconds: float) -> BenchmarkRoundResult:
        """Run one benchmark round: place orders for `seconds`, and return the CPU time per order and median latency."""
        tally, processes, deadline = LoadResults(), self._target.pids.values(), self._clock.monotonic() + seconds
        before = sum(read_tree_cpu_seconds(processes).values())
        await run_closed_loop(
            self._target.order_addresses, self._orders, self._customers, deadline, self._clock, tally, traced=True
        )
        cpu_seconds = sum(read_tree_cpu_seconds(processes).values()) - before
        orders = len(tally.finished)
        return BenchmarkRoundResult(orders, cpu_seconds * 1000 / orders, tally.latency_ms(0.5))


@contextmanager
def platform(home: Path, options: PlatformOptions) -> Iterator[LocalPlatform]:
    platform = LocalPlatform.open(home)
    platform.up(
        replace(options, port_offset=find_free_offset(SHOP, FIRST_OFFSET)), stop_with_parent=True, report=print_stderr
    )
    try:
        yield platform
    finally:
        platform.down()


async def measure(
    platforms: Mapping[str, LocalPlatform], customers: int, rounds: int, seconds: float
) -> ResponsiveTable:
    loads = {name: PlatformLoadGenerator(build_target(running), customers) for name, running in platforms.items()}
    for load in loads.values():
        await load.open()
    results = []
    for number in range(rounds):
        shuffled = sorted(loads, key=lambda _: random_fraction())
        by_name = {name: await loads[name].run_round(seconds) for name in shuffled}
        results.append({name: by_name[name] for name in loads})
        costs = ", ".join(f"{name} {result.cpu_ms:.1f} ms" for name, result in results[-1].items())
        print_stderr(f"round {number + 1}: {costs}")
    return build_table(results)


def build_table(rounds: Sequence[Mapping[str, BenchmarkRoundResult]]) -> ResponsiveTable:
    table = ResponsiveTable(
        "variant", "CPU ms per order", "CPU ratio", "quartiles", "median latency, ms", "latency ratio"
    )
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
    parser.add_argument("subject", choices=COMPARISONS, help="the option that differs between the platforms")
    parser.add_argument("--customers", type=int, default=64, help="concurrent customers per platform (default: 64)")
    parser.add_argument("--rounds", type=int, default=30, help="number of rounds, at least 2 (default: 30)")
    parser.add_argument("--seconds", type=float, default=2.0, help="duration of each measurement (default: 2)")
    options = parser.parse_args(arguments)
    with ExitStack() as stack:
        homes = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="dockyard-ab-")))
        homes.chmod(0o711)
        platforms = {
            name: stack.enter_context(platform(homes / str(number), variant))
            for number, (name, variant) in enumerate(COMPARISONS[options.subject].items())
        }
        table = uvloop.run(measure(platforms, options.customers, options.rounds, options.seconds))
    print_result(None, as_json=False, render=lambda: table)


if __name__ == "__main__":
    main(sys.argv[1:])
