"""Commits and statements per order, read from the services' metrics."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from itertools import islice
from statistics import median

import asyncpg

from dockyard.load.closed_loop import place_over_http
from dockyard.load.http_client import HttpConnection
from dockyard.load.metrics_scraper import scrape_metrics, sum_counter
from dockyard.load.order_generator import GeneratedOrder
from libs.runtime.clock import Clock
from libs.runtime.postgres import connect
from libs.telemetry import names

# Enough for a median.
SAMPLE_ORDERS = 7
# Nothing moves any more when nothing was committed for so long; an order is not waited for longer than the second.
QUIET_PERIOD_SECONDS, QUIET_TIMEOUT_SECONDS = 0.3, 10.0
POLL_INTERVAL_SECONDS = 0.05

# Transactions that wrote something and have ended, in whatever database of the server.
COMMIT_COUNT_SQL = """
    SELECT pg_snapshot_xmax(now)::text::bigint - (SELECT count(*) FROM pg_snapshot_xip(now))
      FROM pg_current_snapshot() AS now
"""


@dataclass(frozen=True, slots=True)
class DatabaseUsage:
    """Committed transactions and fixed statements of one service or of all: in total, per order or per second."""

    commits: float = 0.0
    statements: float = 0.0

    def __add__(self, other: "DatabaseUsage") -> "DatabaseUsage":
        return DatabaseUsage(
            round(self.commits + other.commits, 2),
            round(self.statements + other.statements, 2),
        )

    def rate_since(self, earlier: "DatabaseUsage", divisor: float) -> "DatabaseUsage":
        """What came since then, divided."""
        return DatabaseUsage(
            round((self.commits - earlier.commits) / divisor, 2),
            round((self.statements - earlier.statements) / divisor, 2),
        )


async def fetch_database_usage(admin_urls: Mapping[str, str]) -> Mapping[str, DatabaseUsage]:
    """By service, since its process began. Raises Unavailable."""
    return {
        name: DatabaseUsage(
            sum_counter(metrics, names.METRIC_DATABASE_COMMITS),
            sum_counter(metrics, names.METRIC_DATABASE_STATEMENTS),
        )
        for name, metrics in (await scrape_metrics(admin_urls)).items()
    }


async def count_commits_before_response(
    host: str, port: int, orders: Iterator[GeneratedOrder], database_url: str, clock: Clock
) -> float:
    """How many commits of the whole server lie between a customer's request and its answer: the median of some orders.

    Each is placed when nothing of the last one moves any more. What goes on beside the customer's way and ends before
    it counts as well.
    """
    connection, database = HttpConnection(host, port), await connect(database_url)
    try:
        counts = []
        for order in islice(orders, SAMPLE_ORDERS):
            before = await _wait_until_quiet(database, clock)
            await place_over_http(connection, host, order, clock)
            counts.append(await database.fetchval(COMMIT_COUNT_SQL) - before)
        return float(median(counts))
    finally:
        connection.close()
        await database.close()


async def _wait_until_quiet(database: "asyncpg.Connection[asyncpg.Record]", clock: Clock) -> int:
    """The number of commits when there are no more."""
    commits, quiet_since = int(await database.fetchval(COMMIT_COUNT_SQL)), clock.monotonic()
    deadline = quiet_since + QUIET_TIMEOUT_SECONDS
    while (now := clock.monotonic()) < min(quiet_since + QUIET_PERIOD_SECONDS, deadline):
        await clock.sleep(POLL_INTERVAL_SECONDS)
        if (current := int(await database.fetchval(COMMIT_COUNT_SQL))) != commits:
            commits, quiet_since = current, now
    return commits
