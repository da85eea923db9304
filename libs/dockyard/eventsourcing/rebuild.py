"""Online rebuild of a CQRS read model: events are replayed into new tables that then replace the live ones.

The rebuild uses a separate schema with empty copies of the tables and its own checkpoint. That schema comes first in
the connection's search path, so the ordinary projection handler fills the copies and still finds its other tables.
Where the handler's session names a live table with its schema, the name is replaced with that of the copy.

1.  Create the schema.
2.  Apply events in batches until the copies have reached the watermark.
3.  In one transaction: lock the live checkpoint, catch up with it, swap the tables and the checkpoint, and drop the
    schema.

Queries see no change until step 3 commits. After a crash the schema remains, and a request with the same idempotency
key resumes from it. See ADR 8.
"""

import re
from collections.abc import AsyncIterator, Callable, Collection, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from functools import partial
from hashlib import sha256
from typing import Any

from asyncpg import (
    DependentObjectsStillExistError,
    InsufficientPrivilegeError,
    InvalidSchemaNameError,
    UndefinedTableError,
)
from sqlalchemy import Double, bindparam, event, text

from dockyard.clock import Clock
from dockyard.db.batch_sql import text_arrays
from dockyard.db.connection import Connection, Row
from dockyard.db.database import Database
from dockyard.errors import ConflictError, LockTimeoutError, UnavailableError
from dockyard.eventsourcing.checkpoint import LIVE_PREFIX, ProjectionHandler, with_prefix
from dockyard.eventsourcing.failed_events import find_first_failure
from dockyard.eventsourcing.projection_updater import ProjectionUpdater
from dockyard.eventsourcing.sources import EventSource
from dockyard.eventsourcing.store import StoredEvent
from dockyard.eventsourcing.table_uses import count_other_uses, describe_other_write
from dockyard.jobs.suspects import AttemptGuard
from dockyard.process.failpoints import declare_failpoints, failpoint
from dockyard.telemetry.logs import get_logger

# `run_rebuild_step` puts this before the name that it gets.
SCHEMA_PREFIX = "rebuilding_"
# A rebuild works on its own copies of these tables.
BOOKKEEPING_TABLES = ("dockyard.projections", "dockyard.quarantined_streams")
# Approximate duration of one catch-up phase. The client repeats its request until the rebuild is done.
TIME_SLICE_SECONDS = 1.0
# An attempt that has not been resumed for this long has expired, and another attempt may replace it.
ATTEMPT_TIMEOUT_SECONDS = 10.0
# The ID of an attempt that no operator has started begins with this.
AUTOMATIC_PREFIX = "automatic-"
REBUILD_RUNNING = "rebuild-running"
HISTORY_INCOMPLETE = "history-incomplete"

AFTER_START = "rebuild.after-start"
AFTER_BATCH = "rebuild.after-batch"
BEFORE_SWAP = "rebuild.before-swap"
AFTER_SWAP = "rebuild.after-swap"
declare_failpoints(AFTER_START, AFTER_BATCH, BEFORE_SWAP, AFTER_SWAP)

log = get_logger(__name__)

# Finds tables as the service's other connections do. `is_shadowing` is true if the unqualified name means another one.
LOCATE_TABLES = text(
    """
    SELECT quote_ident(nspname) AS schema, quote_ident(relname) AS name,
           quote_ident(nspname) || '.' || quote_ident(relname) AS full_name,
           coalesce(to_regclass(quote_ident(relname)) <> pg_class.oid, false) AS is_shadowing
      FROM unnest(:tables) WITH ORDINALITY AS wanted (name, place)
      JOIN pg_class ON pg_class.oid = CAST(wanted.name AS regclass) JOIN pg_namespace ON pg_namespace.oid = relnamespace
     ORDER BY place
    """
).bindparams(*text_arrays("tables"))
# Locks the live checkpoint until the transaction ends. This pauses the projector and serializes concurrent rebuilds.
LOCK_LIVE_CHECKPOINT = text(
    """
    INSERT INTO dockyard.projections AS serving (name, sequence) VALUES (:view, 0)
    ON CONFLICT (name) DO UPDATE SET sequence = serving.sequence
    """
)
# Changes the schema with the privileges of the tables' owner.
RUN_STEP = text(
    """
    SELECT dockyard.run_rebuild_step(:step, :view, CAST(:tables AS regclass[]), CAST(:bookkeeping AS regclass[]), :run)
    """
).bindparams(*text_arrays("tables", "bookkeeping"))
REBUILD_EXISTS = text("SELECT to_regclass('rebuild_run') IS NOT NULL")
SELECT_ATTEMPT = text(
    """
    SELECT run, last_progress_at < now() - make_interval(secs => :timeout_seconds) AS is_expired FROM rebuild_run
    """
).bindparams(bindparam("timeout_seconds", ATTEMPT_TIMEOUT_SECONDS, type_=Double))
INSERT_ATTEMPT = text("INSERT INTO rebuild_run (run, last_progress_at) VALUES (:run, now())")
DELETE_ATTEMPT = text("DELETE FROM rebuild_run")
# The first live table's comment holds the ID of the attempt that built it.
SELECT_BUILT_BY = text("SELECT obj_description(to_regclass(:table), 'pg_class')")

# The checkpoint never moves backwards, which preserves read-your-writes consistency, unless its publisher no longer has
# its event. Any rebuild ends the request for an automatic one.
COPY_CHECKPOINT = """
    INSERT INTO dockyard.projections AS serving (name, sequence, digest, aggregates)
    SELECT name, sequence, digest, aggregates FROM {prefix}projections
    ON CONFLICT (name) DO UPDATE
       SET sequence = excluded.sequence, digest = excluded.digest, aggregates = excluded.aggregates,
           rebuild_for = NULL, rebuild_at = NULL, has_rebuild_failed = NULL
     WHERE serving.sequence <= excluded.sequence
        OR EXISTS (SELECT FROM dockyard.quarantined_streams WHERE projection = serving.name AND stream_id = '')
"""
# Selects one of the streams of which the rebuild has applied less than the live projection, and their number.
SELECT_NEW_FAILURE = """
    SELECT stream_id, reason, count(*) OVER () AS streams FROM {prefix}quarantined_streams AS copy
      JOIN dockyard.projections AS serving ON name = projection AND from_position <= sequence
     WHERE NOT EXISTS (SELECT FROM dockyard.quarantined_streams
                        WHERE (projection, stream_id) = (name, copy.stream_id) AND from_position <= copy.from_position)
     ORDER BY from_position LIMIT 1
"""
DELETE_QUARANTINE = text("DELETE FROM dockyard.quarantined_streams WHERE projection = :view")
COPY_QUARANTINE = (
    "INSERT INTO dockyard.quarantined_streams SELECT * FROM {prefix}quarantined_streams"
)
SELECT_PROGRESS = """
    SELECT coalesce(max(sequence), 0),
           (SELECT count(*) FROM {prefix}quarantined_streams JOIN {prefix}projections ON name = projection
             WHERE projection = :view AND from_position <= sequence)
      FROM {prefix}projections WHERE name = :view
"""


@dataclass(frozen=True, slots=True)
class RebuildProgress:
    """The progress of a read model rebuild.

    Attributes:
        is_done: True once the rebuilt tables have replaced the live ones.
        position: The event store position that the rebuild has reached.
        newest: The last position in the event store.
        quarantined_streams: Number of streams whose events could not be applied.
    """

    is_done: bool
    position: int
    newest: int
    quarantined_streams: int


class _RebuildRefusedError(UnavailableError):
    """An error for a rebuild whose copies must not go live. As an `UnavailableError`, it is charged to no event."""

    def __init__(self, conflict: ConflictError) -> None:
        super().__init__(conflict.message)
        self.conflict = conflict


class ProjectionRebuilder:
    """A resumable job that rebuilds one read model from the event store while the old one serves queries.

    Each request works for about a second, and any replica can continue the work. The rebuild opens its own connection,
    so it takes none from the request pool. `tables` are names as SQL has them, with or without a schema.
    """

    def __init__(
        self,
        url: str,
        projection: str,
        source: EventSource,
        tables: Sequence[str],
        apply: ProjectionHandler,
        clock: Clock,
        *,
        quarantine: bool,
    ) -> None:
        self._url = url
        self._schema = SCHEMA_PREFIX + projection
        self._prefix = f"{self._schema}.dockyard_"
        self._source = source
        self._table_names = tables

        # The rows of `LOCATE_TABLES`, which are read at the start of each request.
        self._tables: list[Row] = []
        self._projection = projection
        self._apply = apply
        self._clock = clock
        self._quarantine = quarantine

    async def resume(self, key: str, *, force: bool) -> RebuildProgress:
        """Start or continue the read model rebuild identified by an idempotency key, and return its progress.

        Call repeatedly with the same key until `is_done` is true. The work of an expired attempt is discarded.

        Raises:
            ConflictError: If another attempt is active, a dependent object or missing privilege prevents the rebuild,
                the handler cannot be directed to the copies, or they are worse than the live tables without `force`.
        """
        return await self._resume(_digest_key(key), self._create_updater, force=force)

    async def resume_automatic(
        self, key: str, guard: AttemptGuard, *, may_follow_crash: bool
    ) -> RebuildProgress:
        """Work like `resume`, for a rebuild that no operator watches. It counts crashes: see `ProjectionUpdater`."""
        create = partial(self._create_updater, guard=guard, may_follow_crash=may_follow_crash)
        return await self._resume(AUTOMATIC_PREFIX + _digest_key(key), create, force=False)

    async def discard_automatic(self) -> None:
        """Drop the copies of an automatic rebuild, if there are any. Those of an operator's rebuild stay."""
        async with self._connect() as database:
            await self._discard(database, AUTOMATIC_PREFIX)

    @asynccontextmanager
    async def _connect(self) -> AsyncIterator[Database]:
        database = Database(
            self._url, 1, "dockyard-rebuild", pool="rebuild", rebuild_schema=self._schema
        )
        try:
            await self._locate_tables(database)
            yield database
        finally:
            await database.close()

    async def _discard(self, database: Database, attempt_prefix: str) -> None:
        """Drop the copies if the ID of their attempt begins with `attempt_prefix`."""
        async with database.transaction() as connection:
            await connection.execute(LOCK_LIVE_CHECKPOINT, {"view": self._projection})
            owner = await _find_attempt(connection)
            if owner and owner.run.startswith(attempt_prefix):
                await self._run_step(connection, "discard", owner.run)

    async def _resume(
        self,
        attempt_id: str,
        create_updater: Callable[[Database], ProjectionUpdater],
        *,
        force: bool,
    ) -> RebuildProgress:
        async with self._connect() as database:
            event.listen(
                database.engine.sync_engine, "before_cursor_execute", self._redirect, retval=True
            )

            try:
                is_done = await self._claim(database, attempt_id)
                if not is_done:
                    is_done = await self._build(
                        database, create_updater(database), attempt_id, force
                    )
            except InvalidSchemaNameError, UndefinedTableError:
                # A concurrent request with the same key has finished the rebuild, or a migration has changed a table.
                # The next request reports the former, or starts again.
                is_done = False
            except _RebuildRefusedError as error:
                # A corrected handler must start from the first event.
                await self._discard(database, attempt_id)
                raise error.conflict from None
            except (DependentObjectsStillExistError, InsufficientPrivilegeError) as error:
                detail = " ".join(filter(None, (error.args[0], error.detail)))
                raise ConflictError(
                    f"the database rejected the rebuild: {detail}", code="rebuild-not-allowed"
                ) from error

            return await self._read_progress(database, is_done=is_done)

    async def _read_progress(self, database: Database, *, is_done: bool) -> RebuildProgress:
        """Read the rebuild's progress, or that of the live read model once the rebuild schema has been dropped."""
        async with database.read() as connection:
            read = partial(read_progress, connection, self._projection, self._source)
            if not is_done:
                with suppress(InvalidSchemaNameError, UndefinedTableError):
                    return RebuildProgress(is_done, *await read(self._prefix))

            return RebuildProgress(is_done, *await read(LIVE_PREFIX))

    async def _locate_tables(self, database: Database) -> None:
        async with database.transaction() as connection:
            await connection.run("SET LOCAL search_path TO DEFAULT")
            self._tables = await connection.execute(LOCATE_TABLES, {"tables": self._table_names})

        names = [table.name for table in self._tables]
        ambiguous = [
            table.name
            for table in self._tables
            if table.is_shadowing or names.count(table.name) > 1
        ]
        if ambiguous:
            raise ConflictError(
                f"cannot rebuild {self._projection}, because two schemas have a table {ambiguous[0]}: rename one",
                code="rebuild-not-allowed",
            )

    def _redirect(
        self, _connection: object, _cursor: object, sql: str, values: Any, *_: object
    ) -> tuple[str, Any]:
        """Replace the qualified names of the live tables in a statement of the handler's session."""
        for table in self._tables:
            schema = re.escape(table.schema.strip('"'))
            name = re.escape(table.name.strip('"'))
            pattern = rf'(?<![\w."])("{schema}"|{schema})\.(?=("{name}"|{name}\b))'
            sql = re.sub(pattern, f"{self._schema}.", sql)
        return sql, values

    async def _apply_to_copies(self, connection: Connection, events: Sequence[StoredEvent]) -> None:
        """Call the handler, and fail if it bypassed the copies: they would be incomplete, or events count twice."""
        live = [table.full_name for table in self._tables]
        copies = [f"{self._schema}.{table.name}" for table in self._tables]
        uses_before = await count_other_uses(connection, copies, live)

        try:
            async with connection.savepoint():
                await self._apply(connection, events)
        finally:
            if not connection.is_closed:
                uses_after = await count_other_uses(connection, copies, live)
                if used := uses_after - uses_before:
                    raise self._bypass_error(used, live)

    def _bypass_error(self, used: Collection[str], live: Sequence[str]) -> _RebuildRefusedError:
        message = describe_other_write(self._projection, min(used))
        if any(table in used for table in live):
            message = (
                f"the handler of {self._projection} used a live table during the rebuild: leave the schema out"
                " of its SQL, or run that SQL through the session"
            )
        return _RebuildRefusedError(ConflictError(message, code="rebuild-not-allowed"))

    async def _find_loss(self, connection: Connection) -> str:
        """Describe what the copies lack although the live tables have it, if anything."""
        rows = await connection.execute(with_prefix(SELECT_NEW_FAILURE, self._prefix))
        if row := rows.one_or_none():
            return f"its handler fails on {row.streams} more aggregates, such as {row.stream_id} ({row.reason})"

        for table in self._tables:
            copy = f"{self._schema}.{table.name}"
            query = text(f"SELECT EXISTS (TABLE {table.full_name}) AND NOT EXISTS (TABLE {copy})")
            if await connection.scalar(query):
                return f"its handler leaves the table {table.name} empty"

        return ""

    async def _claim(self, database: Database, attempt_id: str) -> bool:
        """Make the rebuild attempt `attempt_id` the owner of a read model's rebuild, or return True if it has finished.

        Creates the rebuild schema if it is missing, is outdated, or belongs to an expired attempt.

        Raises:
            ConflictError: If another attempt is active.
        """
        async with database.transaction() as connection:
            await connection.execute(LOCK_LIVE_CHECKPOINT, {"view": self._projection})
            first_table = self._tables[0].full_name
            built_by = await connection.scalar(SELECT_BUILT_BY, {"table": first_table})
            if built_by == attempt_id:
                return True

            existing = await _find_attempt(connection)
            if existing and existing.run != attempt_id:
                if not existing.is_expired:
                    raise ConflictError(
                        f"another rebuild of {self._projection} is running; "
                        f"if it has stopped, retry in {ATTEMPT_TIMEOUT_SECONDS:.0f} s",
                        code=REBUILD_RUNNING,
                    )
                # An earlier release may have written its rows, with the bug that this attempt is meant to repair.
                await self._run_step(connection, "discard", attempt_id)

            # Keeps the copies of an earlier request, unless the definition of the live tables has changed since.
            await self._run_step(connection, "prepare", attempt_id)
            is_resumed = await connection.count(DELETE_ATTEMPT)
            await connection.execute(INSERT_ATTEMPT, {"run": attempt_id})

        if not is_resumed:
            failpoint(AFTER_START)
        return False

    def _create_updater(
        self, database: Database, guard: AttemptGuard | None = None, may_follow_crash: bool = False
    ) -> ProjectionUpdater:
        return ProjectionUpdater(
            database,
            self._projection,
            self._source,
            self._apply_to_copies,
            self._prefix,
            quarantine=self._quarantine,
            guard=guard,
            may_follow_crash=may_follow_crash,
        )

    async def _build(
        self, database: Database, updater: ProjectionUpdater, attempt_id: str, force: bool
    ) -> bool:
        """Replay events into the new read model for a limited time, and return whether it has gone live."""
        if not await self._catch_up(database, updater):
            return False

        async with database.read() as connection:
            # Without statistics, the first queries would be planned for an empty table.
            await self._run_step(connection, "analyze", attempt_id)
        if not await self._catch_up(database, updater):
            return False

        # The swap calls no other service. A page from just before it usually reaches the live checkpoint.
        await updater.fetch()
        try:
            async with database.transaction() as connection:
                is_done = await self._swap_tables(connection, updater, attempt_id, force)
        except LockTimeoutError:
            log.info(
                "rebuild timed out waiting for a lock to swap tables",
                extra={"projection": self._projection},
            )
            return False

        failpoint(AFTER_SWAP)
        return is_done

    async def _catch_up(self, database: Database, updater: ProjectionUpdater) -> bool:
        """Replay events into the read model being rebuilt, and return whether it caught up within about a second."""
        deadline = self._clock.monotonic() + TIME_SLICE_SECONDS
        while self._clock.monotonic() < deadline:
            page, _ = await updater.advance()
            failpoint(AFTER_BATCH)

            async with database.read() as connection:
                await self._refuse_if_stopped(connection)
            if page.reached >= page.settled:
                return True
        return False

    async def _refuse_if_stopped(self, connection: Connection) -> None:
        """Discard a rebuild that has stopped at an event. If it waited for a fix, every erasure would wait for it."""
        if self._quarantine:
            return

        failed = await find_first_failure(connection, self._projection, self._prefix)
        if failed is None:
            return

        if not failed.type:
            message = f"the rebuild of {self._projection} was discarded, because {failed.error}"
            raise _RebuildRefusedError(ConflictError(message, code=HISTORY_INCOMPLETE))

        message = (
            f"the rebuild of {self._projection} was discarded, because its handler fails on {failed.type} of"
            f" {failed.aggregate_id} at position {failed.position} ({failed.error}): correct the handler"
        )
        raise _RebuildRefusedError(ConflictError(message, code="rebuild-incomplete"))

    async def _swap_tables(
        self, connection: Connection, updater: ProjectionUpdater, attempt_id: str, force: bool
    ) -> bool:
        """Replace the live tables with the rebuilt ones, or return False if the rebuild still lags.

        One more batch of events is applied first. The swap also replaces the live checkpoint and quarantine, and drops
        the rebuild schema.

        Raises:
            LockTimeoutError: If running queries hold a lock on the live table.
        """
        await connection.execute(LOCK_LIVE_CHECKPOINT, {"view": self._projection})
        await self._refuse_if_stopped(connection)
        await updater.advance_within(connection)
        await self._refuse_if_stopped(connection)

        loss = await self._find_loss(connection)
        if not await connection.count(with_prefix(COPY_CHECKPOINT, self._prefix)):
            return False
        if not force and loss:
            message = (
                f"the rebuild of {self._projection} was discarded, because {loss}: correct the handler, or pass"
                " `--force` to replace the read model anyway"
            )
            raise _RebuildRefusedError(ConflictError(message, code="rebuild-incomplete"))

        await connection.execute(DELETE_QUARANTINE, {"view": self._projection})
        await connection.execute(with_prefix(COPY_QUARANTINE, self._prefix))
        await self._run_step(connection, "swap", attempt_id)
        failpoint(BEFORE_SWAP)
        return True

    async def _run_step(self, connection: Connection, step: str, attempt_id: str) -> None:
        tables = [table.full_name for table in self._tables]
        values = {"step": step, "view": self._projection, "tables": tables, "run": attempt_id}
        await connection.execute(RUN_STEP, values | {"bookkeeping": BOOKKEEPING_TABLES})


async def read_progress(
    connection: Connection, projection: str, source: EventSource, prefix: str = LIVE_PREFIX
) -> tuple[int, int, int]:
    """Return a checkpoint's position, the newest position that its source knows, and its quarantined streams."""
    rows = await connection.execute(with_prefix(SELECT_PROGRESS, prefix), {"view": projection})
    position, quarantined_streams = rows.one()

    # A source that has not reached its publisher yet knows no position.
    newest = max(position, await source.get_newest(connection))
    return position, newest, quarantined_streams


def _digest_key(key: str) -> str:
    # COMMENT ON TABLE accepts no bind parameters. A hex digest is safe to interpolate, whatever the key is.
    return sha256(key.encode()).hexdigest()


async def _find_attempt(connection: Connection) -> Row | None:
    """Return the attempt that owns the rebuild. The caller has locked the live checkpoint."""
    if not await connection.scalar(REBUILD_EXISTS):
        return None

    rows = await connection.execute(SELECT_ATTEMPT)
    attempt: Row | None = rows.one_or_none()
    return attempt
