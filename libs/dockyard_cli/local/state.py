"""The files through which a local instance's processes communicate: its state, and the requests to its supervisor.

The state has the passwords, ports and running processes. Only the owner can read the files. They are replaced
atomically, so readers never see a partial write.
"""

import os
import shlex
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import msgspec

from dockyard.process.liveness import ProcessIdentity
from dockyard_cli.errors import HostEnvironmentError, translate_write_errors
from dockyard_cli.local.platform_home import PlatformHomeDirectory
from dockyard_cli.system import HOST, System

# Give a new field a default. If a field must change its meaning, raise the format and upgrade the older one.
FORMAT_VERSION = 6

# The ports of each node of a PostgreSQL cluster, by purpose.
ClusterNodes = tuple[dict[str, int], ...]


@dataclass(frozen=True, slots=True)
class DatabaseUrls:
    """The URLs of a database for its service and for its migrations. `owner` is empty if there is only one role."""

    service: str = field(repr=False)
    owner: str = field(default="", repr=False)


@dataclass(frozen=True, slots=True)
class PersistentPortsAndSecrets:
    """Ports and secrets that a local instance keeps across restarts. A port of 0 is not assigned yet."""

    port_offset: int = 0
    postgres_port: int = 0
    postgres_password: str = field(default="", repr=False)
    redis_port: int = 0
    redis_password: str = field(default="", repr=False)
    redis_namespace: str = ""
    traces_port: int = 0
    console_port: int = 0
    # The nodes of `dockyard up --ha`. The cluster stores their addresses, so they ignore the port offset.
    cluster_nodes: ClusterNodes = ()
    # Ports of each additional replica: HTTP, admin HTTP, gRPC and internal gRPC.
    replica_ports: dict[str, list[int]] = field(default_factory=dict)
    # Passwords of the services' database roles, and of the roles that own the databases, by service.
    role_passwords: dict[str, str] = field(default_factory=dict, repr=False)
    owner_passwords: dict[str, str] = field(default_factory=dict, repr=False)
    # The secrets that the system's plugin has generated, by service and setting.
    secret_settings: dict[str, dict[str, str]] = field(default_factory=dict, repr=False)
    # The secret that each service shares with each of its gRPC peers.
    peer_secrets: dict[str, dict[str, str]] = field(default_factory=dict, repr=False)
    # `PlatformOptions.extra_caller`, if there is one.
    extra_callers: tuple[str, ...] = ()
    # The key pair of the development tokens, in PEM format. The services get only the public key.
    development_key: str = field(default="", repr=False)
    development_public_key: str = field(default="", repr=False)
    # The setting `sample_tokens`, by service.
    sample_tokens: dict[str, str] = field(default_factory=dict, repr=False)

    def at_offset(self, offset: int) -> PersistentPortsAndSecrets:
        """Return the platform's saved ports and secrets, adjusted to the offset that is added to all its ports.

        If the offset has changed, the ports of the servers are reset to unassigned.
        """
        if offset == self.port_offset:
            return self
        return replace(
            self, port_offset=offset, postgres_port=0, redis_port=0, traces_port=0, console_port=0
        )


@dataclass(frozen=True, slots=True)
class RecordedProcessState:
    """State of one supervised process, as recorded in the state file.

    Attributes:
        phase: "starting", "ready", "unresponsive", "restarting", "stopped", or "failed" if it could not start under
            `dockyard dev`.
        since_unix_ms: Start time of the current process.
        serial: Sequence number of the last applied control request. See `StopOrRestartRequest`.
    """

    phase: str
    process: ProcessIdentity | None = None
    since_unix_ms: int = 0
    restarts: int = 0
    last_exit: str = ""
    serial: int = 0


@dataclass(frozen=True, slots=True)
class RecordedPlatformState:
    """Contents of a local instance's state file: phase, connection URLs, secrets and processes."""

    format: int = FORMAT_VERSION
    # The system as it was when the instance last started.
    system: System | None = None
    persistent: PersistentPortsAndSecrets = field(default_factory=PersistentPortsAndSecrets)
    # "down", "starting", "up" or "stopping".
    phase: str = "down"
    supervisor: ProcessIdentity | None = None
    redis_url: str = field(default="", repr=False)
    # False if an external Redis does not allow creating users. The services then share the login in `redis_url`.
    has_redis_users: bool = False
    postgres_url: str = field(default="", repr=False)
    database_urls: dict[str, str] = field(default_factory=dict, repr=False)
    # For migrations. It lacks the services whose databases have only one role.
    database_owner_urls: dict[str, str] = field(default_factory=dict, repr=False)
    otlp_endpoint: str = ""
    # The services that the user starts, each with its extra environment variables.
    excepted: dict[str, dict[str, str]] = field(default_factory=dict, repr=False)
    # The managed servers and service processes, by name.
    running: dict[str, RecordedProcessState] = field(default_factory=dict)

    def with_process(self, name: str, process: RecordedProcessState) -> RecordedPlatformState:
        return replace(self, running=self.running | {name: process})

    def stopped(self) -> RecordedPlatformState:
        """Return a copy of the local platform's recorded state that marks it as "down", with no processes."""
        return replace(self, phase="down", supervisor=None, excepted={}, running={})


def load(home: PlatformHomeDirectory) -> RecordedPlatformState:
    """Read the local platform's state file (ports, secrets and processes), or return defaults if it is missing.

    Raises:
        HostEnvironmentError: If the file is unreadable, corrupt, or in a newer format.
    """
    try:
        return _decode(home)
    except FileNotFoundError:
        return RecordedPlatformState()
    except PermissionError:
        raise HostEnvironmentError(
            f"no permission to read {home.state}: run as its owner, or choose another directory with --home"
        ) from None
    except NotADirectoryError:
        raise HostEnvironmentError(
            f"{home.path} is not a directory: choose another path with --home"
        ) from None
    except OSError as error:
        raise HostEnvironmentError(
            f"data directory {home.path} cannot be read ({error.strerror}): choose another with --home"
        ) from None
    except msgspec.MsgspecError as error:
        raise HostEnvironmentError(
            f"{home.state} is corrupt ({error}) and contains the database passwords: "
            f"restore it, or choose another directory with --home"
        ) from None


def _decode(home: PlatformHomeDirectory) -> RecordedPlatformState:
    fields = msgspec.json.decode(home.state.read_bytes(), type=dict[str, Any])
    found = msgspec.convert(fields.get("format", FORMAT_VERSION), int)
    if found > FORMAT_VERSION:
        raise HostEnvironmentError(
            f"{home.state} has format {found}, but this version of Dockyard reads formats up to {FORMAT_VERSION}: "
            f"use the newer version that wrote it, or choose another directory with --home"
        )

    try:
        return msgspec.convert(fields, RecordedPlatformState)
    except msgspec.ValidationError:
        # Another version may have described the system with other fields. The next start records it again.
        return msgspec.convert(fields | {"system": None}, RecordedPlatformState)


def check_format(home: PlatformHomeDirectory, state: RecordedPlatformState) -> None:
    """Raise `HostEnvironmentError` if this version cannot start a platform on the data in a directory."""
    if state.format != FORMAT_VERSION:
        raise HostEnvironmentError(
            f"data directory {home.path} is from an incompatible version of Dockyard: to start again without its data,"
            f" run {reset_command(str(home.path))}"
        )


def reset_command(home: str) -> str:
    """Return the command, in backticks, that stops a platform and deletes its data directory."""
    return f"`dockyard down --home {shlex.quote(home)} && rm -r {shlex.quote(home)}`"


def save(home: PlatformHomeDirectory, state: RecordedPlatformState) -> None:
    """Write the local platform's state file atomically, with fsync because it holds the database passwords.

    Raises:
        HostEnvironmentError: If the write fails. The previous file stays intact.
    """
    write_private(home.state, msgspec.json.encode(state))


def write_private(path: Path, content: bytes) -> None:
    """Replace a file atomically with one that only its owner can read.

    Raises:
        HostEnvironmentError: If the write fails. No partial file is left behind.
    """
    temp_path = path.with_name(path.name + ".new")
    with translate_write_errors(path):
        try:
            descriptor = os.open(temp_path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
            with os.fdopen(descriptor, "wb") as file:
                file.write(content)
                file.flush()
                os.fsync(file.fileno())
            temp_path.replace(path)
        finally:
            temp_path.unlink(missing_ok=True)


@dataclass(frozen=True, slots=True)
class StopOrRestartRequest:
    """Request for the local platform's process supervisor to stop or restart one service process.

    The sender writes the request file and then sends SIGUSR1, which makes the supervisor read it.

    Attributes:
        serial: Sequence number per process. The request is complete when the process's state has this number.
        should_run: True to start the process again after stopping it.
        environ: Extra environment variables. None keeps the current ones.
        environ_once: Extra environment variables for the next start only.
        rolling: True to keep the old process running until its replacement is ready.
    """

    serial: int = 0
    should_run: bool = True
    environ: dict[str, str] | None = None
    environ_once: dict[str, str] = field(default_factory=dict)
    rolling: bool = False


def load_requests(home: PlatformHomeDirectory) -> dict[str, StopOrRestartRequest]:
    """Read the latest stop or restart request for each service process from the supervisor's request file."""
    try:
        return msgspec.json.decode(home.requests.read_bytes(), type=dict[str, StopOrRestartRequest])
    except FileNotFoundError:
        return {}


def save_requests(home: PlatformHomeDirectory, requests: dict[str, StopOrRestartRequest]) -> None:
    write_private(home.requests, msgspec.json.encode(requests))


def traces_endpoint(persistent: PersistentPortsAndSecrets) -> str:
    """Return the URL of the local OTLP receiver, to which the services export their spans."""
    return f"http://{HOST}:{persistent.traces_port}"
