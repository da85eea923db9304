"""Fast execution of fixed SQL statements, directly on the asyncpg connection under SQLAlchemy.

A fixed statement is a module-level `text()` constant. It is compiled once per process and prepared on each connection,
which costs about half as much CPU as SQLAlchemy's execution layer (ADR 20). Use this module through
`dockyard.db.connection`.
"""

from collections.abc import Mapping
from functools import lru_cache
from typing import Any, NamedTuple

import asyncpg
from sqlalchemy import (
    ARRAY,
    JSON,
    BindParameter,
    ColumnElement,
    TextClause,
    TypeDecorator,
    bindparam,
    cast,
    select,
)
from sqlalchemy.engine import make_url

from dockyard.db.batch_sql import HIDE_ARRAYS

Values = Mapping[str, Any]

MAX_COMPILED_STATEMENTS = 2_000
DIALECT = make_url("postgresql+asyncpg://").get_dialect()()


class Row(asyncpg.Record):  # type: ignore[misc]  # asyncpg has no type hints
    """A database row whose columns can be read by index, by key or as attributes."""

    def __getattr__(self, name: str) -> Any:
        try:
            return self[name]
        except KeyError:
            raise AttributeError(name) from None


class Rows(list[Any]):
    """The list of rows that a SQL statement returned."""

    def one(self) -> Any:
        """Return the only row of a query result. Raises `ValueError` unless there is exactly one."""
        (row,) = self
        return row

    def one_or_none(self) -> Any:
        """Return the only row of a query result, or None if the result is empty."""
        return self.one() if self else None

    def column(self) -> list[Any]:
        """Return the first column of a query result as a list."""
        return [row[0] for row in self]


class _HiddenArray(TypeDecorator[Any]):
    """The type of an array parameter whose value the planner cannot see."""

    impl = ARRAY
    cache_ok = True

    def bind_expression(self, parameter: BindParameter[Any]) -> ColumnElement[Any]:
        # Without the cast, `ANY` would compare with the subquery's rows instead of the array's elements.
        return cast(select(parameter).scalar_subquery(), self.impl_instance)


class _CompiledStatement(NamedTuple):
    sql: str
    parameter_names: tuple[str, ...]
    defaults: Values


async def fetch(driver: asyncpg.Connection[Any], statement: TextClause, values: Values) -> Rows:
    """Run a SQL statement on an asyncpg connection and return its rows."""
    return Rows(await driver.fetch(*bind(_hide_arrays(statement), values), record_class=Row))


async def count(driver: asyncpg.Connection[Any], statement: TextClause, values: Values) -> int:
    """Run an INSERT, UPDATE or DELETE and return how many rows it changed."""
    status = await driver.execute(*bind(_hide_arrays(statement), values))
    return int(status.split()[-1])


def bind(statement: TextClause, values: Values) -> list[Any]:
    """Return the SQL of a fixed statement, followed by the values of its parameters."""
    sql, names, defaults = _compile(statement)
    return [sql, *(values[name] if name in values else defaults[name] for name in names)]


@lru_cache(maxsize=MAX_COMPILED_STATEMENTS)
def _hide_arrays(statement: TextClause) -> TextClause:
    """Return the statement with its arrays in subqueries, if it is from `text_with_hidden_arrays`.

    `bind` does not do this, because it also serves an application's own connections, whose plans never expire.
    """
    if not statement.get_execution_options().get(HIDE_ARRAYS):
        return statement

    hidden = [
        bindparam(name, type_=_HiddenArray(parameter.type.item_type))
        for name, parameter in statement.compile(dialect=DIALECT).binds.items()
        if isinstance(parameter.type, ARRAY)
    ]
    return statement.bindparams(*hidden)


@lru_cache(maxsize=MAX_COMPILED_STATEMENTS)
def _compile(statement: TextClause) -> _CompiledStatement:
    compiled = statement.compile(dialect=DIALECT)
    binds = compiled.binds

    needs_processing = any(bind.expanding or isinstance(bind.type, JSON) for bind in binds.values())
    if needs_processing or type(statement) is not TextClause:
        raise TypeError(
            "only text() with plain parameters can run as a fixed statement; use `connection.session`"
        )

    defaults = {name: bind.value for name, bind in binds.items() if not bind.required}
    return _CompiledStatement(str(compiled), tuple(compiled.positiontup or ()), defaults)
