"""A read model is built anew beside the one that serves, and takes its place in one transaction.

What a rebuild needs is in a schema of its own: an empty table like the one that serves, and how far it is. Connections
that look for tables there first feed it with the code that feeds the other one; events they find where they always are.

1.  The schema is made.
2.  Its view is fed, batch by batch, until it lacks no event that has settled.
3.  In one transaction the serving view stands still, the new one catches up with it, and its table and its position
    take the place of the others. The schema goes.

Before the third step is committed nobody sees anything of it. Whoever is killed leaves the schema, and whoever comes
next goes on there.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from hashlib import sha256

from asyncpg import (
    DependentObjectsStillExistError,
    InsufficientPrivilegeError,
    InvalidSchemaNameError,
    UndefinedTableError,
)
from sqlalchemy import Double, bindparam, text

from libs.eventsourcing.projection_updater import ProjectionHandler, ProjectionUpdater
from libs.kernel.errors import ConflictError, LockTimeoutError
from libs.runtime.clock import Clock
from libs.runtime.connection import Connection
from libs.runtime.database import Database
from libs.runtime.failpoints import declare, failpoint
from libs.telemetry.logs import get_logger

SCHEMA = "rebuilding"
# One call feeds for about so long, and whoever asked calls again.
TIME_SLICE_SECONDS = 1.0
# A run of which nothing was heard for so long is over, and another one may go on with its work.
RUN_TIMEOUT_SECONDS = 10.0
# Readers wait for the tables to change places no longer than this, each time that it is tried.
SWAP_LOCK_TIMEOUT_MS = 50

AFTER_START, AFTER_BATCH, BEFORE_SWAP, AFTER_SWAP = (
    f"rebuild.{point}" for point in ("after-start", "after-batch", "before-swap", "after-swap")
)
declare(AFTER_START, AFTER_BATCH, BEFORE_SWAP, AFTER_SWAP)

log = get_logger(__name__)

# Holds the serving view where it is until the transaction ends; of two that begin a rebuild, one is the first.
LOCK_LIVE_CHECKPOINT = text(
    """
    INSERT INTO public.projections AS serving (name, sequence) VALUES (:view, 0)
    ON CONFLICT (name) DO UPDATE SET sequence = serving.sequence
    """
)
# What makes an empty table like the one that serves, in the order in which it is to be run: with its storage, its keys
# and indexes under their names, and for whom it may be read.
SELECT_COPY_DDL = text(
    """
    WITH serving AS (
        SELECT pg_class.*, format('%I.%I', CAST(:schema AS text), relname) AS copy
          FROM pg_class WHERE oid = to_regclass('public.' || quote_ident(:view))
    )
    SELECT command FROM (
        SELECT 1, format('CREATE TABLE %s (LIKE public.%I INCLUDING ALL EXCLUDING INDEXES)%s', copy, relname,
                         ' WITH (' || array_to_string(reloptions, ', ') || ')')
          FROM serving
         UNION ALL
        SELECT 2, format('ALTER TABLE %s ADD CONSTRAINT %I %s', copy, conname, pg_get_constraintdef(pg_constraint.oid))
          FROM serving JOIN pg_constraint ON conrelid = serving.oid AND contype IN ('p', 'u', 'x')
         UNION ALL
        SELECT 3, regexp_replace(pg_get_indexdef(indexrelid), ' ON .+? USING ', format(' ON %s USING ', copy))
          FROM serving JOIN pg_index ON indrelid = serving.oid
         WHERE NOT EXISTS (SELECT FROM pg_constraint WHERE conindid = indexrelid)
         UNION ALL
        SELECT 4, format('GRANT %s ON %s TO %s', privilege_type, copy,
                         CASE grantee WHEN 0 THEN 'PUBLIC' ELSE quote_ident(pg_get_userbyid(grantee)) END)
          FROM serving, aclexplode(relacl) WHERE grantee <> relowner
    ) AS commands (place, command) ORDER BY place, command
    """
)
SELECT_COLUMNS = text(
    """
    SELECT string_agg(attname || ' ' || format_type(atttypid, atttypmod), ', ' ORDER BY attnum)
      FROM pg_attribute
     WHERE attrelid = to_regclass('public.' || quote_ident(:view)) AND attnum > 0 AND NOT attisdropped
    """
)
# Beside the view's copy: how far it is, which streams it goes on without, and who builds it.
CREATE_SCHEMA_DDL = (
    f"CREATE SCHEMA {SCHEMA}",
    f"CREATE TABLE {SCHEMA}.projections (LIKE public.projections INCLUDING ALL)",
    f"CREATE TABLE {SCHEMA}.quarantined_streams (LIKE public.quarantined_streams INCLUDING ALL)",
    f"CREATE TABLE {SCHEMA}.runs (view text, shape text, run text, last_progress_at timestamptz)",
)
DROP_SCHEMA = f"DROP SCHEMA {SCHEMA} CASCADE"
REBUILD_EXISTS = text(f"SELECT to_regclass('{SCHEMA}.runs') IS NOT NULL")
SELECT_RUN = text(
    """
    SELECT view, run, shape, last_progress_at < now() - make_interval(secs => :silent_seconds_max) AS is_over FROM runs
    """
).bindparams(bindparam("silent_seconds_max", RUN_TIMEOUT_SECONDS, type_=Double))
INSERT_RUN = text("INSERT INTO runs (view, run, last_progress_at, shape) VALUES (:view, :run, now(), :shape)")
RESUME_RUN = text("UPDATE runs SET run = :run, last_progress_at = now()")
# Which run has built the table that serves.
SELECT_BUILT_BY = text("SELECT obj_description(to_regclass('public.' || quote_ident(:view)), 'pg_class')")

# The position only goes forward: who was told one reads at least that much.
COPY_CHECKPOINT = text(
    """
    INSERT INTO public.projections AS serving (name, sequence) SELECT name, sequence FROM projections
    ON CONFLICT (name) DO UPDATE SET sequence = excluded.sequence WHERE serving.sequence <= excluded.sequence
    """
)
DELETE_QUARANTINE = text("DELETE FROM public.quarantined_streams WHERE projection = :view")
COPY_QUARANTINE = text("INSERT INTO public.quarantined_streams SELECT * FROM quarantined_streams")
# Of the new view while it is being built, and of the one that serves when no schema comes before it.
SELECT_PROGRESS = text(
    """
    SELECT sequence, coalesce(pg_sequence_last_value('events_sequence_seq'), 0),
           (SELECT count(*) FROM quarantined_streams WHERE projection = :view)
      FROM projections WHERE name = :view
    """
)


@dataclass(frozen=True, slots=True)
class RebuildProgress:
    """How far a rebuild is: at event number `position` of `newest`, without `quarantined_streams` that it could not read.

    Once it `is_done` the new view serves.
    """

    is_done: bool
    position: int
    newest: int
    quarantined_streams: int


class ProjectionRebuilder:
    """Builds one view anew, for about a second at a time, whoever calls and in whichever process.

    The view is one table of its name. It takes a connection of its own, so that customers miss none.
    """

    def __init__(self, url: str, projection: str, apply: ProjectionHandler, clock: Clock) -> None:
        self._url = url
        self._projection = projection
        self._apply = apply
        self._clock = clock

    async def resume(self, key: str) -> RebuildProgress:
        """Goes on with the run of this key, begins it, or takes over the work of one that is over.

        Raises Conflict while another run is at it.
        """
        # A table's comment takes no parameters: this is harmless in it, whatever the key is.
        run_id = sha256(key.encode()).hexdigest()
        async with self._open_database() as database:
            try:
                is_done = await self._claim(database, run_id) or await self._build(database, run_id)
            except (InvalidSchemaNameError, UndefinedTableError):
                # Another request of this run has finished meanwhile: the next one says so.
                is_done = False
            except (DependentObjectsStillExistError, InsufficientPrivilegeError) as error:
                detail = " ".join(filter(None, (error.args[0], error.detail)))
                raise ConflictError(f"the database does not allow it: {detail}", code="rebuild-not-allowed") from error
            async with database.read() as connection:
                return RebuildProgress(
                    is_done, *(await connection.execute(SELECT_PROGRESS, {"view": self._projection})).one()
                )

    async def _claim(self, database: Database, run_id: str) -> bool:
        """Whether this run has built already what serves; else its work is there, and nobody else's for a while."""
        async with database.transaction() as connection:
            await connection.execute(LOCK_LIVE_CHECKPOINT, {"view": self._projection})
            if await connection.scalar(SELECT_BUILT_BY, {"view": self._projection}) == run_id:
                return True
            commands = (
                await connection.execute(SELECT_COPY_DDL, {"view": self._projection, "schema": SCHEMA})
            ).column()
            columns = await connection.scalar(SELECT_COLUMNS, {"view": self._projection})
            expected = {"view": self._projection, "shape": "; ".join([columns, *commands])}
            existing = (
                (await connection.execute(SELECT_RUN)).one_or_none()
                if await connection.scalar(REBUILD_EXISTS)
                else None
            )
            if existing and existing.run != run_id and not existing.is_expired:
                raise ConflictError(
                    f"another run rebuilds {existing.view}; if it has ended, come back in {RUN_TIMEOUT_SECONDS:.0f} s",
                    code="rebuild-running",
                )
            if existing and {"view": existing.view, "shape": existing.shape} == expected:
                await connection.execute(RESUME_RUN, {"run": run_id})
                return False
            # Nothing is there, or it has not the shape any more that the serving table has.
            for command in (*([DROP_SCHEMA] if existing else []), *CREATE_SCHEMA_DDL, *commands):
                await connection.run(command)
            await connection.execute(INSERT_RUN, {**expected, "run": run_id})
        failpoint(AFTER_START)
        return False

    async def _build(self, database: Database, run_id: str) -> bool:
        """Feeds the new view for a while. Whether it serves now."""
        updater = ProjectionUpdater(database, self._projection, self._apply)
        if not await self._catch_up(updater):
            return False
        async with database.read() as connection:
            # Its first readers would be planned for an empty table.
            await connection.run(f"ANALYZE {SCHEMA}.{self._projection}")
        if not await self._catch_up(updater):
            return False
        try:
            async with database.transaction() as connection:
                is_done = await self._swap_tables(connection, updater, run_id)
        except LockTimeoutError:
            log.info("a rebuilt view waits for those who read the old one", extra={"projection": self._projection})
            return False
        failpoint(AFTER_SWAP)
        return is_done

    async def _catch_up(self, updater: ProjectionUpdater) -> bool:
        """Whether the new view has every event that has settled, before the time is over."""
        deadline = self._clock.monotonic() + TIME_SLICE_SECONDS
        while self._clock.monotonic() < deadline:
            page, _ = await updater.advance()
            failpoint(AFTER_BATCH)
            if page.reached >= page.settled:
                return True
        return False

    async def _swap_tables(self, connection: Connection, updater: ProjectionUpdater, run_id: str) -> bool:
        """Whether it was as far as the serving view, and has taken its place. Raises Locked while that is read."""
        await connection.execute(LOCK_LIVE_CHECKPOINT, {"view": self._projection})
        await updater.advance_within(connection)
        if not await connection.count(COPY_CHECKPOINT):
            return False
        await connection.execute(DELETE_QUARANTINE, {"view": self._projection})
        await connection.execute(COPY_QUARANTINE)
        for command in (
            # Whoever vacuums the new table gives way to this after a second.
            f"LOCK TABLE {SCHEMA}.{self._projection}",
            f"SET LOCAL lock_timeout = {SWAP_LOCK_TIMEOUT_MS}",
            f"DROP TABLE public.{self._projection}",
            f"ALTER TABLE {SCHEMA}.{self._projection} SET SCHEMA public",
            f"COMMENT ON TABLE public.{self._projection} IS '{run_id}'",
            DROP_SCHEMA,
        ):
            await connection.run(command)
        failpoint(BEFORE_SWAP)
        return True

    @asynccontextmanager
    async def _open_database(self) -> AsyncIterator[Database]:
        database = Database.open(self._url, 1, "dockyard-rebuild", pool="rebuild", first_schema=SCHEMA)
        try:
            yield database
        finally:
            await database.close()
