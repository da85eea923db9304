"""Schema migration for the databases of a local instance."""

from collections.abc import Callable, Mapping
from pathlib import Path

from asyncpg import PostgresError
from sqlalchemy.exc import SQLAlchemyError

from dockyard.db.schema import SchemaMismatchError, migrate
from dockyard.errors import StartupError
from dockyard.topology import SERVICES
from dockyard_cli.local.errors import HostEnvironmentError


async def migrate_all(urls: Mapping[str, str], report: Callable[[str], None], home: Path | None = None) -> None:
    """Run the pending schema migrations on each service database in `urls`, starting with the order service's.

    Args:
        urls: The URLs of the databases to migrate, by service name.
        report: Called with a progress message that names the migrated services, if there are any.
        home: The data directory to name in the error message if its databases cannot be migrated. None if the
            databases are stored elsewhere.

    Raises:
        HostEnvironmentError: If a database cannot be migrated.
    """
    # The coordinator goes first: only it can resolve the prepared transactions that lock the participants' tables.
    services = [service for service in reversed(SERVICES) if service.name in urls]
    try:
        migrated = [service.name for service in services if await migrate(urls[service.name], service.migrations)]
    except (PostgresError, SQLAlchemyError, StartupError, OSError) as error:
        if home and isinstance(error, SchemaMismatchError):
            raise HostEnvironmentError(
                f"{error}. To start again without data, delete {home}, or choose another directory with --home"
            ) from error
        raise HostEnvironmentError(
            f"the schemas could not be migrated: {str(error) or type(error).__name__}"
        ) from error
    if migrated:
        report("migrated " + ", ".join(sorted(migrated)))
