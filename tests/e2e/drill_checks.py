"""Tests that every failure and overload drill passes, in a short run that includes its unprotected control run.

Each drill saturates the machine for minutes, so the stage `drills` runs this file and `make test` does not.
"""

import shlex
import subprocess
import sys

import pytest

from dockyard_cli import HostEnvironmentError
from lab.drill.cassandra_cluster import check_installed
from lab.drill.registry import DRILLS
from tests.e2e.test_readme import drill_commands
from tests.etcd_cluster import find_etcd

DRILL_TIMEOUT_SECONDS = 1800
COMMANDS = sorted({*drill_commands().values(), *(f"dockyard drill {name}" for name in DRILLS)})


@pytest.mark.parametrize("command", COMMANDS)
def test_drill_passes(command: str) -> None:
    if "failover" in command.split() and find_etcd() is None:
        pytest.skip("etcd is not installed: the drill needs it for Patroni")
    if {"cassandra", "cap"} & set(command.split()):
        try:
            check_installed()
        except HostEnvironmentError as error:
            pytest.skip(str(error))
    arguments = [sys.executable, "-m", "dockyard_cli", *shlex.split(command)[1:], "--seconds", "5"]

    result = subprocess.run(arguments, capture_output=True, text=True, timeout=DRILL_TIMEOUT_SECONDS, check=False)

    assert result.returncode == 0, result.stdout + result.stderr
