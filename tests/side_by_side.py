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

from dockyard.commands.bench import target_of
from dockyard.load.cpu import tree_seconds
from dockyard.load.drive import Tally, closed_loop
from dockyard.load.measure import PARCELS_PER_DAY, REFUSED_SHARE, STOCK, WARM_UP_SECONDS, Target
from dockyard.load.orders import Draw, Lines, Twist
from dockyard.load.seed import seed
from dockyard.local.options import Options
from dockyard.local.platform import Platform
from dockyard.local.services import free_offset
from dockyard.tables import Table
from dockyard.terminal import answer, complain
from libs.runtime.clock import SystemClock, chance
from libs.topology import NAMES

# Beside a platform of the user's own.
FIRST_OFFSET = 1_000


def recording(share: float) -> Options:
    """What records this share of its traces. Whoever receives the spans is no part of an order's cost."""
    sampler = {"OTEL_TRACES_SAMPLER": "parentbased_traceidratio", "OTEL_TRACES_SAMPLER_ARG": str(share)}
    return Options(keeps_traces=share > 0, environ=dict.fromkeys(NAMES, sampler))


# What is compared, by what it is called; the first is what the others are compared with.
SUBJECTS: Mapping[str, Mapping[str, Options]] = {
    "traces": {"no traces": recording(0), "10 % of them": recording(0.1), "all traces": recording(1)},
    "replicas": {"one order process": Options(), "three": Options(replicas={"order": 3})},
}


@dataclass(frozen=True, slots=True)
class Turn:
    """What an order cost and how long half of them took at most, both in milliseconds."""

    cpu_ms: float
    p50_ms: float


class Shop:
    """A platform, and its customers, who are spread over the processes of its order service."""

    def __init__(self, target: Target, customers: int) -> None:
        self._target = target
        self._customers = customers
        self._clock = SystemClock()
        self._orders = iter(Draw(1, {Twist.UNSERVED_ZONE: REFUSED_SHARE}, Lines.ONE, "beside"))

    async def open(self) -> None:
        addresses = self._target.addresses
        await seed(addresses, self._clock, run="beside", stock=STOCK, parcels_per_day=PARCELS_PER_DAY)
        await self.turn(WARM_UP_SECONDS)

    async def turn(self, seconds: float) -> Turn:
        """Its customers order for so long."""
        tally, processes, until = Tally(), self._target.pids.values(), self._clock.monotonic() + seconds
        before = sum(tree_seconds(processes).values())
        await closed_loop(self._target.entrances, self._orders, self._customers, until, self._clock, tally, traced=True)
        cpu_seconds = sum(tree_seconds(processes).values()) - before
        return Turn(cpu_seconds * 1000 / len(tally.ended), tally.latency_ms(0.5))


@contextmanager
def platform(home: Path, options: Options) -> Iterator[Platform]:
    platform = Platform.open(home)
    platform.up(replace(options, port_offset=free_offset(FIRST_OFFSET)), tethered=True, report=complain)
    try:
        yield platform
    finally:
        platform.down()


async def measure(platforms: Mapping[str, Platform], customers: int, rounds: int, seconds: float) -> Table:
    shops = {name: Shop(target_of(one), customers) for name, one in platforms.items()}
    for shop in shops.values():
        await shop.open()
    found = []
    for number in range(rounds):
        drawn = sorted(shops, key=lambda _: chance())
        turns = {name: await shops[name].turn(seconds) for name in drawn}
        found.append({name: turns[name] for name in shops})
        complain(f"round {number + 1}: {', '.join(f'{name} {one.cpu_ms:.1f} ms' for name, one in found[-1].items())}")
    return compared(found)


def compared(rounds: Sequence[Mapping[str, Turn]]) -> Table:
    table = Table("with", "CPU ms an order", "to the first", "half of the rounds", "median latency, ms", "to the first")
    first = next(iter(rounds[0]))
    for name in rounds[0]:
        lower, middle, upper = quantiles([turns[name].cpu_ms / turns[first].cpu_ms for turns in rounds], n=4)
        slower = median(turns[name].p50_ms / turns[first].p50_ms for turns in rounds)
        table.add_row(
            name,
            f"{median(turns[name].cpu_ms for turns in rounds):.2f}",
            f"x{middle:.2f}",
            f"{lower:.2f} to {upper:.2f}",
            f"{median(turns[name].p50_ms for turns in rounds):.0f}",
            f"x{slower:.2f}",
        )
    return table


def main(arguments: Sequence[str]) -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.side_by_side", description=__doc__)
    parser.add_argument("subject", choices=SUBJECTS, help="what they differ in")
    parser.add_argument("--customers", type=int, default=64, help="of each platform, at once")
    parser.add_argument("--rounds", type=int, default=30, help="how often they take turns, at least twice")
    parser.add_argument("--seconds", type=float, default=2.0, help="how long a turn lasts")
    options = parser.parse_args(arguments)
    with ExitStack() as stack:
        homes = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="dockyard-beside-")))
        homes.chmod(0o711)
        platforms = {
            name: stack.enter_context(platform(homes / str(number), one))
            for number, (name, one) in enumerate(SUBJECTS[options.subject].items())
        }
        table = uvloop.run(measure(platforms, options.customers, options.rounds, options.seconds))
    answer(None, as_json=False, shown=lambda: table)


if __name__ == "__main__":
    main(sys.argv[1:])
