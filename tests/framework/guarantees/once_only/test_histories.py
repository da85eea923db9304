"""Random histories of the plain system: many generated sagas at once, under overlapping faults.

A seed fixes the declarations, the orders and the faults, but not the timing of the processes. With an odd seed, the
handlers use group commit.

One more history has no sagas, but a steady load of numbered events and flows, and two releases.
"""

import asyncio
import os
import random  # noqa: TID251  (a history must follow from its seed)
from collections import Counter
from collections.abc import Awaitable, Callable
from functools import partial
from itertools import count

import pytest

from dockyard.clock import SystemClock
from tests.framework.guarantees.once_only.shapes import generate_order
from tests.framework.guarantees.once_only.streaming_system import (
    DEPOTS,
    DESKS,
    StreamingSystem,
    run_streaming_system,
)
from tests.framework.guarantees.once_only.system import (
    REPLICAS,
    WORK_TIMEOUT_SECONDS,
    PlainSystem,
    run_plain_system,
)
from tests.support.platform_factory import PlatformFactory
from tests.support.waiting import work_for

SEED = int(os.environ.get("DOCKYARD_SEED", "0"))
# By default, there is one round.
SECONDS = float(os.environ.get("DOCKYARD_HISTORY_SECONDS", "0"))
SECONDS_PER_SEED = 300
ORDERS_PER_ROUND, ANNOUNCEMENTS_PER_ROUND = 30, 3
# The orders and the faults of a round begin within this time.
ROUND_SECONDS = 4
MAX_FAULT_SECONDS = 8
# Longer than a job's lease of 8 s, so that another replica claims the events of the frozen replica.
FREEZE_SECONDS = 11


async def inject(system: PlainSystem, replica: str, fault: str, seconds: float) -> None:
    match fault:
        case "kill":
            await system.kill(replica)
        case "restart":
            await asyncio.to_thread(system.platform.restart, replica)
        case "pause":
            with system.paused(replica):
                await work_for(seconds)
        case "stall" | "cut":
            link = system.links[replica]
            await (link.freeze() if fault == "stall" else link.cut())
            await work_for(seconds)
            await link.open()


async def start_after(seconds: float, work: Callable[[], Awaitable[None]]) -> None:
    await work_for(seconds)
    await work()


async def run_round(system: PlainSystem, choices: random.Random) -> None:
    outside = random.Random(choices.random())  # noqa: S311
    system.outside.choose_fault = lambda: outside.choice(["refuse", "fail", "delay", *[""] * 17])
    receipts = [
        system.new_receipt(generate_order(choices, system.shapes)) for _ in range(ORDERS_PER_ROUND)
    ]
    # Without replacement, because the supervisor takes one request to restart at a time.
    faults = choices.sample(
        ["kill", "kill", "restart", "pause", "pause", "stall", "stall", "cut"], 3
    )
    victims, desks = choices.sample(REPLICAS, choices.randint(1, len(faults))), REPLICAS[:2]
    for receipt in receipts:
        receipt.is_depot_disturbed = not set(victims) <= set(desks)
    events = [
        *(partial(system.place, receipt, choices.choice(desks)) for receipt in receipts),
        *(partial(system.announce, choices.choice(desks)) for _ in range(ANNOUNCEMENTS_PER_ROUND)),
        *(
            partial(system.abort, receipt, choices.choice(desks))
            for receipt in receipts
            if choices.random() < 0.3
        ),
        *(
            partial(inject, system, victim, fault, choices.uniform(0, MAX_FAULT_SECONDS))
            for victim, fault in zip(victims, faults, strict=False)
        ),
    ]
    async with system.working() as group:
        for event in events:
            group.create_task(start_after(choices.uniform(0, ROUND_SECONDS), event))
    print(
        dict(zip(victims, faults, strict=False)),
        dict(Counter(receipt.state for receipt in receipts)),
    )


@pytest.mark.sweep
@pytest.mark.parametrize("seed", range(SEED, SEED + max(1, round(SECONDS / SECONDS_PER_SEED))))
async def test_a_random_history_leaves_each_effect_once(
    start_platform: PlatformFactory, seed: int
) -> None:
    choices, clock = random.Random(seed), SystemClock()  # noqa: S311
    async with run_plain_system(
        start_platform, str(seed), group_commit=bool(seed % 2), has_failpoints=False
    ) as system:
        await system.add_links()
        ends_at = clock.monotonic() + min(SECONDS, SECONDS_PER_SEED)
        for number in count(1):
            print(f"seed {seed}, round {number}:", end=" ")
            await run_round(system, choices)
            violations = await system.find_new_violations()
            assert not violations, "\n".join(violations)
            if clock.monotonic() >= ends_at:
                break


async def disturb(system: StreamingSystem, choices: random.Random) -> None:
    """Freeze one replica of `depot`. Meanwhile kill the other two, and one replica of `desk`."""
    frozen, *killed = choices.sample(DEPOTS, len(DEPOTS))
    killed.append(choices.choice(DESKS))
    print(f"freeze {frozen}, kill {killed}")

    await system.wait_for_queued_entries()
    async with asyncio.TaskGroup() as group:
        group.create_task(inject(system, frozen, "pause", FREEZE_SECONDS))
        for replica in killed:
            delay_seconds = choices.uniform(0, ROUND_SECONDS)
            group.create_task(start_after(delay_seconds, partial(system.kill, replica)))


async def roll_out(
    system: StreamingSystem, choices: random.Random, *, is_batch: bool
) -> set[tuple[str, int]]:
    """Release one replica at a time, with faults while `depot` has both forms. Return the entries that have waited."""
    depots = choices.sample(DEPOTS, len(DEPOTS))
    disturbed_after = choices.choice(depots[:-1])
    waiting = set()

    for replica in (*depots, *DESKS):
        if replica in DEPOTS:
            waiting |= await system.wait_for_queued_entries()

        print(f"release {replica}, is_batch={is_batch}")
        await system.release(replica, is_batch=is_batch)
        if replica == disturbed_after:
            await disturb(system, choices)

    return waiting


@pytest.mark.sweep
@pytest.mark.parametrize("seed", [SEED])
async def test_events_apply_once_and_in_order_through_faults_and_releases(
    start_platform: PlatformFactory, seed: int
) -> None:
    choices = random.Random(seed)  # noqa: S311
    waiting = {}

    async with run_streaming_system(start_platform) as system:
        async with system.working(2 * WORK_TIMEOUT_SECONDS), system.loaded(choices):
            await system.wait_for_all_depots()

            for is_batch in (True, False):
                await disturb(system, choices)
                waiting[is_batch] = await roll_out(system, choices, is_batch=is_batch)

            await system.wait_for_all_depots()

        entries = await system.list_entries()
        outcomes = Counter((await system.read_flows()).values())

    # The checker has found nothing. The rest shows that the history could have broken its rules.
    rolled_back = max(entry.position for entry in entries) - len(entries)
    print(f"{len(entries)} entries, {rolled_back} rolled back, flows: {dict(outcomes)}")
    assert rolled_back > 0
    assert outcomes.keys() == {"completed", "compensated"}

    for is_batch, queued in waiting.items():
        applied = {(entry.key, entry.number) for entry in entries if entry.is_batch == is_batch}
        print(
            f"is_batch={is_batch}: applied {len(queued & applied)} of {len(queued)} waiting entries"
        )
        assert queued & applied
