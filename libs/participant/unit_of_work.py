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
UnitOfWorkBuilder = Callable[[Connection, Barrier, bool], U]


def commit_failpoints(name: str) -> tuple[str, str]:
    """Where a service can be made to die around its commits."""
    return f"{name}.commit.before", f"{name}.commit.after"


class UnitOfWorkFactory(Generic[U]):
    """Opens units of work, and calls `publish` when one has committed that wrote into the outbox.

    Those that wait for nobody use `prompt`'s connections.
    """

    def __init__(
        self,
        name: str,
        database: Database,
        short_lock_database: Database,
        build_unit: UnitOfWorkBuilder[U],
        wake_relay: Callable[[], None],
        barrier: Callable[[Connection], Barrier],
    ) -> None:
        self._database = database
        self._short_lock_database = short_lock_database
        self._build_unit = build_unit
        self._wake_relay = wake_relay
        self._barrier = barrier
        self._before_commit, self._after_commit = commit_failpoints(name)

    def open(self) -> AbstractAsyncContextManager[U]:
        """Begins a transaction; leaving without an error commits it."""
        return self._open(self._database.transaction(), wait_for_locks=True)

    def open_no_wait(self) -> AbstractAsyncContextManager[U]:
        """Begin a transaction that does not wait for rows which other transactions have locked."""
        return self._open(self._short_lock_database.transaction(), wait_for_locks=False)

    def from_connection(self, connection: Connection, *, wait_for_locks: bool = True) -> U:
        """A unit of work inside somebody else's transaction, who decides when it commits."""
        return self._build_unit(connection, self._barrier(connection), wait_for_locks)

    @asynccontextmanager
    async def _open(
        self, transaction: AbstractAsyncContextManager[Connection], *, wait_for_locks: bool
    ) -> AsyncIterator[U]:
        async with transaction as connection:
            unit = self.from_connection(connection, wait_for_locks=wait_for_locks)
            yield unit
            failpoint(self._before_commit)
        failpoint(self._after_commit)
        if unit.outbox.has_events:
            self._wake_relay()
