"""Tests of saga takeover: each replica runs its own sagas, and the others share those of a failed replica."""

import asyncio
import sys
from collections import Counter
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace

import pytest

from dockyard.cluster.membership import ClusterMembership
from dockyard.errors import UnavailableError
from dockyard.process.liveness import current_process_name
from dockyard.saga.coordinator.scheduler import RETRY_SECONDS, SagaScheduler
from dockyard.saga.declaration.definition import SagaPlan
from dockyard.saga.log.entries import TakenOver
from dockyard.saga.log.interface import SagaInstance
from dockyard.saga.steps.invoker import StepInvoker
from dockyard.telemetry import metrics
from tests.framework.guarantees.simulation.fake_participant import (
    FakeParticipant,
    advance_time,
    run_until_idle,
)
from tests.framework.guarantees.simulation.freezable_clock import (
    FreezableParticipantClient,
    FreezableProcessClock,
)
from tests.framework.saga.unit.step_builders import pivot, retriable, step
from tests.support.fakes.lease_store import LEASE_TTL_SECONDS, MemoryLeaseStore
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.saga_log import MemorySagaLog

CHECKOUT = SagaPlan(
    "checkout", (step("deduct"), step("charge"), pivot("confirm"), retriable("notify"))
)
SAGAS = [CHECKOUT]
SAGA_IDS = [f"o{number}" for number in range(60)]


@dataclass
class SimulatedReplica:
    scheduler: SagaScheduler
    membership: ClusterMembership
    process: FreezableProcessClock
    task: asyncio.Task[None]
    ended: list[str] = field(default_factory=list)


class SimulatedReplicaCluster:
    """A test cluster of saga schedulers that share an in-memory log, a lease store and a fake participant.

    The participant blocks the `charge` step until `may_charge` is set.
    """

    def __init__(self, group: asyncio.TaskGroup) -> None:
        self.clock = ManualClock()
        self.log = MemorySagaLog(self.clock)
        self.leases = MemoryLeaseStore(self.clock)
        self.shop = FakeParticipant()
        self.may_charge = self.shop.pause("charge.do")
        self.replicas: list[SimulatedReplica] = []
        self._group = group

    async def start_replica(self, sagas: Sequence[SagaPlan] = SAGAS) -> SimulatedReplica:
        process = FreezableProcessClock(self.clock)
        membership = ClusterMembership(self.leases, process)
        ended: list[str] = []
        scheduler = SagaScheduler(
            sagas,
            StepInvoker({"shop": FreezableParticipantClient(self.shop, process)}, process),
            self.log,
            membership,
            process,
            on_stop=lambda instance, _: ended.append(instance.saga_id),
        )
        replica = SimulatedReplica(
            scheduler, membership, process, self._group.create_task(scheduler.run()), ended
        )
        self.replicas.append(replica)
        await run_until_idle()
        return replica

    async def start_sagas(self, replica: SimulatedReplica, *names: str) -> None:
        now = self.clock.now()
        instances = [SagaInstance(name, "checkout", 1, {}, "", now) for name in names]
        self.log.start(instances)
        replica.scheduler.offer(instances)
        await run_until_idle()

    async def owner_tokens(self) -> Mapping[str, int]:
        return {
            name: stored.instance.owner_token
            for name, stored in (await self.log.load(SAGA_IDS)).items()
        }


@asynccontextmanager
async def running_cluster() -> AsyncIterator[SimulatedReplicaCluster]:
    async with asyncio.TaskGroup() as group:
        cluster = SimulatedReplicaCluster(group)
        yield cluster
        for replica in cluster.replicas:
            replica.process.thaw()
            replica.task.cancel()


async def test_each_process_runs_the_sagas_that_it_started() -> None:
    async with running_cluster() as cluster:
        first, second = await cluster.start_replica(), await cluster.start_replica()
        cluster.may_charge.set()
        await cluster.start_sagas(first, "o1")
        await cluster.start_sagas(second, "o2")
        assert (first.ended, second.ended) == (["o1"], ["o2"])
        entries = [
            record.entry
            for stored in (await cluster.log.load(["o1", "o2"])).values()
            for record in stored.records
        ]
        assert not any(isinstance(entry, TakenOver) for entry in entries)


async def test_sagas_of_a_crashed_replica_are_shared_among_the_others() -> None:
    async with running_cluster() as cluster:
        crashed, first, second = [
            await cluster.start_replica([replace(CHECKOUT, max_concurrency=limit)])
            for limit in (60, 40, 40)
        ]
        await cluster.start_sagas(crashed, *SAGA_IDS)
        await advance_time(cluster.clock, 1)
        crashed.task.cancel()
        await advance_time(cluster.clock, LEASE_TTL_SECONDS / 2)
        assert Counter((await cluster.owner_tokens()).values()) == {
            crashed.membership.token: len(SAGA_IDS)
        }, "sagas must keep their owner until its lease expires"
        await advance_time(cluster.clock, LEASE_TTL_SECONDS)
        shares = Counter((await cluster.owner_tokens()).values())
        assert shares.keys() == {first.membership.token, second.membership.token}
        assert min(shares.values()) > len(SAGA_IDS) / 4
        cluster.may_charge.set()
        await run_until_idle(200)
        assert sorted(first.ended + second.ended) == sorted(SAGA_IDS)
        assert set(cluster.shop.action_counts.values()) == {1}
        entries = [
            record.entry
            for stored in (await cluster.log.load(SAGA_IDS)).values()
            for record in stored.records
        ]
        assert sum(isinstance(entry, TakenOver) for entry in entries) == len(SAGA_IDS), (
            "each saga must be taken over exactly once"
        )


async def test_graceful_shutdown_hands_sagas_over_before_the_lease_expires() -> None:
    async with running_cluster() as cluster:
        stopping, first = await cluster.start_replica(), await cluster.start_replica()
        await cluster.start_sagas(stopping, "o1")
        stopping.task.cancel()
        await run_until_idle()
        await stopping.scheduler.drain()
        await advance_time(cluster.clock, LEASE_TTL_SECONDS / 2)
        assert (await cluster.owner_tokens())["o1"] == first.membership.token


async def test_replica_frozen_beyond_its_lease_is_fenced_off() -> None:
    fenced_writes = metrics.SAGA_WRITES_FENCED.labels("lease-expired")
    before = fenced_writes._value.get()
    async with running_cluster() as cluster:
        frozen, other = await cluster.start_replica(), await cluster.start_replica()
        await cluster.start_sagas(frozen, "o1", "o2")
        frozen.process.freeze()
        cluster.may_charge.set()
        await advance_time(cluster.clock, 2 * LEASE_TTL_SECONDS + RETRY_SECONDS)
        assert sorted(other.ended) == ["o1", "o2"]
        written = {
            name: list(stored.records)
            for name, stored in (await cluster.log.load(["o1", "o2"])).items()
        }
        frozen.process.thaw()
        await run_until_idle()
        # The thawed replica has received its charge responses and tried to log the pivot decision.
        assert fenced_writes._value.get() > before
        await advance_time(cluster.clock, LEASE_TTL_SECONDS)
        assert {
            name: list(stored.records)
            for name, stored in (await cluster.log.load(["o1", "o2"])).items()
        } == written
        assert frozen.ended == []
        await cluster.start_sagas(frozen, "o3")
        assert frozen.ended == ["o3"], "the thawed replica must rejoin the cluster"
        assert set(cluster.shop.action_counts.values()) == {1}


async def test_replica_frozen_during_a_backoff_begins_no_attempt_after_its_lease() -> None:
    async with running_cluster() as cluster:
        frozen, other = await cluster.start_replica(), await cluster.start_replica()
        cluster.may_charge.set()
        cluster.shop.errors["charge.do"] = UnavailableError("closed")
        await cluster.start_sagas(frozen, "o1")
        frozen.process.freeze()
        cluster.shop.errors.clear()
        await advance_time(cluster.clock, 2 * LEASE_TTL_SECONDS + RETRY_SECONDS)
        assert other.ended == ["o1"]
        cluster.shop.calls.clear()
        frozen.process.thaw()
        await run_until_idle()
        assert cluster.shop.calls == []


async def test_sagas_of_the_newest_replica_are_taken_over_without_delay() -> None:
    async with running_cluster() as cluster:
        first, newest = await cluster.start_replica(), await cluster.start_replica()
        await advance_time(cluster.clock, LEASE_TTL_SECONDS / 2)
        assert first.membership.peer_tokens, "the first replica must have discovered its peer"
        await cluster.start_sagas(newest, *SAGA_IDS)
        newest.task.cancel()
        await run_until_idle()
        await newest.scheduler.drain()
        await advance_time(cluster.clock, RETRY_SECONDS)
        assert Counter((await cluster.owner_tokens()).values()) == {
            first.membership.token: len(SAGA_IDS)
        }


async def test_replica_does_not_take_sagas_from_a_replica_that_just_joined() -> None:
    """Check that a replica leaves alone the sagas of a peer that has just joined.

    A replica discovers new peers when it renews its lease, but it may search for sagas before that.
    """
    async with running_cluster() as cluster:
        cluster.leases.ttl_seconds = 60
        old = await cluster.start_replica()
        new = await cluster.start_replica()
        assert not old.membership.peer_tokens
        await cluster.start_sagas(new, *SAGA_IDS)
        await advance_time(cluster.clock, 10)
        assert Counter((await cluster.owner_tokens()).values()) == {
            new.membership.token: len(SAGA_IDS)
        }
        new.task.cancel()
        await advance_time(cluster.clock, 120, tick_seconds=1)
        assert Counter((await cluster.owner_tokens()).values()) == {
            old.membership.token: len(SAGA_IDS)
        }, "the sagas of a replica that was never discovered must be taken over"


@pytest.mark.skipif(sys.platform != "linux", reason="requires Linux: reads /proc")
async def test_new_replica_keeps_its_sagas_while_a_dead_member_is_removed() -> None:
    async with running_cluster() as cluster:
        old = await cluster.start_replica()
        searches = 0

        async def release(_: int) -> None:
            nonlocal searches
            await old.scheduler._poll()
            searches += 1

        cluster.leases.release = release  # type: ignore[assignment]
        await cluster.leases.acquire(f"{current_process_name()}0")
        new = await cluster.start_replica()
        await cluster.start_sagas(new, *SAGA_IDS)
        searches = 0
        await advance_time(cluster.clock, LEASE_TTL_SECONDS / 2)
        assert searches
        assert Counter((await cluster.owner_tokens()).values()) == {
            new.membership.token: len(SAGA_IDS)
        }


async def test_sagas_unknown_to_one_replica_are_taken_over_by_another() -> None:
    async with running_cluster() as cluster:
        crashed, capable = await cluster.start_replica(), await cluster.start_replica()
        await cluster.start_replica(sagas=[])
        await cluster.start_sagas(crashed, *SAGA_IDS)
        crashed.task.cancel()
        cluster.may_charge.set()
        await advance_time(cluster.clock, LEASE_TTL_SECONDS + RETRY_SECONDS)
        assert sorted(capable.ended) == sorted(SAGA_IDS)


async def test_replica_without_a_lease_does_not_run_unowned_sagas() -> None:
    """Check that a replica starts no saga after its lease has expired, even before its renewal task notices."""
    async with running_cluster() as cluster:
        first = await cluster.start_replica()
        cluster.may_charge.set()
        cluster.clock._elapsed += LEASE_TTL_SECONDS
        await cluster.start_sagas(first, "o1")
        assert first.membership.token == 0
        assert cluster.shop.calls == []
