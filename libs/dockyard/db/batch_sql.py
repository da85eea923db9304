"""Building blocks for set-based SQL statements: typed array parameters and row-locking queries.

Each column of a batch is sent as one array, which the statement expands with `unnest`.
"""

from collections.abc import Callable, Mapping, Sequence
from operator import itemgetter
from typing import Any

from sqlalchemy import BigInteger, BindParameter, Boolean, Integer, LargeBinary, Text, bindparam, text
from sqlalchemy.dialects.postgresql import ARRAY, TIMESTAMP

from dockyard.db.connection import Connection

BindParameters = list[BindParameter[Any]]


def text_arrays(*names: str) -> BindParameters:
    """Return a SQL bind parameter of type `text[]` for each name."""
    return [bindparam(name, type_=ARRAY(Text)) for name in names]


def integer_arrays(*names: str) -> BindParameters:
    """Return a SQL bind parameter of type `integer[]` for each name."""
    return [bindparam(name, type_=ARRAY(Integer)) for name in names]


def bigint_arrays(*names: str) -> BindParameters:
    """Return a SQL bind parameter of type `bigint[]` for each name."""
    return [bindparam(name, type_=ARRAY(BigInteger)) for name in names]


def bytea_arrays(*names: str) -> BindParameters:
    """Return a SQL bind parameter of type `bytea[]` for each name."""
    return [bindparam(name, type_=ARRAY(LargeBinary)) for name in names]


def boolean_arrays(*names: str) -> BindParameters:
    """Return a SQL bind parameter of type `boolean[]` for each name."""
    return [bindparam(name, type_=ARRAY(Boolean)) for name in names]


def timestamp_arrays(*names: str) -> BindParameters:
    """Return a SQL bind parameter of type `timestamptz[]` for each name."""
    return [bindparam(name, type_=ARRAY(TIMESTAMP(timezone=True))) for name in names]


class RowLockingQuery:
    """A SELECT that locks its rows until the transaction ends, either waiting for or skipping locked rows.

    Args:
        query: The SELECT without a locking clause. It must order its rows, to prevent deadlocks.
        parameters: The query's array parameters.
        of: The table or alias to lock, for `FOR UPDATE OF`.
        key: Returns a row's key. Defaults to the first column.
    """

    def __init__(
        self, query: str, parameters: BindParameters, *, of: str, key: Callable[[Any], Any] = itemgetter(0)
    ) -> None:
        self._select = text(query).bindparams(*parameters)
        self._select_for_update = text(f"{query} FOR UPDATE OF {of}").bindparams(*parameters)
        self._select_skip_locked = text(f"{query} FOR UPDATE OF {of} SKIP LOCKED").bindparams(*parameters)
        self._key = key

    async def lock_rows(
        self, connection: Connection, values: Mapping[str, Sequence[Any]], *, wait_for_locks: bool
    ) -> tuple[Sequence[Any], set[Any]]:
        """Lock the rows that a SELECT finds, and return them with the keys of rows that other transactions hold.

        With `wait_for_locks`, the query waits for other transactions and no row is skipped. The first array in `values`
        must have one element for each requested row.
        """
        rows = await connection.execute(self._select_for_update if wait_for_locks else self._select_skip_locked, values)
        if wait_for_locks or len(rows) == len(next(iter(values.values()))):
            return rows, set()
        existing = await connection.execute(self._select, values)
        return rows, {self._key(row) for row in existing} - {self._key(row) for row in rows}
