"""The unit of work: one database transaction that a batch of handlers shares (group commit). See ADR 40."""

from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Hashable, Sequence
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, Any, TypeVar

from sqlalchemy import text

from dockyard.db.connection import Connection
from dockyard.db.errors import DATABASE_ERRORS, DEADLOCK, LOCK_TIMEOUT, is_connection_lost, sqlstate, translate_errors
from dockyard.telemetry.logs import get_logger

if TYPE_CHECKING:
    from dockyard.core.context import ServiceContext

T = TypeVar("T")
R = TypeVar("R")

# Writes all items that were deferred to it with as few statements as possible. It may defer items to other writers.
Writer = Callable[["UnitOfWork", list[T]], Awaitable[None]]

# The equivalent of NOWAIT for every statement, including the ORM's.
NO_WAIT_LOCK_TIMEOUT_MS = 2

SELECT_LOCK_TIMEOUT = text("SELECT current_setting('lock_timeout')")
SET_LOCK_TIMEOUT = text("SELECT set_config('lock_timeout', :timeout_ms, true)")

log = get_logger(__name__)


class UnitOfWork:
    """A database transaction with buffered writes and callbacks that run after its commit.

    Attributes:
        context: The running service.
        connection: The connection of the open transaction.
        cache: Objects loaded in this transaction, such as aggregates. It is cleared when a savepoint is rolled back.
    """

    def __init__(self, context: "ServiceContext", connection: Connection) -> None:
        self.context = context
        self.connection = connection
        self.cache: dict[Hashable, Any] = {}
        self._deferred: dict[Writer[Any], list[Any]] = {}
        self._callbacks: list[Callable[[], object]] = []

    def defer(self, writer: Writer[T], item: T) -> None:
        """Buffer an item. The next `flush` passes all items of one writer to it together, in order."""
        self._deferred.setdefault(writer, []).append(item)

    def after_commit(self, callback: Callable[[], object]) -> None:
        """Call `callback` once the transaction has committed. It is dropped if its savepoint is rolled back."""
        self._callbacks.append(callback)

    async def flush(self) -> None:
        """Write the buffered items, including those that the writers buffer themselves."""
        while self._deferred:
            writer = next(iter(self._deferred))
            await writer(self, self._deferred.pop(writer))

    def notify_committed(self) -> None:
        """Run the `after_commit` callbacks. An error is logged, because the transaction has already committed."""
        callbacks, self._callbacks = self._callbacks, []
        for callback in callbacks:
            try:
                callback()
            except Exception:  # Raising would make the caller retry work that has committed.
                log.exception("after-commit callback failed")

    @asynccontextmanager
    async def savepoint(self) -> AsyncIterator[None]:
        """Run the block in a savepoint. An exception discards its writes, buffered items and callbacks."""
        await self.flush()
        callback_count = len(self._callbacks)
        try:
            async with self.connection.savepoint():
                yield
                await self.flush()
        except Exception:
            self._deferred.clear()
            self.cache.clear()
            del self._callbacks[callback_count:]
            self.connection.session.expunge_all()
            raise

    async def run_each(
        self,
        items: Sequence[T],
        handler: Callable[[T], Awaitable[R]],
        prefetch: Callable[[Sequence[T]], Awaitable[object]] | None = None,
    ) -> list[R | Exception]:
        """Call `handler` for each item in order, and return each result or exception. A failed call writes nothing.

        The items share one savepoint and one flush. After a failure the savepoint is rolled back, and the items run
        again in smaller groups. A handler can therefore run more than once. After one wait for a lock has failed, the
        remaining calls do not wait, so that a batch does not last one lock timeout per item.

        Args:
            items: The commands or events to handle.
            handler: Handles one item.
            prefetch: Runs before each group. Its result is kept alive until the group ends, because the session holds
                only weak references to the rows that it has loaded.

        Raises:
            OSError: Or a database error, if the connection was lost.
        """
        await self.flush()  # An error in earlier writes must reach the caller, and not count as an item's failure.
        outcomes: list[R | Exception] = []
        groups = deque([items])
        lock_timeout_to_restore = None
        while groups:
            group = groups.popleft()
            results, error = await self._run_group(group, handler, prefetch) if group else ([], None)
            if error is None:
                outcomes += results
            elif len(group) == 1:
                outcomes.append(error)
            else:
                groups.extendleft(reversed(_split(group, len(results))))
            if groups and lock_timeout_to_restore is None and _is_failed_lock_wait(error):
                lock_timeout_to_restore = await self.connection.scalar(SELECT_LOCK_TIMEOUT)
                await self.connection.execute(SET_LOCK_TIMEOUT, {"timeout_ms": str(NO_WAIT_LOCK_TIMEOUT_MS)})
        if lock_timeout_to_restore is not None:
            await self.connection.execute(SET_LOCK_TIMEOUT, {"timeout_ms": lock_timeout_to_restore})
        return outcomes

    async def _run_group(
        self,
        group: Sequence[T],
        handler: Callable[[T], Awaitable[R]],
        prefetch: Callable[[Sequence[T]], Awaitable[object]] | None,
    ) -> tuple[list[R], Exception | None]:
        """Run a group in one savepoint. Return the results up to the first failure, and that failure or None."""
        results: list[R] = []
        try:
            with translate_errors(self.context.database.name):
                async with self.savepoint():
                    _loaded_rows = await prefetch(group) if prefetch else None
                    for item in group:
                        results.append(await handler(item))
        except Exception as error:  # noqa: BLE001  # One item's error must not fail the others.
            cause = error.__cause__
            if isinstance(cause, DATABASE_ERRORS) and is_connection_lost(cause):
                raise cause from None
            return results, error
        return results, None


def _is_failed_lock_wait(error: Exception | None) -> bool:
    return error is not None and sqlstate(error.__cause__) in (LOCK_TIMEOUT, DEADLOCK)


def _split(group: Sequence[T], succeeded: int) -> list[Sequence[T]]:
    """Split a failed group around the item that failed, or in half if the flush failed and the item is unknown."""
    if succeeded == len(group):
        return [group[: len(group) // 2], group[len(group) // 2 :]]
    return [group[:succeeded], group[succeeded : succeeded + 1], group[succeeded + 1 :]]
