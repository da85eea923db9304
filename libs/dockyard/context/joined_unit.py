"""A unit of work inside a transaction of the application's own SQLAlchemy session. See ADR 25.

The unit is a savepoint, and its buffered writes are sent before that savepoint is released. `join_session` has the
whole sequence. Two promises need more than SQLAlchemy offers: `tx.after_commit` runs only if the block has committed
(`_CommitListener`), and a block that raises leaves no writes (`_SessionChanges`).
"""

import secrets
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from contextlib import asynccontextmanager, contextmanager
from weakref import WeakSet, WeakValueDictionary

from sqlalchemy import Engine, event, text
from sqlalchemy.ext.asyncio import AsyncConnection, AsyncSession
from sqlalchemy.orm import (
    ORMExecuteState,
    Session,
    SessionTransaction,
    make_transient,
    make_transient_to_detached,
)
from sqlalchemy.orm.attributes import instance_state

from dockyard.context.framework_context import FrameworkContext
from dockyard.context.unit_of_work import UnitOfWork
from dockyard.db.joined_connection import JoinedConnection
from dockyard.db.session import HandlerSession
from dockyard.telemetry.logs import get_logger

_UNIT_COUNT = "coalesce(nullif(current_setting('application.dockyard_units', true), ''), '0')::int"
SELECT_UNIT_COUNT = text(f"SELECT {_UNIT_COUNT}")
# Also makes the commit durable. A saga could otherwise call its participants, and then vanish in a crash.
COUNT_UNIT = text(
    f"""
    SELECT set_config('application.dockyard_units', ({_UNIT_COUNT} + 1)::text, true)::int,
           array_to_string(current_schemas(false), ','),
           CASE current_setting('synchronous_commit') WHEN 'off' THEN set_config('synchronous_commit', 'on', true) END
    """
)
# Not `session.begin_nested()`, which fires the application's listeners, such as `after_commit` and `after_rollback`.
SAVEPOINT = text("SAVEPOINT dockyard_unit")
RELEASE = text("RELEASE SAVEPOINT dockyard_unit")
ROLL_BACK = text("ROLLBACK TO SAVEPOINT dockyard_unit")
TRY_LOCK = text("SELECT pg_try_advisory_xact_lock(:key)")
SELECT_SEARCH_PATH = text("SELECT array_to_string(current_schemas(false), ',')")
# The table that each unqualified name stands for. An application may have an `alembic_version` in each of its schemas.
SELECT_VISIBLE_TABLES = text(
    """
    SELECT relname::text, oid::bigint FROM pg_class
     WHERE relkind IN ('r', 'p', 'v', 'm', 'f') AND relname <> 'alembic_version' AND pg_table_is_visible(oid)
       AND relnamespace IN (SELECT oid FROM pg_namespace WHERE nspname = ANY(current_schemas(false)))
    """
)

BLOCK = "the block of `service.transaction(session)`"

log = get_logger(__name__)


@asynccontextmanager
async def join_session(
    context: FrameworkContext, session: AsyncSession
) -> AsyncIterator[UnitOfWork]:
    """Open a unit of work in a session's transaction. See `Service.transaction`."""
    context.database.check_event_loop()
    pooled = await _get_connection(session)
    connection = JoinedConnection(session, pooled)
    await _require_transaction(connection)

    checks = context.get(_SessionChecks)
    await checks.check_database(pooled.sync_engine, connection)

    if _CommitListener not in session.info:
        session.info[_CommitListener] = _CommitListener(session.sync_session)
    listener: _CommitListener = session.info[_CommitListener]
    if listener.is_in_block:
        raise RuntimeError(f"this session is already in {BLOCK}: pass that block's `tx` on")

    unit = UnitOfWork(context, connection)
    block = _Block(pooled, unit, connection)
    await connection.execute(SAVEPOINT)

    try:
        with block.watching(listener):
            rows = await connection.execute(COUNT_UNIT)
            number, search_path, _ = rows.one()
            await checks.check_search_path(search_path, connection)
            listener.add(number, unit, connection)

            yield unit
            await block.finish()
    except BaseException:
        await block.roll_back()
        raise


async def _get_connection(session: object) -> AsyncConnection:
    if isinstance(session, AsyncSession):
        if isinstance(session.sync_session, HandlerSession):
            raise TypeError(
                "this session belongs to a Dockyard transaction: use that transaction's `tx` instead"
            )

        _require_one_engine(session.sync_session)
        pooled = await session.connection()
        if pooled.dialect.driver == "asyncpg":
            return pooled
        found = f"a session on {pooled.dialect.name}+{pooled.dialect.driver}"
    else:
        found = f"a {type(session).__name__}"

    raise TypeError(
        f"`service.transaction` cannot join {found}. Pass an `AsyncSession` whose engine has a `postgresql+asyncpg://`"
        " URL (for an `async_scoped_session`, the result of calling it). Or pass no session, and make your writes"
        " through `tx.session`"
    )


def _require_one_engine(session: Session) -> None:
    is_routing = type(session).get_bind is not Session.get_bind
    if (
        is_routing
        or session.bind is None
        or any(bind is not session.bind for bind in session.binds.values())
    ):
        raise TypeError(
            "this session may use several connections, which do not commit together: pass a session that has one engine"
            " as its `bind`, no other in `binds`, and no `get_bind` of its own"
        )


async def _require_transaction(connection: JoinedConnection) -> None:
    if not connection.is_in_transaction:
        # SQLAlchemy sends BEGIN with the first statement.
        await connection.execute(SELECT_UNIT_COUNT)

    if not connection.is_in_transaction:
        raise RuntimeError(
            "this session has no transaction to join, because its isolation level is AUTOCOMMIT: use another level"
        )


class _SessionChecks:
    """The checks that an application's session uses the same data as the handlers. Each remembers what has passed."""

    def __init__(self, context: FrameworkContext) -> None:
        self._name = context.name
        self._database = context.database
        self._engines: WeakSet[Engine] = WeakSet()
        self._search_paths: set[str] = set()
        self._has_warned = False

    async def check_database(self, engine: Engine, connection: JoinedConnection) -> None:
        """Raise `RuntimeError` if a lock of the engine's connection does not block the service's own connections."""
        if engine in self._engines:
            return

        lock = {"key": secrets.randbits(63)}
        await connection.execute(TRY_LOCK, lock)
        async with self._database.read() as own:
            if await own.scalar(TRY_LOCK, lock):
                raise RuntimeError(
                    f"this session is not connected to {self._database.name}, the database of {self._name}:"
                    " give the service the `database_url` of the session's engine, and do not use a read replica"
                )

        self._engines.add(engine)

    async def check_search_path(self, path: str, connection: JoinedConnection) -> None:
        """Raise `RuntimeError` if a name stands for one table in the session, and for another in the handlers.

        A table that only the session finds does no harm, because a handler's statement then fails. An application may
        thus choose a search path for each session, as for tenants.
        """
        if path in self._search_paths:
            return

        async with self._database.read() as own:
            handlers_path = await own.scalar(SELECT_SEARCH_PATH)
            handlers_tables = dict(await own.execute(SELECT_VISIBLE_TABLES))

        if path != handlers_path:
            for name, table_id in await connection.execute(SELECT_VISIBLE_TABLES):
                if name in handlers_tables and handlers_tables[name] != table_id:
                    raise RuntimeError(
                        f"handlers would use another table named {name} than this session: add `?search_path={path}`"
                        " to the service's `database_url`. If sessions have different search paths, add only the"
                        " schemas that they share"
                    )

            if not self._has_warned:
                self._has_warned = True
                log.warning(
                    "handlers have another search path than the application's session, and may miss its tables:"
                    " add `?search_path=%s` to the service's `database_url`",
                    path,
                )

        self._search_paths.add(path)


class _CommitListener:
    """The listener that runs the callbacks of a session's units, once they are known to have committed.

    The session's commit event does not prove that: an enclosing savepoint may have been rolled back, PostgreSQL rolls a
    failed transaction back without an error, and the session may be part of a connection's transaction. So the
    transaction counts its units in a setting, which PostgreSQL rolls back together with their writes. Polling could
    find a new saga instead, but could not run an application's own callback.
    """

    def __init__(self, session: Session) -> None:
        self.is_in_block = False
        # By their number in the transaction. A unit that was rolled back stays until its number is used again.
        self._units: dict[int, UnitOfWork] = {}
        self._connection: JoinedConnection | None = None
        self._committing_count = 0

        event.listen(session, "before_commit", self._before_commit)
        event.listen(session, "after_commit", self._after_commit)
        event.listen(session, "after_transaction_end", self._on_end)

    def add(self, number: int, unit: UnitOfWork, connection: JoinedConnection) -> None:
        self._units[number] = unit
        self._connection = connection

    def _before_commit(self, session: Session) -> None:
        if self._units and not session.in_nested_transaction():
            # This raises if an earlier statement has failed, so the application learns that nothing commits.
            self._committing_count = session.connection().execute(SELECT_UNIT_COUNT).scalar_one()

    def _after_commit(self, _session: Session) -> None:
        # If the transaction is still open, only a savepoint has ended, or a connection owns the transaction. In the
        # second case, the framework's polling finds the writes.
        if self._connection is not None and not self._connection.is_in_transaction:
            for number, unit in self._units.items():
                if number <= self._committing_count:
                    unit.notify_committed()

    def _on_end(self, _session: Session, transaction: SessionTransaction) -> None:
        if transaction.parent is None:
            self._units = {}
            self._connection = None
            self._committing_count = 0


class _Block:
    """The savepoint of an open unit. It keeps the application from committing or rolling back only a part of it."""

    def __init__(
        self, pooled: AsyncConnection, unit: UnitOfWork, connection: JoinedConnection
    ) -> None:
        self._session = connection.session.sync_session
        self._pooled = pooled
        self._unit = unit
        self._connection = connection
        self._enclosing = self._session.get_nested_transaction() or self._session.get_transaction()

        self._begun_inside: set[SessionTransaction] = set()
        self._has_savepoint_ended = False
        self._changes = _SessionChanges(self._session)

    @contextmanager
    def watching(self, listener: _CommitListener) -> Iterator[None]:
        """Watch the session during the block, and close the unit afterwards."""
        undo_log = self._connection.undo_log
        handlers: list[tuple[object, str, Callable[..., None]]] = [
            (self._pooled.sync_connection, "before_cursor_execute", self._before_statement),
            (self._session, "before_commit", self._before_commit),
            (self._session, "after_transaction_create", self._on_begin),
            (self._session, "after_transaction_end", self._on_end),
            (self._session, "after_transaction_create", undo_log.after_transaction_create),
            (self._session, "after_commit", undo_log.after_commit),
            (self._session, "after_transaction_end", undo_log.after_transaction_end),
            *((self._session, name, handler) for name, handler in self._changes.listeners.items()),
        ]
        for handler in handlers:
            event.listen(*handler)

        listener.is_in_block = True
        try:
            yield
        finally:
            listener.is_in_block = False
            self._close()
            for handler in handlers:
                event.remove(*handler)

    async def finish(self) -> None:
        """Send the unit's writes, unless the application has rolled it back. Raises `RuntimeError` if it cannot."""
        if self._has_savepoint_ended:
            return

        if not self._session.is_active:
            raise RuntimeError(f"a flush has failed in {BLOCK}: let its error leave the block")
        if not self._connection.is_in_transaction:  # The writes would commit by themselves.
            raise RuntimeError(
                f"the transaction has ended in {BLOCK}: commit or roll back after it"
            )

        await self._unit.flush()
        await self._connection.session.flush()
        self._connection.guard.raise_if_failed()

        self._close()
        await self._pooled.execute(RELEASE)

    async def roll_back(self) -> None:
        """Undo the block in the database and in the session, unless the enclosing transaction has been undone."""
        if self._has_savepoint_ended or not self._session.is_active:
            return

        if self._connection.is_in_transaction and not self._pooled.invalidated:
            await self._pooled.execute(ROLL_BACK)
            self._changes.undo()
            await self._pooled.execute(RELEASE)

    def _before_statement(
        self, _connection: object, _cursor: object, statement: str, *_: object
    ) -> None:
        self._connection.guard.check_statement(statement)
        self._connection.undo_log.before_statement(statement)

    def _before_commit(self, session: Session) -> None:
        if not self._unit.is_closed and session.get_nested_transaction() not in self._begun_inside:
            raise RuntimeError(f"the session cannot commit inside {BLOCK}: commit after it")

    def _on_begin(self, _session: Session, transaction: SessionTransaction) -> None:
        self._begun_inside.add(transaction)

    def _on_end(self, _session: Session, transaction: SessionTransaction) -> None:
        if transaction is self._enclosing:
            self._has_savepoint_ended = True
            self._close()

    def _close(self) -> None:
        """Forbid further use of the unit, because its connection may return to the application's pool."""
        self._unit.is_closed = True
        self._connection.guard.has_ended = True


class _SessionChanges:
    """The objects that a session has changed since a savepoint that it does not know. It does not keep them alive.

    Unless they are restored, the application's next flush writes the changes of a block that has failed. The ORM does
    that only for `begin_nested()`, which would call the application's `after_commit` listeners before any commit.
    """

    def __init__(self, session: Session) -> None:
        self._session = session
        self._inserted: WeakValueDictionary[int, object] = WeakValueDictionary()
        self._changed: WeakValueDictionary[int, object] = WeakValueDictionary()
        self.listeners: dict[str, Callable[..., None]] = {
            "pending_to_persistent": self._on_insert,
            "persistent_to_deleted": lambda _, instance: self._note([instance]),
            "after_flush": lambda _session, _context: self._note(session.dirty),
            "do_orm_execute": self._on_execute,
        }

    def undo(self) -> None:
        """Remove the new objects, bring the deleted ones back and expire the changed ones, as a rollback does."""
        session = self._session
        self._note([*session.dirty, *session.deleted])
        for instance in self._inserted.values():
            make_transient(instance)

        stored = [
            instance for instance in self._changed.values() if instance_state(instance).has_identity
        ]
        for instance in stored:
            # `add_all` does not accept an object whose deletion was flushed.
            if instance_state(instance).deleted:
                make_transient(instance)
                make_transient_to_detached(instance)
        session.add_all(stored)

        for instance in stored:
            session.expire(instance)
        for instance in session.new:
            make_transient(instance)

    def _note(self, changed: Iterable[object]) -> None:
        self._changed.update((id(instance), instance) for instance in changed)

    def _on_insert(self, _session: Session, instance: object) -> None:
        self._inserted[id(instance)] = instance

    def _on_execute(self, state: ORMExecuteState) -> None:
        mapper = state.bind_mapper if state.is_update else None
        if mapper:
            self._note(
                instance for instance in self._session if isinstance(instance, mapper.class_)
            )
