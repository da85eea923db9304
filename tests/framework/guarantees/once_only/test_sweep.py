"""The sweep of the plain system: a kill, a pause, an abort and a lost response at every failpoint of a run."""

import asyncio
import os
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import pytest

from dockyard.testing.crash_sweep import ANY_LOG_WRITE, LOG_WRITE, CrashPoint, list_points
from tests.framework.guarantees.once_only.contracts import LOSE_RESPONSE
from tests.framework.guarantees.once_only.shapes import CALL_SHAPES, FIXED_SHAPES, Order
from tests.framework.guarantees.once_only.system import (
    DESCRIPTION,
    WORK_TIMEOUT_SECONDS,
    PlainSystem,
    other_desk,
    run_plain_system,
)
from tests.support.platform_factory import PlatformFactory
from tests.support.summary_sections import KILLED

FAULTS = ("kill", "pause", "abort", "lose")
# A run is an order, or None for the background work of an announcement.
RUNS: dict[str, Order | None] = {
    **{
        f"{name}-completed": Order(
            shape=name, rejects_repeat=name != "saga", is_cancelled=name in {"pending", "tcc"}
        )
        for name in FIXED_SHAPES
    },
    **{
        f"{name}-rejected": Order(shape=name, rejected_at=shape.pivot, is_direct=True)
        for name, shape in FIXED_SHAPES.items()
    },
    **{
        f"{name}-aborted": Order(shape=name, aborted_at=shape.steps_before[-1])
        for name, shape in FIXED_SHAPES.items()
        if shape.before
    },
    "outside-in-doubt-rejected": Order(
        shape="outside", api_fault="fail-once", rejected_at="local-0", is_direct=True
    ),
    **{
        f"{name}-throttled": Order(shape=name, api_fault="throttle", is_direct=True)
        for name in CALL_SHAPES
    },
    "background": None,
}
# Longer than the leases of a replica, a job and an outside call. After it, the other replica can get no further.
MAX_PAUSE_SECONDS = 15
# An abort takes longer only if it waits for the blocked replica.
MAX_ABORT_SECONDS = 0.5
# Selects the trials whose description contains this text, as a failure prints it.
ONLY = os.environ.get("DOCKYARD_ONLY", "")


class Trial:
    """One run, with a fault at one point. Both replicas of a service count towards the point's number."""

    def __init__(
        self, system: PlainSystem, run: str, fault: str = "", point: CrashPoint | None = None
    ) -> None:
        self.passed: list[CrashPoint] = []
        self.receipt = None if (order := RUNS[run]) is None else system.new_receipt(order)
        self._system = system
        self._fault = fault
        self._point = point
        self._counts: Counter[tuple[str, str]] = Counter()
        self._reached: asyncio.Future[str] = asyncio.Future()
        self._released = asyncio.Event()

    async def run(self) -> None:
        async with self._system.working() as group:
            await self._system.wait_for_leases()
            self._system.on_failpoint = self._on_failpoint
            try:
                work = group.create_task(self._work())
                ends: list[asyncio.Future[Any]] = [work, self._reached]
                await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
                self._system.on_failpoint = None
                if self._reached.done():
                    await self._inject(self._reached.result(), work, group)
            finally:
                self._released.set()
            await self._system.wait_for_leases()

    async def _work(self) -> None:
        await (self._system.place(self.receipt) if self.receipt else self._system.announce())
        await self._system.settle()

    async def _on_failpoint(self, replica: str, name: str) -> bytes:
        key = replica.partition("-")[0], name
        self._counts[key] += 1
        self.passed.append(CrashPoint(*key, self._counts[key]))
        if self.passed[-1] != self._point:
            return b""
        self._reached.set_result(replica)
        await self._released.wait()
        return LOSE_RESPONSE if self._fault == "lose" else b""

    async def _inject(
        self, replica: str, work: asyncio.Task[None], group: asyncio.TaskGroup
    ) -> None:
        if self.receipt and self._fault != "abort":
            self.receipt.is_depot_disturbed = replica.startswith("depot")
        if self._fault == "kill":
            await self._system.kill(replica)
        elif self._fault == "pause":
            with self._system.paused(replica):
                await asyncio.wait([work], timeout=MAX_PAUSE_SECONDS)
        elif self._fault == "abort" and self.receipt:
            abort = group.create_task(self._system.abort(self.receipt, other_desk(replica)))
            await asyncio.wait([abort], timeout=MAX_ABORT_SECONDS)


def select_points(passed: Sequence[CrashPoint], fault: str) -> Iterator[CrashPoint]:
    """Yield the points for a fault. Neighbours that a kill cannot tell apart may have a lease check between them."""
    if fault in {"kill", "abort"}:
        for service in DESCRIPTION.services:
            yield from list_points(
                service, [point.name for point in passed if point.service == service]
            )
        return
    points = (
        point
        for point in passed
        if LOG_WRITE not in point.name or point.name.endswith(ANY_LOG_WRITE)
    )
    yield from (point for point in points if fault == "pause" or "after" in point.name)


async def sweep(system: PlainSystem, run: str, fault: str, part: slice = slice(None)) -> list[str]:
    """Record a run, and repeat it with a fault at each point. Return the trials that reached their points."""
    await (recording := Trial(system, run)).run()
    if recording.receipt:
        assert recording.receipt.state == (
            "completed" if run.endswith("completed") else "compensated"
        )
    reached, violations = [], await system.find_new_violations()
    for point in list(select_points(recording.passed, fault))[part]:
        if ONLY in (description := f"{fault} {run} at {point}"):
            print(description)
            await (trial := Trial(system, run, fault, point)).run()
            violations += [
                f"{description}: {violation}" for violation in await system.find_new_violations()
            ]
            if point in trial.passed:
                reached.append(description)
            else:
                print("  did not recur")
    assert not violations, "\n".join(violations)
    return reached


@pytest.mark.sweep_except("pivot-completed-pause", "pivot-rejected-kill")
@pytest.mark.parametrize(
    ("run", "fault"),
    [(run, fault) for fault in FAULTS for run in RUNS if RUNS[run] or fault != "abort"],
)
async def test_a_fault_at_any_point_leaves_each_effect_once(
    start_platform: PlatformFactory,
    record_property: Callable[[str, object], None],
    run: str,
    fault: str,
) -> None:
    async with run_plain_system(start_platform) as system:
        reached = await sweep(system, run, fault)

    assert reached
    for description in reached:
        record_property(KILLED, description)


@pytest.mark.sweep
@pytest.mark.xdist_group("once-only-sample")
async def test_each_run_survives_a_fault_at_one_point(start_platform: PlatformFactory) -> None:
    async with run_plain_system(start_platform) as system:
        for number, run in enumerate(RUNS):
            await sweep(system, run, FAULTS[number % len(FAULTS)], slice(number + 1, number + 2))


@pytest.mark.xdist_group("once-only-sample")
async def test_a_call_that_only_got_429_is_dropped(start_platform: PlatformFactory) -> None:
    async with run_plain_system(start_platform) as system:
        for name in CALL_SHAPES:
            await Trial(system, f"{name}-throttled").run()
        assert await system.find_new_violations() == []


@pytest.mark.sweep
@pytest.mark.parametrize("run", ["tcc-rejected", "background"])
async def test_a_kill_in_a_group_leaves_each_effect_once(
    start_platform: PlatformFactory, run: str
) -> None:
    async with run_plain_system(start_platform, group_commit=True) as system:
        assert await sweep(system, run, "kill")


@pytest.mark.parametrize("group_commit", [False, True], ids=["alone", "grouped"])
async def test_all_runs_at_once_lose_no_update(
    start_platform: PlatformFactory, group_commit: bool
) -> None:
    async with (
        run_plain_system(start_platform, group_commit=group_commit, has_failpoints=False) as system,
        system.working() as group,
    ):
        # No replica is paused here. On a slow machine, impatient clients would overload both with their repeats.
        system.request_timeout_seconds = WORK_TIMEOUT_SECONDS
        for replica in ("desk", "desk-2"):
            for order in RUNS.values():
                group.create_task(
                    system.place(system.new_receipt(order), replica)
                    if order
                    else system.announce(replica)
                )
