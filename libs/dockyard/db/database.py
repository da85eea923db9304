"""Access to a service's PostgreSQL database: the connection pool, transactions and timeouts.

See docs/operate/postgresql.md.
"""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import aclosing, asynccontextmanager, nullcontext
from dataclasses import dataclass
from typing import Any
from weakref import WeakKeyDictionary

import asyncpg
from sqlalchemy import TextClause, event, text
from sqlalchemy.engine import ExceptionContext
from sqlalchemy.exc import DisconnectionError
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.pool import ConnectionPoolEntry

from dockyard.batching.batcher import Batcher
from dockyard.clock import SystemClock
from dockyard.db import postgres, replication
from dockyard.db.batch_sql import integer_arrays
from dockyard.db.connection import (
    DISCARD_STATE,
    Connection,
    Rows,
    Values,
    find_owner,
    listen_for_statements,
    quote_literal,
)
from dockyard.db.errors import (
    DATABASE_ERRORS,
    READ_ONLY,
    ConnectionLostError,
    is_connection_lost,
    is_pool_stale,
    is_unanswered,
    sqlstate,
    translate_errors,
)
from dockyard.db.stored_values import DigestingExecutionContext
from dockyard.db.transaction_guard import forbid_second_writer, is_inside_transaction
from dockyard.errors import InDoubtError, OverloadedError, UnavailableError, ceil_ms
from dockyard.request.metadata import current_request
from dockyard.telemetry import metrics
from dockyard.timeouts import FIXED_TIMEOUTS

# The label of the pool that the application can use directly.
MAIN_POOL = "ordinary"
POOL_TIMEOUT_SECONDS = 5.0
BLOCKED_CHECK_TIMEOUT_SECONDS = 1.0
BACKGROUND_SHARE = 0.75
# A connection that was idle for longer is replaced: a NAT gateway or firewall may have dropped it silently.
MAX_IDLE_SECONDS = 30.0
# A fixed statement is prepared again after this time, however often it is used. A plan that was cached while a table
# was small would otherwise scan that table until it is next analysed (ADR 20).
MAX_PLAN_AGE_SECONDS = 5.0

# What the libraries depend on, whatever the server's defaults are. They are sent with SET because PgBouncer rejects or
# drops start-up parameters.
SESSION_SETTINGS = {
    "default_transaction_isolation": "read committed",
    "standard_conforming_strings": "on",
    "idle_session_timeout": "0",
    "client_min_messages": "warning",
}
# For a pool that runs only the framework's lookups by key. It caches every plan, and uses an index however small the
# table is. The penalty for a sequential scan would otherwise trigger the compiler.
INDEX_PLAN_SETTINGS = {
    "plan_cache_mode": "force_generic_plan",
    "enable_seqscan": "off",
    "jit": "off",
}
# An acknowledged commit must survive a crash. Every other value guarantees that, and is kept.
ENSURE_SYNCHRONOUS_COMMIT = (
    "SELECT set_config('synchronous_commit', 'on', false)"
    " WHERE current_setting('synchronous_commit') = 'off'"
)
PREPEND_SCHEMA = "SELECT set_config(name, {} || ', ' || reset_val, false) FROM pg_settings WHERE name = 'search_path'"
# The last column repeats each SET so far. That includes the start-up parameters that PgBouncer has set for the client.
DESCRIBE_SERVER = """
    SELECT pg_backend_pid(), pg_postmaster_start_time(), current_setting('synchronous_standby_names') <> '',
           string_agg(format('set_config(%L, %L, false)', name, setting), ', ')
      FROM pg_settings
     WHERE source = 'session'
       AND name NOT IN ('transaction_isolation', 'transaction_read_only', 'transaction_deferrable')
"""
RESET_SETTINGS = "RESET SESSION AUTHORIZATION; RESET ROLE; RESET ALL"
SELECT_BLOCKED = text(
    "SELECT pid FROM unnest(:pids) AS pid WHERE cardinality(pg_blocking_pids(pid)) > 0"
).bindparams(*integer_arrays("pids"))
IS_READ_ONLY = text("SELECT current_setting('transaction_read_only')::boolean")

_monotonic = SystemClock().monotonic


@dataclass(frozen=True, slots=True)
class DatabaseTimeouts:
    """The timeouts of a pool's connections, in seconds. `ServiceSettings` documents the first three.

    Attributes:
        response_margin_seconds: The extra wait for a server or network that has stopped responding.
    """

    lock_seconds: float = 4.0
    statement_seconds: float = 10.0
    idle_transaction_seconds: float = 3.0
    response_margin_seconds: float = FIXED_TIMEOUTS.database_margin_seconds

    @property
    def response_seconds(self) -> float:
        """The time for which the client waits for the response to a statement."""
        return self.statement_seconds + self.response_margin_seconds

    def to_settings(self) -> dict[str, str]:
        """Return the timeouts as PostgreSQL settings."""
        seconds = {
            "lock_timeout": self.lock_seconds,
            "statement_timeout": self.statement_seconds,
            "idle_in_transaction_session_timeout": self.idle_transaction_seconds,
        }
        return {name: str(ceil_ms(value)) for name, value in seconds.items()}


DEFAULT_TIMEOUTS = DatabaseTimeouts()


class Database:
    """A bounded pool of connections to one writable PostgreSQL server. It connects on first use.

    When one connection breaks or finds the server read-only, every pooled connection is replaced, so the pool follows
    a failover. With synchronous replication, a new connection is used only after a standby has every earlier commit.
    A connection that is taken inside a handler's transaction is read-only, because its writes would commit separately.
    The next user of a connection gets no setting, lock or temporary table that the application has left on it.

    Args:
        url: A libpq URL.
        pool_size: Maximum number of connections.
        application_name: Shown in `pg_stat_activity`.
        timeouts: The timeouts of the connections.
        pool: The pool's label in metrics.
        rebuild_schema: The schema with the tables of a projection's rebuild. It comes first in the search path.
        force_index_plans: Apply `INDEX_PLAN_SETTINGS`. Only for a pool that runs no application code.
        observer: The pool that asks whether a connection of this one waits for a lock. The waiters may fill this pool.

    Attributes:
        name: The database's name.
        server_id: Identifies the server of the newest connection. It changes after a restart or a failover.
        engine: The `AsyncEngine`, for work that needs none of the libraries, such as a report.
    """

    def __init__(
        self,
        url: str,
        pool_size: int,
        application_name: str,
        *,
        timeouts: DatabaseTimeouts = DEFAULT_TIMEOUTS,
        pool: str = MAIN_POOL,
        rebuild_schema: str = "",
        force_index_plans: bool = False,
        observer: Database | None = None,
    ) -> None:
        self.name = postgres.database_name(url)
        self.server_id = ""
        self._url = url
        self._application_name = application_name

        settings = SESSION_SETTINGS | timeouts.to_settings()
        self._max_plan_age_seconds = MAX_PLAN_AGE_SECONDS
        if force_index_plans:
            settings |= INDEX_PLAN_SETTINGS
            self._max_plan_age_seconds = 0.0  # No limit: these plans suit a table of any size.

        assignments = (
            f"set_config('{name}', {quote_literal(value)}, false)"
            for name, value in settings.items()
        )
        self._settings_sql = f"SELECT {', '.join(assignments)}; {ENSURE_SYNCHRONOUS_COMMIT}"
        if rebuild_schema:
            self._settings_sql += "; " + PREPEND_SCHEMA.format(quote_literal(rebuild_schema))

        self._timeouts = timeouts
        self._observer = observer or self
        # However many handlers are slow, the checks take only one of the observer's connections.
        self._lock_checks: Batcher[int, bool | None] = Batcher("lock checks", self._find_blocked)
        # Behind PgBouncer, the process id that the driver reports is not that of the server.
        self._backend_pids: WeakKeyDictionary[asyncpg.Connection[Any], int] = WeakKeyDictionary()
        self._reset_sql: WeakKeyDictionary[asyncpg.Connection[Any], str] = WeakKeyDictionary()
        self._is_public = pool == MAIN_POOL
        self._background_slots = asyncio.Semaphore(max(2, int(pool_size * BACKGROUND_SHARE)))
        self._stale_before = 0.0
        self._loop: asyncio.AbstractEventLoop | None = None

        self.engine = create_async_engine(
            "postgresql+asyncpg://",
            async_creator=self._connect,
            isolation_level="READ COMMITTED",
            pool_size=pool_size,
            max_overflow=0,
            pool_timeout=POOL_TIMEOUT_SECONDS,
            pool_use_lifo=True,
            hide_parameters=True,
        )
        self.engine.dialect.execution_ctx_cls = DigestingExecutionContext
        event.listen(self.engine.sync_engine, "checkout", self._on_checkout)
        event.listen(self.engine.sync_engine, "checkin", self._on_checkin)
        event.listen(self.engine.sync_engine, "handle_error", self._on_error)
        listen_for_statements(self.engine.sync_engine)

        metrics.MAX_DATABASE_CONNECTIONS.labels(pool).set(pool_size)
        metrics.DATABASE_CONNECTIONS.labels(pool).set_function(self._connections_in_use)

    @asynccontextmanager
    async def transaction(self, *, is_background: bool = False) -> AsyncIterator[Connection]:
        """Run the block in one database transaction: commit when it ends, roll back if it raises.

        Args:
            is_background: True if no client waits for it. Such transactions leave a quarter of the pool to the others.

        Raises:
            UnavailableError: If nothing was committed. Retry.
            InDoubtError: If the connection was lost during the commit. Retry with the same idempotency key.
        """
        slot = self._background_slot() if is_background else nullcontext()
        async with slot, self.read() as connection:
            connection.begin()
            yield connection
            await connection.commit()

    @asynccontextmanager
    async def read_only_session(self) -> AsyncIterator[AsyncSession]:
        """Yield an ORM session in a read-only transaction. See `Service.session`."""
        async with self.read() as connection:
            connection.begin(is_read_only=True)
            session = connection.session
            try:
                yield session
                await connection.end_read_only()
            finally:
                session.expunge_all()

    @asynccontextmanager
    async def read(self) -> AsyncIterator[Connection]:
        """Yield a pooled database connection in autocommit mode, without opening a transaction.

        Raises:
            UnavailableError: If the database is unavailable or the current request has expired.
        """
        self.check_event_loop()
        with translate_errors(self.name):
            # The connection's own `async with` would start a task to close it, although that sends nothing here.
            async with aclosing(await self.engine.connect()) as pooled:
                info = pooled.info
                info["needs_clean_up"] = False  # `Connection` knows better.
                connection = Connection(
                    pooled,
                    self._mark_stale,
                    info["reset_sql"],
                    self._timeouts.idle_transaction_seconds,
                    self._is_blocked,
                    is_public=self._is_public,
                )

                try:
                    current_request().raise_if_expired()
                    yield connection
                except BaseException as error:
                    await connection.abort(error)
                    if sqlstate(error) == READ_ONLY:
                        forbid_second_writer()

                    if (
                        connection.has_paused
                        and is_connection_lost(error)
                        and not is_unanswered(error)
                    ):
                        raise UnavailableError(
                            f"the connection to database {self.name} was lost after a pause in its transaction; do slow"
                            " work outside the transaction, or raise DATABASE_IDLE_TRANSACTION_TIMEOUT_SECONDS"
                        ) from error
                    raise

                await connection.clean_up()

    async def execute_write(self, statement: TextClause, values: Values) -> Rows:
        """Run one SQL statement (a `text()` constant) in its own transaction and return its rows.

        Raises:
            UnavailableError: If nothing was committed. Retry.
            InDoubtError: If the connection was lost during the statement. Retry with the same idempotency key.
        """
        async with self.read() as connection:
            try:
                rows = await connection.execute(statement, values)
            except DATABASE_ERRORS as error:
                if is_connection_lost(error):
                    raise InDoubtError(
                        f"the connection to database {self.name} was lost during a write"
                    ) from error
                raise

        metrics.DATABASE_COMMITS.inc()
        return rows

    async def ping(self) -> None:
        """Check that the database is reachable and accepts writes, and raise `UnavailableError` if not.

        If the server is read-only, the pooled connections are also marked for replacement.
        """
        async with self.read() as connection:
            if await connection.scalar(IS_READ_ONLY):
                self._mark_stale()
                raise UnavailableError(f"database {self.name} is read-only")

    def check_event_loop(self) -> None:
        """Raise `RuntimeError` unless this is the event loop that first used the pool, and owns its connections."""
        loop = asyncio.get_running_loop()
        if self._loop is None:
            self._loop = loop
        elif self._loop is not loop:
            raise RuntimeError(
                "the service runs in another event loop: instead of `asyncio.run`, use `anyio.from_thread.run` in a"
                " `def` route, or `client.portal.call` with a `TestClient`"
            )

    async def check_server(self) -> None:
        """Check at start-up that the PostgreSQL server is usable, and raise `StartupError` if not."""
        await postgres.check_server(self._url)

    async def close(self) -> None:
        """Close the idle connections of the database pool."""
        await self._lock_checks.drain()
        await self.engine.dispose()

    @asynccontextmanager
    async def _background_slot(self) -> AsyncIterator[None]:
        try:
            async with asyncio.timeout(POOL_TIMEOUT_SECONDS):
                await self._background_slots.acquire()
        except TimeoutError:
            raise OverloadedError(
                f"background work has all of its connections to database {self.name}"
            ) from None

        try:
            yield
        finally:
            self._background_slots.release()

    async def _is_blocked(self, driver: asyncpg.Connection[Any]) -> bool | None:
        """Return whether a connection of this pool waits for a lock, or None if the server does not say in time."""
        try:
            async with asyncio.timeout(BLOCKED_CHECK_TIMEOUT_SECONDS):
                return await self._observer._lock_checks.submit(self._backend_pids[driver])
        except TimeoutError, UnavailableError:
            return None

    async def _find_blocked(self, pids: Sequence[int]) -> list[bool | None]:
        """Return for each of the server's processes whether it waits for a lock."""
        try:
            async with asyncio.timeout(BLOCKED_CHECK_TIMEOUT_SECONDS), self.read() as connection:
                rows = await connection.execute(SELECT_BLOCKED, {"pids": pids})
        except TimeoutError:
            return [None] * len(pids)

        blocked = set(rows.column())
        return [pid in blocked for pid in pids]

    async def _connect(self) -> asyncpg.Connection[Any]:
        try:
            return await self._open_connection()
        except OSError as error:
            # This message reaches API clients, so it leaves out the server's address.
            raise UnavailableError(f"database {self.name} cannot be reached") from error
        except postgres.CONNECT_ERRORS as error:
            raise UnavailableError(
                f"cannot connect to database {self.name} ({postgres.describe_connect_error(error)})"
            ) from error

    async def _open_connection(self) -> asyncpg.Connection[Any]:
        driver = await postgres.connect(
            self._url,
            target_session_attrs="read-write",
            command_timeout=self._timeouts.response_seconds,
            max_cached_statement_lifetime=self._max_plan_age_seconds,
            server_settings={"application_name": self._application_name},
        )

        try:
            await self._set_up_session(driver)
        except BaseException:
            driver.terminate()
            raise
        return driver

    async def _set_up_session(self, driver: asyncpg.Connection[Any]) -> None:
        driver.add_log_listener(replication.close_if_unconfirmed)
        await driver.execute(self._settings_sql)

        ((pid, started_at, has_synchronous_standbys, settings),) = await driver.fetch(
            DESCRIBE_SERVER
        )
        self._backend_pids[driver] = pid
        self._reset_sql[driver] = (
            f"{RESET_SETTINGS}; SELECT {settings}; {ENSURE_SYNCHRONOUS_COMMIT}"
        )
        if has_synchronous_standbys:
            await replication.wait_until_replicated(driver, self.name)
            await driver.execute(self._settings_sql)

        self.server_id = started_at.isoformat()

    def _on_checkout(self, dbapi: Any, entry: ConnectionPoolEntry, _proxy: object) -> None:
        """Make the pool replace a connection that is closed, stale, long idle, or left in a transaction."""
        driver: Any = entry.driver_connection
        now = _monotonic()
        is_old = entry.info.setdefault("opened_at", now) < self._stale_before
        is_idle = now - entry.info.get("returned_at", now) > MAX_IDLE_SECONDS
        if is_old or is_idle or driver.is_closed() or driver.is_in_transaction():
            driver.terminate()
            raise DisconnectionError

        self._prepare_settings(dbapi, entry.info, driver)

    def _prepare_settings(self, dbapi: Any, info: dict[str, Any], driver: Any) -> None:
        """Clean up after a direct user of `engine`, and make the connection read-only inside a transaction."""
        is_read_only = is_inside_transaction()
        has_other_mode = info.get("is_read_only", False) != is_read_only
        set_mode = f"SET default_transaction_read_only = {is_read_only}"

        if has_other_mode or "reset_sql" not in info:
            reset_sql = self._reset_sql[driver]
            info["reset_sql"] = f"{reset_sql}; {set_mode}" if is_read_only else reset_sql
            info["is_read_only"] = is_read_only

        command = set_mode if has_other_mode else ""
        if info.get("needs_clean_up"):
            command = f"{info['reset_sql']}; {DISCARD_STATE}"
        info["needs_clean_up"] = True

        if command:
            try:
                dbapi.run_async(lambda _: driver.execute(command))
            except postgres.CONNECT_ERRORS as error:
                driver.terminate()
                raise DisconnectionError from error

    def _on_checkin(self, _dbapi: object, entry: ConnectionPoolEntry) -> None:
        entry.info["returned_at"] = _monotonic()

    def _on_error(self, context: ExceptionContext) -> None:
        error = context.sqlalchemy_exception or context.original_exception
        connection = context.connection

        if sqlstate(error) == READ_ONLY and connection and connection.info.get("is_read_only"):
            forbid_second_writer()
        if connection and (owner := find_owner(connection)):
            owner.on_error(error)
        if isinstance(error, OSError) or is_pool_stale(error):
            self._mark_stale()

        is_lost_outside_statement = context.is_disconnect and context.statement is None
        if is_lost_outside_statement and connection and not connection.invalidated:
            # A commit was interrupted. SQLAlchemy would close the connection gracefully, which cancels the server's
            # wait for a standby, and so makes the commit visible.
            driver: Any = connection.connection.driver_connection
            driver.terminate()

        if isinstance(error, OSError):
            raise ConnectionLostError(str(error)) from error

    def _mark_stale(self) -> None:
        self._stale_before = _monotonic()

    def _connections_in_use(self) -> int:
        pool: Any = self.engine.pool
        return int(pool.checkedout())
