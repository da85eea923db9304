"""Tests of `dockyard up --ha` with the commands of docs/operate/failover.md. The stage `drills` runs them."""

import json
import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from dockyard.clock import SystemClock
from dockyard_cli.local.platform import LocalPlatform
from dockyard_cli.local.polling import wait_until
from dockyard_cli.local.server_executables import find_executables
from tests.repository.architecture.source_files import ROOT
from tests.support.port_ranges import private_port_offset
from tests.support.postgres_servers import server_directory
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, eventually

COMMAND_TIMEOUT_SECONDS = 600


def dockyard(home: Path, command: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-m", "dockyard_cli", *command.split()],
        env=os.environ | {"DOCKYARD_HOME": str(home)},
        capture_output=True,
        text=True,
        timeout=COMMAND_TIMEOUT_SECONDS,
        check=False,
    )


def succeeds(home: Path, command: str) -> str:
    result = dockyard(home, command)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


@pytest.mark.skipif(
    not any(find_executables("etcd", os.environ["PATH"])), reason="etcd is not installed"
)
def test_the_cluster_keeps_its_orders_across_a_crash_of_the_supervisor() -> None:
    up, status = re.findall(
        r"^dockyard ((?:up|status).*)",
        (ROOT / "docs/operate/failover.md").read_text(),
        re.MULTILINE,
    )

    def has_quorum_standbys() -> None:
        assert succeeds(home, status).count("quorum_standby, streaming") == 2

    with server_directory() as directory:
        home = directory / "home"
        try:
            succeeds(home, f"{up} --port-offset {private_port_offset()}")
            eventually(has_quorum_standbys)
            order_id = json.loads(succeeds(home, "order place lamp=1 --json"))["order_id"]
            platform = LocalPlatform.open(home)
            standbys = re.findall(r"(patroni-\d): quorum_standby", succeeds(home, status))
            for name in standbys:
                platform.kill(name, signal.SIGSTOP)
            assert "no working standby" in dockyard(home, status).stderr
            # The suspended nodes cannot stop their servers when the supervisor dies.
            assert platform.state.supervisor is not None
            os.kill(platform.state.supervisor.pid, signal.SIGKILL)
            succeeds(home, "down")
            assert [*home.rglob("postmaster.pid")] == []
            assert "run `dockyard up --ha`" in dockyard(home, "up --detach").stderr
            succeeds(home, up)
            assert "confirmed" in succeeds(home, f"order show {order_id}")
            succeeds(home, "audit")
        finally:
            LocalPlatform.open(home).down()
        assert wait_until(
            lambda: not [*home.rglob("postmaster.pid")], SystemClock(), WAIT_TIMEOUT_SECONDS
        )
