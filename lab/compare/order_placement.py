"""Placement of a fixed list of orders by concurrent clients, with a timeout for each order."""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from dockyard.errors import DockyardError
from dockyard.runtime import Clock
from lab.load.closed_loop import FinishedOrderResult, LoadResults, OrderTimeoutError, place_over_http
from lab.load.http_client import ACCESS_ERRORS, HttpConnection
from lab.load.order_generator import GeneratedOrder


@dataclass(slots=True)
class OrderPlacementResults(LoadResults):
    """The results of a load run: the orders that finished, failed or timed out.

    `last_finished_at` is the monotonic time at which the most recent order finished.
    """

    timed_out: list[GeneratedOrder] = field(default_factory=list)
    last_finished_at: float = 0.0

    @property
    def count(self) -> int:
        return len(self.finished) + len(self.failed) + len(self.timed_out)

    def has_reached(self, orders: float) -> bool:
        return self.count >= orders

    def add(self, other: "OrderPlacementResults") -> None:
        self.finished += other.finished
        self.failed += other.failed
        self.timed_out += other.timed_out


async def place_orders(
    address: tuple[str, int],
    orders: Sequence[GeneratedOrder],
    concurrency: int,
    timeout_seconds: float,
    clock: Clock,
    results: OrderPlacementResults,
) -> None:
    """Place all orders from `concurrency` clients, and return when each has finished, failed or timed out.

    Each outcome is added to `results` as soon as it is known. A 401 or 403 ends the run.
    """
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
                except ACCESS_ERRORS:
                    raise
                except DockyardError as error:
                    results.failed.append((order, error.message))
        finally:
            connection.close()

    async with asyncio.TaskGroup() as group:
        for _ in range(min(concurrency, len(orders))):
            group.create_task(run_client())


async def _place_with_timeout(
    connection: HttpConnection, host: str, order: GeneratedOrder, timeout_seconds: float, clock: Clock
) -> FinishedOrderResult:
    async with asyncio.timeout(timeout_seconds):
        return await place_over_http(connection, host, order, clock)


async def wait_until(condition: Callable[[], bool], clock: Clock, should_stop: Callable[[], bool]) -> bool:
    """Poll until `condition` is true and return True, or return False if `should_stop` becomes true first."""
    while not condition():
        if should_stop():
            return False
        await clock.sleep(0.02)
    return True
