"""What an order costs at least on this machine: its four steps as bare SQL, each a commit, by one process.

Nothing of it is remembered but its effects: no key, no log, no event, no card processor, nobody who asks. It is no way
to take orders, and a measure of the machine: a platform's figures beside these, of the same run, can be compared with
those of another day and another machine.
"""

import asyncio
import os
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from functools import partial
from itertools import count
from statistics import median

import asyncpg

from dockyard.load.cpu import tree_seconds
from libs.runtime.clock import Clock
from libs.runtime.postgres import connect

PRODUCTS = 1000
# Every tenth is refused by shipping and taken back, as in the bench.
REFUSED_EVERY = 10
CONNECTIONS_MAX = 16
# An idle connection is closed after this time, so that the engine measured next can connect.
IDLE_SECONDS = 2.0
SCHEMA = "dockyard_floor"

TABLES = {
    "inventory": """
        CREATE TABLE stock (sku int PRIMARY KEY, left_over int NOT NULL) WITH (fillfactor = 50);
        CREATE TABLE taken (order_id int PRIMARY KEY, sku int NOT NULL);
        INSERT INTO stock SELECT number, 1000000 FROM generate_series(0, 999) AS number;
    """,
    "payment": "CREATE TABLE payments (order_id int PRIMARY KEY, amount_minor int NOT NULL)",
    "shipping": "CREATE TABLE shipments (order_id int PRIMARY KEY, street text NOT NULL)",
    "order": "CREATE TABLE orders (order_id int PRIMARY KEY, customer text NOT NULL, total_minor int NOT NULL)",
}
TAKE = """
    WITH taken AS (INSERT INTO taken VALUES ($1, $2)) UPDATE stock SET left_over = left_over - 1 WHERE sku = $2
"""
PUT_BACK = """
    WITH back AS (DELETE FROM taken WHERE order_id = $1) UPDATE stock SET left_over = left_over + 1 WHERE sku = $2
"""
CHARGE, REFUND = "INSERT INTO payments VALUES ($1, 1990)", "DELETE FROM payments WHERE order_id = $1"
SHIP = "INSERT INTO shipments VALUES ($1, 'Quay 1')"
CONFIRM = "INSERT INTO orders VALUES ($1, 'ada', 1990)"

Pools = Mapping[str, "asyncpg.Pool[asyncpg.Record]"]


@dataclass(frozen=True, slots=True)
class Floor:
    """The same figures as those of the platform."""

    orders_per_s: float
    p50_ms: float
    cpu_ms_per_order: float


async def run_floor(
    database_urls: Mapping[str, str], postgres: int, concurrency: int, seconds: float, clock: Clock
) -> Floor:
    """In a schema of its own in each service's database; `postgres` is the server's process."""
    async with AsyncExitStack() as closing:
        pools = {}
        for name, tables in TABLES.items():
            await closing.enter_async_context(temporary_schema(database_urls[name], SCHEMA, tables))
            pools[name] = await open_pool(database_urls[name], SCHEMA)
            closing.push_async_callback(pools[name].close)
        order, numbers = partial(_order, pools), count()
        await load(order, numbers, concurrency, clock, min(seconds, 1.0))
        before, own, began = tree_seconds([postgres])[postgres], time.process_time(), clock.monotonic()
        latencies = await load(order, numbers, concurrency, clock, seconds)
        cpu = tree_seconds([postgres])[postgres] - before + time.process_time() - own
        return summarize(latencies, clock.monotonic() - began, cpu)


def summarize(latencies: Sequence[float], seconds: float, cpu_seconds: float) -> Floor:
    """Compute throughput, median latency and CPU per order. All arguments are in seconds."""
    orders = len(latencies)
    return Floor(round(orders / seconds, 1), round(median(latencies) * 1000, 2), round(cpu_seconds * 1000 / orders, 3))


@asynccontextmanager
async def temporary_schema(url: str, schema: str, tables: str) -> AsyncIterator[None]:
    """Create a schema, run the `tables` DDL in it, and drop it when the block ends."""
    owner = await connect(url)
    try:
        await owner.execute(
            f"DROP SCHEMA IF EXISTS {schema} CASCADE; CREATE SCHEMA {schema}; SET search_path = {schema}"
        )
        try:
            await owner.execute(tables)
            yield
        finally:
            await owner.execute(f"DROP SCHEMA {schema} CASCADE")
    finally:
        await owner.close()


async def open_pool(url: str, schema: str) -> "asyncpg.Pool[asyncpg.Record]":
    """Open a connection pool whose search path is `schema`."""

    async def as_it_is(_: object) -> None:
        """Nothing is set in a session, so nothing has to be reset."""

    return await asyncpg.create_pool(
        url,
        min_size=0,
        max_size=CONNECTIONS_MAX,
        max_inactive_connection_lifetime=IDLE_SECONDS,
        reset=as_it_is,
        server_settings={"search_path": schema, "application_name": f"dockyard-baseline-{os.getpid()}"},
    )


async def load(
    order: Callable[[int], Awaitable[None]], numbers: Iterator[int], concurrency: int, clock: Clock, seconds: float
) -> list[float]:
    """Place orders from `concurrency` clients for `seconds`, and return each latency in seconds."""
    until, took = clock.monotonic() + seconds, list[float]()

    async def customer() -> None:
        while (began := clock.monotonic()) < until:
            await order(next(numbers))
            took.append(clock.monotonic() - began)

    await asyncio.gather(*(customer() for _ in range(concurrency)))
    return took


async def _order(pools: Pools, number: int) -> None:
    sku = number % PRODUCTS
    await pools["inventory"].execute(TAKE, number, sku)
    await pools["payment"].execute(CHARGE, number)
    if number % REFUSED_EVERY == 0:
        await pools["payment"].execute(REFUND, number)
        await pools["inventory"].execute(PUT_BACK, number, sku)
        return
    await pools["shipping"].execute(SHIP, number)
    await pools["order"].execute(CONFIRM, number)
