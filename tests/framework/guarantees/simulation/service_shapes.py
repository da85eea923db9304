"""Simulated services of many shapes, and the load on them, in virtual time. All randomness comes from a seed."""

import asyncio
from collections.abc import Callable
from contextlib import nullcontext
from dataclasses import dataclass
from random import Random  # noqa: TID251  (seeded)

from dockyard.errors import OverloadedError
from dockyard.resilience.admission import DEFAULT_MAX_LATENCY_SECONDS, AdmissionController
from tests.support.virtual_time import LoopClock
from tests.support.waiting import work_for


@dataclass(frozen=True)
class Shape:
    """A pool of workers with a queue in front of it.

    Attributes:
        capacity: The requests per second that it can serve, once its speed has stopped changing.
        work_seconds: Returns how long the next request occupies a worker.
        patience_seconds: A later response is of no use to its client.
        timeout_seconds: The service's own limit on a request's waiting and work.
    """

    workers: int
    capacity: float
    work_seconds: Callable[[SimulatedService], float]
    patience_seconds: float = 5
    timeout_seconds: float | None = None


class SimulatedService:
    """A service behind admission control, or without it as a control."""

    def __init__(
        self,
        shape: Shape,
        *,
        seed: int = 1,
        is_protected: bool = True,
        max_latency_seconds: float = DEFAULT_MAX_LATENCY_SECONDS,
    ) -> None:
        self.shape = shape
        self.random = Random(seed)  # noqa: S311  (not used for security)
        self.busy_workers = 0
        self.refusals = 0
        self.controller = AdmissionController(
            "work", clock=LoopClock(), max_latency_seconds=max_latency_seconds
        )
        self._is_protected = is_protected
        self._pool = asyncio.Semaphore(shape.workers)

    @property
    def now(self) -> float:
        return asyncio.get_running_loop().time()

    async def measure_goodput(self, *phases: tuple[float, float]) -> float:
        """Send Poisson arrivals, and return the last phase's goodput as a percentage of what was possible.

        A phase is a multiple of the capacity, and a duration in seconds.
        """
        requests: list[asyncio.Task[bool]] = []
        async with asyncio.TaskGroup() as group:
            for factor, seconds in phases:
                requests.clear()
                until = self.now + seconds
                while self.now < until:
                    await asyncio.sleep(self.random.expovariate(factor * self.shape.capacity))
                    requests.append(group.create_task(self.request()))

        served = sum(request.result() for request in requests)
        return 100 * served / min(len(requests), seconds * self.shape.capacity)

    async def request(self) -> bool:
        """Send one request, and return whether it was served in time."""
        sent_at = self.now
        try:
            async with self.controller.slot() if self._is_protected else nullcontext():
                await self._work()
        except OverloadedError:
            self.refusals += 1
            return False
        except TimeoutError:
            return False
        return self.now - sent_at <= self.shape.patience_seconds

    async def _work(self) -> None:
        async with asyncio.timeout(self.shape.timeout_seconds), self._pool:
            self.busy_workers += 1
            try:
                await work_for(self.shape.work_seconds(self))
            finally:
                self.busy_workers -= 1
