"""A benchmark of how a hostile client affects a normal client of the order service (`make bench-attacks`).

Quiet periods and attacks alternate, so that background noise affects both equally. Each result is the median of all
rounds, and each ratio is the attacked result divided by the quiet one. The results do not affect the exit code.
"""

import argparse
import asyncio
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from statistics import median

import msgspec
import uvloop

from dockyard.runtime.clock import Clock, IdGenerator, SystemClock
from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform import LocalPlatform
from dockyard_cli.local.service_config import find_free_offset
from dockyard_cli.options_and_output import print_result, print_stderr
from dockyard_cli.tables import ResponsiveTable
from lab.commands.bench import build_target
from lab.load.benchmark import INITIAL_STOCK, PARCELS_PER_DAY, BenchmarkTarget
from lab.load.http_client import HttpConnection, encode_get, encode_post
from lab.load.order_generator import OrderGenerator, OrderSize
from lab.load.process_stats import read_tree_cpu_seconds
from lab.load.seed import seed_platform
from tests.architecture.source_files import ROOT
from tests.hostile_client_benchmark.http_attacks import ATTACKS, READY, TOKEN_VARIABLE
from tests.shop_system import SHOP

# Leaves the default ports free for a platform that the user is running.
FIRST_OFFSET = 1_000
REQUEST_TIMEOUT_SECONDS = 30.0
# The pause between the normal client's requests. Its own load would otherwise hide the effect of the attack.
THINK_TIME_SECONDS = 0.01
# Lets the service recover from start-up or the previous attack before a quiet period is measured.
SETTLE_SECONDS = 0.5

READ, PLACED, CPU = "read", "placed", "cpu"
Timings = Mapping[str, list[float]]
"""Benchmark samples in seconds: latencies by request type, and the service's CPU time per pair of requests."""
COLUMNS = {
    "read order, p50": (READ, 0.5),
    "read order, p99": (READ, 0.99),
    "place order, p50": (PLACED, 0.5),
    "place order, p99": (PLACED, 0.99),
    "CPU for both": (CPU, 0.5),
}


class LatencyProbeClient:
    """A benchmark client that measures latency by alternately reading its last order and placing a new one."""

    def __init__(self, target: BenchmarkTarget, clock: Clock, run: str) -> None:
        self._host, port = target.addresses["order"]
        self._pid, self._clock = target.pids["order"], clock
        self._connection = HttpConnection(self._host, port)
        self._orders = iter(OrderGenerator(1, {}, OrderSize.ONE, run, tokens=target.tokens.customers))
        self._read_request = encode_get(self._host, "/v1/orders?page_size=1", token=target.tokens.customers[0])

    async def run_for(self, seconds: float) -> Timings:
        timings: Timings = {READ: [], PLACED: []}
        deadline, cpu_before = self._clock.monotonic() + seconds, self._cpu_seconds()
        while self._clock.monotonic() < deadline:
            await self._send_timed(self._read_request, timings[READ])
            await self._clock.sleep(THINK_TIME_SECONDS)
            order = next(self._orders)
            request = encode_post(
                self._host, "/v1/orders", msgspec.json.encode(order.body), key=order.key, token=order.token
            )
            order_id = msgspec.json.decode(await self._send_timed(request, timings[PLACED]))["order_id"]
            self._read_request = encode_get(self._host, f"/v1/orders/{order_id}", token=order.token)
            await self._clock.sleep(THINK_TIME_SECONDS)
        return {**timings, CPU: [(self._cpu_seconds() - cpu_before) / len(timings[PLACED])]}

    def _cpu_seconds(self) -> float:
        return read_tree_cpu_seconds([self._pid])[self._pid]

    async def _send_timed(self, request: bytes, latencies: list[float]) -> bytes:
        """Send a request, record its latency, and return the response body."""
        started_at = self._clock.monotonic()
        response = await self._connection.send(request, REQUEST_TIMEOUT_SECONDS)
        latencies.append(self._clock.monotonic() - started_at)
        assert response.status in {200, 202}, response
        return response.body

    def close(self) -> None:
        self._connection.close()


@contextmanager
def running_attack(attack: str, host: str, port: int, token: str) -> Iterator[None]:
    """Run a hostile HTTP client against a server, in a subprocess, for the duration of a `with` block."""
    command = [sys.executable, "-m", "tests.hostile_client_benchmark.http_attacks", attack, host, str(port)]
    with subprocess.Popen(
        command, cwd=ROOT, env={**os.environ, TOKEN_VARIABLE: token}, stdout=subprocess.PIPE, text=True
    ) as attacker:
        assert attacker.stdout is not None
        try:
            assert attacker.stdout.readline().strip() == READY, "the attack failed to start"
            yield
            assert attacker.poll() is None, "the attack ended early"
        finally:
            attacker.kill()


async def measure(
    client: LatencyProbeClient, address: tuple[str, int], attack: str, token: str, rounds: int, seconds: float
) -> list[str]:
    """Measure a normal client's latency with and without an attack, in alternation, and return a table row."""
    quiet, during = [], []
    for _ in range(rounds):
        await asyncio.sleep(SETTLE_SECONDS)
        quiet.append(await client.run_for(seconds))
        with running_attack(attack, *address, token):
            during.append(await client.run_for(seconds))
    return [
        _format_comparison([timings[kind] for timings in quiet], [timings[kind] for timings in during], quantile)
        for kind, quantile in COLUMNS.values()
    ]


def _format_comparison(quiet: Sequence[Sequence[float]], during: Sequence[Sequence[float]], quantile: float) -> str:
    quiet_seconds, attacked_seconds = (
        median(sorted(samples)[int(len(samples) * quantile)] for samples in rounds) for rounds in (quiet, during)
    )
    return f"{quiet_seconds * 1000:.1f} -> {attacked_seconds * 1000:.1f} ms, x{attacked_seconds / quiet_seconds:.2f}"


async def run(platform: LocalPlatform, attacks: Sequence[str], rounds: int, seconds: float) -> ResponsiveTable:
    target, clock = build_target(platform), SystemClock()
    name = IdGenerator(clock).new("attacks")
    await seed_platform(
        target.addresses,
        clock,
        token=target.tokens.staff,
        run_id=name,
        stock=INITIAL_STOCK,
        parcels_per_day=PARCELS_PER_DAY,
    )
    client = LatencyProbeClient(target, clock, name)
    await client.run_for(seconds)
    attacker_token = platform.issuer.issue("attacker")
    table = ResponsiveTable("attack", *COLUMNS)
    for attack in attacks:
        print_stderr(f"{attack}: {rounds} rounds of {seconds:.0f} s quiet and {seconds:.0f} s under attack")
        table.add_row(
            attack, *await measure(client, target.addresses["order"], attack, attacker_token, rounds, seconds)
        )
    client.close()
    return table


def main(arguments: Sequence[str]) -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.hostile_client_benchmark", description=__doc__)
    parser.add_argument("only", nargs="*", help="run only the attacks whose name contains one of these strings")
    parser.add_argument("--rounds", type=int, default=5, help="number of rounds (default: 5)")
    parser.add_argument("--seconds", type=float, default=3.0, help="duration of each measurement (default: 3)")
    options = parser.parse_args(arguments)
    attacks = [attack for attack in ATTACKS if not options.only or any(term in attack for term in options.only)]
    with tempfile.TemporaryDirectory(prefix="dockyard-attacks-") as home:
        Path(home).chmod(0o711)
        platform = LocalPlatform.open(Path(home) / "platform")
        platform.up(
            PlatformOptions(port_offset=find_free_offset(SHOP, FIRST_OFFSET)),
            stop_with_parent=True,
            report=print_stderr,
        )
        try:
            table = uvloop.run(run(platform, attacks, options.rounds, options.seconds))
        finally:
            platform.down()
    print_result(None, as_json=False, render=lambda: table)


if __name__ == "__main__":
    main(sys.argv[1:])
