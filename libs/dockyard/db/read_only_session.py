"""The session of `Service.session`, which only reads.

A FastAPI dependency may close its session after the response has been sent. A write that failed
only then would already have been reported as a success. So each write fails where it is made:
a change to an object here, and a statement in PostgreSQL, whose transaction is READ ONLY.
"""

from collections.abc import Sequence
from functools import cache
from typing import Any, NoReturn

from sqlalchemy import event
from sqlalchemy.orm import InstanceState, Mapper, Session, SessionTransaction

from dockyard.db.session import HandlerSession
from dockyard.db.transaction_guard import forbid_second_writer

CHANGE_EVENTS = ("set", "append", "remove", "modified")


def refuse_write() -> NoReturn:
    """Raise the `RuntimeError` for a write through a session that only reads."""
    forbid_second_writer()
    raise RuntimeError(
        "`service.session()` only reads: to write or lock rows, or to change its objects, use"
        " `tx.session` in a command (`@service.command()`) or in `async with service.transaction() as tx:`"
    )


class ReadOnlySession(HandlerSession):
    """A session that refuses to write. It can be committed and closed like any other.

    Its objects remember what they have read, so a transaction that later writes one loses no update.
    """

    def flush(self, objects: Sequence[Any] | None = None) -> None:
        """Do nothing, because each change has been refused."""

    def commit(self) -> None:
        """End the session's transaction. The database transaction lasts until the block ends."""
        Session.commit(self)

    def close(self) -> None:
        """Detach the objects, which keep their values."""
        Session.close(self)

    def begin(self, nested: bool = False) -> SessionTransaction:
        """Begin the session's transaction or a savepoint."""
        return Session.begin(self, nested)

    def _refuse(self, *_args: Any, **_kwargs: Any) -> NoReturn:
        refuse_write()

    add = add_all = delete = delete_all = merge = merge_all = _refuse


@event.listens_for(ReadOnlySession, "loaded_as_persistent", raw=True)
def _note_load(_session: object, state: InstanceState[Any]) -> None:
    _watch_attributes(state.mapper)


@cache
def _watch_attributes(mapper: Mapper[Any]) -> None:
    """Listen for changes to a model's objects. SQLAlchemy has these events only for a whole class."""
    for attribute in (*mapper.column_attrs, *mapper.relationships):
        for name in CHANGE_EVENTS:
            event.listen(mapper.class_manager[attribute.key], name, _refuse_change, raw=True)


def _refuse_change(state: InstanceState[Any], *_arguments: object) -> None:
    if isinstance(state.session, ReadOnlySession):
        refuse_write()
