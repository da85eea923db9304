"""Measurement of database commits and SQL statements per order, from the services' metrics and PostgreSQL."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from itertools import islice
from statistics import median

import asyncpg

from dockyard.clock import Clock
from dockyard.db.postgres import connect
from dockyard.telemetry import names
from lab.load.closed_loop import place_over_http
from lab.load.http_client import HttpConnection
from lab.load.metrics_scraper import scrape_metrics, sum_counter
from lab.load.order_generator import GeneratedOrder

# The number of orders over which the median is taken.
SAMPLE_ORDERS = 7
# The server counts as quiet after this period without a commit. The wait for that ends at the timeout.
QUIET_PERIOD_SECONDS, QUIET_TIMEOUT_SECONDS = 0.3, 10.0
POLL_INTERVAL_SECONDS = 0.05

# The number of completed write transactions in all databases of the server.
COMMIT_COUNT_SQL = """
    SELECT pg_snapshot_xmax(now)::text::bigint - (SELECT count(*) FROM pg_snapshot_xip(now))
      FROM pg_current_snapshot() AS now
"""


@dataclass(frozen=True, slots=True)
class CommitAndStatementCounts:
    """Counts of commits and SQL statements, for one service or for all: in total, per order or per second.

    `statements` covers only those that run directly on the database driver.
    """

    commits: float = 0.0
    statements: float = 0.0


async def fetch_database_usage(admin_urls: Mapping[str, str]) -> Mapping[str, CommitAndStatementCounts]:
    """Fetch the number of commits and statements that each service process has run since it started.

    Raises:
        UnavailableError: If a service's metrics cannot be read.
    """
    return {
        name: CommitAndStatementCounts(
            sum_counter(metrics, names.METRIC_DATABASE_COMMITS),
            sum_counter(metrics, names.METRIC_DATABASE_STATEMENTS),
        )
        for name, metrics in (await scrape_metrics(admin_urls)).items()
    }


async def count_commits_before_response(
    host: str, port: int, orders: Iterator[GeneratedOrder], database_url: str, clock: Clock
) -> float:
    """Return the median number of commits on the database server between an order request and its response.

    Each sample order is placed when the server is quiet. Background commits that happen before the response count too.
    """
    connection, database = HttpConnection(host, port), await connect(database_url)
    try:
        counts = []
        for order in islice(orders, SAMPLE_ORDERS):
            before = await _wait_until_quiet(database, clock)
            await place_over_http(connection, order, clock)
            counts.append(await database.fetchval(COMMIT_COUNT_SQL) - before)
        return float(median(counts))
    finally:
        connection.close()
        await database.close()


async def _wait_until_quiet(database: "asyncpg.Connection[asyncpg.Record]", clock: Clock) -> int:
    """Wait, up to a timeout, until the database server stops committing, and return its total commit count."""
    commits, quiet_since = int(await database.fetchval(COMMIT_COUNT_SQL)), clock.monotonic()
    deadline = quiet_since + QUIET_TIMEOUT_SECONDS
    while (now := clock.monotonic()) < min(quiet_since + QUIET_PERIOD_SECONDS, deadline):
        await clock.sleep(POLL_INTERVAL_SECONDS)
        if (current := int(await database.fetchval(COMMIT_COUNT_SQL))) != commits:
            commits, quiet_since = current, now
    return commits
