"""The lock and statement timeouts that a handler has set itself, whose errors it may handle.

PostgreSQL's error does not say which code has set a timeout, and after the error the setting can
no longer be read. So the settings are read before the first statement that names one of them, and
again after each such statement. A handler that names neither pays for no query.
"""

import re
from contextlib import suppress
from functools import lru_cache
from typing import Any

import asyncpg

from dockyard.db.errors import LOCK_TIMEOUT, STATEMENT_TIMEOUT

TIMEOUT_NAME = re.compile(r"(?i)\b(lock|statement)_timeout\b")
# These can bring an earlier value back without naming its setting.
RESTORING_COMMAND = re.compile(r"(?i)\b(ROLLBACK|RESET)\b")
SELECT_TIMEOUTS = "SELECT current_setting('lock_timeout'), current_setting('statement_timeout')"


class OwnTimeouts:
    """The record of how one handler has changed the timeouts of its connection."""

    def __init__(self) -> None:
        # The values of the settings, by the SQLSTATE of their errors.
        self._initial: dict[str, str] = {}
        self._current: dict[str, str] = {}
        self._may_have_changed = False

    def has_changed(self, state: str) -> bool:
        """Return whether the handler has changed the timeout that fails with an SQLSTATE."""
        return self._current.get(state) != self._initial.get(state)

    def is_affected_by(self, sql: str, values: object) -> bool:
        """Return whether `before_statement` must be called for a statement."""
        return bool(self._initial) or _names_timeout(sql, values)

    async def before_statement(
        self, driver: asyncpg.Connection[Any], sql: str, values: object
    ) -> None:
        """Read the settings for the first time, or if the previous statement may have changed them."""
        if self._may_have_changed or not self._initial:
            # A failed transaction accepts only a rollback, after which they are read again.
            with suppress(asyncpg.InFailedSQLTransactionError):
                ((lock, statement),) = await driver.fetch(SELECT_TIMEOUTS)
                self._current = {LOCK_TIMEOUT: lock, STATEMENT_TIMEOUT: statement}
                self._initial = self._initial or self._current

        is_restoring = RESTORING_COMMAND.search(sql) is not None
        self._may_have_changed = is_restoring or _names_timeout(sql, values)


def _names_timeout(sql: str, values: object) -> bool:
    # `func.set_config` sends the setting's name as a parameter.
    if "set_config" in sql and TIMEOUT_NAME.search(repr(values)):
        return True
    return _has_timeout_name(sql)


@lru_cache(maxsize=512)
def _has_timeout_name(sql: str) -> bool:
    return TIMEOUT_NAME.search(sql) is not None
