"""Benchmark measurements of a platform under load: throughput, latency, CPU by process and database usage."""

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, fields
from typing import Any

from dockyard.runtime import Clock, IdGenerator
from lab.load.closed_loop import LoadResults, check_coordination_allowed, run_closed_loop
from lab.load.database_usage import CommitAndStatementCounts, count_commits_before_response, fetch_database_usage
from lab.load.order_generator import GeneratedOrder, OrderFailureScenario, OrderGenerator, OrderSize
from lab.load.process_stats import read_tree_cpu_seconds
from lab.load.seed import ServiceAddresses, seed_platform
from lab.load.sql_baseline import BaselineResult, measure_baseline
from lab.load.tokens import LoadTokens
from shop.audit.runner import AuditReport, audit_databases

# Unmeasured load that opens connections, fills pools and prepares statements.
WARM_UP_SECONDS = 3.0
IDLE_MEASUREMENT_SECONDS = 3.0
SETTLE_TIMEOUT_SECONDS = 60.0
BASELINE_SECONDS = 3.0
# Enough that no product sells out and no carrier fills up during any run.
INITIAL_STOCK = 10**9
PARCELS_PER_DAY = 10**6
REJECTED_SHARE = 0.1
POSTGRES = "postgres"


@dataclass(frozen=True, slots=True)
class BenchmarkTarget:
    """The details needed to benchmark a running platform: its addresses, tokens, database URLs and process ids.

    Attributes:
        admin_urls: The URL from which each process's metrics are scraped. Empty if the full set of processes is
            unknown.
        order_addresses: The host and HTTP port of each order service replica to spread the load over, if known.
    """

    addresses: ServiceAddresses
    tokens: LoadTokens
    database_urls: Mapping[str, str]
    pids: Mapping[str, int]
    admin_urls: Mapping[str, str] = field(default_factory=dict)
    order_addresses: Sequence[tuple[str, int]] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class BenchmarkMetrics:
    """The throughput, latency and resource usage measured during one period of load.

    Attributes:
        cpu_ms_by_process: CPU time per order for each process. The values add up to `cpu_ms_per_order`.
        databases_per_order: Database usage per order for each process, including background polling. Empty if the
            processes' metrics are not available.
    """

    seconds: float
    orders: int
    orders_per_s: float
    p50_ms: float
    p99_ms: float
    cpu_ms_per_order: float
    cpu_ms_by_process: Mapping[str, float]
    databases_per_order: Mapping[str, CommitAndStatementCounts]
    outcomes: Mapping[str, int]
    failed: int

    def to_dict(self) -> dict[str, Any]:
        """Return the benchmark metrics as a shallow dictionary, for passing to the constructor of a subclass."""
        return {item.name: getattr(self, item.name) for item in fields(self)}


class BenchmarkRunner:
    """A runner that seeds a platform, places orders in one coordination mode, and measures their cost."""

    def __init__(
        self,
        target: BenchmarkTarget,
        coordination: str,
        random_seed: int,
        clock: Clock,
        on_progress: Callable[[str], None],
    ) -> None:
        self._target = target
        self._coordination = coordination
        self._random_seed = random_seed
        self._clock = clock
        self._on_progress = on_progress
        self._run_id = IdGenerator(clock).new("bench")
        self._generators: dict[OrderSize, Iterator[GeneratedOrder]] = {}

    async def prepare(self) -> CommitAndStatementCounts:
        """Prepare a benchmark: measure the idle platform, then create 1,000 test products and two carriers.

        Returns:
            The database commits and statements per second of the idle platform, or zeros if its metrics are
                unavailable.

        Raises:
            InvalidRequestError: If the platform does not accept orders in the benchmark's coordination mode.
        """
        addresses, token = self._target.addresses, self._target.tokens.staff
        await check_coordination_allowed(*addresses["order"], self._coordination, token, self._clock)
        idle = await self._measure_idle()
        self._on_progress("loading 1,000 products and two carriers")
        await seed_platform(
            addresses,
            self._clock,
            token=token,
            run_id=self._run_id,
            stock=INITIAL_STOCK,
            parcels_per_day=PARCELS_PER_DAY,
        )
        return idle

    async def _measure_idle(self) -> CommitAndStatementCounts:
        if not self._target.admin_urls:
            return CommitAndStatementCounts()
        self._on_progress(f"measuring the idle platform for {IDLE_MEASUREMENT_SECONDS:.0f} s")
        before, started_at = await self._fetch_database_usage(), self._clock.monotonic()
        await self._clock.sleep(IDLE_MEASUREMENT_SECONDS)
        rates = compute_usage_rates(await self._fetch_database_usage(), before, self._clock.monotonic() - started_at)
        return sum(rates.values(), CommitAndStatementCounts())

    async def run_load(self, concurrency: int, lines: OrderSize, seconds: float) -> LoadResults:
        """Keep `concurrency` orders in flight for `seconds`, spread over the order service's replicas.

        Returns the orders that finished and those that failed.
        """
        results = LoadResults()
        deadline = self._clock.monotonic() + seconds
        orders = self._get_generator(lines)
        order_addresses = self._target.order_addresses or [self._target.addresses["order"]]
        await run_closed_loop(order_addresses, orders, concurrency, deadline, self._clock, results)
        return results

    def _get_generator(self, lines: OrderSize) -> Iterator[GeneratedOrder]:
        if lines not in self._generators:
            shares = {OrderFailureScenario.UNSERVED_ZONE: REJECTED_SHARE}
            self._generators[lines] = self._generate_orders(shares, lines, label=lines)
        return self._generators[lines]

    def _generate_orders(
        self, shares: Mapping[OrderFailureScenario, float], lines: OrderSize, label: str
    ) -> Iterator[GeneratedOrder]:
        key_prefix, tokens = f"{self._run_id}-{label}", self._target.tokens.customers
        return iter(OrderGenerator(self._random_seed, shares, lines, key_prefix, self._coordination, tokens=tokens))

    async def measure(self, concurrency: int, lines: OrderSize, seconds: float) -> BenchmarkMetrics:
        """Place orders for `seconds`, and return their throughput, latency, CPU time and database usage.

        The services' metrics are scraped outside the timed period.
        """
        pids = self._target.pids
        usage_before = await self._fetch_database_usage()
        cpu_before, own_before, started_at = (
            read_tree_cpu_seconds(pids.values()),
            time.process_time(),
            self._clock.monotonic(),
        )
        results = await self.run_load(concurrency, lines, seconds)
        elapsed, own_cpu = self._clock.monotonic() - started_at, time.process_time() - own_before
        cpu_after = read_tree_cpu_seconds(pids.values())
        usage_after = await self._fetch_database_usage()
        orders = max(len(results.finished), 1)
        cpu = {name: (cpu_after[pid] - cpu_before[pid]) * 1000 / orders for name, pid in pids.items()}
        cpu["load"] = own_cpu * 1000 / orders
        return BenchmarkMetrics(
            seconds=round(elapsed, 1),
            orders=len(results.finished),
            orders_per_s=round(len(results.finished) / elapsed, 1),
            p50_ms=results.latency_ms(0.5),
            p99_ms=results.latency_ms(0.99),
            cpu_ms_per_order=round(sum(cpu.values()), 2),
            cpu_ms_by_process={name: round(ms, 2) for name, ms in sorted(cpu.items(), key=lambda item: -item[1])},
            databases_per_order=compute_usage_rates(usage_after, usage_before, orders),
            outcomes=dict(results.count_outcomes().most_common()),
            failed=len(results.failed),
        )

    async def _fetch_database_usage(self) -> Mapping[str, CommitAndStatementCounts]:
        return await fetch_database_usage(self._target.admin_urls) if self._target.admin_urls else {}

    async def measure_commits_before_response(self) -> float | None:
        """Return the median number of database commits between a single client's order request and its response.

        Returns None for an external PostgreSQL server, where other applications may commit too.
        """
        if POSTGRES not in self._target.pids:
            return None
        self._on_progress("counting the commits before a response")
        host, port = self._target.addresses["order"]
        orders = self._generate_orders({}, OrderSize.ONE, label="alone")
        return await count_commits_before_response(host, port, orders, self._target.database_urls["order"], self._clock)

    async def run_baseline(self, concurrency: int, seconds: float = BASELINE_SECONDS) -> BaselineResult:
        """Benchmark a checkout reduced to four plain SQL commits, as a baseline for the platform's results.

        This needs the PostgreSQL server that `dockyard up` started.
        """
        postgres_pid = self._target.pids[POSTGRES]
        return await measure_baseline(self._target.database_urls, postgres_pid, concurrency, seconds, self._clock)

    async def audit(self) -> AuditReport:
        self._on_progress("auditing the databases")
        return await audit_databases(self._target.database_urls, self._clock, SETTLE_TIMEOUT_SECONDS, self._on_progress)


def compute_usage_rates(
    after: Mapping[str, CommitAndStatementCounts], before: Mapping[str, CommitAndStatementCounts], divisor: float
) -> dict[str, CommitAndStatementCounts]:
    """Return each process's database usage between two readings, divided by a number of orders or seconds."""
    return {name: usage.rate_since(before[name], divisor) for name, usage in after.items()}
