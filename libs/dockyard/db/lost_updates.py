"""The check that a session overwrites no change that it has not read: optimistic concurrency control by value.

An object that is read without a lock keeps a copy of its values. Before a flush updates or deletes its row, the row is
locked and compared with that copy. See ADR 18.
"""

import pickle
from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from copy import deepcopy
from functools import cache
from typing import Any

from sqlalchemy import Column, ColumnElement, Connection, Select, literal_column, select, tuple_
from sqlalchemy.orm import InstanceState, Mapper

from dockyard.errors import VersionConflictError

# The key in `InstanceState.info` of the values, by attribute, that were read without a lock.
READ_VALUES = "dockyard_read_values"
# A statement has at most 32,767 parameters.
ROWS_PER_CHECK = 500
# A visible row whose writer is in progress is the reader's own. `age` extends the writer's id to 64 bits.
IS_OWN_WRITE = "pg_xact_status((pg_current_xact_id()::text::bigint - age({}.xmin))::text::xid8) = 'in progress'"


def note_read(state: InstanceState[Any], names: Collection[str] | None, *, is_locked: bool) -> None:
    """Record that some attributes of an object have been loaded, or all if `names` is None."""
    kept = state.info.pop(READ_VALUES, {})
    read = {} if names is None else {name: value for name, value in kept.items() if name not in names}
    if not is_locked:
        loaded = state.dict.keys() & stored_columns(state.mapper).keys()
        read |= {name: _copy(state.dict[name]) for name in loaded if names is None or name in names}
    if read:
        state.info[READ_VALUES] = read


def needs_check(state: InstanceState[Any]) -> bool:
    """Return whether an object has values that were read without a lock."""
    return READ_VALUES in state.info


def require_unchanged(connection: Connection, states: Iterable[InstanceState[Any]]) -> None:
    """Lock the rows of objects, and raise `VersionConflictError` unless each is as it was read.

    The rows are locked in the order of their models' names and their keys, so that two checks do not deadlock.
    """
    by_mapper: defaultdict[Mapper[Any], list[InstanceState[Any]]] = defaultdict(list)
    for state in sorted(states, key=_name_row):
        by_mapper[state.mapper].append(state)
    for mapper, of_mapper in by_mapper.items():
        for start in range(0, len(of_mapper), ROWS_PER_CHECK):
            _check_rows(connection, mapper, of_mapper[start : start + ROWS_PER_CHECK])


@cache
def stored_columns(mapper: Mapper[Any]) -> dict[str, Column[Any]]:
    """Return a model's table columns by attribute. A `column_property` is left out."""
    columns: dict[str, object] = dict(mapper.columns.items())
    return {name: column for name, column in columns.items() if isinstance(column, Column)}


def _check_rows(connection: Connection, mapper: Mapper[Any], states: Sequence[InstanceState[Any]]) -> None:
    names = sorted({name for state in states for name in state.info[READ_VALUES]})
    key, columns = mapper.primary_key, stored_columns(mapper)
    query = _select_rows(states, *key, *(columns[name] for name in names)).order_by(*key)
    locked = connection.execute(query.with_for_update(key_share=True))  # The lock that an UPDATE takes.
    rows: dict[object, Any] = {row[: len(key)]: dict(zip(names, row[len(key) :], strict=True)) for row in locked}
    for state in states:
        # The key of an added object keeps its form, such as a string for a UUID, so only the database can match it.
        row = rows.get(state.identity) if len(states) > 1 else next(iter(rows.values()), None)
        if row is None and len(states) > 1:
            _check_rows(connection, mapper, [state])
        elif row is None or _has_conflict(connection, state, row):
            raise VersionConflictError(
                f"a {mapper.class_.__name__} was changed after this transaction had read it;"
                " retry, or read it with `with_for_update`",
                row=_name_row(state),
                read_hash=hash(repr(state.info[READ_VALUES])),
            )
        note_read(state, None, is_locked=True)


def _has_conflict(connection: Connection, state: InstanceState[Any], row: dict[str, Any]) -> bool:
    """Compare a row with what was read. The transaction's own SQL may have changed what the flush does not write."""
    changed = {name for name, value in state.info[READ_VALUES].items() if not _is_same(value, row[name])}
    if not changed:
        return False
    if changed - state.unmodified:
        return True
    quote = connection.dialect.identifier_preparer.quote
    tables = {quote(stored_columns(state.mapper)[name].table.name) for name in changed}
    are_own_writes = " AND ".join(IS_OWN_WRITE.format(table) for table in tables)
    return not connection.scalar(_select_rows([state], literal_column(are_own_writes)))


def _select_rows(states: Sequence[InstanceState[Any]], *columns: ColumnElement[Any]) -> Select[Any]:
    mapper, keys = states[0].mapper, [state.identity for state in states]
    return select(*columns).select_from(mapper.persist_selectable).where(tuple_(*mapper.primary_key).in_(keys))


def _name_row(state: InstanceState[Any]) -> str:
    return f"{state.class_.__name__} {state.identity}"


def _copy(value: object) -> object:
    with suppress(TypeError):  # The driver's records cannot be copied, and cannot be changed either.
        return deepcopy(value)
    return value


def _is_same(read: object, current: object) -> bool:
    """Compare two values, also if their type has no ordinary equality, like NaN, an array or a pickled object."""
    with suppress(TypeError, ValueError, AttributeError, pickle.PicklingError):
        return (read == current) is True or pickle.dumps(read) == pickle.dumps(current)
    return False
