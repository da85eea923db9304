"""Entry point for running the local platform's process supervisor in the background.

The supervisor runs in its own session as `python -m dockyard_cli.local.detached_supervisor HOME`. It reads its
arguments from the first line of standard input, and reports startup progress as JSON lines on standard output. With
`stop_with_parent`, it shuts down when standard input closes, which happens even if the parent is killed.
"""

import asyncio
import os
import sys
from collections.abc import Callable
from pathlib import Path

import msgspec

from dockyard.clock import SystemClock
from dockyard.telemetry.logs import configure_logging, get_logger
from dockyard_cli.errors import HostEnvironmentError
from dockyard_cli.local.platform_home import PlatformHomeDirectory
from dockyard_cli.local.supervisor import AlreadyRunningError, Supervisor
from dockyard_cli.local.supervisor_launcher import StartupStatusMessage, SupervisorArgs
from dockyard_cli.system import SystemFileError


class _StartupStatusWriter:
    """Writer that reports the process supervisor's startup status to its launcher, as JSON lines on stdout.

    It stops writing when the startup finishes or the pipe closes.
    """

    def __init__(self) -> None:
        self._is_open = True

    def report(self, message: str) -> None:
        self._write(StartupStatusMessage(progress=message))

    def finish(self, status: StartupStatusMessage) -> None:
        self._write(status)
        if self._is_open:
            self._is_open = False
            devnull = os.open(os.devnull, os.O_WRONLY)
            os.dup2(devnull, sys.stdout.fileno())
            os.close(devnull)

    def _write(self, status: StartupStatusMessage) -> None:
        if not self._is_open:
            return
        try:
            os.write(sys.stdout.fileno(), msgspec.json.encode(status) + b"\n")
        except BrokenPipeError:
            self._is_open = False


async def _supervise(home: PlatformHomeDirectory, args: SupervisorArgs, writer: _StartupStatusWriter) -> None:
    supervisor = Supervisor(home, args.options, SystemClock(), writer.report)
    loop = asyncio.get_running_loop()
    if args.stop_with_parent:
        loop.add_reader(sys.stdin.fileno(), _on_stdin_closed, loop, supervisor.stop)
    try:
        await supervisor.run(on_ready=lambda _: writer.finish(StartupStatusMessage(outcome="up")))
    except AlreadyRunningError:
        writer.finish(StartupStatusMessage(outcome="already-up"))
    except (HostEnvironmentError, SystemFileError) as error:
        writer.finish(StartupStatusMessage(outcome="problem", error=str(error)))
        raise


def _on_stdin_closed(loop: asyncio.AbstractEventLoop, stop: Callable[[], None]) -> None:
    loop.remove_reader(sys.stdin.fileno())
    stop()


def _main() -> int:
    configure_logging("supervisor", "INFO")
    args = msgspec.json.decode(sys.stdin.buffer.readline(), type=SupervisorArgs)
    try:
        asyncio.run(_supervise(PlatformHomeDirectory(Path(sys.argv[1])), args, _StartupStatusWriter()))
    except HostEnvironmentError as error:
        get_logger(__name__).error("supervisor failed: %s", error)
        return 3
    return 0


if __name__ == "__main__":
    sys.exit(_main())
