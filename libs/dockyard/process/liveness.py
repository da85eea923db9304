"""Liveness checks for local processes, identified by pid and start time because pids are reused."""

import os
import subprocess
import sys
from dataclasses import dataclass
from functools import cache
from pathlib import Path

# Fields of /proc/PID/stat after the command name (proc(5)).
_STATE = 0
_START_TIME = 19
_DEAD_STATES = frozenset("ZX")
_STOPPED_STATES = frozenset("Tt")


@dataclass(frozen=True, slots=True)
class ProcessIdentity:
    """A process's pid and start time, which together identify it even after the pid is reused."""

    pid: int
    start_time: str


def identify_process(pid: int) -> ProcessIdentity | None:
    """Return the pid and start time that identify a running process, or None if it is missing or a zombie."""
    start_time = _read_start_time(pid)
    return None if start_time is None else ProcessIdentity(pid, start_time)


def is_alive(process: ProcessIdentity) -> bool:
    """Return True if the process still exists and its pid has not been reused by another process."""
    return _read_start_time(process.pid) == process.start_time


def is_stopped(process: ProcessIdentity) -> bool:
    """Return True if the process is suspended by a signal or a debugger. Always False outside Linux."""
    fields = read_proc_stat(process.pid) if sys.platform == "linux" and is_alive(process) else None
    return fields is not None and fields[_STATE] in _STOPPED_STATES


def current_process_name() -> str:
    """Return a string that identifies this process, so that others can check it with `has_exited`.

    It contains the pid namespace, the pid and the start time. Outside Linux it is empty.
    """
    if sys.platform != "linux":
        return ""
    return f"{_pid_namespace()} {os.getpid()} {_read_start_time(os.getpid())}"


def has_exited(process: str) -> bool:
    """Return True if the process identified by a `current_process_name` string has certainly exited.

    The result is False for a process on another machine or in another pid namespace, which cannot be checked.
    """
    if sys.platform != "linux" or not process.startswith(f"{_pid_namespace()} "):
        return False

    _, pid, start_time = process.split(" ")
    return not is_alive(ProcessIdentity(int(pid), start_time))


def read_proc_stat(pid: int) -> list[str] | None:
    """Return the fields of `/proc/PID/stat` after the command name, or None if the process does not exist."""
    try:
        content = Path(f"/proc/{pid}/stat").read_text()
    except FileNotFoundError, ProcessLookupError:
        return None
    # The command name is in parentheses and may contain anything, spaces included.
    return content[content.rindex(")") + 2 :].split()


@cache
def _pid_namespace() -> str:
    """Return an id of the current boot and pid namespace. Processes with the same id can see each other."""
    return f"{_boot_id()}-{Path('/proc/self/ns/pid').stat().st_ino}"


@cache
def _boot_id() -> str:
    return Path("/proc/sys/kernel/random/boot_id").read_text()[:8]


def _read_start_time(pid: int) -> str | None:
    if sys.platform != "linux":
        return _read_start_time_with_ps(pid)

    fields = read_proc_stat(pid)
    if fields is None or fields[_STATE] in _DEAD_STATES:
        return None
    return f"{_boot_id()}-{fields[_START_TIME]}"


def _read_start_time_with_ps(pid: int) -> str | None:
    result = subprocess.run(  # noqa: S603  (the only variable argument is an integer)
        ["ps", "-o", "stat=,lstart=", "-p", str(pid)],  # noqa: S607  (the path of ps differs between systems)
        capture_output=True,
        text=True,
        check=False,
        env={"PATH": os.environ.get("PATH", ""), "LC_ALL": "C"},
    )
    state, _, start_time = result.stdout.strip().partition(" ")
    return None if not start_time or state[0] in _DEAD_STATES else start_time.strip()
