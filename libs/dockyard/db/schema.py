"""Schema migrations with Alembic, and the schema check at start-up.

A database has two histories: that of the framework's tables, recorded in `dockyard_version`, and optionally that of the
service's tables, recorded in `alembic_version`.

Both follow expand and contract. By default a migration only adds, so the previous version of a service keeps running on
the new schema, during a rolling upgrade and after a rollback. A migration that removes something sets `oldest_code` to
the oldest revision whose code still works. The database stores that value in the comment of the version table, because
older code does not have the newer script.
"""

import re
import secrets
from argparse import Namespace
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, TypeVar

from alembic import command
from alembic.autogenerate import compare_metadata
from alembic.config import Config
from alembic.runtime.migration import MigrationContext
from alembic.script import Script, ScriptDirectory
from sqlalchemy import Connection, MetaData, text
from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import AsyncEngine, create_async_engine

from dockyard.db import postgres
from dockyard.db.database import Database
from dockyard.db.errors import DEADLOCK, LOCK_TIMEOUT, sqlstate, translate_errors
from dockyard.errors import StartupError
from dockyard.runtime.clock import SystemClock

T = TypeVar("T")

# Serialises the migrations of one database.
ADVISORY_LOCK = 0x0D0C_5CA1E
# A statement that waits for a table lock blocks all later queries on that table, so a migration times out early and
# retries, for half a minute in total.
LOCK_TIMEOUT_MS = 2000
LOCK_ATTEMPTS = 10
LOCK_RETRY_DELAY_SECONDS = 1.0

_ENVIRONMENT = Path(__file__).parent / "alembic_env"
_DUPLICATE_TABLE = "42P07"
# The SQLSTATE of `RAISE`, with which a migration refuses a database.
_RAISED = "P0001"
_OLDEST_CODE = "oldest_code="
# The comment on each table that the framework's migrations create.
_FRAMEWORK_TABLE = "Managed by Dockyard"
_TABLES = text(
    """
    SELECT relname, obj_description(oid, 'pg_class') FROM pg_class
     WHERE relkind = 'r' AND relnamespace = current_schema()::regnamespace
    """
)
_PREPARED = text("SELECT string_agg(gid, ', ') FROM pg_prepared_xacts WHERE database = current_database()")


class SchemaMismatchError(StartupError):
    """An error raised when a service's code is incompatible with the schema of its database."""


@dataclass(frozen=True, slots=True)
class _History:
    """A directory of migrations, and the table that records which of them a database has."""

    owner: str
    directory: Path
    version_table: str

    def read_scripts(self) -> list[Script]:
        """Return the migrations, newest first."""
        return list(ScriptDirectory(_ENVIRONMENT, version_locations=[self.directory / "versions"]).walk_revisions())

    def read_revision(self, connection: Connection) -> tuple[str, str]:
        """Return the database's revision and the oldest revision whose code works with it. Both are empty at first."""
        tables = _read_tables(connection)
        if self.version_table not in tables:
            return "", ""
        current = connection.scalar(text(f"SELECT version_num FROM {self.version_table}"))  # noqa: S608  (a constant)
        return current or "", (tables[self.version_table] or "").removeprefix(_OLDEST_CODE)

    def check(self, connection: Connection, database: str, package: str) -> None:
        """Raise `SchemaMismatchError` unless these migrations' code works with the database's revision."""
        revisions = [script.revision for script in self.read_scripts()]
        current, oldest_code = self.read_revision(connection)
        found = f"database {database} has {self.owner} schema revision {current or 'none'}"
        if not current or current in revisions[1:]:
            raise SchemaMismatchError(
                f"{found}, but this version needs {revisions[0]}: run `python -m dockyard {package} migrate`"
            )
        if current not in revisions and 0 < _position(current) <= _position(revisions[0]):
            raise SchemaMismatchError(
                f"{found}, whose migration was deleted or replaced: restore that file, or use an empty database"
            )
        if current not in revisions and oldest_code not in revisions:
            raise SchemaMismatchError(
                f"{found}, which is incompatible with this version ({revisions[0]}): start a newer version"
            )

    def upgrade(self, connection: Connection) -> bool:
        """Apply the migrations that the database lacks, and return whether there were any."""
        scripts = self.read_scripts()
        current, _ = self.read_revision(connection)
        if not scripts or (current and current not in [script.revision for script in scripts[1:]]):
            return False
        command.upgrade(self.configure(connection), "head")
        declared = (script.module.oldest_code for script in scripts if hasattr(script.module, "oldest_code"))
        _set_comment(connection, self.version_table, _OLDEST_CODE + next(declared, scripts[-1].revision))
        return True

    def configure(self, connection: Connection, **options: Any) -> Config:
        """Return the configuration of an Alembic command. `options` are passed to Alembic's `context.configure`."""
        options |= {"connection": connection, "version_table": self.version_table}
        config = Config(attributes={"options": options}, cmd_opts=Namespace(quiet=True))
        config.set_main_option("path_separator", "newline")
        for option, path in (("script_location", _ENVIRONMENT), ("version_locations", self.directory / "versions")):
            config.set_main_option(option, str(path).replace("%", "%%"))
        return config


_FRAMEWORK = _History("framework", Path(__file__).parents[1] / "migrations", "dockyard_version")
_service_history = partial(_History, "service", version_table="alembic_version")


def _position(revision: str) -> int:
    """Return the position in its history that a revision id such as `v2_9f86d0` states, or 0 if it states none."""
    match = re.fullmatch(r"v(\d+)(_[0-9a-f]+)?", revision)
    return int(match[1]) if match else 0


def require_migrations(service: str, directory: Path | None) -> None:
    """Raise `StartupError` if a service names a `migrations` directory that has no migrations yet."""
    if directory is not None and not _service_history(directory).read_scripts():
        raise StartupError(f'{directory} has no migrations: run `dockyard migrate new {service} "create the tables"`')


async def check_schema(database: Database, directory: Path | None, package: str = "PACKAGE") -> None:
    """Check that the running service's code is compatible with the schema of its database.

    Args:
        database: The service's database.
        directory: The service's `migrations` directory, which has passed `require_migrations`, or None if the service
            has no tables of its own.
        package: The service's package, for the command that the error message suggests.

    Raises:
        SchemaMismatchError: If the schema is older than the code, is newer and incompatible with it, or comes from a
            migration that was deleted.
        StartupError: If the server is not usable.
    """
    await database.check_server()
    with translate_errors(database.name):
        async with database.engine.connect() as connection:
            await connection.run_sync(_FRAMEWORK.check, database.name, package)
            if directory is not None:
                await connection.run_sync(_service_history(directory).check, database.name, package)


async def migrate(url: str, directory: Path | None = None) -> bool:
    """Upgrade the framework's and a service's tables, in one transaction. A newer schema is left as it is.

    `python -m dockyard PACKAGE migrate` and `dockyard up` call this function.

    Args:
        url: The database's URL, `postgresql://...`.
        directory: The service's `migrations` directory, or None if it has no tables of its own.

    Returns:
        True if the schema was changed.

    Raises:
        StartupError: If the server is not usable, a table to create already exists, a migration refuses the database,
            or other transactions held the locks during every attempt.
    """
    async with _open_engine(url) as engine:
        for _ in range(LOCK_ATTEMPTS):
            try:
                async with engine.begin() as connection:
                    return await connection.run_sync(_upgrade, directory)
            except DBAPIError as error:
                if sqlstate(error) == _DUPLICATE_TABLE:
                    raise SchemaMismatchError(
                        f"database {postgres.database_name(url)} cannot be migrated ({error.orig}):"
                        " rename that table, or use an empty database"
                    ) from error
                if sqlstate(error) == _RAISED:
                    raise SchemaMismatchError(
                        f"database {postgres.database_name(url)} cannot be migrated: {error.orig}"
                    ) from error
                if sqlstate(error) not in (LOCK_TIMEOUT, DEADLOCK):
                    raise
            await SystemClock().sleep(LOCK_RETRY_DELAY_SECONDS)
        raise StartupError(await _describe_blockers(engine))


async def create_revision(url: str, metadata: MetaData, directory: Path, message: str) -> Path:
    """Write the migration from a service's existing migrations to its models, and return the new file.

    Uses Alembic's autogenerate. The database is not changed.

    Args:
        url: The URL of the service's database, or of an empty one.
        metadata: The metadata of the service's SQLAlchemy models.
        directory: The service's `migrations` directory. It is created if necessary.
        message: What the migration does, such as "add rooms".

    Raises:
        StartupError: If the server is not usable, or a model has the name of one of the framework's tables.
    """

    def write(connection: Connection) -> Path:
        history = _service_history(directory)
        (directory / "versions").mkdir(parents=True, exist_ok=True)
        config = history.configure(connection, target_metadata=metadata, **_comparison_options(connection, metadata))
        prefix = f"v{len(history.read_scripts()) + 1}"
        config.set_main_option("file_template", f"{prefix}_%%(slug)s")
        # The random part tells this migration from a deleted one that a database has already applied.
        command.revision(config, message, autogenerate=True, rev_id=f"{prefix}_{secrets.token_hex(3)}")
        return Path(history.read_scripts()[0].path)

    return await _run_on_upgraded_schema(url, directory, write)


async def find_schema_differences(url: str, metadata: MetaData, directory: Path | None) -> list[Any]:
    """Compare a service's SQLAlchemy models with the tables that its migrations create. The database is not changed.

    Finds what Alembic's autogenerate finds: tables, columns, types, nullability, indexes, unique constraints and
    foreign keys. Use it in a test:

    ```python
    assert await find_schema_differences(url, Base.metadata, MIGRATIONS) == []
    ```

    Args:
        url: The URL of the service's database, or of an empty one.
        metadata: The metadata of the service's models.
        directory: The service's `migrations` directory.

    Returns:
        The changes that a further migration would have to make, in the format of Alembic's `compare_metadata`, such as
        `("add_column", None, "rooms", Column(...))`.

    Raises:
        StartupError: If the server is not usable, or a model has the name of one of the framework's tables.
    """

    def compare(connection: Connection) -> list[Any]:
        context = MigrationContext.configure(connection, opts=_comparison_options(connection, metadata))
        return list(compare_metadata(context, metadata))

    return await _run_on_upgraded_schema(url, directory, compare)


@asynccontextmanager
async def _open_engine(url: str) -> AsyncIterator[AsyncEngine]:
    await postgres.check_server(url)
    engine = create_async_engine(
        "postgresql+asyncpg://",
        async_creator=lambda: postgres.connect(url, target_session_attrs="read-write"),
        isolation_level="READ COMMITTED",
    )
    try:
        yield engine
    finally:
        await engine.dispose()


async def _run_on_upgraded_schema(url: str, directory: Path | None, work: Callable[[Connection], T]) -> T:
    """Apply all migrations, call `work`, and roll back."""
    async with _open_engine(url) as engine, engine.connect() as connection:
        await connection.run_sync(_upgrade, directory)
        return await connection.run_sync(work)


def _upgrade(connection: Connection, directory: Path | None) -> bool:
    connection.execute(text("SELECT pg_advisory_xact_lock(:lock)"), {"lock": ADVISORY_LOCK})
    connection.exec_driver_sql(f"SET LOCAL lock_timeout = {LOCK_TIMEOUT_MS}")
    existing = _read_tables(connection)
    has_framework_changed = _FRAMEWORK.upgrade(connection)
    for table in _read_tables(connection).keys() - existing.keys() - {_FRAMEWORK.version_table}:
        _set_comment(connection, table, _FRAMEWORK_TABLE)
    has_service_changed = directory is not None and _service_history(directory).upgrade(connection)
    return has_framework_changed or has_service_changed


def _comparison_options(connection: Connection, metadata: MetaData) -> dict[str, Any]:
    """Return the options that hide the framework's tables from autogenerate."""
    hidden = {table for table, comment in _read_tables(connection).items() if comment == _FRAMEWORK_TABLE}
    hidden.add(_FRAMEWORK.version_table)
    if taken := hidden & metadata.tables.keys():
        raise SchemaMismatchError(f"the framework has a table named {min(taken)}: give the model another table name")
    return {"include_name": lambda name, kind, _parents: kind != "table" or name not in hidden}


def _read_tables(connection: Connection) -> dict[str, str | None]:
    """Return the comment of each table, by name."""
    return {row[0]: row[1] for row in connection.execute(_TABLES)}


def _set_comment(connection: Connection, table: str, comment: str) -> None:
    connection.exec_driver_sql(f"COMMENT ON TABLE {table} IS '{comment}'")


async def _describe_blockers(engine: AsyncEngine) -> str:
    # A prepared transaction keeps its locks until its coordinator decides, even across a server restart.
    async with engine.connect() as connection:
        prepared = await connection.scalar(_PREPARED)
    if prepared:
        return (
            f"prepared transactions lock tables that the migration changes ({prepared}):"
            " keep the previous version running until it has ended them"
        )
    return "other transactions lock tables that the migration changes: end them (see pg_stat_activity)"
