"""What an instance remembers: passwords and ports from start to start, and which processes run now.

One file, readable by its owner only, replaced atomically: a reader never sees half of it.
"""

import os
from dataclasses import dataclass, field, replace
from pathlib import Path

import msgspec

from dockyard.local.errors import HostEnvironmentError, translate_write_errors
from dockyard.local.home import HomeDirectory
from libs.runtime.processes import ProcessIdentity

FORMAT_VERSION = 1


@dataclass(frozen=True, slots=True)
class PersistentState:
    """What stays from start to start. Ports of 0 are not chosen yet."""

    port_offset: int = 0
    postgres_port: int = 0
    postgres_password: str = field(default="", repr=False)
    redis_port: int = 0
    redis_password: str = field(default="", repr=False)
    redis_namespace: str = ""
    traces_port: int = 0
    # Of each process beyond the first of its service: HTTP, for operators, gRPC, for operators.
    replica_ports: dict[str, list[int]] = field(default_factory=dict)
    # Of each service's own role, by service.
    role_passwords: dict[str, str] = field(default_factory=dict, repr=False)
    # By the settings that they are for: payment's private key for cards, and its public one.
    card_keys: dict[str, str] = field(default_factory=dict, repr=False)

    def at_offset(self, offset: int) -> "PersistentState":
        """The same when ports stay, without the servers' ports when they move."""
        if offset == self.port_offset:
            return self
        return replace(self, port_offset=offset, postgres_port=0, redis_port=0, traces_port=0)


@dataclass(frozen=True, slots=True)
class ProcessState:
    """One process that the supervisor keeps alive.

    `phase` is starting, ready, unresponsive (it does not answer), restarting or stopped. `since_unix_ms` is the start of the
    present process. `serial` counts the requests (see dockyard.local.control) that have been fulfilled.
    """

    phase: str
    process: ProcessIdentity | None = None
    since_unix_ms: int = 0
    restarts: int = 0
    last_exit: str = ""
    serial: int = 0


@dataclass(frozen=True, slots=True)
class PlatformState:
    """Everything an instance knows about itself."""

    format: int = FORMAT_VERSION
    persistent: PersistentState = field(default_factory=PersistentState)
    # down, starting, up or stopping
    phase: str = "down"
    supervisor: ProcessIdentity | None = None
    redis_url: str = field(default="", repr=False)
    postgres_url: str = field(default="", repr=False)
    database_urls: dict[str, str] = field(default_factory=dict, repr=False)
    otlp_endpoint: str = ""
    # By name: the servers that are ours, and the services.
    running: dict[str, ProcessState] = field(default_factory=dict)

    def with_process(self, name: str, process: ProcessState) -> "PlatformState":
        return replace(self, running=self.running | {name: process})

    def stopped(self) -> "PlatformState":
        """The same instance when nothing runs any more."""
        return replace(self, phase="down", supervisor=None, running={})


def load(home: HomeDirectory) -> PlatformState:
    """What was saved last; a fresh state when nothing was. Raises EnvironmentProblem."""
    try:
        return msgspec.json.decode(home.state.read_bytes(), type=PlatformState)
    except FileNotFoundError:
        return PlatformState()
    except PermissionError:
        raise HostEnvironmentError(
            f"{home.state} is not yours to read: use the account that started it, or another --home"
        ) from None
    except NotADirectoryError:
        raise HostEnvironmentError(f"home {home.path} is not a directory: choose another with --home") from None
    except OSError as error:
        raise HostEnvironmentError(
            f"home {home.path} cannot be read ({error.strerror}): choose another with --home"
        ) from None
    except msgspec.MsgspecError as error:
        raise HostEnvironmentError(
            f"{home.state} is damaged ({error}): it holds the passwords, so restore it or choose another --home"
        ) from None


def save(home: HomeDirectory, state: PlatformState) -> None:
    """Replaces the saved state. It survives a power cut: without its passwords the databases would be lost.

    Raises EnvironmentProblem; what was saved before is still there then.
    """
    write_private(home.state, msgspec.json.encode(state))


def write_private(path: Path, content: bytes) -> None:
    """Replaces the file atomically; only its owner may read it. Raises EnvironmentProblem, and leaves nothing half."""
    temp_path = path.with_name(path.name + ".new")
    with translate_write_errors(path):
        try:
            with os.fdopen(os.open(temp_path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as file:
                file.write(content)
                file.flush()
                os.fsync(file.fileno())
            temp_path.replace(path)
        finally:
            temp_path.unlink(missing_ok=True)
