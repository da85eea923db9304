"""Processes are killed, or stand still, while customers order at all processes of the order service."""

import asyncio
import signal
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import dataclass, replace
from itertools import cycle, pairwise
from statistics import median
from urllib.parse import urlsplit

from dockyard.certificates import admin_url
from dockyard.drill.drill import Drill
from dockyard.drill.ground import Ground
from dockyard.drill.network import Edge
from dockyard.drill.report import AtMost, LowerThanControl, Run
from dockyard.drill.spread import Ended, Spread
from dockyard.local.vitals import Lease, ask
from libs.topology import HOST, TALKING

# Who was killed is known to be gone at once on one machine, and elsewhere when its lease is over.
LEASE_SECONDS = 4.0
LOST_SECONDS = 3 * LEASE_SECONDS
# At each process of the order service: far from what they can do, so that who waits waits for the fault.
CUSTOMERS = 4
CALM_SECONDS = 3.0
DATABASE = "postgres"
HELD = "the lost replica's last order ended after, s"
GAP = "longest time without a completed order, s"
FAILED = "failed orders"
SLOWER = "median latency during a restart / normal median"


@asynccontextmanager
async def ordering(ground: Ground) -> AsyncIterator[Spread]:
    """Customers order while the block lasts, after a calm beginning and before a calm end."""
    await ground.open()
    addresses = {name: (HOST, one.http_port) for name, one in ground.platform.replicas("order").items()}
    customers, over = Spread(addresses, ground.orders(), ground.clock), asyncio.Event()
    async with asyncio.TaskGroup() as group:
        group.create_task(customers.load(CUSTOMERS, over))
        await ground.clock.sleep(CALM_SECONDS)
        try:
            yield customers
            await ground.clock.sleep(CALM_SECONDS)
        finally:
            over.set()


@dataclass(frozen=True, slots=True)
class _Loss:
    """A process was killed, another one took its place, and then nothing happened for a moment."""

    name: str
    at: float
    back_at: float
    over_at: float


async def kill(ground: Ground, seconds: float, *, protected: bool) -> Run:
    """One after the other, of each service in turn; the next when the last one has been back for a moment."""
    losses: list[_Loss] = []
    async with ordering(ground) as customers:
        until = ground.clock.monotonic() + seconds
        names = [name for service in TALKING for name in ground.platform.replicas(service)]
        for name in cycle(names):
            if len(losses) >= len(names) and ground.clock.monotonic() >= until:
                break
            ground.tell(f"{name} is killed")
            pid, at = ground.platform.kill(name), ground.clock.monotonic()
            customers.faults.append(at)
            await asyncio.to_thread(ground.platform.wait_ready, name, not_pid=pid)
            back_at = ground.clock.monotonic()
            await ground.clock.sleep(CALM_SECONDS)
            losses.append(_Loss(name, at, back_at, ground.clock.monotonic()))
    return _run(customers, protected, {"processes killed": len(losses), SLOWER: _slower(customers.told.ended, losses)})


def _slower(ended: Sequence[Ended], losses: Sequence[_Loss]) -> float | None:
    """How much longer orders took at the others while a process started than when nothing happened."""
    calm = [one.seconds for loss in losses for one in ended if loss.back_at < one.at < loss.over_at]
    meanwhile = [
        one.seconds for loss in losses for one in ended if loss.at < one.at < loss.back_at and one.process != loss.name
    ]
    return round(median(meanwhile) / median(calm), 2) if meanwhile and calm else None


async def freeze(ground: Ground, seconds: float, *, protected: bool) -> Run:
    """The busiest process of the order service stands still for three leases, then another one."""

    @asynccontextmanager
    async def stopped(name: str) -> AsyncIterator[None]:
        ground.platform.kill(name, signal.SIGSTOP)
        try:
            yield
        finally:
            ground.platform.kill(name, signal.SIGCONT)

    async def busiest() -> str:
        return max(await _leases(ground), key=lambda one: one[1].sagas)[0]

    async with ordering(ground) as customers:
        figures = await _losing(ground, customers, seconds, busiest, stopped)
    return _run(customers, protected, figures)


async def partition(ground: Ground, seconds: float, *, protected: bool) -> Run:
    """One process of the order service cannot reach its database; callers and the other services can reach it."""
    name = [*ground.platform.replicas("order")][-1]
    url = urlsplit(ground.platform.database_urls["order"])
    assert url.hostname and url.port, "the platform says where its database is"
    edge = Edge((url.hostname, url.port))
    await edge.open()
    there = url._replace(netloc=f"{url.netloc.rpartition('@')[0]}@{HOST}:{edge.port}")
    await asyncio.to_thread(ground.platform.restart, name, {"DOCKYARD_ORDER_DATABASE_URL": there.geturl()})

    @asynccontextmanager
    async def cut_off(_: str) -> AsyncIterator[None]:
        await edge.freeze()
        try:
            yield
        finally:
            await edge.open()

    async def victim() -> str:
        return name

    async with ordering(ground) as customers:
        figures = await _losing(ground, customers, seconds, victim, cut_off)
    # It has to end like the others.
    await asyncio.to_thread(ground.platform.restart, name, {})
    await edge.cut()
    return _run(customers, protected, figures)


async def _losing(
    ground: Ground,
    customers: Spread,
    seconds: float,
    whom: Callable[[], Awaitable[str]],
    lost: Callable[[str], AbstractAsyncContextManager[None]],
) -> dict[str, float | None]:
    """Loses one process after the other for three leases each: what became of the orders that they held."""
    held: list[float] = []
    times = 0
    until = ground.clock.monotonic() + seconds
    while times == 0 or ground.clock.monotonic() < until:
        name = await whom()
        ground.tell(f"{name} is lost for {LOST_SECONDS:.0f} s")
        began = ground.clock.monotonic()
        customers.faults.append(began)
        async with lost(name):
            await ground.clock.sleep(LOST_SECONDS)
        times += 1
        await ground.clock.sleep(CALM_SECONDS)
        held += [one.ended_at - began for one in customers.told.ended if _was_held(one, name, began)]
    return {
        "replicas lost": times,
        "orders on the lost replica": len(held),
        HELD: round(max(held, default=0.0), 1),
        "writes rejected by fencing": sum(lease.writes_fenced for _, lease in await _leases(ground)),
    }


async def failover(ground: Ground, seconds: float, *, protected: bool) -> Run:
    """The database server is killed, and again when it is back."""
    killed = 0
    async with ordering(ground) as customers:
        until = ground.clock.monotonic() + seconds
        while killed == 0 or ground.clock.monotonic() < until:
            ground.tell("PostgreSQL is killed")
            pid = ground.platform.kill(DATABASE)
            customers.faults.append(ground.clock.monotonic())
            killed += 1
            await asyncio.to_thread(ground.platform.wait_ready, DATABASE, not_pid=pid)
            await ground.clock.sleep(CALM_SECONDS)
    return _run(customers, protected, {"database restarts": killed})


def _was_held(one: Ended, process: str, at: float) -> bool:
    return one.process == process and one.at < at < one.ended_at


async def _leases(ground: Ground) -> Sequence[tuple[str, Lease]]:
    """Of the processes that hold one."""
    urls = {name: admin_url(one.admin_url) for name, one in ground.platform.replicas("order").items()}
    told = await asyncio.gather(*(asyncio.to_thread(ask, url) for url in urls.values()))
    return [(name, vitals.lease) for name, vitals in zip(urls, told, strict=True) if vitals and vitals.lease]


def _run(customers: Spread, protected: bool, figures: dict[str, float | None]) -> Run:
    ended = sorted(customers.told.ended, key=lambda one: one.ended_at)
    began = ended[0].ended_at if ended else 0.0
    by_second = [0] * (int(ended[-1].ended_at - began) + 1 if ended else 0)
    for one in ended:
        by_second[int(one.ended_at - began)] += 1
    gap = max((after.ended_at - before.ended_at for before, after in pairwise(ended)), default=None)
    return Run(
        protected,
        {
            **figures,
            FAILED: len(customers.told.failed),
            GAP: None if gap is None else round(gap, 1),
            "retried orders": sum(one.tries > 1 for one in ended),
        },
        {"finished": len(ended), "failed": len(customers.told.failed)},
        by_second,
        [round(max(at - began, 0.0), 1) for at in customers.faults],
    )


KILL = Drill(
    "kill",
    "When any process is killed, another replica serves its clients and finishes its work.",
    kill,
    objectives=[AtMost(FAILED, 0)],
    budgets=[AtMost(GAP, LEASE_SECONDS + 1), AtMost(SLOWER, 2)],
    comparison=LowerThanControl(GAP),
    replicas=dict.fromkeys(TALKING, 2),
)
FREEZE = Drill(
    "freeze",
    "Other replicas take over the orders of a frozen process, which can write nothing when it resumes.",
    freeze,
    objectives=[AtMost(FAILED, 0)],
    budgets=[AtMost(GAP, LEASE_SECONDS + 1), AtMost(HELD, 9)],
    comparison=LowerThanControl(GAP),
    replicas={"order": 3},
)
PARTITION = replace(
    FREEZE,
    name="partition",
    hypothesis="Other replicas take over the orders of a process that is cut off from its database.",
    scenario=partition,
)
FAILOVER = Drill(
    "failover",
    "When the database server is killed and restarts, orders continue where they stopped.",
    failover,
    objectives=[AtMost(FAILED, 0)],
    budgets=[AtMost(GAP, 10)],
    replicas={"order": 2},
)
