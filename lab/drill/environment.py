"""The environment in which a failure drill runs: a dedicated platform and load generators."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from dockyard.clock import Clock
from dockyard_cli.local.platform import LocalPlatform
from lab.load.machine import read_resident_bytes
from lab.load.open_loop import ClientRetryProfile, OpenLoopLoadGenerator
from lab.runner import WARM_UP_SECONDS, Runner

# Enough clients to saturate the platform. More would only increase latency.
FULL_LOAD_CONCURRENCY = 64
CAPACITY_MEASUREMENT_SECONDS = 10.0
SAMPLE_INTERVAL_SECONDS = 0.25


class DrillEnvironment(Runner[LocalPlatform]):
    """The runner of a drill, which also measures the platform's capacity and memory.

    Attributes:
        servers: The handle of the drill's additional servers, if it has any.
    """

    def __init__(self, platform: LocalPlatform, servers: object) -> None:
        super().__init__(platform)
        self.servers = servers
        self.full_load_p99_ms = 0.0
        # The capacity is that of the first replica, which also receives the open-loop load.
        self.order_addresses = [self.addresses["order"]]

    async def measure_capacity(self) -> float:
        """Return the platform's measured capacity in orders/s.

        Also stores the 99th percentile latency at that load in `full_load_p99_ms`.
        """
        self.on_progress("measuring the platform's capacity")
        orders = self.generate_orders()
        await self.place_orders(self.take_for(WARM_UP_SECONDS, orders), FULL_LOAD_CONCURRENCY)
        started_at = self.clock.monotonic()
        results = await self.place_orders(self.take_for(CAPACITY_MEASUREMENT_SECONDS, orders), FULL_LOAD_CONCURRENCY)
        self.full_load_p99_ms = results.latency_ms(0.99)
        # The last orders finish after the period has ended.
        capacity = len(results.finished) / (self.clock.monotonic() - started_at)
        self.on_progress(f"capacity: {capacity:.0f} orders/s")
        return capacity

    def create_load_generator(self, profile: ClientRetryProfile | None = None) -> OpenLoopLoadGenerator:
        return OpenLoopLoadGenerator(self.addresses["order"], self.generate_orders(), self.clock, profile)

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
