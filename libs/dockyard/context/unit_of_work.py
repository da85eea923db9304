"""The unit of work: one database transaction with buffered writes, and callbacks that run after its commit."""

import asyncio
import math
from collections.abc import AsyncIterator, Awaitable, Callable, Hashable, Mapping
from contextlib import asynccontextmanager
from functools import partial
from typing import Any

from dockyard.batching.group_timing import GroupTiming
from dockyard.context.framework_context import FrameworkContext, commit_failpoints
from dockyard.db.connection import Connection
from dockyard.db.transaction_guard import forbid_leftover_task
from dockyard.errors import DockyardError
from dockyard.process.failpoints import failpoint
from dockyard.redaction import note_payloads
from dockyard.telemetry.logs import get_logger
from dockyard.telemetry.tracing import leave_polling

# Writes all items that were deferred to it with as few statements as possible. It may defer items to other writers.
type Writer[T] = Callable[[UnitOfWork, list[T]], Awaitable[None]]

TRANSACTION_ENDED = (
    "this transaction has ended: use `tx` only inside its handler or `async with` block"
)
FLUSHED_IN_SAVEPOINT = (
    "a savepoint was rolled back after buffered writes had been sent in it:"
    " end the savepoint before the call that sends them"
)

log = get_logger(__name__)


class UnitOfWork:
    """A database transaction with buffered writes and callbacks that run after its commit.

    If the application rolls back a savepoint, the writes and callbacks that were added in it are discarded.

    Attributes:
        context: The running service.
        connection: The connection of the open transaction.
        cache: Objects loaded in this transaction, such as aggregates. It is cleared when `savepoint` rolls back.
        callbacks: The functions to call after the commit.
        payloads: What the handlers of this transaction have received, and an error's text may therefore quote.
        deferred_count: The number of items that have been buffered so far.
        is_closed: True once nothing more can be written.
        group_timing: For the transaction of a group of invocations, the time limits of their handlers.
        rolls_back_on_refusal: True if the transaction exists for one invocation, so that a refusal
            rolls all of it back, and no savepoint is needed.
        refusals: The errors with which functions, by name, refused this work in a transaction that was rolled back.
        lock_deadline: The monotonic time at which a handler that waits for a lock is given up, for its caller's sake.
    """

    def __init__(self, context: FrameworkContext, connection: Connection) -> None:
        self.context = context
        self.connection = connection
        self.cache: dict[Hashable, Any] = {}
        self.callbacks: list[Callable[[], object]] = []
        self.payloads: list[object] = []
        self.deferred_count = 0
        self.is_closed = False

        self.group_timing: GroupTiming | None = None
        self.rolls_back_on_refusal = False
        self.refusals: Mapping[str, DockyardError] = {}
        self.lock_deadline = math.inf

        self._deferred: dict[Writer[Any], list[Any]] = {}

    @property
    def has_buffered_items(self) -> bool:
        """Whether `flush` has anything to write."""
        return bool(self._deferred)

    def defer[T](self, writer: Writer[T], item: T) -> None:
        """Buffer an item. The next `flush` passes all items of one writer to it together, in order."""
        if self.is_closed:
            raise RuntimeError(TRANSACTION_ENDED)
        forbid_leftover_task()

        items = self._deferred.setdefault(writer, [])
        if self.connection.undo_log.is_recording:
            self.connection.undo_log.add(partial(self._discard_items, writer, len(items)))

        items.append(item)
        self.deferred_count += 1
        self.connection.has_other_writes = True

    def after_commit(self, callback: Callable[[], object]) -> None:
        """Call `callback` once the transaction has committed. It is dropped if its savepoint is rolled back."""
        forbid_leftover_task()
        if self.connection.undo_log.is_recording:
            self.connection.undo_log.add(partial(self._discard_callbacks, len(self.callbacks)))

        self.callbacks.append(callback)

    def forbid_rollback(self, message: str) -> None:
        """Note a change that cannot be undone. If an open savepoint is rolled back, `flush` raises `RuntimeError`.

        The rollback itself raises nothing, so a handler can still end with its own error, such as a rejection.
        """
        if self.connection.undo_log.is_recording:
            self.connection.undo_log.add(partial(self._fail_flush, message))

    async def flush(self) -> None:
        """Write the buffered items, including those that the writers buffer themselves."""
        while self._deferred:
            self.forbid_rollback(FLUSHED_IN_SAVEPOINT)
            writer = next(iter(self._deferred))
            await writer(self, self._deferred.pop(writer))

    def notify_committed(self) -> None:
        """Run the `after_commit` callbacks. An error is logged, because the transaction has already committed."""
        callbacks = self.callbacks
        self.callbacks = []

        with leave_polling():
            for callback in callbacks:
                run_callback(callback)

    @asynccontextmanager
    async def savepoint(self) -> AsyncIterator[None]:
        """Run the block in a savepoint. An exception discards its writes, buffered items and callbacks."""
        await self.flush()
        callback_count = len(self.callbacks)

        try:
            async with self.connection.savepoint():
                yield
                await self.flush()
        except Exception:
            self._deferred.clear()
            self.cache.clear()
            self._discard_callbacks(callback_count)
            raise

    def _discard_items(self, writer: Writer[Any], kept_count: int) -> None:
        items = self._deferred.get(writer, [])
        del items[kept_count:]
        if not items:
            self._deferred.pop(writer, None)

    def _discard_callbacks(self, kept_count: int) -> None:
        del self.callbacks[kept_count:]

    def _fail_flush(self, message: str) -> None:
        # Not `defer`, whose item the rollback of an enclosing savepoint would discard.
        self._deferred.setdefault(_raise_first, []).append(message)


async def _raise_first(_unit: UnitOfWork, messages: list[str]) -> None:
    raise RuntimeError(messages[0])


@asynccontextmanager
async def open_unit(
    context: FrameworkContext, *, in_main_pool: bool = True, is_background: bool = False
) -> AsyncIterator[UnitOfWork]:
    """Open a unit of work that commits when the block ends, and rolls back if the block raises.

    Without `in_main_pool`, it uses the short-lock pool, in which a wait for a lock soon fails.

    Raises:
        UnavailableError: If nothing was committed. Retry.
        InDoubtError: If the connection was lost during the commit. Retry with the same idempotency key.
    """
    before_commit, after_commit = commit_failpoints(context.name)
    database = context.database if in_main_pool else context.short_lock_database

    async with database.transaction(is_background=is_background) as connection:
        unit = UnitOfWork(context, connection)
        try:
            yield unit
            await unit.flush()
        except Exception as error:
            note_payloads(error, *unit.payloads)
            raise
        finally:
            unit.is_closed = True
        failpoint(before_commit)
    failpoint(after_commit)

    # Any replica may commit a prepared transaction, or roll it back.
    if not connection.is_prepared:
        unit.notify_committed()


def run_callback(callback: Callable[[], object]) -> None:
    """Call an `after_commit` callback, and log its error. Raising would make the caller retry committed work."""
    try:
        callback()
    except Exception, asyncio.CancelledError:
        log.exception("after-commit callback failed")
