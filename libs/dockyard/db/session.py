"""The ORM session that handlers get, which can also tell what one invocation in a group changed. See ADR 18."""

from collections.abc import Sequence
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from functools import cache
from types import NoneType
from typing import Any, cast
from uuid import UUID

from sqlalchemy import BigInteger, Boolean, Column, Date, DateTime, Integer, Select, SmallInteger, String, Text, event
from sqlalchemy.orm import InstanceState, Mapper, ORMExecuteState, Session, attributes, class_mapper, object_mapper
from sqlalchemy.sql import functions
from sqlalchemy.sql.expression import ClauseElement, SQLColumnExpression, UpdateBase
from sqlalchemy.sql.selectable import ForUpdateArg

# An execution option that marks a statement as one that writes nothing.
IS_QUERY = "dockyard_is_query"
# An execution option that marks a statement of a group as one that may return objects that are already loaded.
RETURNS_OBJECTS = "dockyard_returns_objects"
# By column type, the Python type whose values PostgreSQL returns unchanged. Others may be rounded or converted.
EXACT_TYPES: dict[type, type] = {
    **dict.fromkeys((SmallInteger, Integer, BigInteger), int),
    **dict.fromkeys((String, Text), str),
    Boolean: bool,
    Date: date,
    DateTime: datetime,
}
# A handler may change any other value in place, which the session does not notice. Every object has an `InstanceState`.
IMMUTABLE_TYPES = (str, int, NoneType, InstanceState, date, float, bytes, Decimal, time, timedelta, UUID, Enum)
MAPPER_FLUSH_EVENTS = [f"{when}_{write}" for when in ("before", "after") for write in ("insert", "update", "delete")]
SESSION_FLUSH_EVENTS = ("before_flush", "after_flush", "after_flush_postexec")
SQL_EXPRESSION_TYPES = (ClauseElement, SQLColumnExpression)


class HandlerSession(Session):
    """A session in a transaction that it does not own. A group's invocations use it in turn, and share its flushes.

    Only plain objects are shared: their attributes are the columns of one row, and a flush runs no application code for
    them. After any other object, the next invocation gets a new session.

    An invocation gets a plain object as an earlier invocation has left it only if the database would return the same
    values. Otherwise the object is stale: it is flushed and loaded again first.

    Attributes:
        is_shared: True if the session tracks the changes of each invocation.
        is_flushing: True during a flush.
        has_changes: True if the current invocation has added, changed or deleted an object.
        has_queried: True if the current invocation has run an ORM query, which may have returned any loaded object.
        needs_own_transaction: True if sharing may have changed the current invocation's result. For example, it
            has read objects whose rows its own SQL may have changed, or it would miss an unflushed change.
        needs_reload: True if the next invocation needs a new session.
    """

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.is_shared = self.is_flushing = self.has_changes = self.has_queried = self.needs_reload = False
        self.needs_own_transaction = self._is_outdated = False
        # By the id of each object that earlier invocations have left unflushed, its attributes at the end of the last
        # invocation.
        self._unflushed: dict[int, dict[str, Any]] = {}
        # The objects that `get` has returned to the current invocation.
        self._returned: list[object] = []
        # The objects, by id, that are stale, and those that will be when the current invocation ends.
        self._stale: dict[int, object] = {}
        self._stale_after_invocation: dict[int, object] = {}

    def begin_invocation(self) -> None:
        """Start to track the next invocation of a group."""
        self.has_changes = self.has_queried = self._is_outdated = False
        if not self.is_shared:
            self.is_shared, self.has_queried = True, bool(self.info)  # The prefetch function may keep objects there.
            prefetched: set[type] = {type(instance) for instance in self.identity_map.values()}
            self.needs_reload = self._has_listeners() or not all(map(_is_plain_class, prefetched))

    def end_invocation(self) -> None:
        """Update `has_changes` and `needs_reload`, and hide what the invocation has left stale from the next one."""
        self._note_changes()
        for instance in self.identity_map.values() if self.has_queried else self._returned:
            self._note_use(instance)
        self._returned = []
        self.needs_reload |= not self.autoflush
        if self.info:  # The next invocation could take a stale object from there.
            states = map(attributes.instance_state, self._stale_after_invocation.values())
            self.needs_reload |= any(state.persistent for state in states)
        if not self.needs_reload:  # An expiry would cascade through relationships, and discard unflushed changes.
            self._stale |= self._stale_after_invocation
            self._stale_after_invocation = {}
            self._expire_stale()

    def note_raw_statement(self) -> None:
        """Record that the current invocation runs SQL that may change the rows of loaded objects."""
        self._is_outdated |= self.is_shared and bool(self.identity_map)
        self.needs_own_transaction |= self._is_outdated and bool(self.info)

    def note_read(self) -> None:
        """Record that the current invocation asks for objects, and may get loaded ones."""
        self.needs_own_transaction |= self._is_outdated

    def get(self, *args: Any, **kwargs: Any) -> Any:
        """Return an object by its primary key, with the values that a new session would read."""
        self.note_read()
        instance = super().get(*args, **kwargs)
        if id(instance) in self._stale or (instance is not None and instance in self.deleted):
            self.flush()
            instance = super().get(*args, **kwargs)
        if self.is_shared and instance is not None:
            self._returned.append(instance)
        return instance

    def commit(self) -> None:
        """Only flush. The framework commits, together with the invocation's result."""
        self.flush()

    def close(self) -> None:
        """Roll back, as closing an ordinary session does."""
        self.rollback()

    def rollback(self) -> None:
        """Roll back the invocation's savepoint or the group's transaction, even if nothing has been flushed yet."""
        if self.is_active:
            self.connection()
        super().rollback()

    def flush(self, objects: Sequence[Any] | None = None) -> None:
        """Write the changes of the current invocation and of the earlier ones."""
        if objects is not None:
            self.require_flushed()
        if self.is_shared:
            self._note_changes()
        self._unflushed, self.is_flushing = {}, True
        try:
            super().flush(objects)
        finally:
            self.is_flushing = False
        self._expire_stale()

    def require_flushed(self) -> None:
        """Raise `RuntimeError` if earlier invocations have unflushed changes that the caller would miss or discard."""
        if self._unflushed:
            self.needs_own_transaction = True  # The handler may catch the error.
            raise RuntimeError("this use of the session needs a transaction of its own")

    def refresh(self, *args: Any, **kwargs: Any) -> None:
        """Reload an object, unless that could discard another invocation's changes."""
        self.require_flushed()
        super().refresh(*args, **kwargs)

    def expire(self, *args: Any, **kwargs: Any) -> None:
        """Expire an object, unless that could discard another invocation's changes."""
        self.require_flushed()
        super().expire(*args, **kwargs)

    def expire_all(self) -> None:
        """Expire all objects, unless that could discard another invocation's changes."""
        self.require_flushed()
        super().expire_all()

    def merge(self, *args: Any, **kwargs: Any) -> Any:
        """Copy an object's values into the session, unless that could discard another invocation's changes."""
        self.note_read()
        if not kwargs.get("load", True):
            self.require_flushed()
        return super().merge(*args, **kwargs)

    def _has_listeners(self) -> bool:
        """Return whether the application listens to flushes or queries. The first query listener is this module's."""
        events = self.dispatch
        return len(events.do_orm_execute) > 1 or any(getattr(events, name) for name in SESSION_FLUSH_EVENTS)

    def _note_changes(self) -> None:
        has_earlier_changes = bool(self._unflushed)
        if self.deleted:
            self.has_changes = self.needs_reload = True
        for instance in (*self.new, *self.dirty, *self.deleted):
            values = vars(instance)
            if self._unflushed.get(id(instance)) != values:
                self._unflushed[id(instance)] = dict(values)
                self.has_changes = True
                self._note_use(instance)
                model: type = type(instance)
                # A listener or a default may write or read rows, and must then come after all earlier changes.
                self.needs_own_transaction |= has_earlier_changes and not _is_plain_class(model)
                if not _has_exact_changes(instance):
                    self._stale_after_invocation[id(instance)] = instance
                    # The flush evaluates an expression, and must then see all earlier changes and no later one.
                    if any(isinstance(value, SQL_EXPRESSION_TYPES) for value in values.values()):
                        self.needs_reload = True
                        self.needs_own_transaction |= has_earlier_changes

    def _note_use(self, instance: object) -> None:
        values = vars(instance)
        model: type = type(instance)
        if not _is_plain_class(model) or not values.keys() <= _mapped_names(model):
            self.needs_reload = True
        elif not all(map(_is_immutable, set(map(type, values.values())))):
            self._stale_after_invocation[id(instance)] = instance

    def _expire_stale(self) -> None:
        for key in self._stale.keys() - self._unflushed.keys():
            instance = self._stale.pop(key)
            if instance in self:
                super().expire(instance)


@event.listens_for(HandlerSession, "persistent_to_detached")
@event.listens_for(HandlerSession, "pending_to_transient")
def _check_removal(session: HandlerSession, instance: object) -> None:
    """Refuse to remove an object, as `expunge` and `make_transient` do, if that could discard others' changes."""
    session.require_flushed()


@event.listens_for(HandlerSession, "do_orm_execute")
def _prepare_query(state: ORMExecuteState) -> None:
    """Mark ORM queries, and make a locking one overwrite loaded objects, which may have changed before the lock."""
    query, session = state.statement, cast(HandlerSession, state.session)
    session.has_queried = True
    if session.is_shared and state.is_orm_statement and (not isinstance(query, UpdateBase) or query.exported_columns):
        state.update_execution_options(**{RETURNS_OBJECTS: True})
    if isinstance(query, Select):
        is_locking = any(isinstance(part, ForUpdateArg) for part in query.get_children())
        state.update_execution_options(**{IS_QUERY: state.is_orm_statement})
        if is_locking:
            state.update_execution_options(populate_existing=True)


@cache
def _is_immutable(value_type: type) -> bool:
    return issubclass(value_type, IMMUTABLE_TYPES)


def _has_exact_changes(instance: object) -> bool:
    """Return whether the database would return a changed object's attributes exactly as they are."""
    mapper, values, state = object_mapper(instance), vars(instance), attributes.instance_state(instance)
    changed = (values.keys() & mapper.columns.keys()) - (state.unmodified if state.persistent else set())
    if _has_derived_columns(mapper) or (state.persistent and any(mapper.columns[key].primary_key for key in changed)):
        return False
    return all(_is_exact(mapper.columns[key].type, values[key]) for key in changed)


def _is_exact(column_type: object, value: object) -> bool:
    if type(column_type) not in EXACT_TYPES:
        return False
    if isinstance(column_type, DateTime) and isinstance(value, datetime):
        return value.utcoffset() == (timedelta(0) if column_type.timezone else None)
    return value is None or type(value) is EXACT_TYPES[type(column_type)]


@cache
def _is_plain_class(model: type) -> bool:
    """Return whether a model's attributes are the columns of one row, and a flush runs no application code for it."""
    mapper: Mapper[Any] = class_mapper(model)
    has_listeners = any(getattr(mapper.dispatch, name) for name in MAPPER_FLUSH_EVENTS)
    if mapper.relationships or mapper.polymorphic_on is not None or has_listeners:
        return False
    columns: list[Any] = list(mapper.columns)
    if not all(isinstance(column, Column) for column in columns):  # A `column_property` may read other rows.
        return False
    return all(_is_simple_default(column.default) and _is_simple_default(column.onupdate) for column in columns)


def _is_simple_default(default: Any) -> bool:
    """Return whether a column's default depends neither on other rows nor on the code that flushes it."""
    return default is None or default.is_scalar or default.is_sequence or isinstance(default.arg, functions.now)


@cache
def _mapped_names(model: type) -> frozenset[str]:
    """Return the names that SQLAlchemy puts in an object's `__dict__`. An expiry would not reset any others."""
    return frozenset([*class_mapper(model).attrs.keys(), "_sa_instance_state"])


@cache
def _has_derived_columns(mapper: Mapper[Any]) -> bool:
    """Return whether a flush changes other attributes of an object than those that were assigned."""
    columns: list[object] = list(mapper.columns)
    return mapper.version_id_col is not None or any(
        not isinstance(column, Column) or column.onupdate is not None or column.server_onupdate is not None
        for column in columns
    )
