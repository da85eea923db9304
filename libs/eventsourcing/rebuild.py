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

from libs.eventsourcing.feeding import Apply, Feeding
from libs.kernel.errors import Conflict, Locked
from libs.runtime.clock import Clock
from libs.runtime.connection import Connection
from libs.runtime.database import Database
from libs.runtime.failpoints import declare, failpoint
from libs.telemetry.logs import get_logger

SCHEMA = "rebuilding"
# One call feeds for about so long, and whoever asked calls again.
WORK_SECONDS = 1.0
# A run of which nothing was heard for so long is over, and another one may go on with its work.
SILENT_SECONDS_MAX = 10.0
# Readers wait for the tables to change places no longer than this, each time that it is tried.
READERS_WAIT_MS_MAX = 50

BEGUN, FED, BEFORE_SWAP, AFTER_SWAP = (
    f"rebuild.{moment}" for moment in ("after-start", "after-batch", "before-swap", "after-swap")
)
declare(BEGUN, FED, BEFORE_SWAP, AFTER_SWAP)

log = get_logger(__name__)

# Holds the serving view where it is until the transaction ends; of two that begin a rebuild, one is the first.
HOLD = text(
    """
    INSERT INTO public.projections AS serving (name, sequence) VALUES (:view, 0)
    ON CONFLICT (name) DO UPDATE SET sequence = serving.sequence
    """
)
# What makes an empty table like the one that serves, in the order in which it is to be run: with its storage, its keys
# and indexes under their names, and for whom it may be read.
COPY = text(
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
COLUMNS = text(
    """
    SELECT string_agg(attname || ' ' || format_type(atttypid, atttypmod), ', ' ORDER BY attnum)
      FROM pg_attribute
     WHERE attrelid = to_regclass('public.' || quote_ident(:view)) AND attnum > 0 AND NOT attisdropped
    """
)
# Beside the view's copy: how far it is, which streams it goes on without, and who builds it.
MAKE = (
    f"CREATE SCHEMA {SCHEMA}",
    f"CREATE TABLE {SCHEMA}.projections (LIKE public.projections INCLUDING ALL)",
    f"CREATE TABLE {SCHEMA}.quarantined_streams (LIKE public.quarantined_streams INCLUDING ALL)",
    f"CREATE TABLE {SCHEMA}.runs (view text, shape text, run text, last_progress_at timestamptz)",
)
CLEAR = f"DROP SCHEMA {SCHEMA} CASCADE"
IS_BEGUN = text(f"SELECT to_regclass('{SCHEMA}.runs') IS NOT NULL")
RUN = text(
    """
    SELECT view, run, shape, last_progress_at < now() - make_interval(secs => :silent_seconds_max) AS is_over FROM runs
    """
).bindparams(bindparam("silent_seconds_max", SILENT_SECONDS_MAX, type_=Double))
BEGIN = text("INSERT INTO runs (view, run, last_progress_at, shape) VALUES (:view, :run, now(), :shape)")
GO_ON = text("UPDATE runs SET run = :run, last_progress_at = now()")
# Which run has built the table that serves.
BUILT_BY = text("SELECT obj_description(to_regclass('public.' || quote_ident(:view)), 'pg_class')")

# The position only goes forward: who was told one reads at least that much.
TAKE_POSITION = text(
    """
    INSERT INTO public.projections AS serving (name, sequence) SELECT name, sequence FROM projections
    ON CONFLICT (name) DO UPDATE SET sequence = excluded.sequence WHERE serving.sequence <= excluded.sequence
    """
)
FORGET_ASIDE = text("DELETE FROM public.quarantined_streams WHERE projection = :view")
TAKE_ASIDE = text("INSERT INTO public.quarantined_streams SELECT * FROM quarantined_streams")
# Of the new view while it is being built, and of the one that serves when no schema comes before it.
PROGRESS = text(
    """
    SELECT sequence, coalesce(pg_sequence_last_value('events_sequence_seq'), 0),
           (SELECT count(*) FROM quarantined_streams WHERE projection = :view)
      FROM projections WHERE name = :view
    """
)


@dataclass(frozen=True, slots=True)
class Rebuilt:
    """How far a rebuild is: at event number `position` of `newest`, without `quarantined_streams` that it could not read.

    Once it `is_done` the new view serves.
    """

    is_done: bool
    position: int
    newest: int
    quarantined_streams: int


class Rebuild:
    """Builds one view anew, for about a second at a time, whoever calls and in whichever process.

    The view is one table of its name. It takes a connection of its own, so that customers miss none.
    """

    def __init__(self, url: str, view: str, apply: Apply, clock: Clock) -> None:
        self._url = url
        self._view = view
        self._apply = apply
        self._clock = clock

    async def go_on(self, key: str) -> Rebuilt:
        """Goes on with the run of this key, begins it, or takes over the work of one that is over.

        Raises Conflict while another run is at it.
        """
        # A table's comment takes no parameters: this is harmless in it, whatever the key is.
        run = sha256(key.encode()).hexdigest()
        async with self._opened() as database:
            try:
                is_done = await self._claim(database, run) or await self._build(database, run)
            except (InvalidSchemaNameError, UndefinedTableError):
                # Another request of this run has finished meanwhile: the next one says so.
                is_done = False
            except (DependentObjectsStillExistError, InsufficientPrivilegeError) as error:
                why = " ".join(filter(None, (error.args[0], error.detail)))
                raise Conflict(f"the database does not allow it: {why}", code="rebuild-not-allowed") from error
            async with database.read() as connection:
                return Rebuilt(is_done, *(await connection.execute(PROGRESS, {"view": self._view})).one())

    async def _claim(self, database: Database, run: str) -> bool:
        """Whether this run has built already what serves; else its work is there, and nobody else's for a while."""
        async with database.transaction() as connection:
            await connection.execute(HOLD, {"view": self._view})
            if await connection.scalar(BUILT_BY, {"view": self._view}) == run:
                return True
            commands = (await connection.execute(COPY, {"view": self._view, "schema": SCHEMA})).column()
            columns = await connection.scalar(COLUMNS, {"view": self._view})
            wanted = {"view": self._view, "shape": "; ".join([columns, *commands])}
            found = (await connection.execute(RUN)).one_or_none() if await connection.scalar(IS_BEGUN) else None
            if found and found.run != run and not found.is_over:
                raise Conflict(
                    f"another run rebuilds {found.view}; if it has ended, come back in {SILENT_SECONDS_MAX:.0f} s",
                    code="rebuild-running",
                )
            if found and {"view": found.view, "shape": found.shape} == wanted:
                await connection.execute(GO_ON, {"run": run})
                return False
            # Nothing is there, or it has not the shape any more that the serving table has.
            for command in (*([CLEAR] if found else []), *MAKE, *commands):
                await connection.run(command)
            await connection.execute(BEGIN, {**wanted, "run": run})
        failpoint(BEGUN)
        return False

    async def _build(self, database: Database, run: str) -> bool:
        """Feeds the new view for a while. Whether it serves now."""
        feeding = Feeding(database, self._view, self._apply)
        if not await self._catch_up(feeding):
            return False
        async with database.read() as connection:
            # Its first readers would be planned for an empty table.
            await connection.run(f"ANALYZE {SCHEMA}.{self._view}")
        if not await self._catch_up(feeding):
            return False
        try:
            async with database.transaction() as connection:
                is_done = await self._take_place(connection, feeding, run)
        except Locked:
            log.info("a rebuilt view waits for those who read the old one", extra={"projection": self._view})
            return False
        failpoint(AFTER_SWAP)
        return is_done

    async def _catch_up(self, feeding: Feeding) -> bool:
        """Whether the new view has every event that has settled, before the time is over."""
        until = self._clock.monotonic() + WORK_SECONDS
        while self._clock.monotonic() < until:
            stretch, _ = await feeding.advance()
            failpoint(FED)
            if stretch.reached >= stretch.settled:
                return True
        return False

    async def _take_place(self, connection: Connection, feeding: Feeding, run: str) -> bool:
        """Whether it was as far as the serving view, and has taken its place. Raises Locked while that is read."""
        await connection.execute(HOLD, {"view": self._view})
        await feeding.advance_within(connection)
        if not await connection.count(TAKE_POSITION):
            return False
        await connection.execute(FORGET_ASIDE, {"view": self._view})
        await connection.execute(TAKE_ASIDE)
        for command in (
            # Whoever vacuums the new table gives way to this after a second.
            f"LOCK TABLE {SCHEMA}.{self._view}",
            f"SET LOCAL lock_timeout = {READERS_WAIT_MS_MAX}",
            f"DROP TABLE public.{self._view}",
            f"ALTER TABLE {SCHEMA}.{self._view} SET SCHEMA public",
            f"COMMENT ON TABLE public.{self._view} IS '{run}'",
            CLEAR,
        ):
            await connection.run(command)
        failpoint(BEFORE_SWAP)
        return True

    @asynccontextmanager
    async def _opened(self) -> AsyncIterator[Database]:
        database = Database.open(self._url, 1, "dockyard-rebuild", pool="rebuild", first_schema=SCHEMA)
        try:
            yield database
        finally:
            await database.close()
