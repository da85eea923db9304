"""Tests that every point at which a saga can be made to crash (failpoint) is declared and reached by a scenario."""

import subprocess
import sys
from pathlib import Path

import pytest

from dockyard.process.failpoints import arm, failpoint
from dockyard.saga.log.writer import saga_failpoints
from tests.framework.saga.unit.failpoint_coverage_script import CHECKOUT

ROOT = Path(__file__).parents[4]


def test_every_failpoint_is_reached_by_some_scenario() -> None:
    command_line = [sys.executable, "-m", "tests.framework.saga.unit.failpoint_coverage_script"]
    process = subprocess.run(
        command_line, cwd=ROOT, capture_output=True, text=True, timeout=120, check=False
    )
    assert process.returncode == 0, process.stderr
    assert process.stdout.split() == list(saga_failpoints(CHECKOUT))


@pytest.mark.parametrize(("seconds", "expected"), [(600, ["reached"]), (0, [])])
def test_a_failpoint_takes_effect_once_unless_it_has_expired(
    seconds: float, expected: list[str]
) -> None:
    effects: list[str] = []
    arm("somewhere", lambda: effects.append("reached"), seconds)

    failpoint("somewhere")
    failpoint("somewhere")

    assert effects == expected
