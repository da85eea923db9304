"""Cleanup of the service and server processes that a crashed process supervisor left running.

Processes are identified by their recorded pid and start time, or by their data directory, never by name.
"""

import signal
from collections.abc import Mapping

from dockyard.runtime.clock import Clock
from dockyard.runtime.process_liveness import ProcessIdentity, is_alive
from dockyard_cli.local import postgres
from dockyard_cli.local.platform_home import PlatformHomeDirectory
from dockyard_cli.local.processes import send_signal, wait_for_exit
from dockyard_cli.local.state import RecordedPlatformState

# Only PostgreSQL is shut down gracefully. The other processes are safe to kill.
POSTGRES_STOP_TIMEOUT_SECONDS = 20.0
KILL_TIMEOUT_SECONDS = 5.0


def find(home: PlatformHomeDirectory, state: RecordedPlatformState) -> Mapping[str, ProcessIdentity]:
    """Return the processes in the platform's state file that are still alive, and a cluster's servers, by name."""
    recorded = {name: entry.process for name, entry in state.running.items()}
    if state.persistent.cluster_nodes:
        recorded |= {f"postgres-{data.parent.name}": postgres.find_server(data) for data in home.path.glob("*/data")}
    return {name: process for name, process in recorded.items() if process is not None and is_alive(process)}


def terminate(home: PlatformHomeDirectory, state: RecordedPlatformState, clock: Clock) -> None:
    """Terminate all processes in the local platform's state file, and wait for them to exit."""
    remaining = find(home, state)
    for name, process in remaining.items():
        send_signal(process, signal.SIGINT if name.partition("-")[0] == "postgres" else signal.SIGKILL)
    for seconds, signum in ((POSTGRES_STOP_TIMEOUT_SECONDS, signal.SIGQUIT), (KILL_TIMEOUT_SECONDS, signal.SIGKILL)):
        for process in wait_for_exit(remaining.values(), clock, seconds):
            send_signal(process, signum)
    wait_for_exit(remaining.values(), clock, KILL_TIMEOUT_SECONDS)
