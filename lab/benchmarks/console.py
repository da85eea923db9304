"""The console's page times with many stored orders, and what an open page costs in throughput.

Rounds with and without an open page alternate on one platform. The browser's own CPU time is not included, because it
normally runs on another machine. The results do not affect the exit code.
"""

import asyncio
from collections.abc import Mapping
from statistics import median, quantiles
from typing import Annotated

import asyncpg
import httpx
import typer
import uvloop

from dockyard.clock import SystemClock
from dockyard_cli import JsonOption, print_stderr
from dockyard_cli.console.links import sign_in_link
from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform import LocalPlatform
from lab.load.benchmark import Benchmark
from lab.load.order_generator import OrderSize
from lab.report import Reporter
from lab.runner import WARM_UP_SECONDS, LocalRunner, Runner, start_runner
from shop.coordination_modes import CoordinationMode

CUSTOMERS = 64
# The seconds between two polls of each page.
OPEN_PAGES = {"/": 2, "/transactions": 3}
TIMED_PAGES = ("/", "/transactions", "/transactions?state=compensated", "/transactions?kind=cancellation", "/repair")
# Copies one completed order under older ids. Placing as many orders would take several minutes.
COPY_ORDERS = """
    WITH original AS (SELECT min(saga_id) AS id FROM dockyard.sagas JOIN order_view ON order_id = saga_id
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
    connection = await asyncpg.connect(
        platform.database_owner_urls["order"], server_settings={"statement_timeout": "0"}
    )
    for table, key in (("dockyard.saga_log", "saga_id"), ("order_view", "order_id"), ("dockyard.sagas", "saga_id")):
        await connection.execute(COPY_ORDERS.format(table=table, key=key), count)
        await connection.execute(f"ANALYZE {table}")
    await connection.close()


async def count_orders(load: Benchmark, http: httpx.AsyncClient, path: str, seconds: float) -> int:
    """Return the orders that finish in one round, while a page is polled unless `path` is empty."""

    async def poll() -> None:
        while path:
            await clock.sleep(OPEN_PAGES[path] / 2)
            await time_page(http, path)
            await clock.sleep(OPEN_PAGES[path] / 2)

    async with asyncio.TaskGroup() as group:
        polling = group.create_task(poll())
        results = await load.run_load(CUSTOMERS, OrderSize.ONE, seconds)
        polling.cancel()
    return len(results.finished)


async def measure(runner: LocalRunner, orders: int, rounds: int, seconds: float) -> Mapping[str, str]:
    """Return the formatted result of each measurement, by its description."""
    platform, load = runner.platform, Benchmark(runner, CoordinationMode.ORCHESTRATED, seed=1, traced=True)
    async with httpx.AsyncClient(base_url=platform.console_url, follow_redirects=True, timeout=60) as http:
        sign_in = sign_in_link(platform, platform.console_url)
        results = {"sign-in and first page": f"{await time_page(http, sign_in):.0f} ms"}
        await load.run_load(CUSTOMERS, OrderSize.ONE, WARM_UP_SECONDS)
        ratios: dict[str, list[float]] = {path: [] for path in OPEN_PAGES}
        for number in range(rounds):
            paths = ["", *OPEN_PAGES][:: -1 if number % 2 else 1]
            counts = {path: await count_orders(load, http, path, seconds) for path in paths}
            print_stderr(f"round {number + 1}: {counts}")
            for path, values in ratios.items():
                values.append(counts[path] / counts[""])
        for path, values in ratios.items():
            lower, middle, upper = quantiles(values, n=4)
            results[f"throughput with {path} open"] = f"x{middle:.2f} (quartiles {lower:.2f} to {upper:.2f})"
        print_stderr(f"storing {orders:,} orders")
        await store_orders(platform, orders)
        for path in TIMED_PAGES:
            times = [await time_page(http, path) for _ in range(5)]
            results[f"{path} with {orders:,} more orders"] = (
                f"median {median(times):.0f} ms, slowest {max(times):.0f} ms"
            )
    return results


def main(
    orders: Annotated[int, typer.Option(help="Orders to store.")] = 100_000,
    rounds: Annotated[int, typer.Option(min=2, help="Number of rounds.")] = 10,
    seconds: Annotated[float, typer.Option(help="Duration of each measurement.")] = 6.0,
    as_json: JsonOption = False,
) -> None:
    """Measure the console's page times, and its cost in throughput."""
    with start_runner(PlatformOptions(console=True), Runner) as runner:
        results = uvloop.run(measure(runner, orders, rounds, seconds))
    Reporter(as_json).finish(results, lambda: "\n".join(f"{name}: {result}" for name, result in results.items()))


if __name__ == "__main__":
    typer.run(main)
