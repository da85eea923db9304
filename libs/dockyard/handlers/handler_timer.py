"""The timeout of one invocation, which does not count the time for which it waits for locks.

With a timeout of 4.5 s, a handler that has waited 3 s for a row times out after 7.5 s. However long
it waits, it is ended after twice its timeout, so that it cannot keep its own locks for ever.
The replay of a long stream that has no valid snapshot does not count either.
"""

import asyncio
import math
from collections.abc import Callable

from dockyard.process.progress import report_progress
from dockyard.request.time_limits import TimeLimit

# How often the watchdog asks the server whether a running handler waits for a lock.
LOCK_CHECK_SECONDS = 0.25


class HandlerTimer:
    """A running timeout.

    Args:
        limit: The handler's timeout, which may be infinite. The timer moves its end, for circuit breakers to see.
        on_timeout: Called with this timer when the time is over.
    """

    def __init__(self, limit: TimeLimit, on_timeout: Callable[[HandlerTimer], None]) -> None:
        self.seconds = limit.timeout_seconds
        self._limit = limit
        self._on_timeout = on_timeout
        self._loop = asyncio.get_running_loop()

        self._waited_seconds = 0.0
        self._counted_until = self._loop.time()
        self._handle: asyncio.TimerHandle | None = None

        self._schedule()
        report_progress(2 * self.seconds)

    @property
    def is_cut_short(self) -> bool:
        """Whether the handler has waited for so long that it cannot get all of its own time."""
        return self._waited_seconds > self.seconds

    def note_lock_wait(self, *, has_continued: bool = False) -> None:
        """Extend the timeout, because a check has found the handler waiting for a lock.

        The wait may have begun just after the previous check, and may last until just before the next.
        All of that time is counted, so that the error of the estimate favours the handler.

        Args:
            has_continued: True if the previous check found the same statement waiting, however long ago that was.
        """
        now = self._loop.time()
        since = self._counted_until
        if not has_continued:
            since = max(since, now - LOCK_CHECK_SECONDS)

        self._counted_until = now + LOCK_CHECK_SECONDS
        waited_before = min(self._waited_seconds, self.seconds)
        self._waited_seconds += self._counted_until - since
        self._limit.ends_at += min(self._waited_seconds, self.seconds) - waited_before

    def restart(self) -> None:
        """Grant the whole timeout again, from now on."""
        self._limit.ends_at = self._loop.time() + self.seconds
        self._waited_seconds = 0.0

    def cancel(self) -> None:
        """Stop the timer."""
        if self._handle is not None:
            self._handle.cancel()

    def _schedule(self) -> None:
        if self.seconds < math.inf:
            self._handle = self._loop.call_at(self._limit.ends_at, self._expire)

    def _expire(self) -> None:
        """Report the timeout, unless its end has moved or is about to."""
        if self._limit.extensions:
            report_progress(self.seconds)
            self._handle = self._loop.call_later(LOCK_CHECK_SECONDS, self._expire)
        elif not self._limit.has_passed:
            report_progress(2 * self.seconds)
            self._schedule()
        else:
            self._on_timeout(self)
