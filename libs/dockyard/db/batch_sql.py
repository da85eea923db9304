"""Building blocks for set-based SQL statements: typed array parameters.

Each column of a batch is sent as one array, which the statement expands with `unnest`. A frequent statement that
joins the batch to a table also has the redundant condition `key = ANY(:keys)`. Without it, a table that was analysed
after all its rows were deleted may be read in full.
"""

from typing import Any

from sqlalchemy import (
    BigInteger,
    BindParameter,
    Boolean,
    Double,
    Integer,
    LargeBinary,
    Text,
    TextClause,
    bindparam,
    text,
)
from sqlalchemy.dialects.postgresql import ARRAY, TIMESTAMP

BindParameters = list[BindParameter[Any]]

# The execution option that `text_with_hidden_arrays` sets.
HIDE_ARRAYS = "dockyard_hide_arrays"


def text_with_hidden_arrays(sql: str, *parameters: BindParameter[Any]) -> TextClause:
    """Return a fixed statement whose plan PostgreSQL can cache, because the planner does not see its arrays.

    PostgreSQL usually plans a statement with arrays each time: a plan for their actual length looks cheaper than a
    cached one. Here each array among `parameters` is put in a subquery, for which it always assumes ten elements.

    Use this only for a frequent statement in which each element inserts or finds a few rows. If one value may match
    much of a table, as the id of an event stream may, the planner must see it to choose the index.
    """
    options: dict[str, Any] = {HIDE_ARRAYS: True}
    return text(sql).bindparams(*parameters).execution_options(**options)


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


def double_arrays(*names: str) -> BindParameters:
    """Return a SQL bind parameter of type `float8[]` for each name."""
    return [bindparam(name, type_=ARRAY(Double)) for name in names]
