"""Measurement of database commits and SQL statements per order, from the services' metrics and PostgreSQL."""

from collections.abc import Iterator, Mapping
from contextlib import closing
from dataclasses import dataclass
from itertools import islice
from statistics import median

from dockyard.clock import Clock
from dockyard.telemetry import names
from lab.database import open_connection, wait_until_quiet
from lab.load.closed_loop import place_over_http
from lab.load.http_client import HttpConnection
from lab.load.metrics_scraper import scrape_metrics, sum_counter
from lab.load.order_generator import GeneratedOrder

# The number of orders over which the median is taken.
SAMPLE_ORDERS = 7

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

    def __add__(self, other: CommitAndStatementCounts) -> CommitAndStatementCounts:
        return CommitAndStatementCounts(
            round(self.commits + other.commits, 2),
            round(self.statements + other.statements, 2),
        )

    def rate_since(
        self, earlier: CommitAndStatementCounts, divisor: float
    ) -> CommitAndStatementCounts:
        """Return the database usage since an earlier reading, divided by a number of orders or seconds."""
        return CommitAndStatementCounts(
            round((self.commits - earlier.commits) / divisor, 2),
            round((self.statements - earlier.statements) / divisor, 2),
        )


async def fetch_database_usage(
    admin_urls: Mapping[str, str],
) -> Mapping[str, CommitAndStatementCounts]:
    """Fetch the number of commits and statements that each service process has run since it started.

    Raises:
        UnavailableError: If a service's metrics cannot be read.
    """
    metrics_by_process = await scrape_metrics(admin_urls)
    return {
        name: CommitAndStatementCounts(
            sum_counter(metrics, names.METRIC_DATABASE_COMMITS),
            sum_counter(metrics, names.METRIC_DATABASE_STATEMENTS),
        )
        for name, metrics in metrics_by_process.items()
    }


async def count_commits_before_response(
    host: str, port: int, orders: Iterator[GeneratedOrder], database_url: str, clock: Clock
) -> float:
    """Return the median number of commits on the database server between an order request and its response.

    Each sample order is placed when the server is quiet. Background commits that happen before the response count too.
    """
    counts = []
    with closing(HttpConnection(host, port)) as connection:
        async with open_connection(database_url) as database:
            for order in islice(orders, SAMPLE_ORDERS):
                await wait_until_quiet(database, COMMIT_COUNT_SQL, clock)
                before = await database.fetchval(COMMIT_COUNT_SQL)
                await place_over_http(connection, order, clock)
                after = await database.fetchval(COMMIT_COUNT_SQL)
                counts.append(after - before)
    return float(median(counts))
