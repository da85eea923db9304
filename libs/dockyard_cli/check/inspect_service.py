"""The child process of `dockyard_cli.check.inspection`, which imports one service and reports on it."""

import asyncio
import sys

import msgspec

from dockyard.errors import StartupError
from dockyard_cli.check.declarations import describe_contracts, describe_topics, find_aggregates
from dockyard_cli.check.findings import CheckFinding
from dockyard_cli.check.inspection import REPORT_MARKER, InspectionReport, InspectionTask
from dockyard_cli.check.migrations import check_migrations
from dockyard_cli.check.shapes import UnresolvedAnnotationError
from dockyard_cli.local.run_migrations import describe_error, find_database_schema
from dockyard_cli.system import SystemFileError


def _inspect(task: InspectionTask) -> InspectionReport:
    try:
        service = task.system.import_service(task.service)
    except SystemFileError as error:
        sys.exit(str(error))
    except Exception as error:  # noqa: BLE001  (the service's code may raise anything)
        sys.exit(f"it cannot be imported: {describe_error(error, task.system)}")
    try:
        contracts = describe_contracts(service, find_aggregates(), task.system.services)
        topics = describe_topics(service)
    except UnresolvedAnnotationError as error:
        sys.exit(str(error))
    try:
        schema = find_database_schema(task.system, task.service)
        problems = asyncio.run(check_migrations(service, task.database_url, schema))
    except Exception as error:  # noqa: BLE001  (so may its migrations)
        message = f"they cannot be applied to an empty database: {describe_error(error, task.system)}"
        problems = [CheckFinding(f"{task.service}: migrations", message, "correct the migration")]
    try:
        service.check_personal_data()
    except (StartupError, TypeError) as error:
        return InspectionReport(contracts, topics, problems, [CheckFinding(f"{task.service}: startup", str(error))])
    return InspectionReport(contracts, topics, problems, [])


if __name__ == "__main__":
    report = _inspect(msgspec.json.decode(sys.stdin.buffer.read(), type=InspectionTask))
    sys.stdout.flush()
    sys.stdout.buffer.write(b"\n" + REPORT_MARKER + msgspec.json.encode(report) + b"\n")
