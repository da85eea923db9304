"""The topology of `dockyard up --ha`: three PostgreSQL servers, whose primary Patroni elects through etcd.

See docs/failover.md.
"""

import json
import os
import signal
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httpx

from dockyard.runtime.process_liveness import ProcessIdentity, identify_process
from dockyard_cli.errors import HostEnvironmentError
from dockyard_cli.local import postgres
from dockyard_cli.local.child_process import ChildProcessCommand, start_child
from dockyard_cli.local.options import ClusterNodePorts, HighAvailability
from dockyard_cli.local.os_user import chown, find_blocking_directory, server_user
from dockyard_cli.local.platform_home import PlatformHomeDirectory
from dockyard_cli.local.process_monitor import Process, SupervisedProcessSpec
from dockyard_cli.local.server_executables import find_executables
from dockyard_cli.local.state import write_private
from dockyard_cli.system import HOST

# The leader's lease lasts `ttl` seconds, and 20 is the least that Patroni allows. A primary that cannot renew it stops
# accepting writes after `loop_wait` + `retry_timeout` seconds, before another one can be elected.
TIMEOUTS = {"ttl": 20, "loop_wait": 2, "retry_timeout": 8}
API_TIMEOUT_SECONDS = 2.0
READY_POLL_SECONDS = 0.25
STOP_TIMEOUT_SECONDS = 20.0


@dataclass(frozen=True, slots=True)
class ClusterMember:
    """One PostgreSQL server, as Patroni reports it.

    Attributes:
        name: The name of its Patroni process, such as `patroni-1`.
        role: "leader", "quorum_standby" or "replica".
        state: "running" for a working leader, and "streaming" for a working standby.
    """

    name: str
    role: str
    state: str

    @property
    def is_working(self) -> bool:
        return self.state == ("running" if self.role == "leader" else "streaming")


async def fetch_members(node: ClusterNodePorts) -> list[ClusterMember]:
    """Return the cluster's members as one node sees them, or an empty list if the node does not respond."""
    members = (await _get(node.patroni, "/cluster")).get("members", [])
    return [ClusterMember(member["name"], member["role"], member.get("state", "")) for member in members]


def check_patroni_installed() -> None:
    """Raise `HostEnvironmentError` unless Patroni and etcd are installed, and PostgreSQL's user can run Patroni."""
    _find_program("etcd")
    script = _find_program("patroni")
    for path in filter(Path.exists, (script, script.with_name("python"))):
        if blocker := find_blocking_directory(path, server_user()):
            raise HostEnvironmentError(
                f"Patroni cannot run as root, and other users cannot enter {blocker}: "
                "install Patroni and its Python outside that directory"
            )


def admin_url(config: postgres.PostgresConfig, nodes: Sequence[ClusterNodePorts]) -> str:
    """Return the superuser's URL, which lists every server."""
    return config.admin_url.replace(f"{HOST}:{config.port}", _addresses([node.postgres for node in nodes]))


def etcd_specs(home: PlatformHomeDirectory, nodes: Sequence[ClusterNodePorts]) -> list[SupervisedProcessSpec]:
    """Return the supervisor's instructions for the members of the etcd cluster."""
    return [_etcd_spec(home, nodes, index) for index in range(len(nodes))]


def etcd_command(program: Path, directory: Path, ports: Sequence[tuple[int, int]], index: int) -> list[str]:
    """Build the command line of one etcd member. `ports` holds the client port and the peer port of every member."""
    peers = ",".join(f"etcd-{number}=http://{HOST}:{peer}" for number, (_, peer) in enumerate(ports, 1))
    name, (client_url, peer_url) = f"etcd-{index + 1}", (f"http://{HOST}:{port}" for port in ports[index])
    return [
        str(program),
        f"--name={name}",
        f"--data-dir={directory / name}",
        f"--listen-client-urls={client_url}",
        f"--advertise-client-urls={client_url}",
        f"--listen-peer-urls={peer_url}",
        f"--initial-advertise-peer-urls={peer_url}",
        f"--initial-cluster={peers}",
        "--auto-compaction-retention=1h",
    ]


def _etcd_spec(home: PlatformHomeDirectory, nodes: Sequence[ClusterNodePorts], index: int) -> SupervisedProcessSpec:
    name, node = f"etcd-{index + 1}", nodes[index]
    argv = etcd_command(_find_program("etcd"), home.path, [(item.etcd, item.etcd_peer) for item in nodes], index)

    async def is_responsive() -> bool:
        return bool(await _get(node.etcd, "/version"))

    async def is_ready(_: Process) -> bool:
        return bool((await _get(node.etcd, "/health")).get("health") == "true")

    return SupervisedProcessSpec(
        name=name,
        log=home.log(name),
        spawn=lambda: start_child(ChildProcessCommand(argv, home.log(name), signal.SIGKILL, {}, home.path)),
        readiness_probe=is_ready,
        liveness_probe=is_responsive,
        # etcd is safe to kill, and a graceful stop of all members at once waits for a leadership transfer.
        stop_signals=(),
        ready_poll_seconds=READY_POLL_SECONDS,
    )


def patroni_specs(
    home: PlatformHomeDirectory, config: postgres.PostgresConfig, cluster: HighAvailability
) -> list[SupervisedProcessSpec]:
    """Write the configuration of each Patroni node, and return the supervisor's instructions for them.

    `config` supplies the superuser's password, the operating system user and the server's settings.

    Raises:
        HostEnvironmentError: If Patroni or PostgreSQL is not installed.
    """
    version = postgres.read_data_version(data_directory(home, "patroni-1"))
    binaries = postgres.find_binaries(os.environ.get("PATH", ""), major=version)
    binaries = postgres.ensure_accessible(binaries, config.user, home.path / "installed")
    specs = []
    for index, node in enumerate(cluster.nodes):
        name = f"patroni-{index + 1}"
        path = home.path / name / "patroni.yml"
        path.parent.mkdir(mode=0o700, exist_ok=True)
        settings = _node_settings(name, index, cluster, config)
        settings["postgresql"] |= {
            "bin_dir": str(binaries.directory),
            "data_dir": str(data_directory(home, name)),
            "pgpass": str(path.with_name("pgpass")),
        }
        write_private(path, json.dumps(settings, indent=2).encode())  # JSON is a subset of YAML.
        for owned in (path.parent, path):
            chown(owned, config.user)
        specs.append(_patroni_spec(name, node, path, home.log(name), config))
    return specs


def data_directory(home: PlatformHomeDirectory, name: str) -> Path:
    """Return the PostgreSQL data directory of the Patroni process `name`."""
    return home.path / name / "data"


def find_server(home: PlatformHomeDirectory, name: str) -> ProcessIdentity | None:
    """Return the PostgreSQL server that the Patroni process `name` has started, if it is running. Needs Linux."""
    data = data_directory(home, name)
    try:
        pid = int((data / postgres.PID_FILE).read_text().partition("\n")[0])
        # The pid file may be stale. A server's working directory is its data directory.
        return identify_process(pid) if data.samefile(f"/proc/{pid}/cwd") else None
    except (OSError, ValueError):
        return None


def _node_settings(name: str, index: int, cluster: HighAvailability, config: postgres.PostgresConfig) -> dict[str, Any]:
    node = cluster.nodes[index]
    outside = cluster.proxies[index] if cluster.proxies else node
    etcd_ports = [outside.etcd] if cluster.proxies else [other.etcd for other in cluster.nodes]
    superuser = {"username": postgres.SUPERUSER, "password": config.password}
    return {
        "scope": "dockyard",
        "name": name,
        "etcd3": {"hosts": _addresses(etcd_ports), "use_proxies": True},
        "restapi": {
            "listen": f"{HOST}:{node.patroni}",
            "connect_address": f"{HOST}:{outside.patroni}",
            "authentication": superuser,
        },
        "bootstrap": {
            "dcs": _cluster_settings(cluster, config),
            "initdb": [{"encoding": "UTF8"}, {"locale": "C"}, {"wal-segsize": str(postgres.WAL_SEGMENT_MB)}],
        },
        "postgresql": {
            "listen": f"{HOST}:{node.postgres}",
            "connect_address": f"{HOST}:{outside.postgres}",
            "authentication": {"superuser": superuser, "replication": superuser | {"username": "replicator"}},
            "basebackup": {"checkpoint": "fast"},
        },
        "watchdog": {"mode": "off"},
    }


def _cluster_settings(cluster: HighAvailability, config: postgres.PostgresConfig) -> dict[str, Any]:
    # A commit waits for either standby, and for no standby only if replication is asynchronous. Such a standby is
    # promoted however far it lags.
    replication = (
        {"synchronous_mode": "quorum", "synchronous_mode_strict": True, "synchronous_node_count": 1}
        if cluster.synchronous
        else {"maximum_lag_on_failover": 2**40}
    )
    parameters = postgres.SETTINGS | dict(config.settings)
    return {
        **TIMEOUTS,
        **replication,
        "postgresql": {
            "parameters": {name: value for name, value in parameters.items() if name != "listen_addresses"},
            "pg_hba": [f"host {database} all 127.0.0.0/8 scram-sha-256" for database in ("all", "replication")],
            # A former primary may have commits that the new one lacks. They are removed before it rejoins.
            "use_pg_rewind": True,
            "remove_data_directory_on_rewind_failure": True,
        },
    }


def _patroni_spec(
    name: str, node: ClusterNodePorts, settings: Path, log: Path, config: postgres.PostgresConfig
) -> SupervisedProcessSpec:
    program = _find_program("patroni")
    environ = {"PATH": os.environ.get("PATH", ""), "LC_ALL": "C", "TZ": "UTC"}
    # PostgreSQL would survive a killed Patroni, so Patroni gets a signal that it can handle.
    command = ChildProcessCommand(
        [str(program), str(settings)], log, signal.SIGTERM, environ, settings.parent, config.user
    )

    async def is_responsive() -> bool:
        return bool(await _get(node.patroni, "/patroni"))

    async def is_ready(_: Process) -> bool:
        status = await _get(node.patroni, "/patroni")
        return bool(status.get("role") == "primary" or status.get("replication_state") == "streaming")

    return SupervisedProcessSpec(
        name=name,
        log=log,
        spawn=lambda: start_child(command),
        readiness_probe=is_ready,
        liveness_probe=is_responsive,
        stop_signals=((signal.SIGTERM, STOP_TIMEOUT_SECONDS),),
        ready_poll_seconds=READY_POLL_SECONDS,
    )


def _find_program(name: str) -> Path:
    program = next(find_executables(name, os.environ.get("PATH", "")), None)
    if program is None:
        raise HostEnvironmentError(
            f"a PostgreSQL cluster needs {name} on the PATH: install etcd and `patroni[etcd3,psycopg3]`, "
            "or run `make install-ha` in Dockyard's repository"
        )
    return program


def _addresses(ports: Sequence[int]) -> str:
    return ",".join(f"{HOST}:{port}" for port in ports)


async def _get(port: int, path: str) -> dict[str, Any]:
    """Return the JSON body of a local HTTP response with any status, or an empty dictionary if there is none."""
    # Without TLS, loading the system's certificates would only cost time.
    async with httpx.AsyncClient(timeout=API_TIMEOUT_SECONDS, trust_env=False, verify=False) as client:  # noqa: S501
        try:
            return dict((await client.get(f"http://{HOST}:{port}{path}")).json())
        except (httpx.HTTPError, ValueError):
            return {}
