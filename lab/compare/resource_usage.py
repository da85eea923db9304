"""Cumulative resource counters of a platform. The difference between two readings is the cost of a load.

Every counter is exact when it is read. PostgreSQL's commit statistics can lag by ten seconds, so transactions are
counted by the transaction ids that the server has assigned.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from redis.asyncio import Redis

from dockyard.telemetry import names
from lab.database import Connection
from lab.load.metrics_scraper import scrape_metrics, sum_counter
from lab.runner import LocalRunner

NET_DEV_PATH = Path("/proc/net/dev")
# Health checks and reflection calls are not part of an order's cost.
IGNORED_GRPC_SERVICES = ("Health", "Reflection")

# The next transaction id and the current write-ahead log position. The server assigns an id to every transaction that
# writes, in any database, including prepared transactions.
SERVER_COUNTERS_SQL = """
    SELECT pg_snapshot_xmax(pg_current_snapshot())::text::bigint,
           pg_wal_lsn_diff(pg_current_wal_insert_lsn(), '0/0')::bigint
"""


@dataclass(frozen=True, slots=True)
class PlatformResourceUsage:
    """A reading of a platform's CPU, database, Redis and network counters, or the difference of two readings."""

    cpu_seconds: Mapping[str, float] = field(default_factory=dict)
    transactions: int = 0
    wal_bytes: int = 0
    messages: int = 0
    redis_bytes: int = 0
    grpc_calls: int = 0
    loopback_bytes: int = 0

    def __add__(self, other: PlatformResourceUsage) -> PlatformResourceUsage:
        return self._combine(other, 1)

    def __sub__(self, earlier: PlatformResourceUsage) -> PlatformResourceUsage:
        return self._combine(earlier, -1)

    def _combine(self, other: PlatformResourceUsage, sign: int) -> PlatformResourceUsage:
        processes = dict.fromkeys([*self.cpu_seconds, *other.cpu_seconds])
        cpu_seconds = {
            name: self.cpu_seconds.get(name, 0.0) + sign * other.cpu_seconds.get(name, 0.0)
            for name in processes
        }
        return PlatformResourceUsage(
            cpu_seconds,
            self.transactions + sign * other.transactions,
            self.wal_bytes + sign * other.wal_bytes,
            self.messages + sign * other.messages,
            self.redis_bytes + sign * other.redis_bytes,
            self.grpc_calls + sign * other.grpc_calls,
            self.loopback_bytes + sign * other.loopback_bytes,
        )


async def read_usage(
    runner: LocalRunner, database: Connection, redis: Redis
) -> PlatformResourceUsage:
    """Return the current values of a platform's CPU, database, Redis and network counters."""
    ((transactions, wal_bytes),) = await database.fetch(SERVER_COUNTERS_SQL)
    commands = await redis.info("commandstats")
    stats = await redis.info("stats")
    metrics_by_process = await scrape_metrics(runner.admin_urls)
    calls = [count_grpc_calls(metrics) for metrics in metrics_by_process.values()]

    return PlatformResourceUsage(
        cpu_seconds=runner.read_cpu_seconds(),
        transactions=transactions,
        wal_bytes=wal_bytes,
        messages=int(commands.get("cmdstat_xadd", {}).get("calls", 0)),
        redis_bytes=int(stats["total_net_input_bytes"]) + int(stats["total_net_output_bytes"]),
        grpc_calls=sum(calls),
        loopback_bytes=read_loopback_bytes(),
    )


def count_grpc_calls(metrics: str) -> int:
    """Count the gRPC calls in a service's Prometheus metrics, excluding health checks and reflection.

    A batch of commands counts as one call.
    """

    def is_counted(labels: Mapping[str, str]) -> bool:
        return not any(name in labels.get("method", "") for name in IGNORED_GRPC_SERVICES)

    return int(sum_counter(metrics, names.METRIC_GRPC_CALLS, is_counted))


def read_loopback_bytes() -> int:
    """Return the total bytes carried by the loopback interface, or 0 if /proc/net/dev does not exist."""
    return parse_loopback_bytes(NET_DEV_PATH.read_text()) if NET_DEV_PATH.exists() else 0


def parse_loopback_bytes(net_dev: str) -> int:
    """Extract the loopback interface's byte count from the text of /proc/net/dev; see proc_net(5).

    The count includes packet headers. Only received bytes are read, so each byte counts once.
    """
    for line in net_dev.splitlines():
        name, _, numbers = line.partition(":")
        if name.strip() == "lo":
            return int(numbers.split()[0])
    return 0
