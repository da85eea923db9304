"""Typed array parameters for set-based statements: each column of a batch travels as one array and is unnested."""

from collections.abc import Callable, Mapping, Sequence
from operator import itemgetter
from typing import Any

from sqlalchemy import BigInteger, BindParameter, Boolean, Date, Integer, LargeBinary, Text, bindparam, text
from sqlalchemy.dialects.postgresql import ARRAY, TIMESTAMP

from libs.runtime.connection import Connection

Parameters = list[BindParameter[Any]]


def text_arrays(*names: str) -> Parameters:
    return [bindparam(name, type_=ARRAY(Text)) for name in names]


def integer_arrays(*names: str) -> Parameters:
    return [bindparam(name, type_=ARRAY(Integer)) for name in names]


def bigint_arrays(*names: str) -> Parameters:
    return [bindparam(name, type_=ARRAY(BigInteger)) for name in names]


def bytea_arrays(*names: str) -> Parameters:
    return [bindparam(name, type_=ARRAY(LargeBinary)) for name in names]


def boolean_arrays(*names: str) -> Parameters:
    return [bindparam(name, type_=ARRAY(Boolean)) for name in names]


def timestamp_arrays(*names: str) -> Parameters:
    return [bindparam(name, type_=ARRAY(TIMESTAMP(timezone=True))) for name in names]


def date_arrays(*names: str) -> Parameters:
    return [bindparam(name, type_=ARRAY(Date)) for name in names]


class LockingQuery:
    """A query that locks its rows until the transaction ends. It must order them, to prevent deadlocks."""

    def __init__(
        self, query: str, parameters: Parameters, *, of: str, key: Callable[[Any], Any] = itemgetter(0)
    ) -> None:
        self._select = text(query).bindparams(*parameters)
        self._select_for_update = text(f"{query} FOR UPDATE OF {of}").bindparams(*parameters)
        self._select_skip_locked = text(f"{query} FOR UPDATE OF {of} SKIP LOCKED").bindparams(*parameters)
        self._key = key

    async def lock_rows(
        self, connection: Connection, values: Mapping[str, Sequence[Any]], *, wait_for_locks: bool
    ) -> tuple[Sequence[Any], set[Any]]:
        """Return the locked rows and, unless the caller `waits`, the keys of rows that other transactions hold."""
        rows = await connection.execute(self._select_for_update if wait_for_locks else self._select_skip_locked, values)
        if wait_for_locks or len(rows) == len(next(iter(values.values()))):
            return rows, set()
        existing = await connection.execute(self._select, values)
        return rows, {self._key(row) for row in existing} - {self._key(row) for row in rows}
