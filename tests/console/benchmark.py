"""The console's page times with many stored orders, and what an open page costs in throughput (`make bench-console`).

Rounds with and without an open page alternate on one platform. The browser's own CPU time is not included, because it
normally runs on another machine. The results do not affect the exit code.
"""

import argparse
import asyncio
from statistics import median, quantiles

import asyncpg
import httpx
import uvloop

from dockyard.runtime import SystemClock
from dockyard_cli import LocalPlatform, PlatformOptions, print_stderr, temporary_platform
from dockyard_cli.console.links import sign_in_link
from dockyard_cli.options_and_output import print_line
from lab.commands.bench import build_target
from tests.ab_benchmark import PlatformLoadGenerator

CUSTOMERS = 64
# The seconds between two polls of each page.
OPEN_PAGES = {"/": 2, "/transactions": 3}
TIMED_PAGES = ("/", "/transactions", "/transactions?state=failed", "/transactions?kind=cancellation", "/repair")
# Copies one completed order under older ids. Placing as many orders would take several minutes.
COPY_ORDERS = """
    WITH original AS (SELECT min(saga_id) AS id FROM sagas JOIN order_view ON order_id = saga_id
                       WHERE outcome = 'completed'),
         copies AS (SELECT id, 'ord_00' || lpad(to_hex(n), 30, '0') AS new FROM original, generate_series(1, $1) AS n)
    INSERT INTO {table} SELECT (jsonb_populate_record(source, jsonb_build_object('{key}', new))).*
      FROM {table} AS source JOIN copies ON {key} = id
"""

clock = SystemClock()


async def time_page(http: httpx.AsyncClient, path: str) -> float:
    started_at = clock.monotonic()
    (await http.get(path)).raise_for_status()
    return 1000 * (clock.monotonic() - started_at)


async def store_orders(platform: LocalPlatform, count: int) -> None:
    connection = await asyncpg.connect(platform.database_urls["order"], server_settings={"statement_timeout": "0"})
    for table, key in (("saga_log", "saga_id"), ("order_view", "order_id"), ("sagas", "saga_id")):
        await connection.execute(COPY_ORDERS.format(table=table, key=key), count)
        await connection.execute(f"ANALYZE {table}")
    await connection.close()


async def count_orders(load: PlatformLoadGenerator, http: httpx.AsyncClient, path: str, seconds: float) -> int:
    """Return the orders that finish in one round, while a page is polled unless `path` is empty."""

    async def poll() -> None:
        while path:
            await clock.sleep(OPEN_PAGES[path] / 2)
            await time_page(http, path)
            await clock.sleep(OPEN_PAGES[path] / 2)

    async with asyncio.TaskGroup() as group:
        polling = group.create_task(poll())
        result = await load.run_round(seconds)
        polling.cancel()
    return result.orders


async def measure(platform: LocalPlatform, orders: int, rounds: int, seconds: float) -> None:
    async with httpx.AsyncClient(base_url=platform.console_url, follow_redirects=True, timeout=60) as http:
        print_line(f"sign-in and first page: {await time_page(http, sign_in_link(platform, '')):.0f} ms")
        load = PlatformLoadGenerator(build_target(platform), CUSTOMERS)
        await load.open()
        ratios: dict[str, list[float]] = {path: [] for path in OPEN_PAGES}
        for number in range(rounds):
            paths = ["", *OPEN_PAGES][:: -1 if number % 2 else 1]
            counts = {path: await count_orders(load, http, path, seconds) for path in paths}
            print_stderr(f"round {number + 1}: {counts}")
            for path, values in ratios.items():
                values.append(counts[path] / counts[""])
        for path, values in ratios.items():
            lower, middle, upper = quantiles(values, n=4)
            print_line(f"throughput with {path} open: x{middle:.2f} (quartiles {lower:.2f} to {upper:.2f})")
        print_stderr(f"storing {orders:,} orders")
        await store_orders(platform, orders)
        for path in TIMED_PAGES:
            times = [await time_page(http, path) for _ in range(5)]
            print_line(
                f"{path} with {orders:,} more orders: median {median(times):.0f} ms, slowest {max(times):.0f} ms"
            )


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.console.benchmark", description=__doc__)
    parser.add_argument("--orders", type=int, default=100_000, help="orders to store (default: 100000)")
    parser.add_argument("--rounds", type=int, default=10, help="number of rounds, at least 2 (default: 10)")
    parser.add_argument("--seconds", type=float, default=6.0, help="duration of each measurement (default: 6)")
    options = parser.parse_args()
    with temporary_platform(PlatformOptions(console=True), print_stderr) as platform:
        uvloop.run(measure(platform, options.orders, options.rounds, options.seconds))


if __name__ == "__main__":
    main()
