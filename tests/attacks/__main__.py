"""`make bench-attacks`: what an ordinary caller of the order service notices while somebody attacks it.

Quiet moments and attacks take turns, so that whatever else the machine does falls on both. A figure is the median of
all turns, a ratio that of the attacks to the quiet ones. The exit code is 0 whatever the figures are.
"""

import argparse
import asyncio
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from statistics import median

import msgspec
import uvloop

from dockyard.commands.bench import target_of
from dockyard.load.cpu import tree_seconds
from dockyard.load.http import Connection, get, post
from dockyard.load.measure import PARCELS_PER_DAY, STOCK, Target
from dockyard.load.orders import Draw, Lines
from dockyard.load.seed import seed
from dockyard.local.options import Options
from dockyard.local.platform import Platform
from dockyard.local.services import free_offset
from dockyard.tables import Table
from dockyard.terminal import answer, complain
from libs.runtime.clock import Clock, Ids, SystemClock
from tests.architecture.sources import ROOT
from tests.attacks.attackers import ATTACKS, READY

# Beside a platform of the user's own.
FIRST_OFFSET = 1_000
REQUEST_SECONDS = 30.0
# Between two requests of the caller: a platform that is busy by itself would tell little of the attack.
PAUSE_SECONDS = 0.01
# What an attack or the start left behind is not measured.
SETTLE_SECONDS = 0.5

READ, PLACED, WORKED = "read", "placed", "worked"
Spent = Mapping[str, list[float]]
"""The seconds of each answer, by what was asked for; and those that the service's processor worked for one of them."""
COLUMNS = {
    "reading, p50": (READ, 0.5),
    "reading, p99": (READ, 0.99),
    "placing, p50": (PLACED, 0.5),
    "placing, p99": (PLACED, 0.99),
    "CPU for both": (WORKED, 0.5),
}


class Caller:
    """An ordinary one: reads its last order, places the next one, on one connection."""

    def __init__(self, target: Target, clock: Clock, run: str) -> None:
        self._host, port = target.addresses["order"]
        self._pid, self._clock = target.pids["order"], clock
        self._connection = Connection(self._host, port)
        self._orders = iter(Draw(1, {}, Lines.ONE, run))
        self._last = "/v1/orders?page_size=1"

    async def call(self, seconds: float) -> Spent:
        spent: Spent = {READ: [], PLACED: []}
        until, worked_before = self._clock.monotonic() + seconds, self._worked()
        while self._clock.monotonic() < until:
            await self._timed(get(self._host, self._last), spent[READ])
            await self._clock.sleep(PAUSE_SECONDS)
            order = next(self._orders)
            self._last = await self._timed(
                post(self._host, "/v1/orders", msgspec.json.encode(order.body), key=order.key), spent[PLACED]
            )
            await self._clock.sleep(PAUSE_SECONDS)
        return {**spent, WORKED: [(self._worked() - worked_before) / len(spent[PLACED])]}

    def _worked(self) -> float:
        return tree_seconds([self._pid])[self._pid]

    async def _timed(self, request: bytes, spent: list[float]) -> str:
        """The address of the order in the answer."""
        began = self._clock.monotonic()
        said = await self._connection.send(request, REQUEST_SECONDS)
        spent.append(self._clock.monotonic() - began)
        assert said.status in {200, 202}, said
        return f"/v1/orders/{msgspec.json.decode(said.body)['order_id']}"

    def close(self) -> None:
        self._connection.close()


@contextmanager
def attacked(attack: str, host: str, port: int) -> Iterator[None]:
    """While somebody is at work."""
    command = [sys.executable, "-m", "tests.attacks.attackers", attack, host, str(port)]
    with subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE, text=True) as attacker:
        assert attacker.stdout is not None
        try:
            assert attacker.stdout.readline().strip() == READY
            yield
        finally:
            attacker.kill()


async def measure(caller: Caller, address: tuple[str, int], attack: str, rounds: int, seconds: float) -> list[str]:
    """A row of the table."""
    quiet, during = [], []
    for _ in range(rounds):
        await asyncio.sleep(SETTLE_SECONDS)
        quiet.append(await caller.call(seconds))
        with attacked(attack, *address):
            during.append(await caller.call(seconds))
    return [
        _compared([one[kind] for one in quiet], [one[kind] for one in during], quantile)
        for kind, quantile in COLUMNS.values()
    ]


def _compared(quiet: Sequence[Sequence[float]], during: Sequence[Sequence[float]], quantile: float) -> str:
    before, then = (median(sorted(one)[int(len(one) * quantile)] for one in rounds) for rounds in (quiet, during))
    return f"{before * 1000:.1f} -> {then * 1000:.1f} ms, x{then / before:.2f}"


async def run(platform: Platform, attacks: Sequence[str], rounds: int, seconds: float) -> Table:
    target, clock = target_of(platform), SystemClock()
    name = Ids(clock).new("attacks")
    await seed(target.addresses, clock, run=name, stock=STOCK, parcels_per_day=PARCELS_PER_DAY)
    caller = Caller(target, clock, name)
    await caller.call(seconds)
    table = Table("attack", *COLUMNS)
    for attack in attacks:
        complain(f"{attack}: {rounds} times {seconds:.0f} s quiet, {seconds:.0f} s attacked")
        table.add_row(attack, *await measure(caller, target.addresses["order"], attack, rounds, seconds))
    caller.close()
    return table


def main(arguments: Sequence[str]) -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.attacks", description=__doc__)
    parser.add_argument("only", nargs="*", help="only attacks whose name contains one of these")
    parser.add_argument("--rounds", type=int, default=5, help="how often quiet and attack take turns")
    parser.add_argument("--seconds", type=float, default=3.0, help="how long each of them lasts")
    options = parser.parse_args(arguments)
    attacks = [attack for attack in ATTACKS if not options.only or any(one in attack for one in options.only)]
    with tempfile.TemporaryDirectory(prefix="dockyard-attacks-") as home:
        Path(home).chmod(0o711)
        platform = Platform.open(Path(home) / "platform")
        platform.up(Options(port_offset=free_offset(FIRST_OFFSET)), tethered=True, report=complain)
        try:
            table = uvloop.run(run(platform, attacks, options.rounds, options.seconds))
        finally:
            platform.down()
    answer(None, as_json=False, shown=lambda: table)


if __name__ == "__main__":
    main(sys.argv[1:])
