"""The environment in which a failure drill runs: a dedicated platform, test products and load generators."""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import asynccontextmanager
from itertools import count

from dockyard.runtime import Clock, IdGenerator
from dockyard_cli import LocalPlatform
from lab.drill.open_loop_load import ClientRetryProfile, OpenLoopLoadGenerator
from lab.load.closed_loop import LoadResults, run_closed_loop
from lab.load.order_generator import GeneratedOrder, OrderGenerator, OrderSize
from lab.load.process_stats import read_resident_bytes
from lab.load.seed import seed_platform
from lab.load.tokens import sign_tokens
from shop.audit.runner import audit_databases

INITIAL_STOCK = 10**9
PARCELS_PER_DAY = 10**6
# Enough clients to saturate the platform. More would only increase latency.
FULL_LOAD_CONCURRENCY = 64
WARM_UP_SECONDS, CAPACITY_MEASUREMENT_SECONDS = 3.0, 10.0
SETTLE_TIMEOUT_SECONDS = 300.0
SAMPLE_INTERVAL_SECONDS = 0.25

ProgressCallback = Callable[[str], None]


def generate_orders(
    key_prefix: str, tokens: Sequence[str], coordination: str = "orchestrated"
) -> Iterator[GeneratedOrder]:
    """Return an endless series of valid one-line test orders from the customers whose tokens are given."""
    return iter(OrderGenerator(1, {}, OrderSize.ONE, key_prefix, coordination, tokens=tokens))


class DrillEnvironment:
    """The environment of a failure drill: a dedicated platform, with methods to seed, load-test and audit it."""

    def __init__(
        self, platform: LocalPlatform, clock: Clock, on_progress: ProgressCallback, servers: object = None
    ) -> None:
        self.platform = platform
        self.servers = servers
        self.clock = clock
        self.on_progress = on_progress
        self.addresses = {name: (address.host, address.http_port) for name, address in platform.addresses.items()}
        self._tokens = sign_tokens(platform)
        self._run_id = IdGenerator(clock).new("drill")
        self._prefix_counter = count()
        self.full_load_p99_ms = 0.0

    async def prepare(self) -> float:
        """Create the load test's products and carriers, and return the platform's measured capacity in orders/s.

        Also stores the 99th percentile latency at that load in `full_load_p99_ms`.
        """
        await self.seed()
        self.on_progress("measuring the platform's capacity")
        await self._run_full_load(WARM_UP_SECONDS)
        results = await self._run_full_load(CAPACITY_MEASUREMENT_SECONDS)
        self.full_load_p99_ms = results.latency_ms(0.99)
        capacity = len(results.finished) / CAPACITY_MEASUREMENT_SECONDS
        self.on_progress(f"capacity: {capacity:.0f} orders/s")
        return capacity

    async def seed(self) -> None:
        """Create the load test's products and carriers."""
        self.on_progress("loading 1,000 products and two carriers")
        await seed_platform(
            self.addresses,
            self.clock,
            token=self._tokens.staff,
            run_id=self._run_id,
            stock=INITIAL_STOCK,
            parcels_per_day=PARCELS_PER_DAY,
        )

    async def _run_full_load(self, seconds: float) -> LoadResults:
        results, deadline = LoadResults(), self.clock.monotonic() + seconds
        await run_closed_loop(
            [self.addresses["order"]], self.generate_orders(), FULL_LOAD_CONCURRENCY, deadline, self.clock, results
        )
        return results

    def new_key_prefix(self) -> str:
        """Return a unique prefix for the idempotency keys of one series of orders."""
        return f"{self._run_id}-{next(self._prefix_counter)}"

    def generate_orders(self, coordination: str = "orchestrated") -> Iterator[GeneratedOrder]:
        return generate_orders(self.new_key_prefix(), self._tokens.customers, coordination)

    def create_load_generator(self, profile: ClientRetryProfile | None = None) -> OpenLoopLoadGenerator:
        return OpenLoopLoadGenerator(self.addresses["order"], self.generate_orders(), self.clock, profile)

    async def count_violations(self) -> int | None:
        """Audit the databases and return the number of guarantee violations, or None if orders remain unfinished."""
        self.on_progress("auditing the databases")
        report = await audit_databases(
            self.platform.database_urls, self.clock, SETTLE_TIMEOUT_SECONDS, self.on_progress
        )
        return len(report.violations) if report.settled else None

    @asynccontextmanager
    async def monitor_memory(self, service: str) -> AsyncIterator["MemoryGrowthMonitor"]:
        """Track the peak memory usage of a service's process for the duration of the `async with` block."""
        monitor = MemoryGrowthMonitor(self.platform.pid(service))
        async with asyncio.TaskGroup() as group:
            task = group.create_task(monitor.run(self.clock))
            yield monitor
            task.cancel()


class MemoryGrowthMonitor:
    """A monitor of how far a process's resident memory grows above its initial size."""

    def __init__(self, pid: int) -> None:
        self._pid = pid
        self._initial_bytes = self._peak_bytes = read_resident_bytes(pid)

    @property
    def growth_percent(self) -> float:
        return round(100 * (self._peak_bytes / self._initial_bytes - 1), 1)

    async def run(self, clock: Clock) -> None:
        """Sample the process's resident memory and record the peak until the task is cancelled."""
        while True:
            self._peak_bytes = max(self._peak_bytes, read_resident_bytes(self._pid))
            await clock.sleep(SAMPLE_INTERVAL_SECONDS)
