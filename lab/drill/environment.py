"""The environment in which a failure drill runs: a dedicated platform and load generators."""

from collections.abc import Iterator, Sequence
from itertools import chain, cycle

from dockyard_cli.local.platform import LocalPlatform
from lab.load.open_loop import ClientRetryProfile, OpenLoopLoadGenerator
from lab.runner import WARM_UP_SECONDS, Runner

# Enough clients to saturate the platform. More would only increase latency.
FULL_LOAD_CONCURRENCY = 64
CAPACITY_MEASUREMENT_SECONDS = 10.0
SAMPLE_INTERVAL_SECONDS = 0.25


class DrillEnvironment(Runner[LocalPlatform]):
    """The runner of a drill, which also measures the platform's capacity.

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
        measured_orders = self.take_for(CAPACITY_MEASUREMENT_SECONDS, orders)
        results = await self.place_orders(measured_orders, FULL_LOAD_CONCURRENCY)
        self.full_load_p99_ms = results.latency_ms(0.99)

        # The last orders finish after the period has ended.
        capacity = len(results.finished) / (self.clock.monotonic() - started_at)
        self.on_progress(f"capacity: {capacity:.0f} orders/s")
        return capacity

    def repeat_for[T](self, seconds: float, faults: Sequence[T]) -> Iterator[T]:
        """Return every fault, or its target, once, and then all of them in turn until `seconds` from now."""
        return chain(faults, self.take_for(seconds, cycle(faults)))

    def create_load_generator(
        self, profile: ClientRetryProfile | None = None
    ) -> OpenLoopLoadGenerator:
        return OpenLoopLoadGenerator(
            self.addresses["order"], self.generate_orders(), self.clock, profile
        )
