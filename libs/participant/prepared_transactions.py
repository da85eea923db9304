"""The participant's side of two-phase commit (2PC), built on PostgreSQL's PREPARE TRANSACTION.

A prepared transaction is a vote to commit. It survives disconnects and server crashes, and keeps its locks until
COMMIT PREPARED or ROLLBACK PREPARED (Gray, "Notes on Data Base Operating Systems", 1978). The protocol uses presumed
abort: a transaction without a recorded commit decision is rolled back (Mohan, Lindsay and Obermarck, "Transaction
Management in the R* Distributed Database Management System", 1986).
"""

from collections.abc import Awaitable, Callable, Sequence
from typing import TypeVar

from asyncpg import ObjectNotInPrerequisiteStateError, PostgresError
from sqlalchemy import text

from libs.kernel.errors import OverloadedError, RejectedError, UnavailableError
from libs.runtime.connection import Connection, quote_literal
from libs.runtime.database import LOCK_TIMEOUT_MS, Database
from libs.runtime.database_errors import sqlstate
from libs.runtime.failpoints import declare, failpoint

R = TypeVar("R")

UNDEFINED_OBJECT = "42704"
TOO_MANY_PREPARED = "53200"
PREPARED_TRANSACTION_BUSY = "55000"  # somebody else is committing or rolling it back this moment

BEFORE_PREPARE, AFTER_PREPARE = "twophase.before-prepare", "twophase.after-prepare"
BEFORE_COMMIT, AFTER_COMMIT = "twophase.before-commit", "twophase.after-commit"
declare(BEFORE_PREPARE, AFTER_PREPARE, BEFORE_COMMIT, AFTER_COMMIT)

SELECT_MAX_PREPARED = text("SELECT current_setting('max_prepared_transactions')::int")
# Sets the transaction's lock timeout, and returns whether an earlier attempt has prepared it.
BEGIN_PREPARE = text(
    """
    SELECT EXISTS (SELECT FROM pg_prepared_xacts WHERE gid = :gid AND database = current_database()),
           set_config('lock_timeout', :lock_timeout_ms, true)
    """
)
# This database's own, oldest first, and whether each is older than that.
SELECT_OLDEST = text(
    """
    SELECT gid, prepared < now() - make_interval(secs => :seconds) FROM pg_prepared_xacts
     WHERE database = current_database() AND starts_with(gid, :prefix)
     ORDER BY prepared LIMIT :limit
    """
)


class PreparedTransactions:
    """Prepares, commits and rolls back by transaction id; `name` keeps services that share a server apart.

    Commits and roll-backs use the connections of `prompt`: those that wait for a lock can never take the last one from
    whoever releases it.
    """

    def __init__(self, database: Database, name: str, short_lock_database: Database | None = None) -> None:
        self._database = database
        self._short_lock_database = short_lock_database or database
        self._prefix = f"dockyard/{name}/"

    async def require_support(self) -> None:
        """Raise Refused if the server does not allow prepared transactions, which is PostgreSQL's default."""
        async with self._database.read() as connection:
            if not await connection.scalar(SELECT_MAX_PREPARED):
                raise RejectedError(
                    f"the server of database {self._database.name} has max_prepared_transactions = 0;"
                    " raise it, or use another coordination mode",
                    code="two-phase-not-supported",
                )

    async def prepare(
        self,
        transaction_id: str,
        work: Callable[[Connection], Awaitable[tuple[R, bool]]],
        lock_timeout_ms: int = LOCK_TIMEOUT_MS,
    ) -> R | None:
        """Run `work` in a transaction, and prepare that if `work` votes yes. A no is committed at once.

        Args:
            transaction_id: The distributed transaction.
            work: Returns its result and its vote.
            lock_timeout_ms: How long to wait for a lock before raising `Locked`.

        Returns:
            The result, or None if an earlier attempt has prepared the transaction.

        Raises:
            Refused: The server does not allow prepared transactions.
            Unavailable: Nothing was prepared.
            InDoubt: The connection was lost while the transaction was being prepared.
        """
        gid = self.gid(transaction_id)
        try:
            async with self._database.transaction() as connection:
                if await connection.scalar(BEGIN_PREPARE, {"gid": gid, "lock_timeout_ms": str(lock_timeout_ms)}):
                    return None
                failpoint(BEFORE_PREPARE)
                result, votes_yes = await work(connection)
                if votes_yes:
                    connection.prepare_as(gid)
        except ObjectNotInPrerequisiteStateError as error:
            await self.require_support()
            raise UnavailableError(f"the transaction could not be prepared: {error}") from error
        except UnavailableError as error:
            if sqlstate(error.__cause__) == TOO_MANY_PREPARED:
                message = f"database {self._database.name} has reached max_prepared_transactions"
                raise OverloadedError(message, code="too-many-prepared", retry_after_seconds=0.1) from error
            raise
        failpoint(AFTER_PREPARE)
        return result

    async def commit(self, transaction_id: str) -> bool:
        """Makes it final; False when there is nothing prepared under this id. Raises Unavailable or InDoubt."""
        failpoint(BEFORE_COMMIT)
        existed = await self._finish("COMMIT PREPARED", transaction_id)
        failpoint(AFTER_COMMIT)
        return existed

    async def roll_back(self, transaction_id: str) -> bool:
        """Forgets it; False when there is nothing prepared under this id. Raises Unavailable or InDoubt."""
        return await self._finish("ROLLBACK PREPARED", transaction_id)

    async def list_overdue(self, older_than_seconds: float, limit: int) -> Sequence[str]:
        """Transactions prepared longer ago than this, oldest first."""
        params = {"prefix": self._prefix, "seconds": older_than_seconds, "limit": limit}
        async with self._database.read() as connection:
            prepared = await connection.execute(SELECT_OLDEST, params)
        return [gid.removeprefix(self._prefix) for gid, is_overdue in prepared if is_overdue]

    async def _finish(self, statement: str, transaction_id: str) -> bool:
        try:
            async with self._short_lock_database.read() as connection:
                await connection.run(f"{statement} {quote_literal(self.gid(transaction_id))}")
        except PostgresError as error:
            if sqlstate(error) == UNDEFINED_OBJECT:
                return False
            if sqlstate(error) == PREPARED_TRANSACTION_BUSY:
                raise UnavailableError("somebody else is ending this transaction", code="database-busy") from error
            raise
        return True

    def gid(self, transaction_id: str) -> str:
        """The server's name for this transaction while it is prepared."""
        return self._prefix + transaction_id
