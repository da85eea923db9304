"""Launcher and entry point for running the local platform's process supervisor in the background.

The supervisor runs in its own session as `python -m dockyard_cli.local.detached_supervisor HOME`. It reads its
arguments from the first line of standard input, and reports startup progress as JSON lines on standard output. With
`stop_with_parent`, it shuts down when standard input closes, which happens even if the parent is killed.
"""

import asyncio
import os
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import msgspec

from dockyard_cli.credentials import environ_without_token
from dockyard_cli.local.errors import HostEnvironmentError, translate_write_errors
from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform_home import PlatformHomeDirectory
from dockyard_cli.system import SystemFileError


@dataclass(frozen=True, slots=True)
class SupervisorArgs:
    """Startup arguments that the platform's background process supervisor reads from its standard input."""

    options: PlatformOptions
    stop_with_parent: bool


@dataclass(frozen=True, slots=True)
class StartupStatusMessage:
    """Message from the starting process supervisor to its launcher: progress, or the outcome of the startup."""

    progress: str = ""
    # "up", "already-up" or "problem". Empty in progress messages.
    outcome: str = ""
    error: str = ""


def launch_supervisor(
    home: PlatformHomeDirectory, args: SupervisorArgs, report: Callable[[str], None]
) -> "tuple[bool, subprocess.Popen[bytes]]":
    """Start the local platform's process supervisor in the background, and wait for its startup to finish.

    With `stop_with_parent`, keep a reference to the returned process. The supervisor shuts down when its standard input
    closes.

    Returns:
        True if this call started the platform or False if it was already running, and the supervisor process.

    Raises:
        HostEnvironmentError: If the startup fails.
    """
    home.create()
    with translate_write_errors(home.log("supervisor")):
        log = home.log("supervisor").open("ab")
    with log:
        process = subprocess.Popen(
            [sys.executable, "-P", "-m", "dockyard_cli.local.detached_supervisor", str(home.path)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=log,
            cwd=home.path,
            env=environ_without_token(),
            start_new_session=True,
        )
    assert process.stdin is not None and process.stdout is not None
    process.stdin.write(msgspec.json.encode(args) + b"\n")
    process.stdin.flush()
    if not args.stop_with_parent:
        process.stdin.close()
    try:
        with process.stdout:
            status = _read_startup_status(process, report)
    except KeyboardInterrupt:
        # Ctrl-C cancels the startup itself, not just the wait for it.
        process.terminate()
        process.wait()
        raise
    if status.outcome == "up":
        return True, process
    process.stdin.close()
    process.wait()
    if status.outcome == "already-up":
        return False, process
    raise HostEnvironmentError(
        status.error or f"the supervisor exited with code {process.returncode}; see {home.log('supervisor')}"
    )


def _read_startup_status(process: "subprocess.Popen[bytes]", report: Callable[[str], None]) -> StartupStatusMessage:
    """Forward the supervisor's progress messages to `report`, and return the outcome of its startup.

    The returned status is empty if the supervisor exits without reporting an outcome.
    """
    assert process.stdout is not None
    for line in process.stdout:
        status = msgspec.json.decode(line, type=StartupStatusMessage)
        if status.outcome:
            return status
        report(status.progress)
    return StartupStatusMessage()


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
    from dockyard.runtime.clock import SystemClock
    from dockyard_cli.local.supervisor import AlreadyRunningError, Supervisor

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
    from dockyard.telemetry.logs import configure_logging, get_logger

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
