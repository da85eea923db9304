"""The undo log, with which the rollback of a savepoint also discards what is only in memory.

`tx.publish` and similar methods buffer their writes until the commit, so PostgreSQL cannot roll
those back. Inside a savepoint, each of them therefore adds a function that reverses it to this log.
"""

import re
from collections.abc import Callable
from functools import lru_cache, partial
from typing import Any, NamedTuple

from sqlalchemy.orm import Session, SessionTransaction

from dockyard.db.transaction_guard import COMMENT_OR_QUOTED

SAVEPOINT_COMMAND = re.compile(
    r"""(?ix) (?:^|;) \s*
    (SAVEPOINT | RELEASE | ROLLBACK) (?:\s+ (?:WORK|TRANSACTION|TO|SAVEPOINT)\b)*
    \s* ("[^"]+" | [\w$]+)
    """
)


class _Savepoint(NamedTuple):
    key: SessionTransaction | str  # The result of `begin_nested()`, or a name in SQL.
    position: int  # The length of the log when the savepoint began.


class UndoLog:
    """The open savepoints of one transaction, and the functions that their rollback calls.

    It follows both the session's events and the SQL that is sent. `session.begin_nested()` sends no
    SAVEPOINT until its first statement, and the session does not know a savepoint in raw SQL.
    """

    def __init__(self) -> None:
        self._savepoints: list[_Savepoint] = []
        self._entries: list[Callable[[], object]] = []
        self._dictionaries: list[dict[Any, Any]] = []
        # The savepoints and entries from before the current statement's first RELEASE, if it has one.
        self._before_release: tuple[list[_Savepoint], list[Callable[[], object]]] | None = None

    @property
    def is_recording(self) -> bool:
        """Whether a savepoint is open."""
        return bool(self._savepoints)

    def add(self, undo: Callable[[], object]) -> None:
        """Call `undo` if an open savepoint is rolled back. Later entries are called first."""
        if self._savepoints:
            self._entries.append(undo)

    def create_dictionary(self) -> dict[Any, Any]:
        """Return an empty dictionary whose entries the rollback of a savepoint restores."""
        dictionary: dict[Any, Any] = {}
        self._dictionaries.append(dictionary)
        self.add(dictionary.clear)
        return dictionary

    def after_transaction_create(self, _session: Session, transaction: SessionTransaction) -> None:
        """Handle the session's event of this name, which may begin a savepoint."""
        if transaction.nested:
            self._before_release = None
            self._begin(transaction)

    def after_commit(self, session: Session) -> None:
        """Handle the session's event of this name, which may release a savepoint."""
        self._release(session.get_nested_transaction())

    def after_transaction_end(self, _session: Session, transaction: SessionTransaction) -> None:
        """Handle the session's event of this name. A savepoint that ends without a release was rolled back."""
        self._roll_back(transaction)
        self._release(transaction)

    def before_statement(self, sql: str) -> None:
        """Follow the commands SAVEPOINT, RELEASE and ROLLBACK TO in an application's SQL."""
        self._before_release = None

        for command, name in _find_savepoint_commands(sql):
            if command == "SAVEPOINT":
                self._begin(name)
            elif command == "RELEASE":
                if self._before_release is None:
                    self._before_release = (list(self._savepoints), self._entries)
                self._release(name)
            else:
                self._roll_back(name)

    def after_failed_statement(self) -> None:
        """Keep the savepoints open that the statement would have released."""
        if self._before_release is not None:
            self._savepoints, self._entries = self._before_release
            self._before_release = None

    def _begin(self, key: SessionTransaction | str) -> None:
        self._savepoints.append(_Savepoint(key, len(self._entries)))
        self._save_dictionaries()

    def _save_dictionaries(self) -> None:
        for dictionary in self._dictionaries:
            self.add(partial(_restore, dictionary, dict(dictionary)))

    def _release(self, key: SessionTransaction | str | None) -> None:
        """End a savepoint and those inside it. Their entries now belong to the enclosing one."""
        index = self._find(key)
        if index is None:
            return

        del self._savepoints[index:]
        if not self._savepoints:
            self._entries = []

    def _roll_back(self, key: SessionTransaction | str) -> None:
        """Undo all that has happened since a savepoint began. As in SQL, the savepoint stays open."""
        index = self._find(key)
        if index is None:
            return

        del self._savepoints[index + 1 :]
        while len(self._entries) > self._savepoints[index].position:
            undo = self._entries.pop()
            undo()
        self._save_dictionaries()

    def _find(self, key: SessionTransaction | str | None) -> int | None:
        for index in reversed(range(len(self._savepoints))):
            if self._savepoints[index].key == key:
                return index
        return None


def _restore(dictionary: dict[Any, Any], entries: dict[Any, Any]) -> None:
    dictionary.clear()
    dictionary.update(entries)


@lru_cache(maxsize=512)
def _find_savepoint_commands(sql: str) -> list[tuple[str, str]]:
    """Return each command in upper case, with the name of its savepoint as PostgreSQL reads it."""
    code = COMMENT_OR_QUOTED.sub(_keep_identifier, sql)

    commands = []
    for command, name in SAVEPOINT_COMMAND.findall(code):
        is_quoted = name.startswith('"')
        commands.append((command.upper(), name.strip('"') if is_quoted else name.lower()))
    return commands


def _keep_identifier(match: re.Match[str]) -> str:
    return match[0] if match[0].startswith('"') else " "
