"""A wrapper of one pooled database connection that runs both ORM queries and prepared SQL in a transaction."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from contextvars import copy_context
from types import MappingProxyType
from typing import Any, NoReturn, cast

import asyncpg
from sqlalchemy import TextClause, event, exc
from sqlalchemy.engine import Connection as SyncConnection
from sqlalchemy.engine import Engine, ExecutionContext, RootTransaction
from sqlalchemy.ext.asyncio import AsyncConnection, AsyncSession, AsyncTransaction

from dockyard.clock import SystemClock
from dockyard.db import _sql_fast_path as fixed
from dockyard.db._sql_fast_path import Row, Rows, Values
from dockyard.db.errors import (
    DATABASE_ERRORS,
    READ_ONLY,
    STATEMENT_TIMEOUT,
    ConnectionLostError,
    is_connection_lost,
    is_pool_stale,
    is_transient,
    sqlstate,
)
from dockyard.db.group_session import RETURNS_OBJECTS, GroupSession
from dockyard.db.lost_updates import IS_QUERY
from dockyard.db.own_timeouts import OwnTimeouts
from dockyard.db.read_only_session import ReadOnlySession, refuse_write
from dockyard.db.session import HandlerSession, Outcome
from dockyard.db.session_outcomes import report_outcome
from dockyard.db.statements import (
    IS_WRITING_FUNCTION,
    is_framework_statement,
    is_write,
    list_called_names,
)
from dockyard.db.transaction_guard import (
    TransactionGuard,
    fail_transaction,
    forbid_leftover_task,
    is_inside_handler,
    is_inside_transaction,
)
from dockyard.db.undo_log import UndoLog
from dockyard.errors import InDoubtError, LockTimeoutError
from dockyard.telemetry import metrics

__all__ = ["Connection", "Row", "Rows", "Values", "quote_literal"]

NO_VALUES: Values = MappingProxyType({})
# How often a listening connection checks that the server is still reachable.
LISTEN_PING_INTERVAL_SECONDS = 30.0
# A flush listener may change objects, which needs another flush. `Session.commit` has the same limit.
MAX_FLUSHES = 100
BEGIN = "BEGIN ISOLATION LEVEL READ COMMITTED"
# The execution option by which SQLAlchemy's listeners find the `Connection` that has joined a transaction.
OWNER = "dockyard_owner"
READ_ONLY_OPTIONS = {IS_QUERY: True, "stream_results": False}
# The fetches of a streamed result cannot be observed, so `keep_alive` could collide with one. This replaces it.
ALLOW_IDLE_STREAM = "SET LOCAL idle_in_transaction_session_timeout = '60s'"
# What code can leave on a connection besides its settings. Prepared statements stay, because the driver caches them.
DISCARD_STATE = "CLOSE ALL; UNLISTEN *; DISCARD TEMP; SELECT pg_advisory_unlock_all()"
# Returns the previous value.
DISABLE_STATEMENT_TIMEOUT = (
    "SELECT current_setting('statement_timeout'), set_config('statement_timeout', '0', false)"
)

_monotonic = SystemClock().monotonic


class Connection:
    """A pooled database connection, valid for one `Database.transaction` or `Database.read` block.

    Application code uses `session`, an ordinary `AsyncSession`. `execute`, `scalar` and `count` run fixed statements:
    module-level `text()` constants. In a transaction both see each other's writes and commit together. Both
    find the framework's tables under names such as `dockyard.events`, in whichever schema they are.

    This class sends BEGIN, COMMIT and ROLLBACK itself, so that either kind of statement can be the first, and so that
    it sees the server's response to COMMIT. SQLAlchemy runs in autocommit mode inside that transaction (ADR 20).

    Args:
        pooled: SQLAlchemy's connection.
        on_stale: Called after an error that affects all connections of the pool.
        reset_sql: Restores the role and the settings with which the pool has lent the connection.
        max_idle_seconds: How long the server lets a transaction be idle.
        is_blocked: Asks on another connection whether this one waits for a lock. None means no response.
        is_public: True if the application can send statements outside a handler or block too.

    Attributes:
        application_sql: The statements that handlers or a block have sent since the settings were last reset.
        has_other_writes: True if the current handler has written through the framework, as with `tx.publish`.
        unkept_commit_count: How often handlers have called `session.commit()` after a write. It only flushes.
        may_have_committed: True once a commit has been sent, unless that has certainly failed.
        local_lock_timeout_ms: The lock timeout that the framework has set for this transaction. A reset keeps it.
        guard: Keeps the code in the transaction from committing by itself, for the framework's own use.
        undo_log: Discards buffered writes if the application rolls back a savepoint, for the framework's own use.
        raw_statement_count: The number of statements that were neither ORM queries nor flushes, and may have written.
        keep_alive_seconds: How often `keep_alive` must be called.
        was_blocked: True if the latest statement waited for another transaction's lock when that was last checked.
        has_paused: True if the open transaction has begun no statement for as long as the server lets it be idle.
    """

    def __init__(
        self,
        pooled: AsyncConnection,
        on_stale: Callable[[], None],
        reset_sql: str,
        max_idle_seconds: float,
        is_blocked: Callable[[asyncpg.Connection[Any]], Awaitable[bool | None]] | None = None,
        *,
        is_public: bool = False,
    ) -> None:
        assert pooled.sync_connection is not None
        self.application_sql: set[str] = set()
        self.has_other_writes = False
        self.unkept_commit_count = 0
        self.may_have_committed = False
        self.local_lock_timeout_ms: int | None = None
        self.guard = TransactionGuard()
        self.undo_log = UndoLog()
        self.raw_statement_count = 0
        self.keep_alive_seconds = max_idle_seconds / 4
        self.was_blocked = False
        self.has_paused = False

        self._max_idle_seconds = max_idle_seconds
        self._is_blocked = is_blocked
        self._pooled = pooled
        self._sync = pooled.sync_connection
        self._dbapi = cast(Any, self._sync.connection.dbapi_connection)
        self._driver: asyncpg.Connection[Any] = self._dbapi.driver_connection
        self._on_stale = on_stale
        self._reset_sql = reset_sql
        self._is_public = is_public
        self._needs_clean_up = False

        # Whether statements belong to a transaction, and whether the server has it open.
        self._is_transactional = False
        self._has_begun = False
        self._is_read_only = False

        # SQLAlchemy's records of the transaction and the savepoint. `session.rollback()` makes the innermost inactive.
        self._transaction: RootTransaction | None = None
        self._savepoint: AsyncTransaction | None = None
        self._session: AsyncSession | None = None
        self._session_class = HandlerSession
        self._ended_sessions: list[AsyncSession] = []
        self._commit_block: Callable[[], Awaitable[None]] | None = None
        self._has_failed_commit = False

        self._own_timeouts = OwnTimeouts()
        self._is_idle = False  # True from a ping until the next statement.
        self._is_streaming = False
        self._is_interrupted = False
        self._prepare_as = ""
        self._used_at = _monotonic()
        # Held during a BEGIN or a ping, which other statements must wait for.
        self._driver_lock = asyncio.Lock()

    @property
    def session(self) -> AsyncSession:
        """The SQLAlchemy ORM session that works inside the connection's open database transaction.

        It is flushed before each `execute`, `scalar` or `count` and before the commit. `session.commit()` only flushes,
        except in the block of `Service.transaction`.
        After `session.rollback()` nothing more can be written; use `session.begin_nested()` to undo only a part.
        `Transaction.session` describes the check for lost updates.
        """
        if self._session is None:
            self._join_sqlalchemy()
            self._session = AsyncSession(
                self._pooled,
                sync_session_class=self._session_class,
                guard=self.guard,
                undo_log=self.undo_log,
                on_commit=self._on_session_commit,
                expire_on_commit=False,
                join_transaction_mode="rollback_only",
            )
        return self._session

    @property
    def handler_session(self) -> HandlerSession:
        """The synchronous session under `session`."""
        return cast(HandlerSession, self.session.sync_session)

    @property
    def is_closed(self) -> bool:
        """Whether the connection was lost or terminated, which has rolled back its transaction."""
        return bool(self._driver.is_closed())

    @property
    def is_prepared(self) -> bool:
        """Whether the transaction ends with PREPARE TRANSACTION."""
        return bool(self._prepare_as)

    @property
    def has_unflushed_changes(self) -> bool:
        """Whether the session has objects to write."""
        return self._session is not None and self.handler_session.has_unflushed_changes

    async def flush(self) -> None:
        """Write the session's changed objects."""
        innermost = self._savepoint or self._transaction
        is_rolled_back = innermost is not None and not innermost.is_active
        # A flush that fails in a savepoint rolls back only that savepoint, which may still be open.
        has_failed_flush = self._session is not None and not self._session.is_active
        if self._pooled.closed or is_rolled_back or has_failed_flush or self._has_failed_commit:
            raise RuntimeError(
                "this transaction has ended or was rolled back, for example by `session.close()` or a failed flush;"
                " do not close or roll back the session or its connection, and use"
                " `async with session.begin_nested():` to recover from a database error"
            )

        for _ in range(MAX_FLUSHES):
            if not self.has_unflushed_changes:
                return
            await self.session.flush()

        raise RuntimeError(
            f"a flush listener is still changing objects after {MAX_FLUSHES} flushes"
        )

    @property
    def needs_announcement(self) -> bool:
        """Whether `announce_commit` has anything to do."""
        if self._session is None:
            return False
        session = self.handler_session
        return not (session.is_announced or session.outcome) and session.has_commit_listeners

    async def announce_commit(self) -> None:
        """Call the session's `before_commit` listeners, unless that has been done. They may still write."""
        if not self.needs_announcement:
            return

        session = self.handler_session
        with self.guard.inside():
            await self.session.run_sync(session.dispatch.before_commit)
        session.is_announced = True
        if is_inside_handler():
            session.variables = copy_context()

    def note_failed_handler(self) -> None:
        """Keep the caller's context variables for the session's `after_rollback` listeners."""
        if self._session is not None and not self.handler_session.is_announced:
            self.handler_session.variables = copy_context()

    async def report_refusal(self) -> None:
        """Tell the session's listeners of a rollback, for a handler that was refused before it had written."""
        await report_outcome([self.session], Outcome.ROLLED_BACK)

    async def end_session(self) -> None:
        """Flush the session. The next use of `session` gets a new one, which has no objects."""
        if self._session is not None and is_inside_transaction():
            await self.announce_commit()
        await self.flush()

        if self._session is not None:
            if not self.handler_session.is_announced:  # No listener waits for its outcome.
                self.handler_session.outcome = Outcome.UNKNOWN
            self._ended_sessions.append(self._session)
        self._session = None
        self._own_timeouts = OwnTimeouts()  # The next handler has not set them.

    async def begin_group(self) -> None:
        """End the session, and make each later one a `GroupSession`."""
        await self.end_session()
        self._session_class = GroupSession

    async def reset_settings(self) -> None:
        """Undo the settings, the role and the temporary tables of the transaction's earlier handlers.

        This does nothing inside a handler or block, because a hook runs with the settings of its caller.
        """
        if not self.application_sql or is_inside_transaction():
            return

        command = f"{self._reset_sql}; CLOSE ALL; DISCARD TEMP"
        if self.local_lock_timeout_ms is not None:
            command += f"; SET LOCAL lock_timeout = {self.local_lock_timeout_ms}"

        await self.flush()
        await self._before_statement()
        await self._send(command)
        self.application_sql.clear()
        self._is_streaming = False

    async def clean_up(self) -> None:
        """Remove what the application's SQL may have left on the connection, or else close the connection.

        This is not sent together with COMMIT. The driver reports only the last status of several statements,
        which would hide a rollback, and an error here would look like a failed commit.
        """
        if self._needs_clean_up and not self.is_closed:
            try:
                await self._send_with_clean_up()
            except (*DATABASE_ERRORS, asyncpg.InterfaceError):
                await self.terminate()

    async def keep_alive(self) -> None:
        """Send an empty statement if the transaction has been idle for a while, so that the server does not end it.

        A frozen process sends none, so the server soon releases its locks.
        """
        if _monotonic() - self._used_at < self.keep_alive_seconds:
            return

        self.note_use()
        if self._is_streaming or not self._is_in_use():
            return

        await self._ping()

    def note_use(self) -> None:
        """Record that the process is attending to the connection, and update `has_paused`."""
        now = _monotonic()
        has_idle_limit = (
            self._has_begun and not self._is_streaming and not self._driver_lock.locked()
        )
        if has_idle_limit and now - self._used_at >= self._max_idle_seconds:
            self.has_paused = True
        self._used_at = now

    def forget_pauses(self) -> None:
        """Reset `has_paused`. Until `keep_alive` is called regularly, a slow statement looks like a pause too."""
        if _monotonic() - self._used_at >= self._max_idle_seconds:
            self._used_at = _monotonic()
        self.has_paused = False

    async def check_blocked(self) -> bool:
        """Ask the server, on another connection, whether this one waits for another transaction's lock.

        If a busy server does not respond in time, the previous response for the same statement still holds.
        """
        if self._is_blocked is None or self._is_idle or not self._is_in_use():
            return False

        is_blocked = await self._is_blocked(self._driver)
        if is_blocked is not None:
            self.was_blocked = is_blocked
        return self.was_blocked

    async def interrupt(self, task: asyncio.Task[Any], max_seconds: float) -> None:
        """Cancel a task that uses the connection, wait briefly for it and its statement to end, and then terminate.

        The server would otherwise finish the statement, and keep the transaction's locks until then.
        """
        self._is_interrupted = True
        task.cancel()

        with suppress(*DATABASE_ERRORS, asyncpg.InterfaceError, OSError):
            async with asyncio.timeout(max_seconds):
                await asyncio.wait([task])
                # The driver first waits for its cancel request.
                await self._driver.execute("SELECT")

        await self.terminate()

    async def terminate(self) -> None:
        """Close the connection at once. This rolls back its transaction, whichever task is still using it."""
        self._driver.terminate()
        await self._pooled.invalidate()

    async def execute(self, statement: TextClause, values: Values = NO_VALUES) -> Rows:
        """Run a fixed SQL statement (a module-level `text()` constant) and return its rows."""
        await self._before_constant(statement, values)
        with self._using_driver():
            return await fixed.fetch(self._driver, statement, values)

    async def scalar(self, statement: TextClause, values: Values = NO_VALUES) -> Any:
        """Run a SQL `text()` constant and return the first value of its first row, or None if there are no rows."""
        rows = await self.execute(statement, values)
        return rows[0][0] if rows else None

    async def count(self, statement: TextClause, values: Values = NO_VALUES) -> int:
        """Run an INSERT, UPDATE or DELETE (a `text()` constant) and return how many rows it changed."""
        await self._before_constant(statement, values)
        with self._using_driver():
            return await fixed.count(self._driver, statement, values)

    async def run(self, command: str) -> None:
        """Run SQL that takes no parameters and is not worth preparing, such as DDL.

        Outside a transaction, this configures the connection itself: a `SET` is not undone afterwards.
        """
        await self._before_fixed_statement(command)
        if self._is_transactional:
            self._note_application_sql(command)
        with self._using_driver():
            await self._driver.execute(command)

    async def finish_prepared(self, statement: str, gid: str) -> None:
        """Run `statement`, COMMIT PREPARED or ROLLBACK PREPARED, for the prepared transaction with the id `gid`."""
        # A statement timeout would end the wait for a synchronous standby, and make the outcome visible too early.
        # The client's own timeout still applies.
        with self._using_driver():
            timeout = await self._driver.fetchval(DISABLE_STATEMENT_TIMEOUT)

        try:
            await self.run(f"{statement} {quote_literal(gid)}")
        finally:
            if not self._driver.is_closed():
                await self.run(f"SET statement_timeout = {quote_literal(timeout)}")

    @asynccontextmanager
    async def savepoint(self) -> AsyncIterator[None]:
        """Run the block in a SQL savepoint and a new session, so that an exception rolls back only the block's work.

        Raises:
            RuntimeError: If the block ends normally although its work has been rolled back.
        """
        await self.end_session()
        await self.reset_settings()  # A rollback would undo a later reset.
        self._join_sqlalchemy()

        outer = self._savepoint
        earlier_count = len(self._ended_sessions)
        try:
            async with self._pooled.begin_nested() as self._savepoint:
                try:
                    yield
                    await self.end_session()
                    self._check_ended_sessions()
                except BaseException as error:
                    if self.is_closed or not isinstance(error, Exception):
                        await self.terminate()
                    raise
        except BaseException:
            rolled_back = self._list_sessions()[earlier_count:]
            del self._ended_sessions[earlier_count:]
            await report_outcome(rolled_back, Outcome.ROLLED_BACK)
            raise
        finally:
            self._savepoint = outer
            self._session = None

    def prepare_as(self, gid: str) -> None:
        """Make the open transaction end with a two-phase PREPARE TRANSACTION under the id `gid`, instead of COMMIT."""
        self._prepare_as = gid

    async def listen(self, channel: str, on_payload: Callable[[str], None]) -> NoReturn:
        """Call `on_payload` for each PostgreSQL NOTIFY on the channel, until the connection is lost.

        Raises:
            ConnectionLostError: When the connection closes.
        """
        closed = asyncio.Event()
        self._driver.add_termination_listener(lambda _: closed.set())

        with self._using_driver():
            await self._driver.add_listener(
                channel, lambda _driver, _pid, _channel, payload: on_payload(payload)
            )
            while True:
                with suppress(TimeoutError):
                    async with asyncio.timeout(LISTEN_PING_INTERVAL_SECONDS):
                        await closed.wait()
                await self._driver.execute("SELECT")

    def begin(self, *, is_read_only: bool = False) -> None:
        """Make the following statements one transaction. BEGIN is sent with the first of them."""
        self._is_transactional = True
        self._is_read_only = is_read_only
        if is_read_only:
            self._session_class = ReadOnlySession

    async def end_read_only(self) -> None:
        """End a read-only transaction. It is no error if that has failed or was lost, because it has no writes."""
        self._forbid_statements()

        if self._has_begun and not self.is_closed:
            with suppress(*DATABASE_ERRORS, asyncpg.InterfaceError):
                await self._send_with_clean_up("COMMIT")  # A ROLLBACK would discard a NOTIFY.
                self._has_begun = False
                metrics.DATABASE_COMMITS.inc()

        if self._has_begun or self.is_closed:
            await self.terminate()

    async def commit(self) -> None:
        """Commit the database transaction, or prepare it for two-phase commit if `prepare_as` was called.

        Raises:
            InDoubtError: If the connection was lost after the commit may have been sent.
        """
        await self.announce_commit()
        await self._prepare_commit()
        self._forbid_statements()

        await self._send_commit()
        outcome = Outcome.UNKNOWN if self._prepare_as else Outcome.COMMITTED
        await report_outcome(self._list_sessions(), outcome)

    @contextmanager
    def committing_with(self, commit: Callable[[], Awaitable[None]]) -> Iterator[None]:
        """Make `session.commit()` call `commit` during the block. That function uses `commit_and_continue`."""
        self._commit_block = commit
        try:
            yield
        finally:
            self._commit_block = None

    async def commit_and_continue(self) -> None:
        """Commit, and let the next statement begin a new transaction with the original settings. See `commit`."""
        await self._prepare_commit()
        await self.session.run_sync(lambda _: self.handler_session.keep_checking())

        # Another task's statement must wait, and then begin the next transaction.
        async with self._driver_lock:
            await self._send_commit()
            self._is_streaming = False
            self._own_timeouts = OwnTimeouts()
            self.application_sql.clear()

            # Session locks and temporary tables stay until the block ends.
            if self._needs_clean_up:
                try:
                    with self._using_driver():
                        await self._driver.execute(self._reset_sql)
                except (*DATABASE_ERRORS, asyncpg.InterfaceError):
                    self._driver.terminate()

        await report_outcome(self._list_sessions(), Outcome.COMMITTED)
        if transaction := self.handler_session.get_transaction():
            transaction.close()

    async def _prepare_commit(self) -> None:
        await self.flush()
        self._check_ended_sessions()
        self.guard.raise_if_failed()

    async def _send_commit(self) -> None:
        if not self._has_begun:
            return
        if self.is_closed:
            raise ConnectionLostError("the connection was closed")

        command = "COMMIT"
        if self._prepare_as:
            command = f"PREPARE TRANSACTION {quote_literal(self._prepare_as)}"

        has_committed_earlier = self.may_have_committed
        self.may_have_committed = True
        try:
            with self._using_driver():
                status = await self._driver.execute(command)
        except asyncio.CancelledError:
            await report_outcome(self._list_sessions(), Outcome.UNKNOWN)
            raise
        except DATABASE_ERRORS as error:
            if is_connection_lost(error):
                await report_outcome(self._list_sessions(), Outcome.UNKNOWN)
                raise InDoubtError(
                    "the connection to the database was lost during a commit"
                ) from error

            self.may_have_committed = has_committed_earlier
            self._has_begun = self._is_in_use()
            if self._prepare_as:
                raise

            # A deferred constraint fails here, and an application expects the error that a session would raise.
            is_violation = isinstance(error, asyncpg.IntegrityConstraintViolationError)
            error_type = exc.IntegrityError if is_violation else exc.DBAPIError
            raise error_type(command, None, error) from error

        self._has_begun = False
        # PostgreSQL reports no error if it cannot commit because a statement has failed.
        if status == "ROLLBACK":
            self.may_have_committed = has_committed_earlier
            raise _failed_transaction_error()
        metrics.DATABASE_COMMITS.inc()

    async def abort(self, error: BaseException) -> None:
        """Roll back the transaction after `error`, suppressing database errors from the rollback itself.

        If the task was cancelled, the connection is closed instead, so that the task does not wait for the server.
        """
        self._forbid_statements()
        self.note_use()

        if isinstance(error, Exception) and self._has_begun and not self.is_closed:
            with suppress(*DATABASE_ERRORS, asyncpg.InterfaceError):
                await self._send_with_clean_up("ROLLBACK")
                self._has_begun = False

        if self._has_begun or self.is_closed or not isinstance(error, Exception):
            await self.terminate()
        await self.clean_up()

        if not self._is_read_only:
            await report_outcome(self._list_sessions(), Outcome.ROLLED_BACK)

    async def _ping(self) -> None:
        """Send an empty statement, unless another statement is running."""
        async with self._driver_lock:
            try:
                await self._driver.execute("SELECT")
            except asyncpg.InterfaceError:
                self._is_idle = False
                return
            except (*DATABASE_ERRORS, OSError) as error:
                # The handler gets the error at its next statement.
                if is_connection_lost(error):
                    self._driver.terminate()
                self._used_at = _monotonic()  # The wait for a server that is down was no pause.

            self._is_idle = True
            self.was_blocked = False

    def _forbid_statements(self) -> None:
        """Keep a task that still uses the connection from sending a statement that would commit by itself."""
        if self._session is not None and self._session.in_transaction():
            self._needs_clean_up = (
                True  # Code may have used the driver's connection under the session.
            )

        if self._transaction is not None and not (
            self.guard.has_ended or self.is_closed or self._sync.closed
        ):
            # A statement that SQLAlchemy has already queued now fails, or gets a transaction that never commits.
            self._sync.dialect.set_isolation_level(self._dbapi, "READ COMMITTED")
        self.guard.has_ended = True

    async def _send(self, command: str) -> None:
        async with self._driver_lock:
            with self._using_driver():
                await self._driver.execute(command)

    async def _send_with_clean_up(self, *commands: str) -> None:
        """Send commands whose status does not matter, and clean the connection up in the same round trip."""
        if self._needs_clean_up:
            commands = (*commands, self._reset_sql, DISCARD_STATE)

        await self._send(" ; ".join(commands))
        self._needs_clean_up = False

    @contextmanager
    def _using_driver(self) -> Iterator[None]:
        """Wrap a call to the database driver, and close the connection if a failure leaves it unusable."""
        try:
            try:
                yield
            except (asyncpg.InterfaceError, exc.InterfaceError, RuntimeError, OSError) as error:
                # asyncpg and uvloop raise these when the socket has closed under them.
                is_misuse = (
                    isinstance(error, asyncpg.InterfaceError) and not self._driver.is_closed()
                )
                if is_misuse or isinstance(error, ConnectionLostError):
                    raise
                raise ConnectionLostError(str(error)) from error
            except asyncpg.InFailedSQLTransactionError as error:
                raise _failed_transaction_error() from error
            if self._driver.is_closed():  # See `replication.close_if_unconfirmed`.
                raise ConnectionLostError("the connection was closed")
        except (*DATABASE_ERRORS, asyncio.CancelledError) as error:
            self.on_error(error)
            if is_pool_stale(error):
                self._on_stale()

            is_cancelled = isinstance(error, asyncio.CancelledError)
            if is_connection_lost(error) or (is_cancelled and not self._is_interrupted):
                self._driver.terminate()
            raise

    def on_error(self, error: BaseException) -> None:
        """Handle a statement's error before the application's code gets it."""
        self.undo_log.after_failed_statement()

        state = sqlstate(error)
        if state == READ_ONLY and self._is_read_only:
            refuse_write()

        # A handler that skipped an item after this error would have a result that depends on other work.
        if not isinstance(error, Exception) or not is_transient(error):
            return
        if self._own_timeouts.has_changed(state):
            return

        if state == STATEMENT_TIMEOUT and self.was_blocked:
            fail_transaction(LockTimeoutError("a statement timed out while it waited for a lock"))
        else:
            fail_transaction(error)

    def _is_in_use(self) -> bool:
        return not self._driver.is_closed() and bool(self._driver.is_in_transaction())

    def _list_sessions(self) -> list[AsyncSession]:
        current = [] if self._session is None else [self._session]
        return [*self._ended_sessions, *current]

    def _check_ended_sessions(self) -> None:
        """Raise `RuntimeError` if an object was changed after the end of its session, which would lose the change."""
        sessions = (cast(HandlerSession, ended.sync_session) for ended in self._ended_sessions)
        if self._ended_sessions and any(session.has_abandoned_changes for session in sessions):
            raise RuntimeError(
                "an object was changed after its handler's session had ended; do not keep ORM objects between"
                " invocations, but get them from `tx.session` in each"
            )

    async def _before_statement(self, sql: str = "", values: object = None) -> None:
        """Wait for a ping to end, and send BEGIN if this is the first statement of a transaction."""
        if self._is_transactional:
            self.guard.check_statement(sql)

        self.note_use()
        self.was_blocked = False

        async with self._driver_lock:
            self._is_idle = False
            if self.guard.has_ended:
                raise RuntimeError(
                    "this transaction has ended; await all tasks that use it before its block ends"
                )
            if not self._is_transactional:
                return

            forbid_leftover_task()
            if not self._has_begun:
                await self._send_begin()

            # Outside application code, a timeout that a statement sets is Dockyard's.
            if is_inside_transaction():
                self.undo_log.before_statement(sql)
                if self._own_timeouts.is_affected_by(sql, values):
                    with self._using_driver():
                        await self._own_timeouts.before_statement(self._driver, sql, values)

    async def _send_begin(self) -> None:
        self._has_begun = True
        command = f"{BEGIN} READ ONLY" if self._is_read_only else BEGIN

        with self._using_driver():
            try:
                await self._driver.execute(command)
            except asyncpg.InterfaceError as error:
                # The previous user has left a statement in flight.
                raise ConnectionLostError(str(error)) from error

    async def _before_fixed_statement(self, sql: str, values: Values = NO_VALUES) -> None:
        await self.flush()
        if self._session is not None:
            await send_pending_savepoints(self._session)

        await self._before_statement(sql, values)
        metrics.DATABASE_STATEMENTS.inc()
        self._note_raw_statement()

    async def _before_constant(self, statement: TextClause, values: Values) -> None:
        sql = getattr(statement, "text", "")
        await self._before_fixed_statement(sql, values)
        if not is_framework_statement(sql):
            self._note_application_sql(sql)
        elif is_write(sql):
            self.has_other_writes = True

    def _note_application_sql(self, sql: str) -> None:
        if is_inside_transaction():
            self.application_sql.add(sql)
            self._needs_clean_up = True
        elif self._is_public:
            self._needs_clean_up = True

    def _note_raw_statement(self) -> None:
        self.raw_statement_count += 1
        if self._session is not None:
            self.handler_session.note_raw_statement()

    def _join_sqlalchemy(self) -> None:
        """Make SQLAlchemy's statements and rollbacks part of the transaction. This sends nothing to the server."""
        if not self._is_transactional:
            raise RuntimeError("a session needs a transaction: use `Database.transaction`")

        if self._transaction is None and not self.guard.has_ended:
            options: dict[str, Any] = {"isolation_level": "AUTOCOMMIT", OWNER: self}
            self._transaction = self._sync.execution_options(**options).begin()

    def _before_session_statement(
        self,
        statement: str,
        values: object,
        context: ExecutionContext,
    ) -> None:
        """Count a statement that SQLAlchemy is about to send, and make sure that it runs inside the transaction."""
        # SQLAlchemy may have reconnected, and the statement would then run outside the transaction.
        if self.is_closed:
            raise ConnectionLostError("the connection was closed")
        self._dbapi.run_async(lambda _: self._before_statement(statement, values))
        self._note_application_sql(statement)

        options = context.execution_options
        session = None if self._session is None else self.handler_session
        if session is not None and not session.is_flushing:
            # A common table expression may write.
            if not options.get(IS_QUERY) or statement.startswith("WITH"):
                self._note_raw_statement()
            if options.get(RETURNS_OBJECTS) and isinstance(session, GroupSession):
                session.note_read()

        if options.get("stream_results") and not self._is_streaming:
            self._is_streaming = True
            self._sync.exec_driver_sql(ALLOW_IDLE_STREAM, execution_options=READ_ONLY_OPTIONS)

    def _on_session_commit(self) -> None:
        self._dbapi.run_async(lambda _: self._commit_session())

    async def _commit_session(self) -> None:
        """Do the work of `session.commit()`."""
        commit = self._commit_block
        if commit is None or is_inside_handler():
            await self.flush()
            if await self._has_written():
                self.unkept_commit_count += 1
            return

        if self.undo_log.is_recording:
            self.guard.forbid("commit the session in a savepoint", "use `session.flush()`")

        self._commit_block = None  # For a listener or a buffered write, `commit()` only flushes.
        try:
            await self.announce_commit()
            await commit()
        except BaseException:
            # The buffered writes may be gone, so the rest must not commit.
            self._has_failed_commit = True
            raise
        finally:
            self._commit_block = commit

    async def _has_written(self) -> bool:
        """Return whether the current handler may have written."""
        if self.has_other_writes or any(map(is_write, self.application_sql)):
            return True

        names = list_called_names(self.application_sql)
        if not names:
            return False

        await self._before_statement()
        with self._using_driver():
            return bool(await self._driver.fetchval(IS_WRITING_FUNCTION, names))

    def _on_session_rollback(self) -> None:
        """Roll back, and stay in a transaction. The session may go on, but `commit` will fail."""
        if self._has_begun and not (self.guard.has_ended or self.is_closed):
            self._dbapi.run_async(lambda _: self._send("ROLLBACK AND CHAIN"))


def find_owner(connection: SyncConnection) -> Connection | None:
    """Return the `Connection` whose transaction SQLAlchemy's connection has joined, if there is one."""
    owner: Connection | None = connection.get_execution_options().get(OWNER)
    return owner


def listen_for_statements(engine: Engine) -> None:
    """Tell each `Connection` of an engine about SQLAlchemy's statements and rollbacks."""
    # An engine without a listener of its own would not call those of the class `SyncConnection` either.
    event.listen(engine, "rollback", _on_rollback)


# A connection's listeners run before those of any engine, so the SQL of an application's listener follows BEGIN.
@event.listens_for(SyncConnection, "before_cursor_execute")
def _before_cursor_execute(
    connection: SyncConnection,
    _cursor: object,
    statement: str,
    values: object,
    context: ExecutionContext,
    _many: bool,
) -> None:
    if owner := find_owner(connection):
        owner._before_session_statement(statement, values, context)


def _on_rollback(connection: SyncConnection) -> None:
    if owner := find_owner(connection):
        owner._on_session_rollback()


async def send_pending_savepoints(session: AsyncSession) -> None:
    """Make a session's open savepoints cover a statement that bypasses the session.

    `begin_nested()` sends no SAVEPOINT until the session itself needs its connection.
    """
    if session.in_nested_transaction():
        await session.connection()


def _failed_transaction_error() -> exc.DBAPIError:
    remedy = "use `session.begin_nested()` to recover from a database error"
    cause = asyncpg.InFailedSQLTransactionError(
        f"nothing was committed, because a statement had failed; {remedy}"
    )
    return exc.DBAPIError(None, None, cause)


def quote_literal(text: str) -> str:
    """Quote a string as a SQL literal, for commands that do not accept bind parameters."""
    return "'" + text.replace("'", "''") + "'"
