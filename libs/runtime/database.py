"""One service's PostgreSQL: transactions, reads, and what a failure means to the caller.

A connection goes back to the pool without a word to the server: that would be a second round trip for each transaction,
and every path below ends its transaction itself. One that is in the middle of something is closed instead.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager, AbstractContextManager, asynccontextmanager
from urllib.parse import unquote, urlsplit

import asyncpg
from sqlalchemy import TextClause, text

from libs.kernel.errors import InDoubt, Overloaded
from libs.runtime.connection import Commits, Connection, Overtaken, Row, Rows, Session, Values
from libs.runtime.database_failures import overtaken, rolled_back, telling_failures
from libs.runtime.pool import Pool, PoolBusy
from libs.runtime.request_context import current_request
from libs.runtime.single_flight import SingleFlight
from libs.runtime.statements import exists
from libs.telemetry import metrics

# No statement of a service runs longer; a batch takes a few milliseconds.
STATEMENT_TIMEOUT_MS = 10_000
# No batch waits longer for another's row.
LOCK_TIMEOUT_MS = 5_000
# What must not wait for rows gives up after this: a transaction that nothing holds up ends in a few milliseconds.
PROMPT_LOCK_TIMEOUT_MS = 100
PROMPT_CONNECTIONS = 4
# What a process has locked when it stands still is free again before its lease is over and others take up its orders,
# and before those give up who wait for the row.
IDLE_IN_TRANSACTION_TIMEOUT_MS = 3_000
# Every statement finds its rows by an index, so it is planned once a connection: a plan for each set of values costs as
# much as running it. One made while a table was small has to be right when it has grown, so it reads no table whole,
# nor an index, and it starts no workers.
PLANS = {
    "plan_cache_mode": "force_generic_plan",
    "enable_seqscan": "off",
    "enable_hashjoin": "off",
    "enable_mergejoin": "off",
    "max_parallel_workers_per_gather": "0",
    "random_page_cost": "1.1",
}
# The server ends every statement before this. A server that hangs, or a network that swallows, does not: then we do.
ANSWER_SECONDS = STATEMENT_TIMEOUT_MS / 1000 + 2
CONNECT_SECONDS = 5.0
POOL_WAIT_SECONDS = 5.0

ALIVE = text("SELECT 1")


class Database:
    """Transactions and reads on one database, through a bounded pool."""

    def __init__(self, name: str, pool: Pool) -> None:
        self.name = name
        self._pool = pool
        self._asked: list[str] = []
        self._asking = SingleFlight[Sequence[bool]]("asking what there is")
        self._questions = 0

    @classmethod
    def open(
        cls,
        url: str,
        pool_size: int,
        application_name: str,
        *,
        lock_timeout_ms: int = LOCK_TIMEOUT_MS,
        pool: str = "ordinary",
        first_schema: str = "",
    ) -> "Database":
        """Opens nothing yet: the first use connects. Metrics know the connections by `pool`.

        The URL may say whatever PostgreSQL's own programs understand, such as `sslmode`. Tables are looked for in
        `first_schema` before they are where they always are.
        """
        path = {"search_path": f"{first_schema}, public"} if first_schema else {}

        async def connect() -> Session:
            driver = await asyncpg.connect(
                url,
                timeout=CONNECT_SECONDS,
                command_timeout=ANSWER_SECONDS,
                server_settings={
                    "application_name": application_name,
                    "statement_timeout": str(STATEMENT_TIMEOUT_MS),
                    "lock_timeout": str(lock_timeout_ms),
                    "idle_in_transaction_session_timeout": str(IDLE_IN_TRANSACTION_TIMEOUT_MS),
                    "jit": "off",
                    **PLANS,
                    **path,
                },
                record_class=Row,
            )
            return Session(driver)

        connections = Pool(connect, pool_size, POOL_WAIT_SECONDS)
        metrics.CONNECTIONS_MAX.labels(pool).set(pool_size)
        metrics.CONNECTIONS.labels(pool).set_function(lambda: connections.used)
        return cls(unquote(urlsplit(url).path[1:]), connections)

    @classmethod
    def open_prompt(cls, url: str, application_name: str) -> "Database":
        """Connections of their own for what waits for nobody: there is always one for whoever ends a transaction."""
        return cls.open(
            url, PROMPT_CONNECTIONS, application_name, lock_timeout_ms=PROMPT_LOCK_TIMEOUT_MS, pool="prompt"
        )

    def transaction(self) -> AbstractAsyncContextManager[Connection]:
        """One transaction: committed when the block ends, rolled back when it raises.

        Raises Unavailable when nothing was kept, InDoubt when the connection was lost during the commit.
        """
        return self._transaction(Commits.TRANSACTION)

    def optimistic(self) -> AbstractAsyncContextManager[Connection]:
        """The same without a lock before its end (Kung and Robinson, "On Optimistic Methods for Concurrency Control",
        TODS 1981): one statement checks what was read and writes everything.

        Raises Overtaken as well: then nothing was kept, and `transaction` is the way.
        """
        return self._transaction(Commits.AT_END)

    def telling_failures(self) -> AbstractContextManager[None]:
        """Says Unavailable, or Overloaded, where the driver speaks of connections and states."""
        return telling_failures(self.name)

    @asynccontextmanager
    async def _transaction(self, commits: Commits) -> AsyncIterator[Connection]:
        with self.telling_failures():
            async with self._connected(commits) as connection:
                try:
                    yield connection
                    await connection.flush()
                except BaseException:
                    await _roll_back(connection)
                    raise
                await self._commit(connection)

    async def _commit(self, connection: Connection) -> None:
        try:
            await connection.commit()
        except (asyncpg.PostgresError, OSError) as error:
            if not rolled_back(error):
                connection.discard()
                raise InDoubt(f"the connection to {self.name} was lost during a commit") from error
            if connection.commits is Commits.AT_END and overtaken(error):
                raise Overtaken(str(error)) from error
            await _roll_back(connection)
            raise

    @asynccontextmanager
    async def _connected(self, commits: Commits) -> AsyncIterator[Connection]:
        try:
            session = await self._pool.take()
        except PoolBusy as error:
            raise Overloaded(f"all connections to {self.name} are busy", retry_after_seconds=1.0) from error
        connection = Connection(session, commits)
        try:
            current_request().check()
            yield connection
        finally:
            connection.end()
            self._pool.give(session)

    @asynccontextmanager
    async def read(self) -> AsyncIterator[Connection]:
        """A connection that commits each statement by itself. Raises Unavailable."""
        with self.telling_failures():
            async with self._connected(Commits.EACH) as connection:
                yield connection

    async def change(self, statement: TextClause, values: Values) -> Rows:
        """What a statement answers that is a transaction by itself.

        Raises Unavailable when nothing was kept, InDoubt when the connection was lost on the way.
        """
        with self.telling_failures():
            async with self._connected(Commits.EACH) as connection:
                try:
                    return await connection.execute(statement, values)
                except (asyncpg.PostgresError, OSError) as error:
                    if rolled_back(error):
                        raise
                    raise InDoubt(f"the connection to {self.name} was lost on the way") from error

    async def ping(self) -> None:
        """Returns when the database answers. Raises Unavailable."""
        async with self.read() as connection:
            await connection.execute(ALIVE)

    def whether_any(self, rows: str) -> Callable[[], Awaitable[bool]]:
        """Asks whether a query has rows. All who ask such a thing at the same moment share one statement."""
        if rows not in self._asked:
            self._asked.append(rows)
        number = self._asked.index(rows)

        async def ask() -> bool:
            return (await self._asking.run(self._questions, self._ask))[number]

        return ask

    async def _ask(self) -> Sequence[bool]:
        # Whoever asked before shares the answer; who asks from now on may want to know what is committed from now on.
        self._questions += 1
        async with self.read() as connection:
            return tuple((await connection.execute(exists(tuple(self._asked)))).one())

    async def close(self) -> None:
        await self._pool.close()


async def _roll_back(connection: Connection) -> None:
    """Leaves nothing open; whatever fails here is less than the error that is being told, and does not hide it."""
    try:
        await connection.rollback()
    except (asyncpg.PostgresError, OSError):
        connection.discard()
