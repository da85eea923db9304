"""Tests of the text of a SQL statement: whether it is the framework's, writes, or calls a function."""

import re
from collections.abc import Iterable
from functools import lru_cache

from dockyard.db.transaction_guard import COMMENT_OR_QUOTED

FRAMEWORK_OBJECT = re.compile(r"\b(FROM|INTO|UPDATE|JOIN|SELECT)\s+dockyard\.")
GENERATED_START = re.compile(r"(SELECT|INSERT|UPDATE|DELETE) ")
# SQLAlchemy puts no space between a function and its arguments, and one after a keyword.
GENERATED_CALL = re.compile(r'[\w"]\(')
# An alias with its columns, as in an insert of several rows, or a type with its precision.
NOT_A_CALL = re.compile(r"( AS |::)\w+\(")
WRITE = re.compile(
    r"(?i)(^|[;()])\s*(INSERT|UPDATE|DELETE|MERGE|TRUNCATE|COPY|CALL|DO|NOTIFY|CREATE|ALTER|DROP)\s"
)
CALLED_NAME = re.compile(r'(\w+)"?\s*\(')
# Only a volatile function may write. Those in C are built in or belong to an extension, as `random` does.
IS_WRITING_FUNCTION = """
    SELECT EXISTS (SELECT FROM pg_proc JOIN pg_language ON pg_language.oid = prolang
                    WHERE proname = ANY($1::name[]) AND provolatile = 'v' AND lanname NOT IN ('internal', 'c'))
"""


@lru_cache(maxsize=2048)
def is_framework_statement(sql: str) -> bool:
    """Return whether a fixed statement works on the framework's schema."""
    return FRAMEWORK_OBJECT.search(sql) is not None


@lru_cache(maxsize=512)
def only_uses_rows(sql: str) -> bool:
    """Return whether a statement of a query or a flush only reads or writes rows, and calls no function."""
    has_call = GENERATED_CALL.search(NOT_A_CALL.sub(" (", sql)) is not None
    return GENERATED_START.match(sql) is not None and not has_call


@lru_cache(maxsize=2048)
def is_write(sql: str) -> bool:
    """Return whether a statement writes by itself. It may also call a function that does."""
    return WRITE.search(COMMENT_OR_QUOTED.sub(" ", sql)) is not None


def list_called_names(statements: Iterable[str]) -> list[str]:
    """Return the names that may be functions which the statements call, for `IS_WRITING_FUNCTION`."""
    names = {name for sql in statements for name in CALLED_NAME.findall(sql)}
    return sorted(names | {name.lower() for name in names})
