"""A platform that nobody else uses, with a shop that never runs out, and the customers of a drill."""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager
from itertools import count

from dockyard.audit.run import audit_databases
from dockyard.drill.open_loop import Manners, OpenLoop
from dockyard.load.cpu import resident_bytes
from dockyard.load.drive import Tally, closed_loop
from dockyard.load.orders import Draw, Drawn, Lines
from dockyard.load.seed import seed
from dockyard.local.platform import Platform
from libs.runtime.clock import Clock, Ids

STOCK = 10**9
PARCELS_PER_DAY = 10**6
# With more of them at once each would only wait.
CUSTOMERS = 64
WARM_UP_SECONDS, CAPACITY_SECONDS = 3.0, 10.0
SETTLE_SECONDS = 300.0
LOOK_SECONDS = 0.25

Tell = Callable[[str], None]


def orders(draw: str, customer: str = "") -> Iterator[Drawn]:
    """Orders of thousands of customers, or of this one."""
    for drawn in Draw(1, {}, Lines.ONE, draw):
        if customer:
            drawn.body["customer_id"] = customer
        yield drawn


class Ground:
    def __init__(self, platform: Platform, clock: Clock, tell: Tell) -> None:
        self.platform = platform
        self.clock = clock
        self.tell = tell
        self.addresses = {name: (one.host, one.http_port) for name, one in platform.addresses.items()}
        self._run = Ids(clock).new("drill")
        self._draws = count()
        self.full_load_p99_ms = 0.0

    async def open(self) -> float:
        """Load the sample data, measure `full_load_p99_ms`, and return the capacity in orders per second."""
        self.tell("preparing 1,000 products and two carriers")
        await seed(self.addresses, self.clock, run=self._run, stock=STOCK, parcels_per_day=PARCELS_PER_DAY)
        self.tell("measuring the platform's capacity")
        await self._full_load(WARM_UP_SECONDS)
        tally = await self._full_load(CAPACITY_SECONDS)
        self.full_load_p99_ms = tally.latency_ms(0.99)
        capacity = len(tally.ended) / CAPACITY_SECONDS
        self.tell(f"{capacity:.0f} orders/s")
        return capacity

    async def _full_load(self, seconds: float) -> Tally:
        tally, until = Tally(), self.clock.monotonic() + seconds
        await closed_loop([self.addresses["order"]], self.orders(), CUSTOMERS, until, self.clock, tally)
        return tally

    def draw(self) -> str:
        """A name for one series of orders; no two have the same keys."""
        return f"{self._run}-{next(self._draws)}"

    def orders(self) -> Iterator[Drawn]:
        return orders(self.draw())

    def customers(self, manners: Manners | None = None) -> OpenLoop:
        return OpenLoop(self.addresses["order"], self.orders(), self.clock, manners)

    async def violations(self) -> int | None:
        """Of the guarantees, once every order has ended; None when some do not end."""
        self.tell("auditing")
        report = await audit_databases(self.platform.database_urls, self.clock, SETTLE_SECONDS, self.tell)
        return len(report.violations) if report.settled else None

    @asynccontextmanager
    async def watched(self, service: str) -> AsyncIterator["Memory"]:
        """The memory of a service while the block lasts."""
        memory = Memory(self.platform.pid(service))
        async with asyncio.TaskGroup() as group:
            watching = group.create_task(memory.watch(self.clock))
            yield memory
            watching.cancel()


class Memory:
    """How much a process grows while it is watched."""

    def __init__(self, pid: int) -> None:
        self._pid = pid
        self._before = self._most = resident_bytes(pid)

    @property
    def growth_percent(self) -> float:
        return round(100 * (self._most / self._before - 1), 1)

    async def watch(self, clock: Clock) -> None:
        """Until it is cancelled."""
        while True:
            self._most = max(self._most, resident_bytes(self._pid))
            await clock.sleep(LOOK_SECONDS)
