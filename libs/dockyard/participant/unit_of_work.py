"""A participant's unit of work: one database transaction for a batch of commands and their events.

Business state, barrier rows and outbox events commit together (transactional outbox). See docs/patterns.md.
"""

from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from typing import Generic, TypeVar

from dockyard.db.connection import Connection
from dockyard.db.database import Database
from dockyard.messaging.outbox import Outbox
from dockyard.participant.barrier import IdempotencyBarrier
from dockyard.runtime.failpoints import failpoint


class PostgresUnitOfWork:
    """A database transaction with an outbox and an idempotency barrier, whose writes commit atomically.

    Each service subclasses it to add its own tables. If it is opened without waiting for locks, the subclass reports
    which rows are locked.
    """

    def __init__(self, connection: Connection, barrier: IdempotencyBarrier) -> None:
        self.outbox = Outbox(connection)
        self.barrier = barrier


U = TypeVar("U", bound=PostgresUnitOfWork)

# Builds a service's unit of work on a connection. The last argument is `wait_for_locks`.
UnitOfWorkBuilder = Callable[[Connection, IdempotencyBarrier, bool], U]


def commit_failpoints(name: str) -> tuple[str, str]:
    """Return the names of the failpoints (fault injection hooks) before and after a service's database commits."""
    return f"{name}.commit.before", f"{name}.commit.after"


class UnitOfWorkFactory(Generic[U]):
    """A factory that opens units of work, and wakes the outbox relay after one with events has committed.

    Units that do not wait for locks use the connections of `short_lock_database`.
    """

    def __init__(
        self,
        name: str,
        database: Database,
        short_lock_database: Database,
        build_unit: UnitOfWorkBuilder[U],
        wake_relay: Callable[[], None],
        barrier: Callable[[Connection], IdempotencyBarrier],
    ) -> None:
        self._database = database
        self._short_lock_database = short_lock_database
        self._build_unit = build_unit
        self._wake_relay = wake_relay
        self._barrier = barrier
        self._before_commit, self._after_commit = commit_failpoints(name)

    def open(self) -> AbstractAsyncContextManager[U]:
        """Open a unit of work in a new transaction, which commits if the `with` block raises no exception."""
        return self._open(self._database.transaction(), wait_for_locks=True)

    def open_no_wait(self) -> AbstractAsyncContextManager[U]:
        """Open a unit of work that does not wait for rows that other transactions have locked."""
        return self._open(self._short_lock_database.transaction(), wait_for_locks=False)

    def from_connection(self, connection: Connection, *, wait_for_locks: bool = True) -> U:
        """Create a unit of work in the caller's transaction. The caller commits it and wakes the outbox relay."""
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
