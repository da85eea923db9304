"""A journal of what a migration has committed, so that the migration can run again after a failure.

A migration is one transaction, unless it has an `autocommit_block`, which commits everything before it and in it. If
the migration then fails, times out on a lock or is killed, its next run starts from the top. The database or the file
may have been changed by hand in between, so the journal alone never decides that a statement is done. The next run:

- repeats each committed schema change, and continues if the database reports that it is already in effect;
- drops the invalid index that an interrupted `CREATE INDEX CONCURRENTLY` has left, and builds it again;
- is refused if a data change was committed, unless the migration sets `is_repeatable = True`.
"""

import re
from collections.abc import Callable
from hashlib import sha256
from typing import Any

from sqlalchemy import Connection, text
from sqlalchemy.exc import DBAPIError

from dockyard.db.errors import sqlstate
from dockyard.db.migration_history import UNOBSERVED, CommittedPart, run_unobserved
from dockyard.telemetry.logs import get_logger

# The SQLSTATEs for a column, table or index, schema, function, primary key or other object.
_ALREADY_EXISTS = {"42701", "42P07", "42P06", "42723", "42P16", "42710"}
_DOES_NOT_EXIST = {"42703", "42P01", "3F000", "42883", "42704"}

_NO_OPERATION = "DO $$ BEGIN END $$"
_COMMIT = re.compile(r"\s*(COMMIT|END)\b", re.I)
_HARMLESS = re.compile(r"\s*(SHOW|(RE)?SET|LOCK|BEGIN|COMMIT|END|SAVEPOINT|RELEASE|ROLLBACK|ANALYZE|VACUUM)\b", re.I)
_SELECT = re.compile(r"\s*SELECT\b", re.I)
_SCHEMA_CHANGE = re.compile(r"\s*(CREATE(?!\s+TEMP)|ALTER|DROP|COMMENT|GRANT|REVOKE|REINDEX)\b", re.I)
_REMOVAL = re.compile(r"\s*(DROP|ALTER\b.*\b(DROP|RENAME))\b", re.I | re.S)
# One action's error says nothing about the other actions of its statement.
_SEVERAL_ACTIONS = re.compile(r"\s*(DROP\b[^(]*,|ALTER\b.*,\s*(ADD|DROP|ALTER)\b)", re.I | re.S)
# Schema changes that count as data changes. A second run would convert values again, or might drop or rename a table
# or column that has taken over the name.
_AFFECTS_DATA = re.compile(
    r"\b(RENAME|RESTART|TYPE\b.*\bUSING|DROP(?!\s+(INDEX|CONSTRAINT|DEFAULT|NOT|TRIGGER|VIEW|FUNCTION)\b))\b",
    re.I | re.S,
)
_INDEX_BUILD = re.compile(
    r'\bINDEX\s+CONCURRENTLY\s+(IF\s+NOT\s+EXISTS\s+)?(?P<index>"[^"]+"|\w+)\s+ON\s+(?P<table>("[^"]+"|[\w.])+)', re.I
)
_FIND_INDEX = text(
    """
    SELECT CAST(CAST(indexrelid AS regclass) AS text) AS name, indisvalid AS is_valid
      FROM pg_index JOIN pg_class ON pg_class.oid = indexrelid
     WHERE indrelid = to_regclass(:table) AND relname = CAST((parse_ident(:index))[1] AS name)
    """
).execution_options(**{UNOBSERVED: True})
# Only a volatile function can write.
_ANY_FUNCTION_WRITES = text(
    """
    SELECT count(*) > 0 FROM pg_proc
     WHERE lower(proname) = ANY(:names) AND provolatile = 'v' AND pronamespace <> 'pg_catalog'::regnamespace
    """
).execution_options(**{UNOBSERVED: True})

log = get_logger(__name__)


class MigrationJournal:
    """The journal of one run of one migration. The caller passes it SQLAlchemy's connection events.

    Args:
        part: What earlier runs have committed. This run adds to it.
        save: Stores `part` in the database, in the open transaction if there is one.

    Attributes:
        has_committed: Whether this run or an earlier one has committed a change.
    """

    def __init__(self, part: CommittedPart, save: Callable[[], None]) -> None:
        self._part = part
        self._store = save
        self._earlier_statements = frozenset(part.statements)
        self._is_saved = True
        self.has_committed = bool(part.statements) or part.has_changed_data

    def before_statement(self, connection: Connection, statement: str) -> str:
        """Return the statement to run, which does nothing if this method has run it or has found its index."""
        if not self._part.has_changed_data and _may_change_data(connection, statement):
            self._part.has_changed_data, self._is_saved = True, False
        # The server finishes a statement even if this process is killed, so a data change is saved before it starts.
        if _COMMIT.match(statement) or not _is_in_transaction(connection):
            self.save()
        if (build := _INDEX_BUILD.search(statement)) and not _is_in_transaction(connection):
            return self._prepare_index_build(connection, build, statement)
        if _digest(statement) in self._earlier_statements and not _SEVERAL_ACTIONS.match(statement):
            _repeat(connection, statement)
            return _NO_OPERATION
        return statement

    def after_statement(self, connection: Connection, statement: str) -> None:
        """Record a statement that has succeeded, if it is a schema change."""
        if _SCHEMA_CHANGE.match(statement):
            self._record(connection, statement)

    def save(self) -> None:
        """Store the journal if it has changed. Call this before each commit."""
        if not self._is_saved:
            self._store()
            self._is_saved = self.has_committed = True

    def _record(self, connection: Connection, statement: str) -> None:
        self._part.statements.add(_digest(statement))
        self._is_saved = False
        if not _is_in_transaction(connection):
            self.save()

    def _prepare_index_build(self, connection: Connection, build: re.Match[str], statement: str) -> str:
        """Drop what a failed build of an index has left, and return the statement to run."""
        index = connection.execute(_FIND_INDEX, build.groupdict()).one_or_none()
        if index and index.is_valid:
            if _digest(statement) not in self._earlier_statements:
                return statement
            _log_already_in_effect(statement)
            return _NO_OPERATION
        if index:
            run_unobserved(connection, f"DROP INDEX CONCURRENTLY {index.name}")
        # Recorded before it starts, because the build can outlive this process.
        self._record(connection, statement)
        return statement


def _may_change_data(connection: Connection, statement: str) -> bool:
    """Return False only for a statement that is known to leave the rows of all tables as they are."""
    if _SELECT.match(statement):
        names = re.findall(r'(\w+)"?\s*\(', statement.lower())
        return bool(names and connection.scalar(_ANY_FUNCTION_WRITES, {"names": names}))
    if change := _SCHEMA_CHANGE.match(statement):
        return change[1].upper() in ("ALTER", "DROP") and bool(_AFFECTS_DATA.search(statement))
    return not (_HARMLESS.match(statement) or _INDEX_BUILD.search(statement))


def _repeat(connection: Connection, statement: str) -> None:
    """Run a schema change that an earlier run has committed, and tolerate the error that shows it is in effect."""
    tolerated = _DOES_NOT_EXIST if _REMOVAL.match(statement) else _ALREADY_EXISTS
    has_savepoint = _is_in_transaction(connection)
    if has_savepoint:
        run_unobserved(connection, "SAVEPOINT dockyard_repeat")
    try:
        run_unobserved(connection, statement)
    except DBAPIError as error:
        if sqlstate(error) not in tolerated:
            raise
        _log_already_in_effect(statement)
        if has_savepoint:
            run_unobserved(connection, "ROLLBACK TO dockyard_repeat")
    if has_savepoint:
        run_unobserved(connection, "RELEASE dockyard_repeat")


def _log_already_in_effect(statement: str) -> None:
    log.warning("migration statement is already in effect from an earlier run", extra={"statement": statement})


def _digest(statement: str) -> str:
    return sha256(" ".join(statement.split()).encode()).hexdigest()[:16]


def _is_in_transaction(connection: Connection) -> bool:
    driver: Any = connection.connection.driver_connection
    return bool(driver.is_in_transaction())
