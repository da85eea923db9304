"""Each behaviour in each kind of handler and hook of the plain system, under load and without any crash.

`DOCKYARD_ONLY` selects cases by a regular expression, such as `locked in timer`.
"""

import os
import re

import pytest

from tests.framework.guarantees.once_only.behaviours import (
    BLOCKING,
    DELAYS,
    ERRORS,
    LOCKS,
    RACES,
    choose_timeouts,
)
from tests.framework.guarantees.once_only.cases import list_cases
from tests.framework.guarantees.once_only.directed_system import run_directed_system
from tests.support.platform_factory import PlatformFactory

ONLY = os.environ.get("DOCKYARD_ONLY", "")
SAMPLE = ["slow-beside-quick", "loses-once", "bug-for-ever", "rejected-once", "unavailable-once"]
SELECTIONS = {
    "sample": SAMPLE,
    "errors": [*ERRORS],
    "locks": [*LOCKS],
    "races": [*RACES],
    "delays": [*DELAYS],
    "blocking": [*BLOCKING],
    "grouped": [*SAMPLE, "bug-once", "late-constraint-for-ever"],
}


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
async def test_healthy_work_succeeds_and_broken_work_ends_with_its_cause(
    start_platform: PlatformFactory, selection: str
) -> None:
    cases = list_cases(SELECTIONS[selection])
    selected = [case for case in cases if re.search(ONLY, case.name)]
    settings = choose_timeouts(SELECTIONS[selection])

    async with run_directed_system(
        start_platform, settings, group_commit=selection == "grouped"
    ) as system:
        violations = await system.run(selected)

        for service in {
            case.site.service
            for case in selected
            if case.behaviour_name == "many-rows-beside-quick"
        }:
            if not system.has_logged(service, "keeps losing"):
                violations.append(f"many-rows-beside-quick in {service}: no warning")

    assert not violations, "\n".join(violations)
