"""The ORM session that handlers get, which can also tell what one call of a group has changed. See ADR 60."""

from collections.abc import Sequence
from functools import cache
from typing import Any

from sqlalchemy import ClauseElement, Select, event
from sqlalchemy.ext.mutable import Mutable
from sqlalchemy.orm import Mapper, ORMExecuteState, QueryableAttribute, Session, object_mapper
from sqlalchemy.sql.selectable import ForUpdateArg

# An execution option that marks a statement as one that writes nothing.
IS_QUERY = "dockyard_is_query"
# Values that the database computes, or that can change without an assignment.
UNSHAREABLE_VALUES = (ClauseElement, QueryableAttribute, Mutable)


class HandlerSession(Session):
    """A session in a transaction that it does not own. The calls of a group use it in turn, and share its flushes.

    Attributes:
        is_shared: True if the session tracks the changes of each call.
        is_flushing: True during a flush.
        has_changes: True if the current call has added, changed or deleted an object.
        needs_reload: True if the objects in memory may no longer show what a new session would read.
    """

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.is_shared = self.is_flushing = self.has_changes = self.needs_reload = False
        # By the id of each object that earlier calls have left unflushed, its attributes at the end of the last call.
        self._unflushed: dict[int, dict[str, Any]] = {}

    def commit(self) -> None:
        """Only flush. The framework commits, together with the call's result."""
        self.flush()

    def close(self) -> None:
        """Roll back, as closing an ordinary session does."""
        self.rollback()

    def rollback(self) -> None:
        """Roll back the call's savepoint or the group's transaction, even if nothing has been flushed yet."""
        if self.is_active:
            self.connection()
        super().rollback()

    def flush(self, objects: Sequence[Any] | None = None) -> None:
        """Write the changes of the current call and of the earlier ones."""
        if self.is_shared:
            self.note_changes()
        self._unflushed, self.is_flushing = {}, True
        try:
            super().flush(objects)
        finally:
            self.is_flushing = False

    def note_changes(self) -> None:
        """Update `has_changes` and `needs_reload` from the objects that have changed since the last check."""
        if self.deleted:
            self.has_changes = self.needs_reload = True
        for instance in (*self.new, *self.dirty):
            attributes = vars(instance)
            if self._unflushed.get(id(instance)) != attributes:
                self._unflushed[id(instance)] = dict(attributes)
                self.has_changes = True
                self.needs_reload = self.needs_reload or not _is_shareable(instance)

    def require_flushed(self) -> None:
        """Raise `RuntimeError` if earlier calls have unflushed changes, which the caller would miss or discard."""
        if self._unflushed:
            raise RuntimeError("this use of the session needs a transaction of its own")

    def refresh(self, *args: Any, **kwargs: Any) -> None:
        """Reload an object, unless that could discard another call's changes."""
        self.require_flushed()
        super().refresh(*args, **kwargs)

    def expire(self, *args: Any, **kwargs: Any) -> None:
        """Expire an object, unless that could discard another call's changes."""
        self.require_flushed()
        super().expire(*args, **kwargs)

    def expire_all(self) -> None:
        """Expire all objects, unless that could discard another call's changes."""
        self.require_flushed()
        super().expire_all()

    def expunge(self, instance: object) -> None:
        """Remove an object, unless that could discard another call's changes."""
        self.require_flushed()
        super().expunge(instance)

    def expunge_all(self) -> None:
        """Remove all objects, unless that could discard another call's changes."""
        self.require_flushed()
        super().expunge_all()


@event.listens_for(HandlerSession, "do_orm_execute")
def _prepare_query(state: ORMExecuteState) -> None:
    """Mark ORM queries, and make a locking one overwrite loaded objects, which may have changed before the lock."""
    query = state.statement
    if isinstance(query, Select):
        is_locking = any(isinstance(part, ForUpdateArg) for part in query.get_children())
        state.update_execution_options(**{IS_QUERY: state.is_orm_statement})
        if is_locking:
            state.update_execution_options(populate_existing=True)


def _is_shareable(instance: object) -> bool:
    """Return whether the next call can use a changed object as if it had read it from the database."""
    has_unshareable_value = any(isinstance(value, UNSHAREABLE_VALUES) for value in vars(instance).values())
    return not has_unshareable_value and not _has_relationships(object_mapper(instance))


@cache
def _has_relationships(mapper: Mapper[Any]) -> bool:
    """Return whether a change to a row of this class can make a loaded relationship out of date."""
    targets = (relationship.mapper for other in mapper.registry.mappers for relationship in other.relationships)
    return bool(mapper.relationships) or any(mapper.isa(target) for target in targets)
