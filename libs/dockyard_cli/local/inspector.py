"""The child process of `dockyard_cli.local.inspection`, which starts a process for each service.

Importing the framework takes most of the time. On Linux, this process does so once, and then forks.
"""

import multiprocessing
import os
import sys
from collections import deque
from importlib import import_module
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import msgspec

from dockyard import Service
from dockyard_cli.local.forked_module import preload_framework
from dockyard_cli.local.inspection import InspectionResult, InspectionTask, describe_exit
from dockyard_cli.local.run_migrations import describe_error
from dockyard_cli.system import System, SystemFileError

TIMEOUT_SECONDS = 120.0
PROCESSES = (
    multiprocessing.get_context("fork")
    if sys.platform == "linux"
    else multiprocessing.get_context("spawn")
)


class _ServiceProcess:
    """The running inspection of one service. Its report and its error output are files in `directory`."""

    def __init__(self, task: InspectionTask, name: str, directory: Path) -> None:
        self.name = name
        self.report_file = directory / f"{name}.json"
        self._errors_file = directory / f"{name}.log"
        self._errors_file.touch()

        arguments = (task, name, self.report_file, self._errors_file)
        self._process = PROCESSES.Process(target=_write_report, args=arguments)
        self._process.start()

    def wait(self) -> str:
        """Wait for the report, and return why there is none, or an empty string."""
        self._process.join(TIMEOUT_SECONDS)
        if self.report_file.exists():
            return ""

        if self._process.is_alive():
            return (
                f"it was not imported and inspected within {TIMEOUT_SECONDS:g} seconds:"
                " move code that waits from the top level of its modules into `service.resource`"
            )
        return describe_exit(self._errors_file.read_bytes(), self._process.exitcode)


def import_or_exit(system: System, name: str) -> Service[Any]:
    """Import a service in its process of the inspection, or end that process with the reason."""
    try:
        return system.import_service(name)
    except SystemFileError as error:
        sys.exit(str(error))
    except Exception as error:  # noqa: BLE001  (the service's code may raise anything)
        sys.exit(f"it cannot be imported: {describe_error(error, system)}")


def _inspect_all(task: InspectionTask, directory: Path) -> InspectionResult[msgspec.Raw]:
    """Inspect one service on each core at a time, until the first one fails."""
    waiting = deque(task.system.services)
    running: deque[_ServiceProcess] = deque()
    reports: dict[str, msgspec.Raw] = {}

    while waiting or running:
        while waiting and len(running) < (os.process_cpu_count() or 1):
            running.append(_ServiceProcess(task, waiting.popleft(), directory))

        oldest = running.popleft()
        if reason := oldest.wait():
            return InspectionResult({}, oldest.name, reason)
        reports[oldest.name] = msgspec.Raw(oldest.report_file.read_bytes())

    return InspectionResult(reports)


def _write_report(task: InspectionTask, name: str, report_file: Path, errors_file: Path) -> None:
    # The service's own code may print anything.
    with Path(os.devnull).open("wb") as discarded, errors_file.open("wb") as errors:
        os.dup2(discarded.fileno(), sys.stdout.fileno())
        os.dup2(errors.fileno(), sys.stderr.fileno())

    report = import_module(task.module).inspect(task.system, name, task.arguments.get(name, ""))
    report_file.write_bytes(msgspec.json.encode(report))


def main() -> None:
    """Read the task from the standard input, and print the result."""
    task = msgspec.json.decode(sys.stdin.buffer.read(), type=InspectionTask)
    preload_framework(task.module)

    with TemporaryDirectory(prefix="dockyard-inspection-") as directory:
        try:
            result = _inspect_all(task, Path(directory))
        finally:
            for process in PROCESSES.active_children():
                process.kill()

    sys.stdout.buffer.write(b"\n" + msgspec.json.encode(result))


if __name__ == "__main__":
    main()
