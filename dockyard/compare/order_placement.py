"""Places a given number of orders with so many customers, each of whom waits for the end, but not for ever."""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from dockyard.load.closed_loop import FinishedOrder, LoadResults, OrderTimeoutError, place_over_http
from dockyard.load.http_client import HttpConnection
from dockyard.load.order_generator import GeneratedOrder
from libs.kernel.errors import DockyardError
from libs.runtime.clock import Clock


@dataclass(slots=True)
class PlacementResults(LoadResults):
    """What came of the orders; `unended` are those whose customers gave up, `last_finished_at` is by the monotonic clock."""

    timed_out: list[GeneratedOrder] = field(default_factory=list)
    last_finished_at: float = 0.0

    @property
    def count(self) -> int:
        return len(self.finished) + len(self.failed) + len(self.timed_out)

    def has_reached(self, orders: float) -> bool:
        return self.count >= orders

    def add(self, other: "PlacementResults") -> None:
        self.finished += other.finished
        self.failed += other.failed
        self.timed_out += other.timed_out


async def place_orders(
    address: tuple[str, int],
    orders: Sequence[GeneratedOrder],
    concurrency: int,
    timeout_seconds: float,
    clock: Clock,
    results: PlacementResults,
) -> None:
    """Places them all, tells `told` of each as it ends, and returns when every customer knows or has given up."""
    remaining = iter(orders)

    async def run_client() -> None:
        connection = HttpConnection(*address)
        try:
            for order in remaining:
                try:
                    results.finished.append(
                        await _place_with_timeout(connection, address[0], order, timeout_seconds, clock)
                    )
                    results.last_finished_at = clock.monotonic()
                except (OrderTimeoutError, TimeoutError):
                    connection.close()
                    results.timed_out.append(order)
                except DockyardError as error:
                    results.failed.append((order, error.message))
        finally:
            connection.close()

    async with asyncio.TaskGroup() as group:
        for _ in range(min(concurrency, len(orders))):
            group.create_task(run_client())


async def _place_with_timeout(
    connection: HttpConnection, host: str, order: GeneratedOrder, timeout_seconds: float, clock: Clock
) -> FinishedOrder:
    async with asyncio.timeout(timeout_seconds):
        return await place_over_http(connection, host, order, clock)


async def wait_until(condition: Callable[[], bool], clock: Clock, should_stop: Callable[[], bool]) -> bool:
    """Returns True once `done`, False when `until` came first; looks often, it costs nothing."""
    while not condition():
        if should_stop():
            return False
        await clock.sleep(0.02)
    return True
