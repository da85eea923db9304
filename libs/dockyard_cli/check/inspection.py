"""The inspection of a system's services. Each is imported in a process of its own, as when it runs."""

import os
import subprocess
import sys
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import NamedTuple

import msgspec

from dockyard.personal_data import ERASE_ACTION_NAME
from dockyard_cli.check.compatibility import CheckFinding
from dockyard_cli.check.contracts import FORMAT, ServiceContracts, SystemContracts, TopicContract
from dockyard_cli.check.references import ServiceReferences, find_broken_references
from dockyard_cli.credentials import environ_without_token
from dockyard_cli.system import System, SystemFileError

CHILD_MODULE = "dockyard_cli.check.inspect_service"
# The child prints this before its report. The service's own code may print other lines.
REPORT_MARKER = b"dockyard check report: "
INSPECTION_TIMEOUT_SECONDS = 120.0


@dataclass(frozen=True, slots=True)
class InspectionTask:
    """The input of the child process. Without a `database_url`, it does not compare models with migrations."""

    system: System
    service: str
    database_url: str


class InspectionReport(msgspec.Struct, frozen=True):
    """The output of the child process."""

    contracts: ServiceContracts
    topics: dict[str, TopicContract]
    references: ServiceReferences
    migration_problems: list[CheckFinding]
    declaration_problems: list[CheckFinding]


# msgspec analyses a type at its first use, and can crash the process if two threads do that at once.
REPORT_DECODER = msgspec.json.Decoder(InspectionReport)


class SystemInspection(NamedTuple):
    """A system's current contracts, and the problems that accepting them does not solve."""

    contracts: SystemContracts
    migration_problems: list[CheckFinding]
    declaration_problems: list[CheckFinding]


def inspect_system(system: System, database_urls: Mapping[str, str]) -> SystemInspection:
    """Return a system's current contracts, and the problems of its migrations and declarations.

    Raises:
        SystemFileError: If a service cannot be imported, or two services disagree about a topic.
    """
    tasks = [InspectionTask(system, name, database_urls.get(name, "")) for name in system.services]
    with ThreadPoolExecutor(os.cpu_count()) as threads:
        reports = dict(zip(system.services, threads.map(_run_child, tasks), strict=True))

    services = {name: report.contracts for name, report in reports.items()}
    contracts = SystemContracts(FORMAT, services, _merge_topics(reports))

    migrations = [problem for report in reports.values() for problem in report.migration_problems]
    declarations = [
        problem for report in reports.values() for problem in report.declaration_problems
    ]
    references = {name: report.references for name, report in reports.items()}
    declarations += [
        *find_broken_references(system, contracts, references),
        *find_uncalled_erasures(contracts),
    ]

    return SystemInspection(contracts, migrations, declarations)


def _run_child(task: InspectionTask) -> InspectionReport:
    try:
        child = subprocess.run(
            [sys.executable, "-P", "-m", CHILD_MODULE],
            input=msgspec.json.encode(task),
            env=environ_without_token(),
            capture_output=True,
            timeout=INSPECTION_TIMEOUT_SECONDS,
            check=False,
        )
    except subprocess.TimeoutExpired:
        raise SystemFileError(
            f"{task.service} was not imported and migrated within {INSPECTION_TIMEOUT_SECONDS:g} seconds:"
            " move code that waits from the top level of its modules into `service.resource`"
        ) from None

    for line in child.stdout.splitlines():
        if line.startswith(REPORT_MARKER):
            return REPORT_DECODER.decode(line.removeprefix(REPORT_MARKER))

    errors = child.stderr.decode(errors="replace").strip().splitlines()
    reason = errors[-1] if errors else f"its process ended with code {child.returncode}"
    raise SystemFileError(f"{task.service} cannot be checked: {reason}")


def _merge_topics(reports: Mapping[str, InspectionReport]) -> dict[str, TopicContract]:
    topics: dict[str, TopicContract] = {}
    for service, report in reports.items():
        for name, topic in report.topics.items():
            if topics.setdefault(name, topic) != topic:
                raise SystemFileError(
                    f"{service} and another service declare the topic {name} differently: declare it once and import it"
                )
    return topics


def find_uncalled_erasures(contracts: SystemContracts) -> Iterator[CheckFinding]:
    """Yield a finding for each service that no erasure calls, if the system has any erasure."""
    steps = [
        step
        for service in contracts.services.values()
        for saga in service.sagas.values()
        for step in saga.steps
    ]
    called = {step["participant"] for step in steps if step["action"] == ERASE_ACTION_NAME}

    for name, service in contracts.services.items():
        if called and name not in called and ERASE_ACTION_NAME in service.actions:
            yield CheckFinding(
                f"{name}: erasure",
                "no saga calls it, so an erasure completes while this service keeps the data",
                f'add a step with `erase_action("{name}")` to the saga that erases',
            )
