"""Schema migrations with Alembic, and the schema check at start-up.

Migrations follow expand and contract. By default a migration only adds, so the previous version of a service keeps
running on the new schema, during a rolling upgrade and after a rollback. A migration that removes something sets
`oldest_code` to the oldest revision whose code still works. The database stores that value in the comment of the table
`alembic_version`, because older code does not have the newer script.
"""

from pathlib import Path

from alembic import command
from alembic.config import Config
from alembic.script import ScriptDirectory
from sqlalchemy import Connection, text
from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import AsyncEngine, create_async_engine

from dockyard.db import postgres
from dockyard.db.database import Database
from dockyard.db.errors import DEADLOCK, LOCK_TIMEOUT, sqlstate
from dockyard.errors import StartupError
from dockyard.runtime.clock import SystemClock

# Serialises the migrations of one database.
ADVISORY_LOCK = 0x0D0C_5CA1E
# A statement that waits for a table lock blocks all later queries on that table, so a migration times out early and
# retries, for half a minute in total.
LOCK_TIMEOUT_MS = 2000
LOCK_ATTEMPTS = 10
LOCK_RETRY_DELAY_SECONDS = 1.0

_ENVIRONMENT = Path(__file__).parent / "alembic_env"
_OLDEST_CODE = "oldest_code="
_IS_MIGRATED = text("SELECT to_regclass('alembic_version') IS NOT NULL")
_REVISION = text("SELECT version_num, coalesce(obj_description('alembic_version'::regclass), '') FROM alembic_version")
_PREPARED = text("SELECT string_agg(gid, ', ') FROM pg_prepared_xacts WHERE database = current_database()")


class SchemaMismatchError(StartupError):
    """An error raised when the running service's code is incompatible with its database's schema revision."""


class PreReleaseSchemaError(SchemaMismatchError):
    """An error for a database schema from before Dockyard's first release, which cannot be migrated."""


async def check_schema(database: Database, directory: Path) -> None:
    """Check that the running service's code is compatible with its database's schema revision.

    Args:
        database: The service's database.
        directory: The service's `migrations` directory.

    Raises:
        SchemaMismatchError: If the schema is older than the code, or newer and incompatible with it.
        StartupError: If the server is not usable.
    """
    await database.check_server()
    revisions = [script.revision for script in ScriptDirectory(directory).walk_revisions()]
    async with database.read() as connection:
        is_migrated = await connection.scalar(_IS_MIGRATED)
        current, comment = (await connection.execute(_REVISION)).one() if is_migrated else ("", "")
    _reject_pre_release(database.name, current, comment, revisions)
    if not current or current in revisions[1:]:
        raise SchemaMismatchError(
            f"database {database.name} has schema revision {current or 'none'}, but this version needs {revisions[0]}:"
            f" run `python -m dockyard {directory.parent.name} migrate`"
        )
    if current not in revisions and comment.removeprefix(_OLDEST_CODE) not in revisions:
        raise SchemaMismatchError(
            f"database {database.name} has schema revision {current}, which is incompatible with this version"
            f" ({revisions[0]}): start a newer version"
        )


async def migrate(url: str, directory: Path) -> bool:
    """Upgrade a database to the newest revision, in one transaction. A newer schema is left as it is.

    Args:
        url: The database's URL.
        directory: The service's `migrations` directory.

    Returns:
        True if the schema was changed.

    Raises:
        PreReleaseSchemaError: If the schema cannot be migrated.
        StartupError: If the server is not usable, or other transactions held the locks during every attempt.
    """
    await postgres.check_server(url)
    engine = create_async_engine(
        "postgresql+asyncpg://",
        async_creator=lambda: postgres.connect(url, target_session_attrs="read-write"),
        isolation_level="READ COMMITTED",
    )
    try:
        for _ in range(LOCK_ATTEMPTS):
            try:
                async with engine.begin() as connection:
                    return await connection.run_sync(_upgrade, directory)
            except DBAPIError as error:
                if sqlstate(error) not in (LOCK_TIMEOUT, DEADLOCK):
                    raise
            await SystemClock().sleep(LOCK_RETRY_DELAY_SECONDS)
        raise StartupError(await _describe_blockers(engine))
    finally:
        await engine.dispose()


def _upgrade(connection: Connection, directory: Path) -> bool:
    scripts = list(ScriptDirectory(directory).walk_revisions())  # Newest first.
    revisions = [script.revision for script in scripts]
    connection.execute(text("SELECT pg_advisory_xact_lock(:lock)"), {"lock": ADVISORY_LOCK})
    connection.exec_driver_sql(f"SET LOCAL lock_timeout = {LOCK_TIMEOUT_MS}")
    if connection.scalar(_IS_MIGRATED):
        current, comment = connection.execute(_REVISION).one()
        _reject_pre_release(connection.scalar(text("SELECT current_database()")), current, comment, revisions)
        if current not in revisions[1:]:
            return False
    command.upgrade(_alembic_config(connection, directory), "head")
    declared = (script.module.oldest_code for script in scripts if hasattr(script.module, "oldest_code"))
    connection.exec_driver_sql(f"COMMENT ON TABLE alembic_version IS '{_OLDEST_CODE}{next(declared, revisions[-1])}'")
    return True


def _alembic_config(connection: Connection, directory: Path) -> Config:
    config = Config(attributes={"connection": connection})
    config.set_main_option("path_separator", "newline")
    for option, path in (("script_location", _ENVIRONMENT), ("version_locations", directory / "versions")):
        config.set_main_option(option, str(path).replace("%", "%%"))
    return config


def _reject_pre_release(database: str, current: str, comment: str, revisions: list[str]) -> None:
    """Raise `PreReleaseSchemaError` if the database schema predates the first release.

    Such a schema has a numeric revision that this code does not have, and no `oldest_code=` comment.
    """
    if current.isdigit() and current not in revisions and not comment.startswith(_OLDEST_CODE):
        raise PreReleaseSchemaError(
            f"database {database} has the pre-release schema revision {current}, which cannot be migrated:"
            " replace it with an empty database (in Compose: `docker compose down --volumes`)"
        )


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
