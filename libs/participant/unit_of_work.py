"""One transaction of a service's own database, for however many commands arrived together."""

from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from typing import Generic, TypeVar

from libs.messaging.outbox import Outbox
from libs.participant.barrier import Barrier
from libs.runtime.connection import Connection
from libs.runtime.database import Database
from libs.runtime.failpoints import failpoint


class PostgresUnitOfWork:
    """Everything done through it commits together or not at all. Each service adds its own tables.

    One that does not wait for rows which another transaction keeps says which those are.
    """

    def __init__(self, connection: Connection, barrier: Barrier) -> None:
        self.outbox = Outbox(connection)
        self.barrier = barrier


U = TypeVar("U", bound=PostgresUnitOfWork)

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

    def open(self) -> AbstractAsyncContextManager[U]:
        """Begins a transaction; leaving without an error commits it."""
        return self._open(self._database.transaction(), waits=True)

    def open_prompt(self) -> AbstractAsyncContextManager[U]:
        """Begin a transaction that does not wait for rows which other transactions have locked."""
        return self._open(self._prompt.transaction(), waits=False)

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
