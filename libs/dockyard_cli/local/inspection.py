"""The inspection of a system's services. Each is imported in a process of its own, as when it runs."""

import subprocess
import sys
from collections.abc import Mapping

import msgspec

from dockyard_cli.credentials import environ_without_token
from dockyard_cli.system import System, SystemFileError

CHILD_MODULE = "dockyard_cli.local.inspector"


class InspectionTask(msgspec.Struct, frozen=True):
    """The input of the child process. `inspect_services` describes its fields."""

    system: System
    module: str
    arguments: dict[str, str]


class InspectionResult[ReportT](msgspec.Struct, frozen=True):
    """The output of the child process: the reports by service, and the first service that has failed, if one has."""

    reports: dict[str, ReportT]
    failed_service: str = ""
    reason: str = ""


def inspect_services[ReportT](
    system: System,
    module: str,
    result_type: type[InspectionResult[ReportT]],
    arguments: Mapping[str, str],
    problem: str,
) -> dict[str, ReportT]:
    """Return a report for each of a system's services.

    Args:
        system: The services.
        module: The module whose function `inspect(system, name, argument)` returns a report. It fails with `sys.exit`.
        result_type: `InspectionResult`, with the type of a report.
        arguments: The last argument of that function, by service. It defaults to an empty string.
        problem: The beginning of the error's message, with `{service}` for the name.

    Raises:
        SystemFileError: If a service's process fails or takes too long.
    """
    child = subprocess.run(
        [sys.executable, "-P", "-m", CHILD_MODULE],
        input=msgspec.json.encode(InspectionTask(system, module, dict(arguments))),
        env=environ_without_token(),
        capture_output=True,
        check=False,
    )
    if child.returncode:
        reason = describe_exit(child.stderr, child.returncode)
        raise SystemFileError(f"the services cannot be inspected: {reason}")

    result = msgspec.json.decode(child.stdout.splitlines()[-1], type=result_type)
    if result.failed_service:
        raise SystemFileError(f"{problem.format(service=result.failed_service)}: {result.reason}")
    return result.reports


def describe_exit(output: bytes, exit_code: int | None) -> str:
    """Return the last line of a failed process's error output, or else its exit code."""
    lines = output.decode(errors="replace").strip().splitlines()
    return lines[-1] if lines else f"its process ended with code {exit_code}"
