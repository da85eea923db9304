"""A simulation of sagas under seeded faults, and the invariants of its result."""

import asyncio
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import pairwise
from random import Random  # noqa: TID251  (seeded)
from typing import Any

from dockyard.cluster.lease_store import Member
from dockyard.cluster.membership import ClusterMembership
from dockyard.errors import DockyardError, InDoubtError, RejectedError, UnavailableError
from dockyard.jobs.retry_rule import RetryPolicy
from dockyard.saga.coordinator.scheduler import SagaScheduler
from dockyard.saga.declaration.definition import Activity, SagaPlan, Step, StepKind
from dockyard.saga.log.entries import Ended
from dockyard.saga.log.interface import (
    ENDED,
    AppendResult,
    LogAppendRequest,
    Room,
    SagaInstance,
    StoredSaga,
)
from dockyard.saga.state_machine import SagaState
from dockyard.saga.steps.invoker import ActivityAttempt, SagaParticipant, StepInvoker
from tests.framework.guarantees.simulation.fake_local_committer import MemoryLocalCommitter
from tests.framework.guarantees.simulation.fake_participant import (
    DeliverCommandCallback,
    FakeParticipant,
    run_until_idle,
)
from tests.framework.guarantees.simulation.freezable_clock import (
    FreezableParticipantClient,
    FreezableProcessClock,
)
from tests.framework.saga.unit.step_builders import remote
from tests.support.fakes.lease_store import MemoryLeaseStore
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.saga_log import MemorySagaLog

SAGAS_PER_RUN = 200
MAX_RUN_SECONDS = 900
# Crashes must stop eventually: progress is not guaranteed if they always recur within the longest retry delay.
MAX_CRASHES = 10
FREEZES_UNTIL_SECONDS = 30.0
LONG_RETRY = RetryPolicy(max_attempts=40, first_delay_seconds=0.1, max_delay_seconds=1.0)
SHORT_RETRY = RetryPolicy(max_attempts=4, first_delay_seconds=0.1, max_delay_seconds=0.4)


def _undoable(name: str, group: str = "") -> Step:
    return Step(
        name,
        remote(name),
        remote(f"undo-{name}"),
        retry=SHORT_RETRY,
        undo_retry=LONG_RETRY,
        group=group,
    )


CHECKOUT = SagaPlan(
    "checkout",
    (
        _undoable("deduct"),
        replace(_undoable("gift"), continues_if_rejected=True),
        _undoable("charge", group="reserve"),
        _undoable("book", group="reserve"),
        Step("confirm", remote("confirm"), kind=StepKind.PIVOT, retry=LONG_RETRY),
        Step("notify", remote("notify"), kind=StepKind.RETRIABLE, retry=LONG_RETRY),
    ),
)


@dataclass(frozen=True, slots=True)
class FaultProfile:
    """The fault settings of a simulation: a probability for each kind of fault, and crash and freeze intervals.

    An interval of 0 disables that fault.
    """

    never_sent: float = 0.0
    response_lost: float = 0.0
    arrives_later: float = 0.0
    arrives_twice: float = 0.0
    rejection_not_stored: float = 0.0
    write_fails: float = 0.0
    rejected: float = 0.1
    cancelled: float = 0.1
    crash_interval_seconds: float = 0.0
    freeze_interval_seconds: float = 0.0
    member_omitted: float = 0.0
    coordinators: int = 1
    local_commit: bool = False


class FaultyNetwork:
    """A simulated network that loses, delays, duplicates and reorders commands.

    A delayed command arrives even if its sender has crashed. A command may also be rejected before it reaches the
    barrier, as by a replica of another release.
    """

    def __init__(
        self,
        saga: SagaPlan,
        profile: FaultProfile,
        random: Random,
        clock: ManualClock,
        group: asyncio.TaskGroup,
    ) -> None:
        self._saga = saga
        self._profile = profile
        self._random = random
        # Sleeps on the manual clock, not in real time.
        self._wait = clock.sleep
        self._group = group

    async def __call__(
        self, _: Activity, attempt: ActivityAttempt, deliver: DeliverCommandCallback
    ) -> Any:
        profile = self._profile
        await self._wait(self._random.uniform(0, 0.2))
        if self._random.random() < profile.never_sent:
            raise UnavailableError("closed")
        # A rejection after the pivot would park the saga, and the simulation has no operator.
        can_reject = self._saga.step(attempt.step.partition(":")[0]).kind is not StepKind.RETRIABLE
        if can_reject and self._random.random() < profile.rejection_not_stored:
            raise RejectedError("the request is not valid in this release", code="invalid-request")
        if self._random.random() < profile.arrives_later:
            self._group.create_task(self._deliver_later(deliver))
            raise InDoubtError("no response")
        if self._random.random() < profile.arrives_twice:
            self._group.create_task(self._deliver_later(deliver))
        response = await deliver()
        if self._random.random() < profile.response_lost:
            raise InDoubtError("no response")
        return response

    async def _deliver_later(self, deliver: DeliverCommandCallback) -> None:
        await self._wait(self._random.expovariate(0.3))
        with suppress(DockyardError):
            await deliver()


class FaultySagaLogConnection:
    """A fake connection to the saga log, which fails randomly before or after a write and can be disconnected."""

    def __init__(
        self,
        log: MemorySagaLog,
        process: FreezableProcessClock,
        profile: FaultProfile,
        random: Random,
    ) -> None:
        self._log = log
        self._process = process
        self._profile = profile
        self._random = random
        self.is_disconnected = False

    async def write(self, appends: Sequence[LogAppendRequest]) -> Sequence[AppendResult]:
        await self._process.wait_until_running()
        self.maybe_fail_before_commit()
        results = await self._log.write(appends)
        self.maybe_fail_after_commit()
        await self._process.wait_until_running()
        return results

    def maybe_fail_before_commit(self) -> None:
        self._maybe_fail(UnavailableError("the saga log is unavailable"))

    def maybe_fail_after_commit(self) -> None:
        self._maybe_fail(InDoubtError("connection lost during commit"))

    async def find_runnable(
        self,
        rooms: Mapping[str, Room],
        excluded_owners: Collection[int],
        excluded_ids: Collection[str],
    ) -> Mapping[str, StoredSaga | None]:
        self.maybe_fail_before_commit()
        found = await self._log.find_runnable(rooms, excluded_owners, excluded_ids)
        await self._process.wait_until_running()
        return found

    async def pass_turns(self, turns: Collection[str] | None) -> None:
        self.maybe_fail_before_commit()
        await self._log.pass_turns(turns)
        self.maybe_fail_after_commit()

    async def load(self, saga_ids: Sequence[str]) -> Mapping[str, StoredSaga]:
        return await self._log.load(saga_ids)

    def _maybe_fail(self, error: DockyardError) -> None:
        if self.is_disconnected or self._random.random() < self._profile.write_fails:
            raise error


class FaultyLeaseStore:
    """A fake lease store client that fails randomly and can leave live saga coordinators out of the member list.

    An omitted member appears to be dead, so two coordinators may compete for its sagas.
    """

    def __init__(
        self,
        leases: MemoryLeaseStore,
        connection: FaultySagaLogConnection,
        process: FreezableProcessClock,
        profile: FaultProfile,
        random: Random,
    ) -> None:
        self.ttl_seconds = leases.ttl_seconds
        self._leases = leases
        self._connection = connection
        self._process = process
        self._profile = profile
        self._random = random

    async def acquire(self, process: str) -> int:
        self._connection.maybe_fail_before_commit()
        # Use no process name, so that the membership never detects a simulated process as exited.
        return await self._leases.acquire("")

    async def renew(self, token: int) -> Sequence[Member]:
        await self._process.wait_until_running()
        self._connection.maybe_fail_before_commit()
        members = await self._leases.renew(token)
        await self._process.wait_until_running()
        return [
            member for member in members if self._random.random() >= self._profile.member_omitted
        ]

    async def release(self, token: int) -> None:
        self._connection.maybe_fail_before_commit()
        await self._leases.release(token)


@dataclass(frozen=True, slots=True)
class SimulatedCoordinator:
    scheduler: SagaScheduler
    membership: ClusterMembership
    connection: FaultySagaLogConnection
    process: FreezableProcessClock
    task: asyncio.Task[None]


class SagaFaultSimulation:
    """A reproducible simulation of many sagas under random faults, with its coordinators, log and fake participant."""

    saga = CHECKOUT
    # This many of every ten sagas share a business key.
    sagas_per_key = 3

    def __init__(self, profile: FaultProfile, seed: int, sagas: int = SAGAS_PER_RUN) -> None:
        self.profile = profile
        self.random = Random(seed)  # noqa: S311
        self.clock = ManualClock()
        # Sleeps on the manual clock, not in real time.
        self._wait = self.clock.sleep
        self.log = MemorySagaLog(self.clock)
        self.leases = MemoryLeaseStore(self.clock)
        self.stopped: list[tuple[str, SagaState]] = []
        self.crashes = 0
        saga_ids = [f"o{number:03}" for number in range(sagas)]
        steps = [step.name for step in self.saga.steps if step.kind is not StepKind.RETRIABLE]
        pairs = [(name, step) for name in saga_ids for step in steps]
        self.rejected_steps = frozenset(
            pair for pair in pairs if self.random.random() < profile.rejected / len(steps)
        )
        self.saga_ids = saga_ids
        self.shop = FakeParticipant()

    async def run(self) -> None:
        async with asyncio.TaskGroup() as late_messages, asyncio.TaskGroup() as coordinators:
            self.shop = self._new_shop(
                FaultyNetwork(self.saga, self.profile, self.random, self.clock, late_messages)
            )
            running = [
                self._start_coordinator(coordinators) for _ in range(self.profile.coordinators)
            ]
            await run_until_idle(5)
            self._start_sagas(running)
            next_crash = self.profile.crash_interval_seconds or MAX_RUN_SECONDS
            next_freeze = self.profile.freeze_interval_seconds or MAX_RUN_SECONDS
            while self.log.statuses() != {ENDED}:
                await self._tick(running)
                now = self.clock.monotonic()
                if now > next_crash and self.crashes < MAX_CRASHES:
                    next_crash += self.profile.crash_interval_seconds
                    self._crash(running.pop(0))
                    running.append(self._start_coordinator(coordinators))
                if now > next_freeze and now < FREEZES_UNTIL_SECONDS:
                    next_freeze += self.profile.freeze_interval_seconds
                    coordinators.create_task(self._freeze(self.random.choice(running)))
                assert now < MAX_RUN_SECONDS, (
                    f"some sagas did not finish within {MAX_RUN_SECONDS} simulated seconds"
                )
            for coordinator in running:
                coordinator.process.thaw()
                coordinator.task.cancel()
            await self._let_late_messages_arrive()

    def _new_shop(self, network: FaultyNetwork) -> FakeParticipant:
        return FakeParticipant(network, self.rejected_steps)

    def _participants(
        self, process: FreezableProcessClock, connection: FaultySagaLogConnection
    ) -> dict[str, SagaParticipant]:
        return {"shop": FreezableParticipantClient(self.shop, process)}

    def _start_sagas(self, running: Sequence[SimulatedCoordinator]) -> None:
        """Spread the simulated sagas over the coordinators, and leave some for them to find."""
        for number, name in enumerate(self.saga_ids):
            owner = (
                running[number % (len(running) + 1)]
                if number % (len(running) + 1) < len(running)
                else None
            )
            turn = f"key {number // 10}" if number % 10 < self.sagas_per_key else None
            instance = SagaInstance(name, self.saga.name, 1, {}, "", self.clock.now(), turn=turn)
            self.log.start([instance])
            if owner:
                owner.scheduler.offer([instance])

    async def _tick(self, running: Sequence[SimulatedCoordinator]) -> None:
        await run_until_idle(15)
        if self.random.random() < self.profile.cancelled:
            running[0].scheduler.request_cancel(
                self.random.choice(self.saga_ids), "changed my mind"
            )
        self.clock.advance(0.1)

    def _start_coordinator(self, group: asyncio.TaskGroup) -> SimulatedCoordinator:
        process = FreezableProcessClock(self.clock)
        connection = FaultySagaLogConnection(self.log, process, self.profile, self.random)
        membership = ClusterMembership(
            FaultyLeaseStore(self.leases, connection, process, self.profile, self.random), process
        )
        scheduler = SagaScheduler(
            [self.saga],
            StepInvoker(self._participants(process, connection), process),
            connection,
            membership,
            process,
            max_in_flight=120,
            on_stop=lambda instance, state: self.stopped.append((instance.saga_id, state)),
            committer=MemoryLocalCommitter(
                self.log,
                self.shop,
                connection.maybe_fail_before_commit,
                connection.maybe_fail_after_commit,
            )
            if self.profile.local_commit
            else None,
        )
        return SimulatedCoordinator(
            scheduler, membership, connection, process, group.create_task(scheduler.run())
        )

    def _crash(self, coordinator: SimulatedCoordinator) -> None:
        """Crash a simulated saga coordinator, so that it does nothing more and loses its unsaved log entries."""
        coordinator.connection.is_disconnected = True
        coordinator.process.thaw()
        coordinator.task.cancel()
        self.crashes += 1

    async def _freeze(self, coordinator: SimulatedCoordinator) -> None:
        """Freeze a simulated saga coordinator for a random time, which may exceed its lease and cause a takeover."""
        coordinator.process.freeze()
        await self._wait(self.random.uniform(0.2, 3) * self.leases.ttl_seconds)
        coordinator.process.thaw()

    async def _let_late_messages_arrive(self) -> None:
        for _ in range(100):
            await run_until_idle(5)
            self.clock.advance(5)


NO_FAULTS = FaultProfile(rejected=0.4)
LOSSY = FaultProfile(
    never_sent=0.15,
    response_lost=0.15,
    arrives_later=0.1,
    arrives_twice=0.1,
    rejection_not_stored=0.05,
)
FAULT_PROFILES = {
    "no faults": NO_FAULTS,
    "lossy": LOSSY,
    "log write failures": replace(LOSSY, write_fails=0.05),
    "crashes": replace(LOSSY, write_fails=0.02, crash_interval_seconds=0.7),
    "two coordinators and crashes": replace(
        LOSSY, coordinators=2, crash_interval_seconds=1.0, write_fails=0.02
    ),
    "three processes that freeze": replace(LOSSY, coordinators=3, freeze_interval_seconds=1.5),
    "inconsistent membership": replace(LOSSY, coordinators=3, member_omitted=0.3, write_fails=0.02),
    "local commit": replace(LOSSY, local_commit=True, write_fails=0.05),
    "all faults": replace(
        LOSSY,
        local_commit=True,
        coordinators=3,
        crash_interval_seconds=2.0,
        freeze_interval_seconds=2.5,
        member_omitted=0.1,
        write_fails=0.02,
    ),
}


async def check_invariants(simulation: SagaFaultSimulation) -> None:
    """Assert that every saga completed or was fully compensated, with no duplicate effect.

    The outcomes that the schedulers reported must also match the log.
    """
    stored = await simulation.log.load(simulation.saga_ids)
    outcomes = {name: _outcome(stored[name]) for name in simulation.saga_ids}
    assert set(outcomes.values()) <= {"completed", "compensated"}
    assert (
        max(simulation.shop.action_counts.values()) == 1
        and max(simulation.shop.compensation_counts.values(), default=1) == 1
    )
    for name, outcome in outcomes.items():
        active_effects = {
            step.name: simulation.shop.active_effects(name, step.name) for step in CHECKOUT.steps
        }
        if (name, "gift") in simulation.rejected_steps:
            assert active_effects.pop("gift") == 0
        assert set(active_effects.values()) == {1 if outcome == "completed" else 0}, (
            f"{name} {outcome}: {active_effects}"
        )
    for earlier, later in pairwise(stored.values()):
        if earlier.instance.turn and earlier.instance.turn == later.instance.turn:
            assert earlier.records[-1].at <= later.records[0].at, (
                f"{later.instance.saga_id} did not wait for its turn"
            )
    reported = dict(simulation.stopped)
    assert all(outcomes[name] == state.outcome for name, state in reported.items())


def _outcome(saga: StoredSaga) -> str:
    last = saga.records[-1].entry
    return last.outcome if isinstance(last, Ended) else saga.status
