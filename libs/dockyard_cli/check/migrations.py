"""The check that a service's migrations form one history, and create the tables of its models."""

from collections.abc import Iterator
from typing import Any

from sqlalchemy import Column, Table

from dockyard import Service
from dockyard.db.schema import find_schema_differences, require_migrations
from dockyard.errors import StartupError
from dockyard_cli.check.findings import CheckFinding


async def check_migrations(service: Service[Any], database_url: str, schema: str = "") -> list[CheckFinding]:
    """Return the problems of a service's migrations: whatever would stop its start, and each missing migration.

    Args:
        service: The imported service.
        database_url: The URL of an empty database, or "" to leave out the comparison with the models.
        schema: The service's `DATABASE_SCHEMA`.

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
    differences = await find_schema_differences(database_url, service.metadata, service.migrations, schema)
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
            name = f"on {arguments[0].table.name} ({', '.join(column.name for column in arguments[0].columns)})"
        yield f"{operation.replace('_', ' ')} {name}"
