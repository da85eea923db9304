"""A local three-node etcd cluster for tests."""

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import httpx

from dockyard.clock import SystemClock
from dockyard_cli.local.polling import wait_until
from dockyard_cli.local.ports import free_port
from dockyard_cli.local.server_executables import find_executables
from dockyard_cli.system import HOST
from lab.servers.patroni import etcd_command

NODES = 3
READY_TIMEOUT_SECONDS = 60.0


def find_etcd() -> Path | None:
    return next(find_executables("etcd", os.environ.get("PATH", "")), None)


class EtcdCluster:
    """A three-node etcd cluster whose nodes can be killed and restarted individually."""

    def __init__(self, program: Path, directory: Path) -> None:
        self._program = program
        self._directory = directory
        self._client_ports = [free_port() for _ in range(NODES)]
        self._peer_ports = [free_port() for _ in range(NODES)]
        self._processes: dict[int, subprocess.Popen[bytes]] = {}

    @property
    def url(self) -> str:
        return "etcd://" + ",".join(f"{HOST}:{port}" for port in self._client_ports)

    def start(self, node: int) -> None:
        ports = [*zip(self._client_ports, self._peer_ports, strict=True)]
        # With fsync, a busy disk would delay heartbeats and cause elections.
        command = [*etcd_command(self._program, self._directory, ports, node), "--log-level=error", "--unsafe-no-fsync"]
        with (self._directory / f"etcd-{node + 1}.log").open("ab") as log:
            self._processes[node] = subprocess.Popen(command, stdout=log, stderr=log)

    def wait_ready(self) -> None:
        """Block until the etcd cluster has elected a leader."""
        assert wait_until(lambda: self.find_leader() is not None, SystemClock(), READY_TIMEOUT_SECONDS), (
            f"etcd elected no leader; see the logs in {self._directory}"
        )

    def find_leader(self) -> int | None:
        """Return the index of the etcd node that reports itself as the leader, or None if no reachable node does."""
        for number, port in enumerate(self._client_ports):
            try:
                status = httpx.post(f"http://{HOST}:{port}/v3/maintenance/status", json={}, timeout=1, trust_env=False)
            except httpx.HTTPError:
                continue
            body = status.json()
            if body.get("leader", "0") not in ("0", body["header"]["member_id"]):
                continue
            if body.get("leader") == body["header"]["member_id"]:
                return number
        return None

    def kill(self, node: int) -> None:
        process = self._processes.pop(node)
        process.kill()
        process.wait()

    def stop(self) -> None:
        for node in [*self._processes]:
            self.kill(node)


@contextmanager
def running_etcd(directory: Path) -> Iterator[EtcdCluster]:
    program = find_etcd()
    assert program is not None and sys.platform == "linux", "this test requires Linux and etcd on PATH"
    etcd = EtcdCluster(program, directory)
    try:
        for node in range(NODES):
            etcd.start(node)
        etcd.wait_ready()
        yield etcd
    finally:
        etcd.stop()
