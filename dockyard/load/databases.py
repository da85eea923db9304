"""Commits and statements per order, read from the services' metrics."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from itertools import islice
from statistics import median

import asyncpg

from dockyard.load.drive import place_over_http
from dockyard.load.http import Connection
from dockyard.load.metrics import read_metrics, total
from dockyard.load.orders import Drawn
from libs.runtime.clock import Clock
from libs.runtime.postgres import connect
from libs.telemetry import names

# Enough for a median.
ALONE = 7
# Nothing moves any more when nothing was committed for so long; an order is not waited for longer than the second.
STILL_SECONDS, STILL_SECONDS_MAX = 0.3, 10.0
LOOK_SECONDS = 0.05

# Transactions that wrote something and have ended, in whatever database of the server.
ENDED = """
    SELECT pg_snapshot_xmax(now)::text::bigint - (SELECT count(*) FROM pg_snapshot_xip(now))
      FROM pg_current_snapshot() AS now
"""


@dataclass(frozen=True, slots=True)
class DatabaseWork:
    """Committed transactions and fixed statements of one service or of all: in total, per order or per second."""

    commits: float = 0.0
    statements: float = 0.0

    def __add__(self, other: "DatabaseWork") -> "DatabaseWork":
        return DatabaseWork(
            round(self.commits + other.commits, 2),
            round(self.statements + other.statements, 2),
        )

    def since(self, earlier: "DatabaseWork", by: float) -> "DatabaseWork":
        """What came since then, divided."""
        return DatabaseWork(
            round((self.commits - earlier.commits) / by, 2),
            round((self.statements - earlier.statements) / by, 2),
        )


async def read_database_work(admin_urls: Mapping[str, str]) -> Mapping[str, DatabaseWork]:
    """By service, since its process began. Raises Unavailable."""
    return {
        name: DatabaseWork(
            total(metrics, names.METRIC_DATABASE_COMMITS),
            total(metrics, names.METRIC_DATABASE_STATEMENTS),
        )
        for name, metrics in (await read_metrics(admin_urls)).items()
    }


async def commits_before_response(
    host: str, port: int, orders: Iterator[Drawn], database_url: str, clock: Clock
) -> float:
    """How many commits of the whole server lie between a customer's request and its answer: the median of some orders.

    Each is placed when nothing of the last one moves any more. What goes on beside the customer's way and ends before
    it counts as well.
    """
    connection, server = Connection(host, port), await connect(database_url)
    try:
        found = []
        for drawn in islice(orders, ALONE):
            before = await _still(server, clock)
            await place_over_http(connection, host, drawn, clock)
            found.append(await server.fetchval(ENDED) - before)
        return float(median(found))
    finally:
        connection.close()
        await server.close()


async def _still(server: "asyncpg.Connection[asyncpg.Record]", clock: Clock) -> int:
    """The number of commits when there are no more."""
    ended, since = int(await server.fetchval(ENDED)), clock.monotonic()
    until = since + STILL_SECONDS_MAX
    while (now := clock.monotonic()) < min(since + STILL_SECONDS, until):
        await clock.sleep(LOOK_SECONDS)
        if (found := int(await server.fetchval(ENDED))) != ended:
            ended, since = found, now
    return ended
