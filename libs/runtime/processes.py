"""Other processes of this machine by pid and birth: a pid that was given to somebody else since is not who we knew."""

import os
import subprocess
import sys
from dataclasses import dataclass
from functools import cache
from pathlib import Path

# Fields of /proc/PID/stat after the command name (proc(5)).
_STATE, _START_TIME = 0, 19
_DEAD_STATES = frozenset("ZX")
_STOPPED_STATES = frozenset("Tt")


@dataclass(frozen=True, slots=True)
class ProcessIdentity:
    """A process for certain: `birth` is its start time in the boot it lived in."""

    pid: int
    start_time: str


def identify_process(pid: int) -> ProcessIdentity | None:
    """Who has the pid now; None when nobody does or the process has ended and waits to be reaped."""
    start_time = _read_start_time(pid)
    return None if start_time is None else ProcessIdentity(pid, start_time)


def is_alive(process: ProcessIdentity) -> bool:
    return _read_start_time(process.pid) == process.start_time


def is_stopped(process: ProcessIdentity) -> bool:
    """Whether it lives and may not run: by a signal, or by a debugger. Elsewhere than on Linux nobody can tell."""
    fields = read_proc_stat(process.pid) if sys.platform == "linux" and is_alive(process) else None
    return fields is not None and fields[_STATE] in _STOPPED_STATES


def current_process_name() -> str:
    """By this name others can see whether we live, if they can see us; "" where nobody can."""
    if sys.platform != "linux":
        return ""
    return f"{_pid_namespace()} {os.getpid()} {_read_start_time(os.getpid())}"


def has_exited(process: str) -> bool:
    """Whether a process with this name has certainly ended: it is known of those that share our view of processes."""
    if sys.platform != "linux" or not process.startswith(f"{_pid_namespace()} "):
        return False
    _, pid, start_time = process.split(" ")
    return not is_alive(ProcessIdentity(int(pid), start_time))


def read_proc_stat(pid: int) -> list[str] | None:
    """What Linux tells of a process, from its state on; None when there is none."""
    try:
        content = Path(f"/proc/{pid}/stat").read_text()
    except (FileNotFoundError, ProcessLookupError):
        return None
    # The command name is in parentheses and may contain anything, spaces included.
    return content[content.rindex(")") + 2 :].split()


@cache
def _pid_namespace() -> str:
    """Which boot of which kernel, and who sees each other in it: containers do not."""
    return f"{_boot_id()}-{Path('/proc/self/ns/pid').stat().st_ino}"


@cache
def _boot_id() -> str:
    return Path("/proc/sys/kernel/random/boot_id").read_text()[:8]


def _read_start_time(pid: int) -> str | None:
    if sys.platform != "linux":
        return _read_start_time_with_ps(pid)
    fields = read_proc_stat(pid)
    return None if fields is None or fields[_STATE] in _DEAD_STATES else f"{_boot_id()}-{fields[_START_TIME]}"


def _read_start_time_with_ps(pid: int) -> str | None:
    result = subprocess.run(  # noqa: S603  (a number is all that it is given)
        ["ps", "-o", "stat=,lstart=", "-p", str(pid)],  # noqa: S607  (where it is differs from system to system)
        capture_output=True,
        text=True,
        check=False,
        env={"PATH": os.environ.get("PATH", ""), "LC_ALL": "C"},
    )
    state, _, start_time = result.stdout.strip().partition(" ")
    return None if not start_time or state[0] in _DEAD_STATES else start_time.strip()
