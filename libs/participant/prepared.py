"""The participant's side of two-phase commit (2PC), built on PostgreSQL's PREPARE TRANSACTION.

A prepared transaction is a vote to commit. It survives disconnects and server crashes, and keeps its locks until
COMMIT PREPARED or ROLLBACK PREPARED (Gray, "Notes on Data Base Operating Systems", 1978). The protocol uses presumed
abort: a transaction without a recorded commit decision is rolled back (Mohan, Lindsay and Obermarck, "Transaction
Management in the R* Distributed Database Management System", 1986).
"""

from collections.abc import Awaitable, Callable, Sequence
from typing import TypeVar

from asyncpg import PostgresError
from sqlalchemy import text

from libs.kernel.errors import CannotStart, InDoubt, Overloaded, Unavailable
from libs.runtime.connection import Connection
from libs.runtime.database import LOCK_TIMEOUT_MS, Database
from libs.runtime.database_failures import sqlstate
from libs.runtime.failpoints import declare, failpoint
from libs.runtime.stillness import Still

R = TypeVar("R")

UNDEFINED_OBJECT = "42704"
TOO_MANY_PREPARED = "53200"
PREPARED_ELSEWHERE = "55000"  # somebody else is committing or rolling it back this moment

BEFORE_PREPARE, AFTER_PREPARE = "twophase.before-prepare", "twophase.after-prepare"
BEFORE_COMMIT, AFTER_COMMIT = "twophase.before-commit", "twophase.after-commit"
declare(BEFORE_PREPARE, AFTER_PREPARE, BEFORE_COMMIT, AFTER_COMMIT)

MAX_PREPARED = text("SELECT current_setting('max_prepared_transactions')::int")
EXISTS = text("SELECT EXISTS (SELECT FROM pg_prepared_xacts WHERE gid = :gid AND database = current_database())")
ANY = "SELECT FROM pg_prepared_xacts WHERE database = current_database()"
# This database's own, oldest first, and whether each is older than that.
OLDEST = text(
    """
    SELECT gid, prepared < now() - make_interval(secs => :seconds) FROM pg_prepared_xacts
     WHERE database = current_database() AND starts_with(gid, :prefix)
     ORDER BY prepared LIMIT :limit
    """
)


class CannotPrepare(CannotStart):
    """The server does not allow prepared transactions; the message says what to set."""


class Prepared:
    """Prepares, commits and rolls back by transaction id; `name` keeps services that share a server apart.

    Commits and roll-backs use the connections of `prompt`: those that wait for a lock can never take the last one from
    whoever releases it.
    """

    def __init__(self, database: Database, name: str, prompt: Database | None = None) -> None:
        self._database = database
        self._prompt = prompt or database
        self._prefix = f"dockyard/{name}/"
        self._still = Still[Sequence[tuple[str, bool]]](database, ANY)

    async def check(self) -> None:
        """Returns when the server allows prepared transactions. Raises CannotPrepare, Unavailable."""
        async with self._database.read() as connection:
            allowed = await connection.scalar(MAX_PREPARED)
        if not allowed:
            raise CannotPrepare(
                f"the server of database {self._database.name} has max_prepared_transactions = 0, two-phase commit"
                " needs it: set max_prepared_transactions = 256 in postgresql.conf and restart the server"
            )

    async def prepare(
        self,
        transaction_id: str,
        work: Callable[[Connection], Awaitable[tuple[R, bool]]],
        lock_timeout_ms: int = LOCK_TIMEOUT_MS,
    ) -> R | None:
        """Does the work and votes: True prepares it, False commits it, because a no is final at once.

        It waits for a row that somebody else keeps for `lock_timeout_ms`; then its coordinator is to try again.
        None when an earlier try has prepared it. Raises Unavailable when nothing was kept, InDoubt when that is open.
        """
        gid = self.gid(transaction_id)
        async with self._database.read() as connection:
            if await _exists(connection, gid):
                return None
            failpoint(BEFORE_PREPARE)
            async with connection.left_open(f"SET LOCAL lock_timeout = {lock_timeout_ms}"):
                answer, yes = await work(connection)
                ending = f"PREPARE TRANSACTION {_quoted(gid)}" if yes else "COMMIT"
            await _decided(connection, ending, self._database.name)
            failpoint(AFTER_PREPARE)
            return answer

    async def commit(self, transaction_id: str) -> bool:
        """Makes it final; False when there is nothing prepared under this id. Raises Unavailable or InDoubt."""
        failpoint(BEFORE_COMMIT)
        done = await self._end("COMMIT PREPARED", transaction_id)
        failpoint(AFTER_COMMIT)
        return done

    async def roll_back(self, transaction_id: str) -> bool:
        """Forgets it; False when there is nothing prepared under this id. Raises Unavailable or InDoubt."""
        return await self._end("ROLLBACK PREPARED", transaction_id)

    async def overdue(self, older_than_seconds: float, limit: int) -> Sequence[str]:
        """Transactions prepared longer ago than this, oldest first."""
        values = {"prefix": self._prefix, "seconds": older_than_seconds, "limit": limit}

        async def look() -> Sequence[tuple[str, bool]]:
            async with self._database.read() as connection:
                return await connection.execute(OLDEST, values)

        prepared = await self._still.look(look, is_nothing=lambda found: not found)
        return [gid.removeprefix(self._prefix) for gid, is_overdue in prepared if is_overdue]

    async def _end(self, how: str, transaction_id: str) -> bool:
        try:
            async with self._prompt.read() as connection:
                await connection.run(f"{how} {_quoted(self.gid(transaction_id))}")
        except PostgresError as error:
            if sqlstate(error) == UNDEFINED_OBJECT:
                return False
            if sqlstate(error) == PREPARED_ELSEWHERE:
                raise Unavailable("somebody else is ending this transaction", code="database-busy") from error
            raise
        return True

    def gid(self, transaction_id: str) -> str:
        """The server's name for this transaction while it is prepared."""
        return self._prefix + transaction_id


async def _exists(connection: Connection, gid: str) -> bool:
    return bool(await connection.scalar(EXISTS, {"gid": gid}))


async def _decided(connection: Connection, ending: str, name: str) -> None:
    """Ends the open transaction; a connection lost meanwhile leaves open how it ended."""
    try:
        await connection.run(ending)
    except (PostgresError, OSError) as error:
        connection.discard()
        if isinstance(error, PostgresError) and sqlstate(error) == TOO_MANY_PREPARED:
            # The server rolled it back.
            raise Overloaded(
                f"{name} keeps as many prepared transactions as max_prepared_transactions allows",
                code="too-many-prepared",
                retry_after_seconds=0.1,
            ) from error
        raise InDoubt(f"the connection to {name} was lost while a transaction was being prepared") from error


def _quoted(gid: str) -> str:
    """A literal: this statement takes no parameters."""
    return "'" + gid.replace("'", "''") + "'"
