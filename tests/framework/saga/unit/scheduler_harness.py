"""A saga scheduler on fakes, whose log writes a test can hold back."""

import asyncio
from collections.abc import AsyncIterator, Callable, Collection, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass

import httpx

from dockyard.cluster.membership import ClusterMembership
from dockyard.saga.coordinator.scheduler import SagaScheduler
from dockyard.saga.declaration.definition import SagaPlan
from dockyard.saga.log.entries import AnyLogEntry, Started
from dockyard.saga.log.interface import (
    AppendResult,
    LogAppendRequest,
    LogRecord,
    Room,
    SagaInstance,
    StoredSaga,
)
from dockyard.saga.state_machine import SagaState, fold, is_urgent
from dockyard.saga.steps.invoker import StepInvoker
from tests.framework.guarantees.simulation.fake_local_committer import MemoryLocalCommitter
from tests.framework.guarantees.simulation.fake_participant import (
    FakeParticipant,
    SimulatedNetwork,
    reliable_network,
    run_until_idle,
)
from tests.framework.saga.unit.step_builders import pivot, retriable, step
from tests.support.fakes.lease_store import MemoryLeaseStore
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.saga_log import MemorySagaLog

CHECKOUT = SagaPlan(
    "checkout", (step("deduct"), step("charge"), pivot("confirm"), retriable("notify"))
)
SAGAS = [CHECKOUT]


class GatedSagaLog:
    """A fake saga log whose writes wait until a test sets `gate`, and raise the errors queued in `failures`."""

    def __init__(self, log: MemorySagaLog) -> None:
        self._log = log
        self.gate = asyncio.Event()
        self.gate.set()
        self.failures: list[Exception] = []

    async def write(self, appends: Sequence[LogAppendRequest]) -> Sequence[AppendResult]:
        await self.gate.wait()
        if self.failures:
            raise self.failures.pop()
        return await self._log.write(appends)

    async def find_runnable(
        self,
        rooms: Mapping[str, Room],
        excluded_owners: Collection[int],
        excluded_ids: Collection[str],
    ) -> Mapping[str, StoredSaga | None]:
        found = await self._log.find_runnable(rooms, excluded_owners, excluded_ids)
        await self.after_search(found)
        return found

    async def after_search(self, found: Collection[str]) -> None:
        pass

    async def pass_turns(self, turns: Collection[str] | None) -> None: ...

    async def load(self, saga_ids: Sequence[str]) -> Mapping[str, StoredSaga]:
        return await self._log.load(saga_ids)


@dataclass
class SchedulerHarness:
    """A test harness that holds a saga scheduler, a manual clock, and in-memory fakes of its dependencies."""

    clock: ManualClock
    memory_log: MemorySagaLog
    log: GatedSagaLog
    shop: FakeParticipant
    scheduler: SagaScheduler
    stopped: list[tuple[str, SagaState]]
    committer: MemoryLocalCommitter
    leases: MemoryLeaseStore
    membership: ClusterMembership

    def start(self, *saga_ids: str, saga: SagaPlan = CHECKOUT) -> None:
        instances = [self.instance(saga_id, saga) for saga_id in saga_ids]
        self.memory_log.start(instances)
        self.scheduler.offer(instances)

    def instance(self, saga_id: str, saga: SagaPlan = CHECKOUT) -> SagaInstance:
        return SagaInstance(
            saga_id, saga.name, saga.version, {"order": saga_id}, "", self.clock.now()
        )

    async def leave(self, saga_id: str, *entries: AnyLogEntry, saga: SagaPlan = CHECKOUT) -> None:
        """Store a saga as a replica has left it when it crashed."""
        self.memory_log.start([self.instance(saga_id, saga)])
        records = [
            LogRecord(seq, self.clock.now(), entry)
            for seq, entry in enumerate((Started(), *entries), 1)
        ]
        urgent = is_urgent(saga, fold(entries))
        await self.memory_log.write([LogAppendRequest(saga_id, records, is_urgent=urgent)])

    async def load(self, saga_id: str) -> StoredSaga:
        return (await self.memory_log.load([saga_id]))[saga_id]

    async def entries(self, saga_id: str) -> list[AnyLogEntry]:
        return [record.entry for record in (await self.load(saga_id)).records]

    async def entry_types(self, saga_id: str) -> list[str]:
        return [type(entry).__name__ for entry in await self.entries(saga_id)]


@asynccontextmanager
async def running_scheduler(
    *,
    network: SimulatedNetwork = reliable_network,
    rejected_steps: Collection[tuple[str, str]] = (),
    sagas: Sequence[SagaPlan] = SAGAS,
    memory_log: MemorySagaLog | None = None,
    max_in_flight: int = 100,
    setup: Callable[[SchedulerHarness], None] = lambda _: None,
    local_commit: bool = False,
    leases: MemoryLeaseStore | None = None,
) -> AsyncIterator[SchedulerHarness]:
    clock = ManualClock()
    inner_log = memory_log or MemorySagaLog(clock)
    log = GatedSagaLog(inner_log)
    shop = FakeParticipant(network, frozenset(rejected_steps))
    committer = MemoryLocalCommitter(inner_log, shop)
    stopped: list[tuple[str, SagaState]] = []
    leases = leases or MemoryLeaseStore(clock)
    membership = ClusterMembership(leases, clock)
    scheduler = SagaScheduler(
        sagas,
        StepInvoker({"shop": shop}, clock),
        log,
        membership,
        clock,
        max_in_flight=max_in_flight,
        on_stop=lambda instance, state: stopped.append((instance.saga_id, state)),
        committer=committer if local_commit else None,
    )
    harness = SchedulerHarness(
        clock, inner_log, log, shop, scheduler, stopped, committer, leases, membership
    )
    setup(harness)
    async with asyncio.TaskGroup() as group:
        running = group.create_task(scheduler.run())
        await run_until_idle()
        yield harness
        running.cancel()


def http_error(status: int, retry_after: str = "") -> httpx.HTTPStatusError:
    response = httpx.Response(status, headers={"Retry-After": retry_after})
    return httpx.HTTPStatusError(
        "refused", request=httpx.Request("POST", "http://bank"), response=response
    )
