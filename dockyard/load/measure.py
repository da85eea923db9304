"""A platform under load, and what an order costs it: time, CPU of every process, and what its databases have to do."""

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, fields
from typing import Any

from dockyard.audit.run import Report, audit_databases
from dockyard.load.cpu import tree_seconds
from dockyard.load.databases import DatabaseWork, commits_before_response, read_database_work
from dockyard.load.drive import Tally, check_allowed, closed_loop
from dockyard.load.floor import Floor, run_floor
from dockyard.load.orders import Draw, Drawn, Lines, Twist
from dockyard.load.seed import Addresses, seed
from libs.runtime.clock import Clock, Ids

# Connections open, pools fill, statements are prepared: none of it is measured.
WARM_UP_SECONDS = 3.0
IDLE_SECONDS = 3.0
SETTLE_SECONDS = 60.0
FLOOR_SECONDS = 3.0
# Enough that no product sells out and no carrier fills up during any run.
STOCK = 10**9
PARCELS_PER_DAY = 10**6
REFUSED_SHARE = 0.1
POSTGRES = "postgres"


@dataclass(frozen=True, slots=True)
class Target:
    """The platform under load: where it listens, what it keeps, and its processes by name.

    `entrances` are the host and HTTP port of each process of the order service, where it has several and they are
    known. `admin_urls` is where each process has its metrics; nothing where nobody knows that these are all.
    """

    addresses: Addresses
    database_urls: Mapping[str, str]
    pids: Mapping[str, int]
    admin_urls: Mapping[str, str] = field(default_factory=dict)
    entrances: Sequence[tuple[str, int]] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Figures:
    """Of a stretch of load. `cpu_ms_by_process` adds up to `cpu_ms_per_order`.

    `databases_per_order` is what each process had of its database, the loops that also run when nobody orders included.
    It is empty where that cannot be counted.
    """

    seconds: float
    orders: int
    orders_per_s: float
    p50_ms: float
    p99_ms: float
    cpu_ms_per_order: float
    cpu_ms_by_process: Mapping[str, float]
    databases_per_order: Mapping[str, DatabaseWork]
    outcomes: Mapping[str, int]
    failed: int

    def by_name(self) -> dict[str, Any]:
        """For a result that says more about them."""
        return {one.name: getattr(self, one.name) for one in fields(self)}


class Bench:
    """Has customers order from a platform that never runs out of anything, all in one style."""

    def __init__(
        self, target: Target, coordination: str, number: int, clock: Clock, tell: Callable[[str], None]
    ) -> None:
        self._target = target
        self._coordination = coordination
        self._number = number
        self._clock = clock
        self._tell = tell
        self._run = Ids(clock).new("bench")
        self._orders: dict[Lines, Iterator[Drawn]] = {}

    async def open(self) -> DatabaseWork:
        """Fills the shop; what the databases of an idle platform have to do each second.

        Raises Invalid when the platform does not take orders of this style.
        """
        await check_allowed(*self._target.addresses["order"], self._coordination, self._clock)
        idle = await self._idle()
        self._tell("preparing 1,000 products and two carriers")
        addresses = self._target.addresses
        await seed(addresses, self._clock, run=self._run, stock=STOCK, parcels_per_day=PARCELS_PER_DAY)
        return idle

    async def _idle(self) -> DatabaseWork:
        if not self._target.admin_urls:
            return DatabaseWork()
        self._tell(f"measuring the idle platform for {IDLE_SECONDS:.0f} s")
        before, began = await self._database_work(), self._clock.monotonic()
        await self._clock.sleep(IDLE_SECONDS)
        found = per(await self._database_work(), before, self._clock.monotonic() - began)
        return sum(found.values(), DatabaseWork())

    async def load(self, concurrency: int, lines: Lines, seconds: float) -> Tally:
        """So many customers at once, spread over the entrances; each places an order when the last one has ended."""
        tally = Tally()
        until = self._clock.monotonic() + seconds
        orders = self._drawn(lines)
        entrances = self._target.entrances or [self._target.addresses["order"]]
        await closed_loop(entrances, orders, concurrency, until, self._clock, tally)
        return tally

    def _drawn(self, lines: Lines) -> Iterator[Drawn]:
        if lines not in self._orders:
            shares = {Twist.UNSERVED_ZONE: REFUSED_SHARE}
            self._orders[lines] = iter(Draw(self._number, shares, lines, f"{self._run}-{lines}", self._coordination))
        return self._orders[lines]

    async def measure(self, concurrency: int, lines: Lines, seconds: float) -> Figures:
        """The same, measured. The metrics are read outside of what is measured."""
        pids = self._target.pids
        work_before = await self._database_work()
        cpu_before, own_before, began = tree_seconds(pids.values()), time.process_time(), self._clock.monotonic()
        tally = await self.load(concurrency, lines, seconds)
        wall, own = self._clock.monotonic() - began, time.process_time() - own_before
        cpu_after = tree_seconds(pids.values())
        work_after = await self._database_work()
        orders = max(len(tally.ended), 1)
        cpu = {name: (cpu_after[pid] - cpu_before[pid]) * 1000 / orders for name, pid in pids.items()}
        cpu["load"] = own * 1000 / orders
        return Figures(
            seconds=round(wall, 1),
            orders=len(tally.ended),
            orders_per_s=round(len(tally.ended) / wall, 1),
            p50_ms=tally.latency_ms(0.5),
            p99_ms=tally.latency_ms(0.99),
            cpu_ms_per_order=round(sum(cpu.values()), 2),
            cpu_ms_by_process={name: round(ms, 2) for name, ms in sorted(cpu.items(), key=lambda one: -one[1])},
            databases_per_order=per(work_after, work_before, orders),
            outcomes=dict(tally.outcomes().most_common()),
            failed=len(tally.failed),
        )

    async def _database_work(self) -> Mapping[str, DatabaseWork]:
        return await read_database_work(self._target.admin_urls) if self._target.admin_urls else {}

    async def commits_before_response(self) -> float | None:
        """How many commits there are when a customer who is alone has the answer; None where others may commit."""
        if POSTGRES not in self._target.pids:
            return None
        self._tell("counting the commits before an answer")
        host, port = self._target.addresses["order"]
        draw = iter(Draw(self._number, {}, Lines.ONE, f"{self._run}-alone", self._coordination))
        return await commits_before_response(host, port, draw, self._target.database_urls["order"], self._clock)

    async def floor(self, concurrency: int, seconds: float = FLOOR_SECONDS) -> Floor:
        """What four bare commits an order cost, on the PostgreSQL that `dockyard up` has started."""
        postgres = self._target.pids[POSTGRES]
        return await run_floor(self._target.database_urls, postgres, concurrency, seconds, self._clock)

    async def audit(self) -> Report:
        self._tell("auditing")
        return await audit_databases(self._target.database_urls, self._clock, SETTLE_SECONDS, self._tell)


def per(after: Mapping[str, DatabaseWork], before: Mapping[str, DatabaseWork], by: float) -> dict[str, DatabaseWork]:
    """What came between two readings, for each of so many orders or seconds."""
    return {name: work.since(before[name], by) for name, work in after.items()}
