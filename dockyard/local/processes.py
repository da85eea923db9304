"""Signals to other processes, and what they take; a process is known by pid and birth (`libs.runtime.processes`)."""

import os
import signal
import sys
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from dockyard.local.waiting import wait_until
from libs.runtime.clock import Clock
from libs.runtime.processes import Identity, is_alive, stat

# Fields of /proc/PID/stat after the command name (proc(5)).
_PARENT, _USER, _SYSTEM = 1, 11, 12


@dataclass(frozen=True, slots=True)
class Usage:
    """What a process and its descendants have taken. Memory that descendants share counts once."""

    cpu_seconds: float
    rss_bytes: int


def send(one: Identity, number: int) -> bool:
    """Signals that process and no other; False when it is gone."""
    with _pinned(one.pid) as handle:
        if not is_alive(one):
            return False
        try:
            if handle is None:
                os.kill(one.pid, number)
            else:
                signal.pidfd_send_signal(handle, number)
        except ProcessLookupError:
            return False
    return True


@contextmanager
def _pinned(pid: int) -> Iterator[int | None]:
    """Open a pidfd, which refers to the process even if its pid is reused. Yields None where that is not possible."""
    # Some Linux builds of Python, such as conda's, lack these functions.
    if not (hasattr(os, "pidfd_open") and hasattr(signal, "pidfd_send_signal")):
        yield None
        return
    try:
        handle = os.pidfd_open(pid)
    except OSError:  # The process has ended, the kernel is older than 5.3, or a seccomp filter forbids the call.
        yield None
        return
    try:
        yield handle
    finally:
        os.close(handle)


def gone(processes: Collection[Identity], clock: Clock, seconds: float) -> list[Identity]:
    """Waits until all have ended; those that have not after `seconds`."""
    wait_until(lambda: not any(map(is_alive, processes)), clock, seconds)
    return [one for one in processes if is_alive(one)]


def times_idle(pid: int) -> int:
    """How often the process has slept because there was nothing more to do. Always 0 where nobody can tell.

    One that is frozen, or busy with one thing, does not go on counting.
    """
    try:
        status = Path(f"/proc/{pid}/status").read_text()
    except OSError:
        return 0
    return int(status.partition("\nvoluntary_ctxt_switches:")[2].split()[0])


def usage(root: Identity) -> Usage | None:
    """What the process and its descendants take; None when it is gone or this is not Linux."""
    if sys.platform != "linux" or not is_alive(root):
        return None
    pids = (int(entry.name) for entry in Path("/proc").iterdir() if entry.name.isdigit())
    stats = {pid: fields for pid in pids if (fields := stat(pid))}
    tree = [root.pid]
    for pid in tree:
        tree.extend(child for child, fields in stats.items() if int(fields[_PARENT]) == pid)
    ticks = sum(int(fields[_USER]) + int(fields[_SYSTEM]) for pid in tree if (fields := stats.get(pid)))
    pages = sum(_pages(pid, with_shared=pid == root.pid) for pid in tree)
    return Usage(ticks / os.sysconf("SC_CLK_TCK"), pages * os.sysconf("SC_PAGE_SIZE"))


def _pages(pid: int, *, with_shared: bool) -> int:
    try:
        _, resident, shared, *_ = Path(f"/proc/{pid}/statm").read_text().split()
    except (FileNotFoundError, ProcessLookupError):
        return 0
    return int(resident) - (0 if with_shared else int(shared))
