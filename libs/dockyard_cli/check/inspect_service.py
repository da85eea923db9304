"""The inspection of one service for `dockyard_cli.check.inspection`, in a process of its own."""

import asyncio
import sys
from collections.abc import Iterator
from typing import Any

from sqlalchemy import Column, Table

from dockyard import Service
from dockyard.db.schema import find_schema_differences, require_migrations
from dockyard.errors import StartupError
from dockyard.eventsourcing.aggregate import find_aggregates
from dockyard.type_hints import UnresolvedNameError
from dockyard_cli.check.compatibility import CheckFinding
from dockyard_cli.check.declarations import describe_contracts, describe_topics
from dockyard_cli.check.inspection import InspectionReport
from dockyard_cli.check.references import describe_references
from dockyard_cli.local.inspector import import_or_exit
from dockyard_cli.local.run_migrations import describe_error
from dockyard_cli.system import System


def inspect(system: System, name: str, database_url: str) -> InspectionReport:
    """Report on a service, or exit with the reason. Without a `database_url`, its models are not checked."""
    service = import_or_exit(system, name)

    try:
        contracts = describe_contracts(service, find_aggregates(), system.services)
        topics = describe_topics(service)
    except UnresolvedNameError as error:
        sys.exit(str(error))

    try:
        problems = asyncio.run(check_migrations(service, database_url))
    except Exception as error:  # noqa: BLE001  (so may its migrations)
        reason = describe_error(error, system)
        message = f"they cannot be applied to an empty database: {reason}"
        problems = [CheckFinding(f"{name}: migrations", message, "correct the migration")]

    return InspectionReport(
        contracts, topics, describe_references(service), problems, _check_startup(service)
    )


async def check_migrations(service: Service[Any], database_url: str) -> list[CheckFinding]:
    """Return the problems of a service's migrations: whatever would stop its start, and each missing migration.

    Args:
        service: The imported service.
        database_url: The URL of an empty database, or "" to leave out the comparison with the models.

    Raises:
        Exception: Whatever a migration raises.
    """
    subject = f"{service.name}: migrations"
    try:
        require_migrations(service.name, service.migrations)
    except StartupError as error:
        problem, _, remedy = str(error).rpartition(": ")
        return [CheckFinding(subject, problem, remedy)]

    if service.metadata is None or not database_url:
        return []

    remedy = f'run `dockyard migrate new {service.name} "what changed"`, and review the new file'
    if service.migrations is None:
        remedy = f"pass `migrations` to `Service`, {remedy}"

    differences = await find_schema_differences(database_url, service.metadata, service.migrations)
    return [
        CheckFinding(subject, f"a migration is missing for the models: {change}", remedy)
        for change in sorted(_describe_differences(differences))
    ]


def _describe_differences(differences: list[Any]) -> Iterator[str]:
    """Yield a text such as `add column rooms.stars` for each result of Alembic's `compare_metadata`."""
    for difference in differences:
        if isinstance(difference, list):  # The changes to one column.
            yield from _describe_differences(difference)
            continue

        operation, *arguments = difference
        if operation.startswith("modify_"):
            name = f"of {arguments[1]}.{arguments[2]}"
        elif isinstance(arguments[-1], Column):
            name = f"{arguments[1]}.{arguments[-1].name}"
        elif isinstance(arguments[0], Table):
            name = arguments[0].name
        else:  # An index or a constraint.
            columns = ", ".join(column.name for column in arguments[0].columns)
            name = f"on {arguments[0].table.name} ({columns})"

        yield f"{operation.replace('_', ' ')} {name}"


def _check_startup(service: Service[Any]) -> list[CheckFinding]:
    """Return the first problem of a service's declarations that would stop its start."""
    try:
        service.registry.check_personal_data()
        service.registry.complete_choreographies()
        service.registry.check_histories()
        service.registry.resolve_backlogs()
    except (StartupError, TypeError) as error:
        return [CheckFinding(f"{service.name}: startup", str(error))]
    return []
