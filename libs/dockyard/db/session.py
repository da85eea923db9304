"""The ORM session that handlers get, which can also tell what one invocation in a group changed. See ADR 18."""

from collections.abc import Sequence
from datetime import date, datetime, timedelta
from functools import cache
from typing import Any, cast

from sqlalchemy import BigInteger, Boolean, Column, Date, DateTime, Integer, Select, SmallInteger, String, Text, event
from sqlalchemy.orm import Mapper, ORMExecuteState, Session, attributes, object_mapper
from sqlalchemy.sql.expression import ClauseElement, SQLColumnExpression, UpdateBase
from sqlalchemy.sql.selectable import ForUpdateArg

# An execution option that marks a statement as one that writes nothing.
IS_QUERY = "dockyard_is_query"
# By column type, the Python type whose values PostgreSQL returns unchanged. Others may be rounded or converted.
EXACT_TYPES: dict[type, type] = {
    **dict.fromkeys((SmallInteger, Integer, BigInteger), int),
    **dict.fromkeys((String, Text), str),
    Boolean: bool,
    Date: date,
    DateTime: datetime,
}
# A handler can change these in place, which the session does not notice.
MUTABLE_TYPES = (dict, list, set, bytearray)
SQL_EXPRESSION_TYPES = (ClauseElement, SQLColumnExpression)


class HandlerSession(Session):
    """A session in a transaction that it does not own. A group's invocations use it in turn, and share its flushes.

    An invocation gets an object as an earlier invocation has left it only if the database would return the same values.
    Any other object is stale: it is flushed and loaded again first.

    Attributes:
        is_shared: True if the session tracks the changes of each invocation.
        is_flushing: True during a flush.
        has_changes: True if the current invocation has added, changed or deleted an object.
        has_queried: True if the current invocation has run an ORM query, which may have returned any loaded object.
        needs_own_transaction: True if sharing may have changed the current invocation's result. Either it has read
            objects whose rows its own SQL may have changed, or its SQL expression would miss an unflushed change.
        needs_reload: True if the next invocation needs a new session.
    """

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.is_shared = self.is_flushing = self.has_changes = self.has_queried = self.needs_reload = False
        self.needs_own_transaction = self._is_outdated = False
        # By the id of each object that earlier invocations have left unflushed, its attributes at the end of the last
        # invocation.
        self._unflushed: dict[int, dict[str, Any]] = {}
        # The objects, by id, that are stale, and those that will be when the current invocation ends.
        self._stale: dict[int, object] = {}
        self._stale_after_invocation: dict[int, object] = {}

    def begin_invocation(self) -> None:
        """Start to track the next invocation of a group."""
        self.is_shared = True
        self.has_changes = self.has_queried = self._is_outdated = False

    def end_invocation(self) -> None:
        """Update `has_changes` and `needs_reload`, and hide what the invocation has left stale from the next one."""
        self._note_changes()
        if self.has_queried:
            for instance in self.identity_map.values():
                self._note_use(instance)
        self._stale |= self._stale_after_invocation
        self._stale_after_invocation = {}
        self._expire_stale()

    def note_raw_statement(self) -> None:
        """Record that the current invocation runs SQL that may change the rows of loaded objects."""
        self._is_outdated |= self.is_shared and bool(self.identity_map)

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
            self._note_use(instance)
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

    def expunge(self, instance: object) -> None:
        """Remove an object, unless that could discard another invocation's changes."""
        self.require_flushed()
        super().expunge(instance)

    def expunge_all(self) -> None:
        """Remove all objects, unless that could discard another invocation's changes."""
        self.require_flushed()
        super().expunge_all()

    def _note_changes(self) -> None:
        has_earlier_changes = bool(self._unflushed)
        if self.deleted:
            self.has_changes = self.needs_reload = True
        for instance in (*self.new, *self.dirty):
            values = vars(instance)
            if self._unflushed.get(id(instance)) != values:
                self._unflushed[id(instance)] = dict(values)
                self.has_changes = True
                self.needs_reload = self.needs_reload or not _is_self_contained(instance)
                if _has_mutable_value(instance) or not _has_exact_changes(instance):
                    self._stale_after_invocation[id(instance)] = instance
                    # The flush evaluates an expression, and must then see all earlier changes and no later one.
                    if any(isinstance(value, SQL_EXPRESSION_TYPES) for value in values.values()):
                        self.needs_reload = True
                        self.needs_own_transaction |= has_earlier_changes

    def _note_use(self, instance: object) -> None:
        if _has_mutable_value(instance):
            self._stale_after_invocation[id(instance)] = instance

    def _expire_stale(self) -> None:
        for key in self._stale.keys() - self._unflushed.keys():
            instance = self._stale.pop(key)
            if instance in self:
                super().expire(instance)


@event.listens_for(HandlerSession, "do_orm_execute")
def _prepare_query(state: ORMExecuteState) -> None:
    """Mark ORM queries, and make a locking one overwrite loaded objects, which may have changed before the lock."""
    query, session = state.statement, cast(HandlerSession, state.session)
    session.has_queried = True
    if session.is_shared and state.is_orm_statement:
        if not isinstance(query, UpdateBase):
            session.note_read()
        elif query.exported_columns:  # A write with RETURNING.
            session.needs_own_transaction |= bool(session.new or session.identity_map)
    if isinstance(query, Select):
        is_locking = any(isinstance(part, ForUpdateArg) for part in query.get_children())
        state.update_execution_options(**{IS_QUERY: state.is_orm_statement})
        if is_locking:
            state.update_execution_options(populate_existing=True)


def _has_mutable_value(instance: object) -> bool:
    return any(isinstance(value, MUTABLE_TYPES) for value in vars(instance).values())


def _has_exact_changes(instance: object) -> bool:
    """Return whether the database would return a changed object's attributes exactly as they are."""
    mapper, values, state = object_mapper(instance), vars(instance), attributes.instance_state(instance)
    changed = (values.keys() & mapper.columns.keys()) - (state.unmodified if state.persistent else set())
    return not _has_derived_columns(mapper) and all(_is_exact(mapper.columns[key].type, values[key]) for key in changed)


def _is_exact(column_type: object, value: object) -> bool:
    if type(column_type) not in EXACT_TYPES:
        return False
    if isinstance(column_type, DateTime) and isinstance(value, datetime):
        return value.utcoffset() == (timedelta(0) if column_type.timezone else None)
    return value is None or type(value) is EXACT_TYPES[type(column_type)]


def _is_self_contained(instance: object) -> bool:
    """Return whether expiring a changed object is enough: it has no relationships and no attributes of its own."""
    mapper = object_mapper(instance)
    has_own_attributes = any(key not in mapper.attrs and not key.startswith("_sa_") for key in vars(instance))
    return not has_own_attributes and not _has_relationships(mapper)


@cache
def _has_derived_columns(mapper: Mapper[Any]) -> bool:
    """Return whether a flush changes other attributes of an object than those that were assigned."""
    columns: list[object] = list(mapper.columns)  # Those of a `column_property` are SQL expressions.
    return mapper.version_id_col is not None or any(
        not isinstance(column, Column) or column.onupdate is not None or column.server_onupdate is not None
        for column in columns
    )


@cache
def _has_relationships(mapper: Mapper[Any]) -> bool:
    """Return whether a change to a row of this class can make a loaded relationship out of date."""
    targets = (relationship.mapper for other in mapper.registry.mappers for relationship in other.relationships)
    return bool(mapper.relationships) or any(mapper.isa(target) for target in targets)
