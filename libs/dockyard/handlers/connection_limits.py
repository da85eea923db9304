"""The limits that decide which invocation gets a database connection, and from which pool.

A transaction that waits for a locked row keeps its connection. Without limits, the waiters for one
row, or one slow handler, would take all connections. So handlers use two pools (ADR 18):

- In the main pool (8 connections by default), a transaction may wait for a lock.
- In the short-lock pool (4 connections), a transaction fails after it has waited for 0.1 s.

An invocation's *first attempt* uses the main pool if there is room and its handler has no row
waiter. Otherwise it uses the short-lock pool. If it meets a locked row there, or loses a version
conflict in either pool, it is rolled back. It is then repeated as a *row waiter*, always in the main
pool. So 8 first attempts can run at once: 4 in the main pool, and 4 in the short-lock pool.

| At most | Of these at once                | So that                                              |
|---------|---------------------------------|------------------------------------------------------|
| 4       | first attempts in the main pool | row waiters and queries have the other half          |
| 6       | first attempts of one handler   | other handlers have half of the short-lock pool      |
| 4       | first attempts of all jobs      | requests have the other 4 of the 8 first attempts    |
| 3       | first attempts of one job kind  | another kind of job can run                          |
| 3       | row waiters                     | one connection of the main pool is left for queries  |
| 2       | row waiters of one handler      | another handler can wait for its row                 |
| 2       | row waiters of all jobs         | a request can wait for its row                       |
| 1       | retries after an idle timeout   | code that blocks the event loop fails only by itself |

The numbers are for one replica with the default `database_pool_size`. Each limit admits invocations
in the order of their arrival. A group (`group_commit=True`) is not counted: a handler runs one
group at a time, in the short-lock pool.

The jobs of one kind have only a few slots, which the waiters for one row could fill. So once a job
has reached the lock timeout, its kind *avoids locks* for a minute. Its first attempts then wait only
0.1 s, in either pool. One job at a time waits for its row, and the others are retried later.

`dockyard.db.database` has one more limit: all background transactions together, such as those of
jobs, subscribers and projections, get at most three quarters of each pool.
"""

import asyncio
import math
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager, nullcontext
from dataclasses import dataclass

from dockyard.batching.batcher import MONOTONIC
from dockyard.context.framework_context import SHORT_LOCK_POOL_SIZE, FrameworkContext

# Longer than the delay between two attempts of a job, so that a row which is still locked is found in time.
LOCK_AVOIDANCE_SECONDS = 60.0


@dataclass(frozen=True, slots=True)
class Admission:
    """The pool that an attempt uses, and whether the attempt may wait for a lock for more than 0.1 s."""

    in_main_pool: bool
    may_wait: bool


WAITING = Admission(in_main_pool=True, may_wait=True)
NOT_WAITING = Admission(in_main_pool=True, may_wait=False)
SHORT_LOCK_POOL = Admission(in_main_pool=False, may_wait=False)


class ConnectionLimits:
    """One handler's access to the connections that all handlers of a service share.

    An invocation passes the narrowest limit first. So while it waits behind its own handler, it
    holds nothing that other handlers need.

    Args:
        context: The running service.
        is_job: True for the handler of a timer, a schedule or a queued event.

    Attributes:
        max_first_attempts: How many first attempts of this handler can run at once.
    """

    def __init__(self, context: FrameworkContext, *, is_job: bool) -> None:
        shared = context.get(_SharedLimits)
        self._shared = shared
        self._is_job = is_job
        self._row_waiter_count = 0
        self._avoid_locks_until = -math.inf

        if is_job:
            self.max_first_attempts = _all_but_one(shared.max_main_pool_attempts)
            self._row_waiters = shared.job_row_waiters
        else:
            self.max_first_attempts = shared.max_main_pool_attempts + SHORT_LOCK_POOL_SIZE // 2
            self._row_waiters = asyncio.Semaphore(_all_but_one(shared.max_row_waiters))
        self._first_attempts = asyncio.Semaphore(self.max_first_attempts)

    @property
    def avoids_locks(self) -> bool:
        """Whether this is a kind of job that has recently found a row that stays locked."""
        return MONOTONIC() < self._avoid_locks_until

    def note_lock_timeout(self) -> None:
        """Record that an attempt has waited for a lock for as long as it may."""
        if self._is_job:
            self._avoid_locks_until = MONOTONIC() + LOCK_AVOIDANCE_SECONDS

    @asynccontextmanager
    async def first_attempt(self) -> AsyncIterator[Admission]:
        """Admit a first attempt to the main pool or to the short-lock pool."""
        job_limit = self._shared.job_first_attempts if self._is_job else nullcontext()

        async with self._first_attempts, job_limit:
            is_main_pool_full = self._shared.main_pool_attempts.locked()
            # If the handler already waits for a row, this invocation may well need the same row.
            expects_lock = self._row_waiter_count > 0 or self.avoids_locks

            # Jobs stay in the main pool if they can, because only that pool grows with the settings.
            if is_main_pool_full or (expects_lock and not self._is_job):
                yield SHORT_LOCK_POOL
            else:
                async with self._shared.main_pool_attempts:
                    yield NOT_WAITING if expects_lock else WAITING

    @asynccontextmanager
    async def row_waiter(self) -> AsyncIterator[None]:
        """Admit a transaction to the main pool that is expected to wait for a row."""
        async with self._row_waiters:
            self._row_waiter_count += 1
            try:
                async with self._shared.row_waiters:
                    yield
            finally:
                self._row_waiter_count -= 1

    def after_idle_timeout(self) -> AbstractAsyncContextManager[None]:
        """Admit an invocation whose last transaction the database has ended for being idle.

        Code that blocks the event loop makes all open transactions idle. If they were retried
        together, it would end them again in every attempt, and they would all be parked with it.
        The invocation must then pass the other limits too.
        """
        return self._shared.after_idle_timeout


class _SharedLimits:
    """The limits that count the invocations of all handlers. A service has one instance."""

    def __init__(self, context: FrameworkContext) -> None:
        self.max_main_pool_attempts = max(1, context.settings.database_pool_size // 2)
        self.main_pool_attempts = asyncio.Semaphore(self.max_main_pool_attempts)
        self.job_first_attempts = asyncio.Semaphore(max(2, self.max_main_pool_attempts))

        self.max_row_waiters = _all_but_one(self.max_main_pool_attempts)
        self.row_waiters = asyncio.Semaphore(self.max_row_waiters)
        self.job_row_waiters = asyncio.Semaphore(_all_but_one(self.max_row_waiters))

        self.after_idle_timeout = asyncio.Lock()


def _all_but_one(connections: int) -> int:
    return max(1, connections - 1)
