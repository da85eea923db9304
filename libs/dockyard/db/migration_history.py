"""A directory of Alembic migrations, compared with what a database has applied.

Alembic stores only the newest revision. Code from another release or branch does not have that script, so two comments
on the version table tell it the rest: the table's comment has `oldest_code`, and the column's has a `Record`.
"""

import re
import warnings
from argparse import Namespace
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import Any

import msgspec
from alembic.config import Config
from alembic.script import Script, ScriptDirectory
from alembic.script.revision import RevisionError
from alembic.util import CommandError
from sqlalchemy import Connection, text

from dockyard.db.connection import quote_literal
from dockyard.errors import StartupError

# The execution option that keeps a statement out of a migration's journal.
UNOBSERVED = "dockyard_unobserved"

_ENVIRONMENT = Path(__file__).parent / "alembic_env"
_OLDEST_CODE = "oldest_code="
# The schema of both version tables. It stays the same if a migration creates one that is earlier in the search path.
_VERSION_SCHEMA = text(
    """
    SELECT coalesce(max(nspname), current_schema()) FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace
     WHERE pg_class.oid = to_regclass('dockyard_version')
    """
)
_FIND_TABLE = text(
    "SELECT format('%I.%I', schemaname, tablename) FROM pg_tables WHERE (schemaname, tablename) = (:s, :t)"
)
_READ_VERSION = """
    SELECT ARRAY(SELECT version_num FROM {table} ORDER BY 1), obj_description(oid, 'pg_class'), col_description(oid, 1)
      FROM pg_class WHERE oid = to_regclass(:table)
"""


class SchemaMismatchError(StartupError):
    """An error raised when a service's code is incompatible with the schema of its database."""


@dataclass(slots=True)
class CommittedPart:
    """The part of a migration that its failed runs have committed, which only an `autocommit_block` makes possible.

    Attributes:
        statements: The digests of the schema changes, and of each `CREATE INDEX CONCURRENTLY` that was started.
        has_changed_data: True if a statement may have changed rows.
    """

    statements: set[str] = field(default_factory=set)
    has_changed_data: bool = False


@dataclass(slots=True)
class Record:
    """The revisions that a database has applied, oldest first, and those that it has applied in part.

    The framework's record also has the service's name, and whether its tables are in a `DATABASE_SCHEMA`.
    """

    applied: list[str] = field(default_factory=list)
    unfinished: dict[str, CommittedPart] = field(default_factory=dict)
    service: str = ""
    is_separate: bool = False

    def save(self, connection: Connection, version_table: str) -> None:
        """Store the record in a version table, whose name is given as SQL."""
        set_comment(connection, f"COLUMN {version_table}.version_num", msgspec.json.encode(self).decode())


@dataclass(frozen=True, slots=True)
class DatabaseVersion:
    """The contents of a version table.

    Attributes:
        heads: The newest applied revisions. There are several while the branches of a merge are being applied.
        oldest_code: The revisions that code must have to work with the database.
        record: Its `applied` is empty if the database was last migrated without this module.
    """

    heads: list[str]
    oldest_code: list[str]
    record: Record


@dataclass(frozen=True)
class History:
    """A directory of migrations, and the table that records which of them a database has.

    Attributes:
        owner: "framework" or "service", for messages.
        directory: The directory that contains `versions`.
        version_table: The table's name.
        service: The service's name, for the commands that messages suggest.
        schema: The schema of the framework's tables and the version table, or "" if the search path finds them.
    """

    owner: str
    directory: Path
    version_table: str
    service: str = "SERVICE"
    schema: str = ""

    @cached_property
    def _files(self) -> ScriptDirectory:
        files = ScriptDirectory(_ENVIRONMENT, version_locations=[self.directory / "versions"])
        try:
            with warnings.catch_warnings():
                # Alembic only warns about two files with the same revision, and then ignores one of them.
                warnings.filterwarnings("error", "Revision .* is (present more than once|not present)")
                files.get_heads()
        except (UserWarning, RevisionError, CommandError) as error:
            raise StartupError(
                f"the migrations in {self.directory} do not form a history ({error}): give each file its own"
                " `revision` and an existing `down_revision`, and change only files that no database has applied"
            ) from error
        return files

    @cached_property
    def scripts(self) -> dict[str, Script]:
        """The migrations by revision, oldest first."""
        return {script.revision: script for script in reversed(list(self._files.walk_revisions()))}

    @property
    def heads(self) -> list[str]:
        """The revisions that no migration follows."""
        return sorted(self._files.get_heads())

    def require_one_head(self) -> None:
        """Raise `StartupError` if two branches have each added a migration, and nothing merges them."""
        if len(self.heads) > 1:
            raise StartupError(
                f"the migrations in {self.directory} have {len(self.heads)} heads, {' and '.join(self.heads)}:"
                f" run `dockyard migrate merge {self.service}`"
            )

    def find_schema(self, connection: Connection) -> str:
        """Return the schema that has, or will have, the framework's tables and both version tables.

        Raises:
            StartupError: If no schema of the search path exists.
        """
        schema: str | None = self.schema or connection.scalar(_VERSION_SCHEMA)
        if schema is None:
            raise StartupError("the database has no usable schema in its search_path: create one for its role")
        return schema

    def read_version(self, connection: Connection) -> DatabaseVersion:
        """Read the version table. The result is empty if the table does not exist."""
        table = connection.scalar(_FIND_TABLE, {"s": self.find_schema(connection), "t": self.version_table})
        if table is None:
            return DatabaseVersion([], [], Record())
        heads, oldest_code, saved = connection.execute(text(_READ_VERSION.format(table=table)), {"table": table}).one()
        record = msgspec.json.decode(saved or "{}", type=Record)
        if not heads or not set(heads) <= set(record.applied):
            record.applied = []
        return DatabaseVersion(heads, (oldest_code or "").removeprefix(_OLDEST_CODE).split(","), record)

    def record_service(self, connection: Connection, service: str) -> None:
        """Add a service's name to the record of a version table that exists."""
        table = connection.scalar(_FIND_TABLE, {"s": self.find_schema(connection), "t": self.version_table})
        replace(self.read_version(connection).record, service=service).save(connection, table)

    def find_pending(self, version: DatabaseVersion, database: str) -> list[Script]:
        """Return the migrations that a database lacks, in Alembic's order. One that is ahead of the code lacks none.

        Raises:
            StartupError: If there are two heads, or the database lacks a migration that Alembic would not apply.
        """
        self.require_one_head()
        if unknown := [head for head in version.heads if head not in self.scripts]:
            if missing := self._find_missing(version, unknown):
                raise SchemaMismatchError(
                    f"{self._describe(version, database)}, whose migration was deleted or replaced, or is on another"
                    f" branch, and lacks {missing[0]}: restore that file, or use an empty database"
                )
            return []
        recorded = version.record.applied
        if recorded and (skipped := [item for item in self.list_ancestors(version.heads) if item not in recorded]):
            raise SchemaMismatchError(
                f"{self._describe(version, database)} without {skipped[0]}, which now comes before it: restore the"
                f" `down_revision` that was changed, and run `dockyard migrate merge {self.service}`"
            )
        pending = self._files.iterate_revisions("heads", tuple(version.heads), implicit_base=True)
        return list(pending)[::-1]

    def check(self, connection: Connection, database: str, package: str) -> None:
        """Raise `StartupError` unless these migrations' code works with the database's revision."""
        version = self.read_version(connection)
        found = self._describe(version, database)
        if self.find_pending(version, database):
            raise SchemaMismatchError(
                f"{found}, but this version needs {self.heads[0]}: run `python -m dockyard {package} migrate`"
            )
        is_ahead = not set(version.heads) <= self.scripts.keys()
        if is_ahead and not set(version.oldest_code) <= self.scripts.keys():
            raise SchemaMismatchError(
                f"{found}, which is incompatible with this version ({self.heads[0]}): start a newer version"
            )

    def list_ancestors(self, revisions: list[str]) -> list[str]:
        """Return the revisions and all that come before them, oldest first."""
        return [script.revision for script in self._files.iterate_revisions(tuple(revisions), "base")][::-1]

    def describe_oldest_code(self, applied: list[str]) -> str:
        """Return the comment of the version table: the newest `oldest_code` of each branch, or the first revision."""
        modules = [self.scripts[revision].module for revision in applied if revision in self.scripts]
        declared = {module.oldest_code for module in modules if hasattr(module, "oldest_code")}
        implied = {older for item in declared & self.scripts.keys() for older in self.list_ancestors([item])[:-1]}
        return _OLDEST_CODE + (",".join(sorted(declared - implied)) or modules[0].revision)

    def configure(self, connection: Connection | None, **options: Any) -> Config:
        """Return the configuration of an Alembic command. `options` are passed to Alembic's `context.configure`."""
        options |= {"connection": connection, "version_table": self.version_table, "transaction_per_migration": True}
        config = Config(attributes={"options": options}, cmd_opts=Namespace(quiet=True))
        config.set_main_option("path_separator", "newline")
        for option, path in (("script_location", _ENVIRONMENT), ("version_locations", self.directory / "versions")):
            config.set_main_option(option, str(path).replace("%", "%%"))
        return config

    def _find_missing(self, version: DatabaseVersion, unknown: list[str]) -> list[str]:
        """Return the migrations that a database with unknown revisions lacks."""
        if version.record.applied:
            return [revision for revision in self.scripts if revision not in version.record.applied]
        # Without a record, only the numbers in the revision ids tell a newer release from another branch.
        newest = max(map(_position, unknown))
        return [revision for revision in self.scripts if 0 < newest <= _position(revision)]

    def _describe(self, version: DatabaseVersion, database: str) -> str:
        return f"database {database} has {self.owner} schema revision {' and '.join(version.heads) or 'none'}"


def set_comment(connection: Connection, target: str, comment: str) -> None:
    """Set the comment of a database object, such as `TABLE rooms`."""
    run_unobserved(connection, f"COMMENT ON {target} IS {quote_literal(comment)}")


def run_unobserved(connection: Connection, statement: str) -> None:
    """Run a statement that does not count as part of a migration."""
    connection.exec_driver_sql(statement, execution_options={UNOBSERVED: True})


def _position(revision: str) -> int:
    """Return the position in its history that a revision id such as `v2_9f86d0` states, or 0 if it states none."""
    match = re.fullmatch(r"v(\d+)(_[0-9a-f]+)?", revision)
    return int(match[1]) if match else 0
