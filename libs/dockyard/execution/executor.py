"""The executor, which gives each invocation a database transaction: its own, or one that a group shares.

See ADR 60.
"""

import asyncio
import hashlib
import math
import re
from collections.abc import Awaitable, Callable, Hashable, Sequence
from contextlib import AbstractAsyncContextManager, nullcontext
from dataclasses import dataclass
from typing import Any, Generic, TypeVar
from weakref import WeakValueDictionary

from sqlalchemy.exc import StatementError

from dockyard.core.context import SHORT_LOCK_POOL_SIZE, ServiceContext
from dockyard.core.unit_of_work import UnitOfWork
from dockyard.errors import DockyardError, InDoubtError, LockTimeoutError, OverloadedError, check_timeout
from dockyard.runtime.batching import MONOTONIC, Batcher, LingerPolicy
from dockyard.telemetry import metrics
from dockyard.telemetry.logs import get_logger

ItemT = TypeVar("ItemT")
OutcomeT = TypeVar("OutcomeT")

# Claims the keys of some invocations, runs their handlers and stores their results, and returns one outcome for each.
TransactionBody = Callable[[UnitOfWork, Sequence[ItemT]], Awaitable[Sequence[OutcomeT]]]

GROUP_SIZE_MAX = 128
# How long an invocation may wait for its turn before it fails with a retryable error.
QUEUE_SECONDS_MAX = 5.0
# The code of that error, unless the invocation has waited for a locked row.
QUEUE_TIMEOUT = "queue-timeout"
# After that time, how often the caller checks whether a running invocation has been queued again.
RECHECK_SECONDS = 0.1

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


@dataclass(slots=True, eq=False)
class _Ticket(Generic[ItemT]):
    """A submitted invocation. It `is_queued` until it has a connection, and can be withdrawn until then."""

    item: ItemT
    is_queued: bool = True
    is_withdrawn: bool = False
    has_met_lock: bool = False


@dataclass(frozen=True, slots=True)
class _Finished(Generic[OutcomeT]):
    """The end of an invocation. It is wrapped so that a queue does not act on an outcome that is an exception."""

    outcome: OutcomeT | None = None
    error: Exception | None = None


class _MainPoolShares:
    """The limits on the connections of the main pool that a service's handlers use. Other work gets the rest."""

    def __init__(self, context: ServiceContext) -> None:
        self.first_attempts_max = max(1, context.settings.database_pool_size // 2)
        self.row_waiters_max = max(1, self.first_attempts_max - 1)
        self.first_attempts = asyncio.Semaphore(self.first_attempts_max)
        self.row_waiters = asyncio.Semaphore(self.row_waiters_max)


class Executor(Generic[ItemT, OutcomeT]):
    """The queue of one handler's invocations.

    By default each invocation has a transaction of its own, and invocations run concurrently. All executors of a
    service share a few connections that may wait for locks. While those are taken, an invocation uses one with a short
    lock timeout. If it then meets a locked row, it is rolled back and queues for that row in memory, and for a
    connection that is kept for such invocations. So the waiters for one row cannot take the pool, and neither can one
    handler.

    Args:
        context: The running service.
        name: The handler's name in metrics and errors.
        body: The work inside a transaction. If it raises, the transaction is rolled back.
        group_commit: If true, the invocations that arrive during one transaction share the next. If anything goes wrong
            in a group, it is rolled back, and each of its invocations gets its own transaction.
        linger: Delays a group to collect more invocations.
        rank: Returns an invocation's sort key; the lowest gets a connection or a locked row first.
    """

    def __init__(
        self,
        context: ServiceContext,
        name: str,
        body: TransactionBody[ItemT, OutcomeT],
        *,
        group_commit: bool = False,
        linger: LingerPolicy | None = None,
        rank: Callable[[ItemT], Any] | None = None,
    ) -> None:
        self._context = context
        self._name = name
        self._body = body
        self._keys = KeyedLocks()
        self._shares = context.get(_MainPoolShares)
        self._row_waiter_count = 0
        self._tasks: set[asyncio.Task[_Finished[OutcomeT]]] = set()
        self._groups: Batcher[_Ticket[ItemT], _Finished[OutcomeT] | None] | None = None
        if group_commit:
            self._groups = Batcher(name, self._run_group, batch_size_max=GROUP_SIZE_MAX, linger=linger)
            context.on_drain(self._groups.drain)
        self._singles: Batcher[_Ticket[ItemT], _Finished[OutcomeT]] = Batcher(
            f"{name} (alone)" if group_commit else name,
            self._run_single,
            batch_size_max=1,
            in_flight_max=self._shares.first_attempts_max + SHORT_LOCK_POOL_SIZE // 2,
            blocked_handler=self._run_row_waiter,
            blocked_in_flight_max=max(1, self._shares.row_waiters_max - 1),
            rank=None if rank is None else lambda ticket: rank(ticket.item),
        )
        context.on_drain(self._singles.drain)

    async def submit(
        self, item: ItemT, *, key: Hashable = None, deadline_at: float = math.inf, caller_seconds: float = math.inf
    ) -> OutcomeT:
        """Run an invocation, and return its outcome after the commit. Once it has begun, cancelling does not stop it.

        Args:
            item: Passed to the body.
            key: Invocations with the same key run in order, in separate transactions.
            deadline_at: The monotonic time after which the invocation is not begun.
            caller_seconds: How long the caller waits for the response. The invocation must begin within half of that,
                so that the caller learns in time that it has not.

        Raises:
            UnavailableError: If nothing was committed, for example after too long a wait for its turn.
            InDoubtError: If the connection was lost during the commit.
            Exception: Whatever the body raised. Nothing was committed.
        """
        ticket, wait_seconds = _Ticket(item), QUEUE_SECONDS_MAX + self._context.settings.breakpoint_seconds
        start_by = min(deadline_at, MONOTONIC() + wait_seconds)
        task = asyncio.get_running_loop().create_task(self._execute(ticket, key, start_by))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        try:
            await asyncio.wait([task], timeout=min(wait_seconds, caller_seconds / 2))
            while not task.done() and (not ticket.is_queued or (ticket.has_met_lock and MONOTONIC() < start_by)):
                await asyncio.wait([task], timeout=RECHECK_SECONDS)
        finally:
            if ticket.is_queued:
                ticket.is_withdrawn = True
                task.cancel()
        if not task.done():
            problem, code = ("waits for a locked row", "") if ticket.has_met_lock else ("is busy", QUEUE_TIMEOUT)
            raise OverloadedError(f"{self._name} {problem}; retry", code=code, retry_after_seconds=1.0)
        finished = task.result()
        if finished.error is not None:
            raise finished.error
        return finished.outcome  # type: ignore[return-value]  # None only with an error.

    def recheck_linger(self) -> None:
        """Make a group that is waiting for more invocations evaluate `linger` again."""
        if self._groups is not None:
            self._groups.recheck_linger()

    async def _execute(self, ticket: _Ticket[ItemT], key: Hashable, start_by: float) -> _Finished[OutcomeT]:
        try:
            async with self._keys.hold(key):
                finished = None if self._groups is None else await self._groups.submit(ticket, deadline=start_by)
                return finished or await self._singles.submit(ticket, deadline=start_by)
        except DockyardError as error:
            return _Finished(error=error)

    async def _run_group(self, tickets: Sequence[_Ticket[ItemT]]) -> Sequence[_Finished[OutcomeT] | None]:
        """Run invocations in one transaction. If it certainly did not commit, return None for each."""
        settings, outcomes = self._context.settings, None
        try:
            async with self._context.unit(wait_for_locks=False) as unit:
                unit.group_seconds_max = settings.group_commit_timeout_seconds + settings.breakpoint_seconds
                outcomes = await self._begin(unit, tickets)
        except Exception as error:
            if outcomes is not None and isinstance(error, InDoubtError):
                raise
            # The invocation that caused the error fails again in its own transaction.
            metrics.GROUPS_FAILED.labels(self._name).inc()
            extra = {"handler": self._name, "invocations": len(tickets), "error": type(error).__name__}
            log.info("group commit failed; running each invocation alone", extra=extra)
            for ticket in tickets:
                ticket.is_queued = True
            return [None] * len(tickets)
        return [_Finished(outcomes.get(ticket)) for ticket in tickets]

    async def _run_single(self, tickets: Sequence[_Ticket[ItemT]]) -> Sequence[_Finished[OutcomeT] | LockTimeoutError]:
        if not self._shares.first_attempts.locked() and not self._row_waiter_count:
            async with self._shares.first_attempts:
                return [await self._run(tickets, wait_for_locks=True)]
        finished = await self._run(tickets, wait_for_locks=False)
        if not isinstance(finished.error, LockTimeoutError):
            return [finished]
        tickets[0].is_queued = tickets[0].has_met_lock = True
        return [_name_locked_row(finished.error)]

    async def _run_row_waiter(self, tickets: Sequence[_Ticket[ItemT]]) -> Sequence[_Finished[OutcomeT]]:
        self._row_waiter_count += 1
        try:
            async with self._shares.row_waiters:
                return [await self._run(tickets, wait_for_locks=True)]
        finally:
            self._row_waiter_count -= 1

    async def _run(self, tickets: Sequence[_Ticket[ItemT]], *, wait_for_locks: bool) -> _Finished[OutcomeT]:
        try:
            async with self._context.unit(wait_for_locks=wait_for_locks) as unit:
                outcomes = await self._begin(unit, tickets)
        except Exception as error:  # noqa: BLE001  # `submit` raises it.
            return _Finished(error=error)
        return _Finished(outcomes.get(tickets[0]))

    async def _begin(self, unit: UnitOfWork, tickets: Sequence[_Ticket[ItemT]]) -> dict[_Ticket[ItemT], OutcomeT]:
        """Run the invocations that were not withdrawn while they waited for the connection."""
        begun = [ticket for ticket in tickets if not ticket.is_withdrawn]
        for ticket in begun:
            ticket.is_queued = False
        outcomes = await self._body(unit, [ticket.item for ticket in begun]) if begun else ()
        return dict(zip(begun, outcomes, strict=True))


def _name_locked_row(error: LockTimeoutError) -> LockTimeoutError:
    """Name the row of a lock error after the failed statement's condition, since PostgreSQL does not always report it.

    Of the invocations that failed on the same condition with the same values, only one at a time waits in the database.
    """
    cause = error.__cause__
    if error.row or not isinstance(cause, StatementError):
        return error
    condition, values = (cause.statement or "").rpartition("WHERE")[2], cause.params
    if isinstance(values, tuple):
        values = tuple(values[int(number) - 1 : int(number)] for number in re.findall(r"\$(\d+)", condition))
    digest = hashlib.sha256(repr((condition, values)).encode()).hexdigest()
    return LockTimeoutError.for_row(f"row {digest[:12]}")
