"""The same plain actions as an orchestrated and as a choreographed saga, and a choreography's recovery under load.

`DOCKYARD_ONLY` selects pairs of cases by a regular expression, such as `conflict-for-ever in pivot`.
"""

import asyncio
import os
import re
from collections.abc import Callable

import pytest

from tests.framework.guarantees.once_only.behaviours import (
    BLOCKING,
    DELAYS,
    ERRORS,
    LOCKS,
    RACES,
    RARE_ERRORS,
    choose_timeouts,
)
from tests.framework.guarantees.once_only.comparison import check_pair, list_pairs
from tests.framework.guarantees.once_only.contracts import PACKING_SECONDS
from tests.framework.guarantees.once_only.directed_system import DirectedSystem, run_directed_system
from tests.support.platform_factory import PlatformFactory
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, work_for

ONLY = os.environ.get("DOCKYARD_ONLY", "")
SAMPLE = ["constraint-for-ever", "conflict-for-ever", "rejected-for-ever", "unavailable-once"]
SELECTIONS = {
    "sample": SAMPLE,
    "single-errors": [name for name, behaviour in ERRORS.items() if behaviour.runs == 1],
    "lasting-errors": [name for name, behaviour in ERRORS.items() if behaviour.runs != 1],
    "rare-errors": [*RARE_ERRORS],
    "waits": [*LOCKS, *DELAYS],
    "races": [*RACES],
    "blocking": [*BLOCKING],
    "grouped": [*SAMPLE, "bug-once", "late-constraint-for-ever"],
}
LOAD_SITES = ["orchestrated-last", "choreographed-last"]

# The participant is busy half of the time. It would never catch up if it ran and compensated every late flow.
FLOW_INTERVAL_SECONDS = 2 * PACKING_SECONDS
LATE_FLOWS = 12
# Only a step that races its deadline is compensated.
MAX_REFUNDS = 4


# The sample runs apart in CI, because these cases can reach the product's fixed timeouts on a busy machine.
@pytest.mark.parametrize(
    "selection",
    [
        pytest.param(
            name, marks=pytest.mark.real_timeouts if name == "sample" else pytest.mark.sweep
        )
        for name in SELECTIONS
    ],
)
async def test_a_choreography_ends_as_a_saga_would(
    start_platform: PlatformFactory, selection: str
) -> None:
    pairs = [pair for pair in list_pairs(SELECTIONS[selection]) if re.search(ONLY, pair.name)]
    settings = choose_timeouts(SELECTIONS[selection])

    async with run_directed_system(
        start_platform, settings, group_commit=selection == "grouped"
    ) as system:
        violations = await system.run([case for pair in pairs for case in pair], LOAD_SITES)
        effects = await system.list_effects()
        failure_codes = await system.read_failure_codes()

    for pair in pairs:
        violations += check_pair(pair, effects, failure_codes)
    assert not violations, "\n".join(violations)


async def load_until(
    system: DirectedSystem, is_enough: Callable[[list[str]], bool]
) -> dict[str, str]:
    """Start flows at a steady rate until their states meet a condition, and return those states."""
    flows: dict[str, str] = {}
    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
        while not is_enough(list(flows.values())):
            new_id, _ = await asyncio.gather(
                system.start_flow("hurried"), work_for(FLOW_INTERVAL_SECONDS)
            )
            states = await system.read_flows()
            flows = {flow_id: states[flow_id] for flow_id in (*flows, new_id)}
    return flows


@pytest.mark.sweep
async def test_flows_complete_again_after_a_pause_under_load(
    start_platform: PlatformFactory,
) -> None:
    async with run_directed_system(
        start_platform, choose_timeouts([]), group_commit=False
    ) as system:
        async with system.working():
            await load_until(system, lambda states: "completed" in states)
            with system.paused("depot"), system.paused("depot-2"):
                backlog = await load_until(
                    system, lambda states: states.count("aborted") >= LATE_FLOWS
                )
            await load_until(system, lambda states: states.count("completed") >= LATE_FLOWS)

        outcomes = await system.read_flows()
        effects = [effect for effect in await system.list_effects() if effect.step == "pack"]

    for flow_id, outcome in outcomes.items():
        phases = [effect.what for effect in effects if effect.id == flow_id]
        assert (outcome, phases) in [
            ("completed", ["do"]),
            ("compensated", []),
            ("compensated", ["do", "undo"]),
        ]

    refunded = {effect.id for effect in effects if effect.what == "undo"}
    assert refunded.isdisjoint(flow_id for flow_id, state in backlog.items() if state == "aborted")
    assert len(refunded) <= MAX_REFUNDS
