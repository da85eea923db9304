"""Functions to signal other processes, wait for them, measure them, and stop those that a crashed supervisor left.

A process is identified by pid and start time, because pids are reused, or by its data directory, but never by name. See
`dockyard.process.liveness`.
"""

import os
import signal
import sys
from collections.abc import Collection
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from dockyard.clock import Clock
from dockyard.process.liveness import ProcessIdentity, is_alive, read_proc_stat
from dockyard_cli.local import postgres
from dockyard_cli.local.platform_home import PlatformHomeDirectory
from dockyard_cli.local.polling import wait_until
from dockyard_cli.local.state import RecordedPlatformState

# Fields of /proc/PID/stat after the command name (proc(5)).
_PPID = 1
_UTIME = 11
_STIME = 12
KILL_TIMEOUT_SECONDS = 5.0


@dataclass(frozen=True, slots=True)
class ProcessTreeUsage:
    """CPU time and resident memory of a process and its descendants. Shared memory is counted once."""

    cpu_seconds: float
    rss_bytes: int


def send_signal(process: ProcessIdentity, signum: int) -> bool:
    """Send a signal to a process, guarding against pid reuse. Return False if the process has exited."""
    with ExitStack() as stack:
        send = partial(os.kill, process.pid)
        # A pidfd refers to the process even if its pid is reused. Some builds of Python, such as conda's, lack these
        # functions. Opening fails if the process has exited, the kernel is older than 5.3, or seccomp forbids it.
        if hasattr(os, "pidfd_open") and hasattr(signal, "pidfd_send_signal"):
            with suppress(OSError):
                pidfd = os.pidfd_open(process.pid)
                stack.callback(os.close, pidfd)
                send = partial(signal.pidfd_send_signal, pidfd)

        if not is_alive(process):
            return False
        try:
            send(signum)
        except ProcessLookupError:
            return False
    return True


def wait_for_exit(
    processes: Collection[ProcessIdentity], clock: Clock, timeout_seconds: float
) -> list[ProcessIdentity]:
    """Wait for processes to exit, and return those that are still alive after the timeout."""
    wait_until(lambda: not any(map(is_alive, processes)), clock, timeout_seconds)
    return [process for process in processes if is_alive(process)]


def voluntary_context_switches(pid: int) -> int:
    """Return a process's number of voluntary context switches, or 0 if /proc is unavailable.

    The number stops growing while the process is suspended or stuck in a busy loop.
    """
    try:
        status = Path(f"/proc/{pid}/status").read_text()
    except OSError:
        return 0
    return int(status.partition("\nvoluntary_ctxt_switches:")[2].split()[0])


def resource_usage(root: ProcessIdentity) -> ProcessTreeUsage | None:
    """Return the CPU and memory usage of a process tree, or None if it has exited or this is not Linux."""
    if sys.platform != "linux" or not is_alive(root):
        return None

    pids = (int(entry.name) for entry in Path("/proc").iterdir() if entry.name.isdigit())
    stats = {}
    for pid in pids:
        if fields := read_proc_stat(pid):
            stats[pid] = fields

    tree = [root.pid]
    for pid in tree:
        tree.extend(child for child, fields in stats.items() if int(fields[_PPID]) == pid)

    tree_stats = [stats[pid] for pid in tree if pid in stats]
    ticks = sum(int(fields[_UTIME]) + int(fields[_STIME]) for fields in tree_stats)
    pages = sum(_resident_pages(pid, with_shared=pid == root.pid) for pid in tree)
    return ProcessTreeUsage(ticks / os.sysconf("SC_CLK_TCK"), pages * os.sysconf("SC_PAGE_SIZE"))


def _resident_pages(pid: int, *, with_shared: bool) -> int:
    try:
        _, resident, shared, *_ = Path(f"/proc/{pid}/statm").read_text().split()
    except FileNotFoundError, ProcessLookupError:
        return 0
    return int(resident) - (0 if with_shared else int(shared))


def terminate_orphans(
    home: PlatformHomeDirectory, state: RecordedPlatformState, clock: Clock
) -> bool:
    """Terminate the processes in the state file and a cluster's servers, and wait. Return False if none was alive."""
    recorded = {name: entry.process for name, entry in state.running.items()}
    if state.persistent.cluster_nodes:
        recorded |= {
            f"postgres-{data.parent.name}": postgres.find_server(data)
            for data in home.path.glob("*/data")
        }

    remaining = {
        name: process
        for name, process in recorded.items()
        if process is not None and is_alive(process)
    }

    # Only PostgreSQL is shut down gracefully. The other processes are safe to kill.
    for name, process in remaining.items():
        is_postgres = name.partition("-")[0] == "postgres"
        send_signal(process, signal.SIGINT if is_postgres else signal.SIGKILL)

    for seconds, signum in (
        (postgres.STOP_TIMEOUT_SECONDS, signal.SIGQUIT),
        (KILL_TIMEOUT_SECONDS, signal.SIGKILL),
    ):
        for process in wait_for_exit(remaining.values(), clock, seconds):
            send_signal(process, signum)

    wait_for_exit(remaining.values(), clock, KILL_TIMEOUT_SECONDS)
    return bool(remaining)
