"""Runs the README's drills in their shortest form.

Each drill saturates the machine for about a minute, so `make test-drills` runs this file and `make test` does not.
"""

import json
import shlex
import subprocess
import sys

import pytest

from tests.e2e.test_readme import COMMAND_TIMEOUT_SECONDS, drill_commands


@pytest.mark.parametrize("command", drill_commands().values())
def test_drill_runs_to_its_report(command: str) -> None:
    """Whether a drill meets its objectives depends on the machine, so only the report is required."""
    arguments = [sys.executable, "-m", *shlex.split(command), "--seconds", "5", "--no-control", "--json"]

    done = subprocess.run(arguments, capture_output=True, text=True, timeout=COMMAND_TIMEOUT_SECONDS, check=False)

    assert done.stdout, done.stderr
    (run,) = json.loads(done.stdout)["runs"]
    assert run["outcomes"], "the drill placed no orders"
