"""Blocking start and stop of PostgreSQL and Redis, for tests that need a server without a supervisor."""

import signal
import socket
import subprocess
from collections.abc import Callable
from pathlib import Path

from dockyard.clock import Clock, SystemClock
from dockyard_cli.errors import HostEnvironmentError
from dockyard_cli.local import postgres, redis
from dockyard_cli.local.polling import POLL_INTERVAL_SECONDS, last_error_line
from dockyard_cli.local.postgres import (
    PostgresBinaries,
    PostgresConfig,
    accepts_connections,
    spawn_postgres,
)
from dockyard_cli.local.redis import RedisConfig, spawn_redis
from dockyard_cli.system import HOST

# The Redis key namespace for tests that run a broker or a service without a whole platform.
NAMESPACE = "test"
# Allows time to replay the WAL after a crash.
POSTGRES_START_TIMEOUT_SECONDS = 60.0
REDIS_START_TIMEOUT_SECONDS = 10.0
PROBE_TIMEOUT_SECONDS = 1.0


def start_postgres(binaries: PostgresBinaries, config: PostgresConfig) -> subprocess.Popen[bytes]:
    """Start PostgreSQL and wait until it accepts connections.

    Raises:
        HostEnvironmentError: If the server exits or is not ready in time.
    """
    process = spawn_postgres(binaries, config)
    wait_ready(
        process,
        lambda: accepts_connections(config.data, process.pid),
        "PostgreSQL",
        config.log,
        timeout_seconds=POSTGRES_START_TIMEOUT_SECONDS,
    )
    return process


def stop_postgres(process: subprocess.Popen[bytes]) -> None:
    """Stop PostgreSQL with a fast shutdown, which rolls back open transactions, and wait for it to exit."""
    if process.poll() is None:
        process.send_signal(signal.SIGINT)
        try:
            process.wait(postgres.STOP_TIMEOUT_SECONDS)
        except subprocess.TimeoutExpired:
            # Immediate shutdown. The next start replays the WAL.
            process.send_signal(signal.SIGQUIT)
            process.wait()


def start_redis(program: Path, config: RedisConfig) -> subprocess.Popen[bytes]:
    """Start Redis and wait until it responds.

    Raises:
        HostEnvironmentError: If the server exits or is not ready in time.
    """
    process = spawn_redis(program, config)
    wait_ready(
        process,
        lambda: is_responsive(config),
        "Redis",
        config.log,
        timeout_seconds=REDIS_START_TIMEOUT_SECONDS,
    )
    return process


def is_responsive(config: RedisConfig) -> bool:
    """Return whether Redis accepts the configured password, which rules out another server on its port."""
    try:
        with socket.create_connection((HOST, config.port), PROBE_TIMEOUT_SECONDS) as connection:
            connection.sendall(f"AUTH {config.password}\r\n".encode())
            return connection.recv(3) == b"+OK"
    except OSError:
        return False


def stop_redis(process: subprocess.Popen[bytes]) -> None:
    """Stop Redis and wait for it to exit. Kill it if it does not exit in time."""
    if process.poll() is None:
        process.terminate()
        try:
            process.wait(redis.STOP_TIMEOUT_SECONDS)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()


def wait_ready(
    process: subprocess.Popen[bytes],
    is_ready: Callable[[], bool],
    name: str,
    log: Path,
    *,
    timeout_seconds: float,
    clock: Clock | None = None,
) -> None:
    """Block until `is_ready` returns True for a process that was just started.

    Raises:
        HostEnvironmentError: If the process exits first, or if the timeout expires, which kills the process.
    """
    clock = clock or SystemClock()
    deadline = clock.monotonic() + timeout_seconds
    while not is_ready():
        try:
            code = process.wait(POLL_INTERVAL_SECONDS)
        except subprocess.TimeoutExpired:
            if clock.monotonic() > deadline:
                process.kill()
                process.wait()
                raise HostEnvironmentError(
                    f"{name} was not ready after {timeout_seconds:.0f} s; see {log}"
                ) from None
        else:
            raise HostEnvironmentError(
                f"{name} exited with code {code} during startup: {last_error_line(log)} (see {log})"
            )
