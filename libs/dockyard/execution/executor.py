"""The executor, which gives each call a database transaction: its own, or one that a group shares. See ADR 60."""

import asyncio
import hashlib
import math
from collections.abc import Awaitable, Callable, Hashable, Sequence
from contextlib import AbstractAsyncContextManager, nullcontext
from dataclasses import dataclass
from typing import Any, Generic, TypeVar
from weakref import WeakValueDictionary

from sqlalchemy.exc import StatementError

from dockyard.core.context import SHORT_LOCK_POOL_SIZE, ServiceContext
from dockyard.core.unit_of_work import UnitOfWork
from dockyard.errors import InDoubtError, LockTimeoutError
from dockyard.execution.watchdog import check_timeout
from dockyard.runtime.batching import MONOTONIC, Batcher, LingerPolicy
from dockyard.telemetry import metrics
from dockyard.telemetry.logs import get_logger

C = TypeVar("C")
R = TypeVar("R")

# Claims the keys of some calls, runs their handlers and stores their results, and returns one outcome for each.
TransactionBody = Callable[[UnitOfWork, Sequence[C]], Awaitable[Sequence[R]]]

GROUP_SIZE_MAX = 128
# How long a call may wait for its turn before it fails with `UnavailableError`.
QUEUE_SECONDS_MAX = 5.0

log = get_logger(__name__)


@dataclass(frozen=True, slots=True)
class HandlerOptions:
    """The options that all kinds of handler have. `Service.action` documents them."""

    timeout_seconds: float | None = None
    group_commit: bool = False

    def __post_init__(self) -> None:
        check_timeout(self.timeout_seconds)


class KeyedLocks:
    """One lock for each key that is in use. Waiters get a lock in the order of their arrival."""

    def __init__(self) -> None:
        self._locks: WeakValueDictionary[Hashable, asyncio.Lock] = WeakValueDictionary()

    def hold(self, key: Hashable) -> AbstractAsyncContextManager[None]:
        """Return the lock of a key. The key None has no lock."""
        return nullcontext() if key is None else self._locks.setdefault(key, asyncio.Lock())


@dataclass(frozen=True, slots=True)
class _Finished(Generic[R]):
    """The end of a call. It is wrapped so that a queue does not act on an outcome that is an exception."""

    outcome: R | None = None
    error: Exception | None = None


def _create_waiting_slots(context: ServiceContext) -> asyncio.Semaphore:
    return asyncio.Semaphore(_count_waiting_slots(context))


def _count_waiting_slots(context: ServiceContext) -> int:
    """Return how many connections of the main pool handlers may use. The rest serve queries and background tasks."""
    return max(1, context.settings.database_pool_size // 2)


class Executor(Generic[C, R]):
    """The queue of one handler's calls.

    By default each call has a transaction of its own, and calls run concurrently. All executors of a service share a
    few connections that may wait for locks. While those are taken, a call uses one with a short lock timeout. If it
    then meets a locked row, it is rolled back and queues for that row in memory. So the waiters for one row cannot take
    the pool, and neither can one handler.

    Args:
        context: The running service.
        name: The handler's name in metrics and errors.
        body: The work inside a transaction. If it raises, the transaction is rolled back.
        group_commit: If true, the calls that arrive during one transaction share the next. If anything goes wrong in
            a group, it is rolled back, and each of its calls gets its own transaction.
        linger: Delays a group to collect more calls.
        rank: Returns a call's sort key; the lowest gets a connection or a locked row first.
    """

    def __init__(
        self,
        context: ServiceContext,
        name: str,
        body: TransactionBody[C, R],
        *,
        group_commit: bool = False,
        linger: LingerPolicy | None = None,
        rank: Callable[[C], Any] | None = None,
    ) -> None:
        self._context = context
        self._name = name
        self._body = body
        self._keys = KeyedLocks()
        self._waiting_slots = context.get(_create_waiting_slots)
        self._row_waiter_count = 0
        slot_count = _count_waiting_slots(context)
        self._groups: Batcher[C, _Finished[R] | None] | None = None
        if group_commit:
            self._groups = Batcher(name, self._run_group, batch_size_max=GROUP_SIZE_MAX, linger=linger)
            context.on_drain(self._groups.drain)
        self._singles: Batcher[C, _Finished[R]] = Batcher(
            f"{name} (alone)" if group_commit else name,
            self._run_single,
            batch_size_max=1,
            in_flight_max=slot_count + SHORT_LOCK_POOL_SIZE // 2,
            blocked_handler=self._run_row_waiter,
            blocked_in_flight_max=max(1, slot_count // 2),
            rank=rank,
        )
        context.on_drain(self._singles.drain)

    async def submit(self, call: C, *, key: Hashable = None, deadline_at: float = math.inf) -> R:
        """Run a call, and return its outcome after the commit. Once it has begun, cancelling does not stop it.

        Args:
            call: Passed to the body.
            key: Calls with the same key run in order, in separate transactions.
            deadline_at: The monotonic time after which the call is not begun.

        Raises:
            UnavailableError: If nothing was committed.
            InDoubtError: If the connection was lost during the commit.
            Exception: Whatever the body raised. Nothing was committed.
        """
        start_by = self._start_by(deadline_at)
        async with self._keys.hold(key):
            finished = None
            if self._groups is not None:
                finished = await self._groups.submit(call, deadline=start_by)
                start_by = self._start_by(deadline_at)
            finished = finished or await self._singles.submit(call, deadline=start_by)
        if finished.error is not None:
            raise finished.error
        return finished.outcome  # type: ignore[return-value]  # None only with an error.

    def recheck_linger(self) -> None:
        """Make a group that is waiting for more calls evaluate `linger` again."""
        if self._groups is not None:
            self._groups.recheck_linger()

    def _start_by(self, deadline_at: float) -> float:
        return min(deadline_at, MONOTONIC() + QUEUE_SECONDS_MAX + self._context.settings.breakpoint_seconds)

    async def _run_group(self, calls: Sequence[C]) -> Sequence[_Finished[R] | None]:
        """Run calls in one transaction. If it certainly did not commit, return None for each."""
        settings, outcomes = self._context.settings, None
        try:
            async with self._context.unit(wait_for_locks=False) as unit:
                unit.group_seconds_max = settings.group_commit_timeout_seconds + settings.breakpoint_seconds
                outcomes = await self._body(unit, calls)
        except Exception as error:  # The call that caused it fails again in its own transaction.
            if outcomes is not None and isinstance(error, InDoubtError):
                raise
            metrics.GROUPS_FAILED.labels(self._name).inc()
            extra = {"handler": self._name, "calls": len(calls), "error": type(error).__name__}
            log.info("group commit failed; running each call alone", extra=extra)
            return [None] * len(calls)
        return [_Finished(outcome) for outcome in outcomes]

    async def _run_single(self, calls: Sequence[C]) -> Sequence[_Finished[R] | LockTimeoutError]:
        if not self._waiting_slots.locked() and not self._row_waiter_count:
            async with self._waiting_slots:
                return [await self._run(calls, wait_for_locks=True)]
        finished = await self._run(calls, wait_for_locks=False)
        return [_name_locked_row(finished.error) if isinstance(finished.error, LockTimeoutError) else finished]

    async def _run_row_waiter(self, calls: Sequence[C]) -> Sequence[_Finished[R]]:
        self._row_waiter_count += 1
        try:
            async with self._waiting_slots:
                return [await self._run(calls, wait_for_locks=True)]
        finally:
            self._row_waiter_count -= 1

    async def _run(self, calls: Sequence[C], *, wait_for_locks: bool) -> _Finished[R]:
        try:
            async with self._context.unit(wait_for_locks=wait_for_locks) as unit:
                (outcome,) = await self._body(unit, calls)
        except Exception as error:  # noqa: BLE001  # `submit` raises it.
            return _Finished(error=error)
        return _Finished(outcome)


def _name_locked_row(error: LockTimeoutError) -> LockTimeoutError:
    """Name the row of a lock error after the statement that failed, since PostgreSQL does not always report the row.

    Of the calls that failed on the same statement with the same parameters, only one at a time waits in the database.
    """
    cause = error.__cause__
    if error.row or not isinstance(cause, StatementError):
        return error
    digest = hashlib.sha256(repr((cause.statement, cause.params)).encode()).hexdigest()
    return LockTimeoutError.for_row(f"row {digest[:12]}")
