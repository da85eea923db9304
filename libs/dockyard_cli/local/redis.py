"""Management of a local Redis server, which runs with a password, a memory limit and no persistence."""

import os
import re
import secrets
import signal
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from dockyard_cli.errors import HostEnvironmentError
from dockyard_cli.local.child_process import ChildProcessSpec, start_child
from dockyard_cli.local.server_executables import find_executables, read_version
from dockyard_cli.system import HOST

# The first version with read-only key permissions, which the services' users need.
MIN_VERSION = (7, 0)
STOP_TIMEOUT_SECONDS = 5.0
_VERSION = re.compile(r"v=(\d+)\.(\d+)")


@dataclass(frozen=True, slots=True)
class RedisConfig:
    """Configuration of a local Redis server. Redis rejects writes once it uses `max_memory_mib`."""

    directory: Path
    log: Path
    port: int
    password: str = field(repr=False)
    max_memory_mib: int = 256

    @property
    def url(self) -> str:
        return f"redis://:{self.password}@{HOST}:{self.port}/0"


def new_namespace() -> str:
    """Return a random prefix for the Redis keys of a new installation."""
    return f"dockyard-{secrets.token_hex(4)}"


def find_redis(search_path: str) -> Path:
    """Return the first supported redis-server on `search_path` or in the virtual environment.

    Raises:
        HostEnvironmentError: If there is none.
    """
    for program in find_executables("redis-server", search_path):
        version = _VERSION.search(read_version(program))
        if version and (int(version[1]), int(version[2])) >= MIN_VERSION:
            return program

    raise HostEnvironmentError(
        "Redis 7 or newer is required, but none was found: "
        "install it, run `dockyard install-servers`, or set DOCKYARD_REDIS_URL"
    )


def spawn_redis(
    program: Path, config: RedisConfig, users: Sequence[str] = ()
) -> subprocess.Popen[bytes]:
    """Start Redis without waiting for it. Poll `probes.redis_responds` to detect readiness.

    `users` has the arguments of `ACL SETUSER` for each user besides the default one, which is the administrator.
    """
    spec = ChildProcessSpec(
        # Pass the configuration on standard input, because every user can read a process's arguments.
        argv=[str(program), "-"],
        log=config.log,
        parent_death_signal=signal.SIGKILL,
        environ={"PATH": os.environ.get("PATH", ""), "LC_ALL": "C", "TZ": "UTC"},
        directory=config.directory,
        stdin=_render_config(config) + "".join(f"user {user}\n" for user in users),
    )
    return start_child(spec)


def _render_config(config: RedisConfig) -> str:
    lines = (
        f"bind {HOST}",
        f"port {config.port}",
        f"requirepass {config.password}",
        'save ""',
        "appendonly no",
        f"maxmemory {config.max_memory_mib}mb",
        # When memory is full, reject writes instead of silently evicting messages.
        "maxmemory-policy noeviction",
        # Wake up twice per second when idle, not ten times. Blocking reads time out correspondingly later.
        "hz 2",
        "daemonize no",
        "",
    )
    return "\n".join(lines)
