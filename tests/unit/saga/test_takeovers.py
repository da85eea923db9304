"""Several processes run the sagas of one log: each its own, and those of who is lost are shared."""

import asyncio
import sys
from collections import Counter
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any

import pytest

from libs.coordination.membership import Membership
from libs.runtime.processes import this_process
from libs.saga.calls import CommandContext
from libs.saga.definition import Command, Saga
from libs.saga.entries import Ended, TakenOver
from libs.saga.executor import LEFT_SECONDS_MAX, SWEEP_SECONDS, Executor
from libs.saga.log import Instance
from libs.telemetry import metrics
from tests.fakes.leases import LEASE_SECONDS, MemoryLeases
from tests.fakes.manual_clock import ManualClock
from tests.fakes.saga_log import MemorySagaLog
from tests.simulation.machine import Machine, Remote
from tests.simulation.shop import Deliver, Shop, pass_time, settle
from tests.unit.saga.sagas import pivot, retriable, step

CHECKOUT = Saga("checkout", (step("take"), step("charge"), pivot("confirm"), retriable("tell")))
SAGAS = {"checkout": CHECKOUT}
NAMES = [f"o{number}" for number in range(60)]


@dataclass
class Process:
    executor: Executor
    membership: Membership
    machine: Machine
    task: "asyncio.Task[None]"
    ended: list[str] = field(default_factory=list)


class Platform:
    """Processes beside each other. The shop answers charges once `may_charge` is set."""

    def __init__(self, group: asyncio.TaskGroup) -> None:
        self.clock = ManualClock()
        self.log = MemorySagaLog()
        self.leases = MemoryLeases(self.clock)
        self.may_charge = asyncio.Event()
        self.shop = Shop(self._deliver)
        self.processes: list[Process] = []
        self._group = group

    async def _deliver(self, _: Command, context: CommandContext, deliver: Deliver) -> Any:
        if context.step == "charge":
            await self.may_charge.wait()
        return await deliver()

    async def begin(self, sagas: Mapping[str, Saga] = SAGAS) -> Process:
        machine = Machine(self.clock)
        membership = Membership(self.leases, machine)
        ended: list[str] = []
        executor = Executor(
            sagas,
            {"shop": Remote(self.shop, machine)},
            self.log,
            membership,
            machine,
            on_rest=lambda instance, _: ended.append(instance.saga_id),
        )
        made = Process(executor, membership, machine, self._group.create_task(executor.run()), ended)
        self.processes.append(made)
        await settle()
        return made

    async def place(self, at: Process, *names: str) -> None:
        now = self.clock.now()
        instances = [Instance(name, "checkout", 1, {}, "", now, runner=at.membership.token) for name in names]
        self.log.start(instances)
        at.executor.start(instances)
        await settle()

    async def runners(self) -> Mapping[str, int]:
        return {name: one.instance.runner for name, one in (await self.log.load(NAMES)).items()}


@asynccontextmanager
async def platform() -> AsyncIterator[Platform]:
    async with asyncio.TaskGroup() as group:
        made = Platform(group)
        yield made
        for one in made.processes:
            one.machine.thaw()
            one.task.cancel()


async def test_each_process_runs_the_sagas_that_it_started() -> None:
    async with platform() as p:
        one, two = await p.begin(), await p.begin()
        p.may_charge.set()
        await p.place(one, "o1")
        await p.place(two, "o2")
        assert (one.ended, two.ended) == (["o1"], ["o2"])
        lines = [line.entry for remembered in (await p.log.load(["o1", "o2"])).values() for line in remembered.lines]
        assert not any(isinstance(entry, TakenOver) for entry in lines)


async def test_what_a_lost_process_left_is_shared_among_the_living() -> None:
    async with platform() as p:
        lost, one, two = [await p.begin() for _ in range(3)]
        await p.place(lost, *NAMES)
        await pass_time(p.clock, 1)
        lost.task.cancel()
        await pass_time(p.clock, LEASE_SECONDS / 2)
        assert Counter((await p.runners()).values()) == {lost.membership.token: len(NAMES)}, "its lease still lasts"
        await pass_time(p.clock, LEASE_SECONDS)
        shares = Counter((await p.runners()).values())
        assert shares.keys() == {one.membership.token, two.membership.token}
        assert min(shares.values()) > len(NAMES) / 4
        p.may_charge.set()
        await settle(200)
        assert sorted(one.ended + two.ended) == sorted(NAMES)
        assert set(p.shop.dos.values()) == {1}
        taken = [line.entry for remembered in (await p.log.load(NAMES)).values() for line in remembered.lines]
        assert sum(isinstance(entry, TakenOver) for entry in taken) == len(NAMES), "nobody took up what another had"


async def test_what_a_process_left_when_it_stopped_is_taken_up_without_waiting_for_its_lease() -> None:
    async with platform() as p:
        leaving, one = await p.begin(), await p.begin()
        await p.place(leaving, "o1")
        leaving.task.cancel()
        await settle()
        await leaving.executor.drain()
        await pass_time(p.clock, LEASE_SECONDS / 2)
        assert (await p.runners())["o1"] == one.membership.token


async def test_who_was_frozen_for_longer_than_its_lease_writes_nothing() -> None:
    refused = metrics.SAGA_WRITES_REFUSED.labels("lease-expired")
    before = refused._value.get()
    async with platform() as p:
        frozen, other = await p.begin(), await p.begin()
        await p.place(frozen, "o1", "o2")
        frozen.machine.freeze()
        p.may_charge.set()
        await pass_time(p.clock, 2 * LEASE_SECONDS + SWEEP_SECONDS)
        assert sorted(other.ended) == ["o1", "o2"]
        written = {name: list(one.lines) for name, one in (await p.log.load(["o1", "o2"])).items()}
        frozen.machine.thaw()
        await settle()
        # It has heard the answers to its charges, and would confirm.
        assert refused._value.get() > before
        await pass_time(p.clock, LEASE_SECONDS)
        assert {name: list(one.lines) for name, one in (await p.log.load(["o1", "o2"])).items()} == written
        assert frozen.ended == []
        await p.place(frozen, "o3")
        assert frozen.ended == ["o3"], "it has joined again"
        assert set(p.shop.dos.values()) == {1}


async def test_what_the_newest_process_left_is_taken_up_as_soon_as_what_another_did() -> None:
    async with platform() as p:
        one, newest = await p.begin(), await p.begin()
        await pass_time(p.clock, LEASE_SECONDS / 2)
        assert one.membership.others, "they know each other"
        await p.place(newest, *NAMES)
        newest.task.cancel()
        await settle()
        await newest.executor.drain()
        await pass_time(p.clock, SWEEP_SECONDS)
        assert Counter((await p.runners()).values()) == {one.membership.token: len(NAMES)}


async def test_nobody_takes_anything_from_who_joined_a_moment_ago() -> None:
    """Others know him when they renew their leases, and may look for what is left before."""
    async with platform() as p:
        old = await p.begin()
        new = await p.begin()
        assert not old.membership.others
        await p.place(new, *NAMES)
        await old.executor._sweep()
        await settle()
        assert Counter((await p.runners()).values()) == {new.membership.token: len(NAMES)}
        new.task.cancel()
        await pass_time(p.clock, LEASE_SECONDS + LEFT_SECONDS_MAX + 2 * SWEEP_SECONDS)
        assert Counter((await p.runners()).values()) == {old.membership.token: len(NAMES)}, "he never came to be known"


@pytest.mark.skipif(sys.platform != "linux", reason="elsewhere nobody sees that a process has ended")
async def test_nor_while_another_one_is_found_to_have_ended() -> None:
    async with platform() as p:
        old = await p.begin()
        looked = 0

        async def leave(_: int) -> None:
            nonlocal looked
            await old.executor._sweep()
            looked += 1

        p.leases.leave = leave  # type: ignore[assignment]
        await p.leases.join(f"{this_process()}0")
        new = await p.begin()
        await p.place(new, *NAMES)
        looked = 0
        await pass_time(p.clock, LEASE_SECONDS / 2)
        assert looked
        assert Counter((await p.runners()).values()) == {new.membership.token: len(NAMES)}


async def test_what_one_process_cannot_take_up_another_does() -> None:
    """It is of a version that knows nothing of these sagas, and is not told apart by the ring."""
    async with platform() as p:
        lost, able = await p.begin(), await p.begin()
        await p.begin(sagas={})
        await p.place(lost, *NAMES)
        lost.task.cancel()
        p.may_charge.set()
        await pass_time(p.clock, LEASE_SECONDS + SWEEP_SECONDS)
        assert 0 < len(able.ended) < len(NAMES)
        await pass_time(p.clock, LEFT_SECONDS_MAX + 2 * SWEEP_SECONDS)
        assert sorted(able.ended) == sorted(NAMES)


async def test_a_saga_that_was_started_under_a_lease_that_is_over_is_found() -> None:
    async with platform() as p:
        gone, one = await p.begin(), await p.begin()
        gone.task.cancel()
        await settle()
        await gone.executor.drain()
        p.may_charge.set()
        late = Instance("o1", "checkout", 1, {}, "", p.clock.now(), runner=gone.membership.token)
        p.log.start([late])
        one.executor.start([late])
        await settle()
        assert one.ended == []
        await pass_time(p.clock, 2 * SWEEP_SECONDS)
        assert one.ended == ["o1"]
        assert (await p.log.load(["o1"]))["o1"].lines[-1].entry == Ended("completed")


async def test_who_has_no_lease_runs_nothing_also_what_is_nobodys() -> None:
    """It has not noticed yet that others may go on with everything."""
    async with platform() as p:
        one = await p.begin()
        p.may_charge.set()
        p.clock._elapsed += LEASE_SECONDS
        await p.place(one, "o1")
        assert one.membership.token == 0
        assert p.shop.calls == []
