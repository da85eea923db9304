"""Calling a service's handlers for a batch: prefetching, result checks and lock conflicts."""

import hashlib
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Generic, TypeVar

from sqlalchemy.exc import StatementError

from dockyard.core.unit_of_work import NO_WAIT_LOCK_TIMEOUT_MS, SET_LOCK_TIMEOUT, UnitOfWork
from dockyard.db.database import SHORT_LOCK_TIMEOUT_MS
from dockyard.errors import LockTimeoutError
from dockyard.payloads import Codec
from dockyard.transaction import Transaction

T = TypeVar("T")
R = TypeVar("R")


class Prefetch(Generic[T]):
    """A prefetch hook of an action or command. In a handler, call it to get what the hook returned for the batch."""

    def __init__(self, load: Callable[[Transaction, Sequence[Any]], Awaitable[T]]) -> None:
        self._load = load

    def __call__(self, tx: Transaction) -> T:
        """Return the hook's result. Raises `RuntimeError` in a handler that the hook does not run before."""
        if self not in tx.unit.cache:
            raise RuntimeError(f"{self._load.__name__} runs only before the handlers that receive a request")
        loaded: T = tx.unit.cache[self]
        return loaded

    async def load(self, unit: UnitOfWork, requests: Sequence[Any]) -> None:
        """Run the hook. The framework calls this before the handlers."""
        unit.cache[self] = await self._load(Transaction(unit), requests)


async def call_handlers(
    unit: UnitOfWork,
    items: Sequence[T],
    handler: Callable[[T], Awaitable[R]],
    prefetch: Callable[[Sequence[T]], Awaitable[object]] | None = None,
    *,
    wait_for_locks: bool,
) -> list[R | Exception]:
    """Call `handler` for each item, and return each result or exception. A call that fails writes nothing.

    Unless `wait_for_locks` is set, an item that needs a locked row gets a `LockTimeoutError` almost at once.
    """
    if wait_for_locks or not items:
        outcomes = await unit.run_each(items, handler, prefetch)
    else:
        await unit.connection.execute(SET_LOCK_TIMEOUT, {"timeout_ms": str(NO_WAIT_LOCK_TIMEOUT_MS)})
        outcomes = await unit.run_each(items, handler, prefetch)
        await unit.connection.execute(SET_LOCK_TIMEOUT, {"timeout_ms": str(SHORT_LOCK_TIMEOUT_MS)})
    return [_name_locked_row(outcome) if isinstance(outcome, LockTimeoutError) else outcome for outcome in outcomes]


def check_result(handler: Callable[..., Any], result: R, codec: Codec[R]) -> R:
    """Return a handler's result. Raises `TypeError` if it does not have the declared type."""
    if not isinstance(result, codec.type):
        raise TypeError(f"{handler.__name__} must return {codec.name}, but returned {type(result).__name__}")
    return result


def _name_locked_row(error: LockTimeoutError) -> LockTimeoutError:
    """Name the row of a lock error after the statement that failed, since PostgreSQL does not always report the row.

    Commands that failed on the same statement with the same parameters then wait together, on one connection.
    """
    cause = error.__cause__
    if error.row or not isinstance(cause, StatementError):
        return error
    digest = hashlib.sha256(repr((cause.statement, cause.params)).encode()).hexdigest()
    return LockTimeoutError.for_row(f"row {digest[:12]}")
