"""A real Redis of our own, as transport only: nothing on disk, bounded memory, a password."""

import os
import re
import secrets
import signal
import socket
import subprocess
from dataclasses import dataclass, field
from pathlib import Path

from dockyard.local.child_process import ChildCommand, start_child
from dockyard.local.errors import HostEnvironmentError
from dockyard.local.executables import find_executables, read_version
from dockyard.local.polling import wait_ready
from libs.topology import HOST

# XAUTOCLAIM came with it.
VERSION_MIN = (6, 2)
START_TIMEOUT_SECONDS = 10.0
STOP_TIMEOUT_SECONDS = 5.0
PROBE_TIMEOUT_SECONDS = 1.0
_VERSION = re.compile(r"v=(\d+)\.(\d+)")


@dataclass(frozen=True, slots=True)
class RedisConfig:
    """Where the server listens and what it may use. It refuses writes when `memory_mib_max` is reached."""

    directory: Path
    log: Path
    port: int
    password: str = field(repr=False)
    memory_mib_max: int = 256

    @property
    def url(self) -> str:
        return f"redis://:{self.password}@{HOST}:{self.port}/0"


def new_namespace() -> str:
    """Return a random prefix for the Redis keys of a new installation."""
    return f"dockyard-{secrets.token_hex(4)}"


def find_redis(search_path: str) -> Path:
    """The first redis-server on `search_path`, else in our environment, new enough. Raises EnvironmentProblem."""
    for program in find_executables("redis-server", search_path):
        version = _VERSION.search(read_version(program))
        if version and (int(version[1]), int(version[2])) >= VERSION_MIN:
            return program
    raise HostEnvironmentError(
        "Redis 6.2 or newer is needed and none was found: install it, or run `make install`, or set DOCKYARD_REDIS_URL"
    )


def spawn_redis(program: Path, config: RedisConfig) -> "subprocess.Popen[bytes]":
    """Starts the server; it can be used when `answers` says so."""
    return start_child(
        ChildCommand(
            # The configuration comes through standard input: a password in the arguments is everybody's to read.
            argv=[str(program), "-"],
            log=config.log,
            parent_death_signal=signal.SIGKILL,
            environ={"PATH": os.environ.get("PATH", ""), "LC_ALL": "C", "TZ": "UTC"},
            directory=config.directory,
            stdin=_render_config(config),
        )
    )


def start_redis(program: Path, config: RedisConfig) -> "subprocess.Popen[bytes]":
    """Starts the server and returns when it answers. Raises EnvironmentProblem."""
    process = spawn_redis(program, config)
    wait_ready(process, lambda: is_responsive(config), "Redis", config.log, timeout_seconds=START_TIMEOUT_SECONDS)
    return process


def _render_config(config: RedisConfig) -> str:
    return "\n".join(
        (
            f"bind {HOST}",
            f"port {config.port}",
            f"requirepass {config.password}",
            'save ""',
            "appendonly no",
            f"maxmemory {config.memory_mib_max}mb",
            # A full broker says so; it never forgets messages on its own.
            "maxmemory-policy noeviction",
            # An idle server wakes twice a second, not ten times; a reader who waits in vain hears of it so much later.
            "hz 2",
            "daemonize no",
            "",
        )
    )


def is_responsive(config: RedisConfig) -> bool:
    """Whether this Redis, and not some other on its port, talks to us."""
    try:
        with socket.create_connection((HOST, config.port), PROBE_TIMEOUT_SECONDS) as connection:
            connection.sendall(f"AUTH {config.password}\r\n".encode())
            return connection.recv(3) == b"+OK"
    except OSError:
        return False


def stop_redis(process: "subprocess.Popen[bytes]") -> None:
    """Ends the server; there is nothing to save."""
    if process.poll() is None:
        process.terminate()
        try:
            process.wait(STOP_TIMEOUT_SECONDS)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
