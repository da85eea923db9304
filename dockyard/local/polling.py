"""Waiting in a program that has nothing else to do: for processes to be ready, or gone."""

import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from dockyard.local.errors import HostEnvironmentError
from libs.runtime.clock import Clock, SystemClock

# How often a starting process is asked; one ask costs well under a millisecond.
POLL_INTERVAL_SECONDS = 0.01
# What takes long is asked less and less often, down to this: the question may cost more than an answer is worth.
POLL_INTERVAL_SECONDS_MAX = 0.1
BACKOFF_FACTOR = 1.25
LOG_TAIL_BYTES = 2_000
# PostgreSQL says why, and after that only that it has shut down.
FATAL_MARKER = "FATAL:"


def wait_until(condition: Callable[[], bool], clock: Clock, timeout_seconds: float) -> bool:
    """Asks again and again; whether it was done within `seconds`. Blocks the thread: not for an event loop."""
    deadline = clock.monotonic() + timeout_seconds
    interval_seconds = POLL_INTERVAL_SECONDS
    while not condition():
        if clock.monotonic() > deadline:
            return False
        pause(interval_seconds)
        interval_seconds = min(interval_seconds * BACKOFF_FACTOR, POLL_INTERVAL_SECONDS_MAX)
    return True


def pause(seconds: float = POLL_INTERVAL_SECONDS) -> None:
    """Lets other processes get on before they are asked again."""
    time.sleep(seconds)  # noqa: TID251  (other processes are waited for, and they tell nobody)


def wait_ready(
    process: "subprocess.Popen[bytes]",
    is_ready: Callable[[], bool],
    name: str,
    log: Path,
    *,
    timeout_seconds: float,
    clock: Clock | None = None,
) -> None:
    """Returns when `ready` says so. Raises EnvironmentProblem when the process ends before, or takes too long."""
    clock = clock or SystemClock()
    deadline = clock.monotonic() + timeout_seconds
    while not is_ready():
        try:
            code = process.wait(POLL_INTERVAL_SECONDS)
        except subprocess.TimeoutExpired:
            if clock.monotonic() > deadline:
                process.kill()
                process.wait()
                raise HostEnvironmentError(f"{name} was not ready after {timeout_seconds:.0f} s; see {log}") from None
        else:
            raise HostEnvironmentError(
                f"{name} ended with code {code} while it started: {last_error_line(log)} (see {log})"
            )


def last_error_line(log: Path) -> str:
    """The last line of a log that says why, or else the last one."""
    lines = log.read_bytes()[-LOG_TAIL_BYTES:].decode(errors="replace").strip().splitlines() if log.exists() else []
    return next((line for line in reversed(lines) if FATAL_MARKER in line), lines[-1] if lines else "it said nothing")
