"""A system's current contracts and problems, which are merged from the reports of its services."""

from collections.abc import Iterator, Mapping
from typing import NamedTuple

import msgspec

from dockyard.personal_data import ERASE_ACTION_NAME
from dockyard_cli.check.compatibility import CheckFinding
from dockyard_cli.check.contracts import FORMAT, ServiceContracts, SystemContracts, TopicContract
from dockyard_cli.check.references import ServiceReferences, find_broken_references
from dockyard_cli.local.inspection import InspectionResult, inspect_services
from dockyard_cli.system import System, SystemFileError

INSPECTING_MODULE = "dockyard_cli.check.inspect_service"


class InspectionReport(msgspec.Struct, frozen=True):
    """The result of one service's inspection."""

    contracts: ServiceContracts
    topics: dict[str, TopicContract]
    references: ServiceReferences
    migration_problems: list[CheckFinding]
    declaration_problems: list[CheckFinding]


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
    problem = "{service} cannot be checked"
    result_type = InspectionResult[InspectionReport]
    reports = inspect_services(system, INSPECTING_MODULE, result_type, database_urls, problem)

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
