"""One transaction of a service's own database, for however many commands arrived together."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from typing import Generic, TypeVar

from libs.messaging.outbox import Outbox
from libs.participant.barrier import Barrier
from libs.runtime.connection import Connection
from libs.runtime.database import Database
from libs.runtime.failpoints import failpoint
from libs.runtime.optimism import Optimism


class PostgresUnitOfWork:
    """Everything done through it commits together or not at all. Each service adds its own tables.

    One that does not wait for rows which another transaction keeps says which those are.
    """

    def __init__(self, connection: Connection, barrier: Barrier) -> None:
        self.outbox = Outbox(connection)
        self.barrier = barrier


U = TypeVar("U", bound=PostgresUnitOfWork)
R = TypeVar("R")

# Makes a service's unit of work on a connection; the last argument says whether it waits for rows.
Begin = Callable[[Connection, Barrier, bool], U]


def commit_failpoints(name: str) -> tuple[str, str]:
    """Where a service can be made to die around its commits."""
    return f"{name}.commit.before", f"{name}.commit.after"


class UnitsOfWork(Generic[U]):
    """Opens units of work, and calls `publish` when one has committed that wrote into the outbox.

    Those that wait for nobody use `prompt`'s connections.
    """

    def __init__(
        self,
        name: str,
        database: Database,
        prompt: Database,
        begin: Begin[U],
        publish: Callable[[], None],
        barrier: Callable[[Connection], Barrier],
    ) -> None:
        self._database = database
        self._prompt = prompt
        self._begin = begin
        self._publish = publish
        self._barrier = barrier
        self._before_commit, self._after_commit = commit_failpoints(name)
        self._name = name
        self._optimism: dict[str, Optimism] = {}

    def open(self) -> AbstractAsyncContextManager[U]:
        """Begins a transaction; leaving without an error commits it."""
        return self._open(self._database.transaction(), waits=True)

    async def promptly(self, what: str, work: Callable[[U], Awaitable[R]]) -> R:
        """Does the work in a transaction that waits for no row which another one keeps; `what` work is like it.

        Optimistically first, unless that was in vain lately; who was overtaken does it again, holding what it reads.
        """
        optimism = self._optimism.get(what) or self._optimism.setdefault(what, Optimism(f"{self._name} {what}"))
        done = await optimism.attempt(lambda: self._done(work, self._prompt.optimistic()))
        return done.result if done else await self._done(work, self._prompt.transaction())

    async def _done(self, work: Callable[[U], Awaitable[R]], opened: AbstractAsyncContextManager[Connection]) -> R:
        async with self._open(opened, waits=False) as unit:
            return await work(unit)

    def joining(self, connection: Connection, *, waits: bool = True) -> U:
        """A unit of work inside somebody else's transaction, who decides when it commits."""
        return self._begin(connection, self._barrier(connection), waits)

    @asynccontextmanager
    async def _open(self, opened: AbstractAsyncContextManager[Connection], *, waits: bool) -> AsyncIterator[U]:
        async with opened as connection:
            unit = self.joining(connection, waits=waits)
            yield unit
            failpoint(self._before_commit)
        failpoint(self._after_commit)
        if unit.outbox.is_written:
            self._publish()
