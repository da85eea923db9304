"""A journal of the statements that a migration has committed, so that the migration can run again after a failure.

A migration is one transaction, unless it has an `autocommit_block`, which commits everything before it and in it. If
the migration then fails, times out on a lock or is killed, its next run starts from the top, and:

- skips the schema changes that were committed, and the plain data changes that were committed before a block;
- drops the invalid index that an interrupted `CREATE INDEX CONCURRENTLY` has left, and builds it again;
- is refused if other data changes were committed, unless the migration sets `is_repeatable = True`.
"""

import re
from collections.abc import Callable
from hashlib import sha256
from typing import Any

from sqlalchemy import Connection, text

from dockyard.db.migration_history import CommittedPart, run_unobserved

_NO_OPERATION = "DO $$ BEGIN END $$"
_UNRECORDED = re.compile(
    r"\s*(SELECT|SHOW|(RE)?SET|LOCK|BEGIN|COMMIT|SAVEPOINT|RELEASE|ROLLBACK|ANALYZE|VACUUM)\b", re.I
)
_TEMPORARY_TABLE = re.compile(r"\s*CREATE\s+TEMP", re.I)
_SCHEMA_CHANGE = re.compile(r"\s*(CREATE(?!\s+TEMP)|ALTER|DROP|COMMENT|GRANT|REVOKE|REINDEX)\b", re.I)
_INDEX_BUILD = re.compile(
    r'\bINDEX\s+CONCURRENTLY\s+(IF\s+NOT\s+EXISTS\s+)?(?P<index>"[^"]+"|\w+)\s+ON\s+(?P<table>("[^"]+"|[\w.])+)', re.I
)
_FIND_INDEX = text(
    """
    SELECT CAST(CAST(indexrelid AS regclass) AS text) AS name, indisvalid AS is_valid
      FROM pg_index JOIN pg_class ON pg_class.oid = indexrelid
     WHERE indrelid = to_regclass(:table) AND relname = CAST((parse_ident(:index))[1] AS name)
    """
)


class MigrationJournal:
    """The journal of one run of one migration. The caller passes it SQLAlchemy's connection events.

    Args:
        part: What earlier runs have committed. This run adds to it.
        is_repeatable: Whether the migration declares that its data changes may run again.
        save: Stores `part` in the database, in the open transaction if there is one.
    """

    def __init__(self, part: CommittedPart, is_repeatable: bool, save: Callable[[], None]) -> None:
        self._part = part
        self._is_repeatable = is_repeatable
        self._store = save
        self._to_skip = list(part.statements)
        self._is_saved = True

    def before_statement(self, connection: Connection, statement: str, parameters: Any) -> str:
        """Return the statement to run, which does nothing if an earlier run has committed this one."""
        if _UNRECORDED.match(statement):
            return statement
        digest, is_schema_change = _digest(statement), bool(_SCHEMA_CHANGE.match(statement))
        if digest in self._to_skip and not parameters and (is_schema_change or not self._is_repeatable):
            self._to_skip.remove(digest)
            return _NO_OPERATION
        if _is_in_transaction(connection):
            return statement
        # The server finishes a statement even if this process is killed, so its start is saved first.
        if build := _INDEX_BUILD.search(statement):
            return statement if self._prepare_index_build(connection, build, digest) else _NO_OPERATION
        if not is_schema_change and not self._part.has_changed_data:
            self._part.has_changed_data, self._is_saved = True, False
            self.save()
        return statement

    def after_statement(self, connection: Connection, statement: str, parameters: Any, has_rows: bool) -> None:
        """Record a statement that has succeeded."""
        if statement == _NO_OPERATION or _UNRECORDED.match(statement):
            return
        is_in_transaction = _is_in_transaction(connection)
        # The next run might compute other parameters, or need the returned rows or the temporary table.
        is_plain = not (parameters or has_rows or _TEMPORARY_TABLE.match(statement))
        if _SCHEMA_CHANGE.match(statement) or _INDEX_BUILD.search(statement) or (is_plain and is_in_transaction):
            self._part.statements.append(_digest(statement))
            self._is_saved = False
        elif not self._part.has_changed_data:
            self._part.has_changed_data, self._is_saved = True, False
        if not is_in_transaction:
            self.save()

    def save(self) -> None:
        """Store the journal if it has changed. Call this before each commit."""
        if not self._is_saved:
            self._is_saved = True
            self._store()

    def _prepare_index_build(self, connection: Connection, build: re.Match[str], digest: str) -> bool:
        """Drop what a failed build of an index has left, and return False if an earlier run has completed the build."""
        index = connection.execute(_FIND_INDEX, build.groupdict()).one_or_none()
        if index and index.is_valid:
            if digest != self._part.index_build:
                return True
            self._part.statements.append(digest)
            self._is_saved = False
            return False
        self._part.index_build, self._is_saved = digest, False
        self.save()
        if index:
            run_unobserved(connection, f"DROP INDEX CONCURRENTLY {index.name}")
        return True


def _digest(statement: str) -> str:
    return sha256(" ".join(statement.split()).encode()).hexdigest()[:16]


def _is_in_transaction(connection: Connection) -> bool:
    driver: Any = connection.connection.driver_connection
    return bool(driver.is_in_transaction())
