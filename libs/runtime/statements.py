"""Named SQL as the server wants it: compiled once, and several statements made one."""

import re
from collections.abc import Mapping
from functools import lru_cache
from typing import Any, NamedTuple

from sqlalchemy import TextClause, text
from sqlalchemy.dialects.postgresql.asyncpg import dialect

from libs.runtime.arrays import PLACE, Encode, as_literals

# Of all statements of a process, each a constant of its module, and of what is made of them.
STATEMENTS_MAX = 2_000
DIALECT = dialect()  # type: ignore[no-untyped-call]  # as SQLAlchemy has it
# How long a statement waits for a row while its guards hold others. It takes them in another order than a transaction
# does, so the two may wait for each other; the server would find that out after a second, with both batches standing.
HOLDING_WAIT_MS = 50

WRITES = re.compile(r"\b(INSERT|UPDATE|DELETE|MERGE|FOR\s+(NO\s+KEY\s+UPDATE|KEY\s+SHARE|SHARE))\b", re.IGNORECASE)
# The lookahead skips the keywords after FOR UPDATE and ON CONFLICT DO UPDATE.
CHANGES = re.compile(r"\b(?:UPDATE|DELETE\s+FROM)\s+(?!(?:SET|OF|SKIP|NOWAIT|LIMIT)\b)([a-z_]+)", re.IGNORECASE)


class Compiled(NamedTuple):
    """SQL with numbered parameters, their names in order with what encodes their values, if that is not the driver, and
    the values of those that have one of their own.

    `is_read`: it changes nothing and locks nothing. `changes` is the table whose rows it updates or deletes, if any.
    """

    sql: str
    parameters: tuple[tuple[str, Encode | None], ...]
    defaults: Mapping[str, Any]
    is_read: bool
    changes: str


@lru_cache(maxsize=STATEMENTS_MAX)
def compiled(statement: TextClause) -> Compiled:
    """Raises CompileError for what is no statement."""
    made = statement.compile(dialect=DIALECT)
    defaults = {name: bind.value for name, bind in made.binds.items() if not bind.required}
    names = made.positiontup or ()
    sql, encoders = as_literals(str(made), [made.binds[name].type for name in names])
    # What writes through a function says so: its words do not show it. It answers rows if it wrote.
    calls_a_writer = statement.get_execution_options().get("calls_a_writer", False)
    is_read = WRITES.search(sql) is None and not calls_a_writer
    return Compiled(sql, tuple(zip(names, encoders, strict=True)), defaults, is_read, _changed(sql))


def _changed(sql: str) -> str:
    found = CHANGES.search(sql)
    return found.group(1).lower() if found else ""


def arguments(statement: TextClause, values: Mapping[str, Any]) -> list[Any]:
    """The values in the order of the parameters. Raises KeyError when one is missing."""
    _, parameters, defaults, *_ = compiled(statement)
    if defaults:
        values = {**defaults, **values}
    return [encode(values[name]) if encode else values[name] for name, encode in parameters]


@lru_cache(maxsize=STATEMENTS_MAX)
def together(guards: tuple[TextClause, ...], writes: tuple[tuple[TextClause, bool], ...]) -> str:
    """One statement that has the effect of all `writes`, or fails if a guard does not answer as many rows as wanted.

    Its first parameters are those numbers, one for each guard; then come those of the guards, then those of the writes.
    Its last columns are what those writes return of which that is wanted, as JSON. Guards are counted before anything
    is written: the server evaluates what a query needs when it needs it, and what only writes at its end.
    """
    parts = []
    first = len(guards)
    for number, statement in enumerate((*guards, *(statement for statement, _ in writes))):
        sql, parameters, *_ = compiled(statement)
        parts.append(f"part{number} AS ({_renumbered(sql, first)})")
        first += len(parameters)
    # Division by zero is the one error that a query can raise by itself.
    checks = [
        f"1 / ((SELECT count(*) FROM part{place}) = ${place + 1}::bigint)::int"  # noqa: S608  (made of constants)
        for place in range(len(guards))
    ]
    if not all(compiled(guard).is_read for guard in guards):
        checks.append(f"set_config('lock_timeout', '{HOLDING_WAIT_MS}', true)")
    returned = [
        f"(SELECT json_agg(part{place}) FROM part{place})::text"  # noqa: S608
        for place, (_, is_wanted) in enumerate(writes, start=len(guards))
        if is_wanted
    ]
    return f"WITH {', '.join(parts)} SELECT {', '.join([*checks, *returned]) or '1'}"


@lru_cache(maxsize=STATEMENTS_MAX)
def exists(queries: tuple[str, ...]) -> TextClause:
    """Whether each of these queries, which take no values, has any rows."""
    return text(f"SELECT {', '.join(f'EXISTS ({query})' for query in queries)}")


def _renumbered(sql: str, after: int) -> str:
    return PLACE.sub(lambda match: f"${int(match.group(1)) + after}", sql)
