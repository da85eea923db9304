"""The ticket of a submitted invocation, which knows for how long the invocation may wait."""

import asyncio
import math
from dataclasses import dataclass, field

from dockyard.batching.batcher import MONOTONIC, expired_in_queue_error
from dockyard.errors import QUEUE_TIMEOUT, DockyardError, OverloadedError
from dockyard.handlers.setbacks import Setbacks
from dockyard.request.metadata import RequestMetadata

# The shortest wait for another turn, after a failed group or a locked row.
MIN_REQUEUE_SECONDS = 0.1


@dataclass(slots=True, eq=False)
class Ticket[ItemT]:
    """A submitted invocation, which is either queued or running.

    It is queued until it has a connection, and again before each repeat. Only while it is queued
    can it time out, or be cancelled by its caller. All times are monotonic.

    There are four deadlines. If a coordinator waits 10 s for the response, `begin_by` is at 5 s,
    `lock_deadline` at 8.5 s, and `deadline_at` at 10 s. Those three are fixed. `expires_at` is set
    for each wait in the queue, from the queue's timeout, `begin_by` and `deadline_at`.

    Attributes:
        item: The argument for the transaction's body.
        deadline_at: The caller's deadline, after which it is not begun.
        request: The caller's request. If its client has disconnected, the invocation is not begun.
        begin_by: The time after which it is neither begun nor repeated, so that the error still
            reaches its caller.
        lock_deadline: The time at which it stops waiting for a lock, for the same reason.
        setbacks: What its discarded attempts have met, also before its caller retried it.
        timeout: Cancels `task` at `expires_at`, if the invocation is still queued.
        task: The task that runs the invocation.
        expires_at: The time at which its latest wait in the queue ends.
        has_met_lock: True if its first attempt was rolled back because of a locked row.
    """

    item: ItemT
    deadline_at: float
    request: RequestMetadata
    begin_by: float
    lock_deadline: float
    setbacks: Setbacks = field(default_factory=Setbacks)
    timeout: asyncio.Timeout = field(default_factory=lambda: asyncio.timeout(None))
    task: asyncio.Task[object] = field(init=False)
    is_queued: bool = True
    expires_at: float = math.inf
    has_met_lock: bool = False

    def start_waiting(self, max_seconds: float) -> None:
        """Mark the invocation as queued, with a new timeout."""
        self._wait_until(min(MONOTONIC() + max_seconds, self.begin_by))

    def resume_waiting(self) -> None:
        """Mark the invocation as queued again, with what is left of its last timeout."""
        self._wait_until(max(self.expires_at, MONOTONIC() + MIN_REQUEUE_SECONDS))

    def begin(self) -> bool:
        """Mark the invocation as running. Return False if it timed out or its caller has gone."""
        if self.task.done() or self.task.cancelling():
            return False
        if self.is_queued and self.request.is_expired(MONOTONIC()):
            return False

        self.is_queued = False
        self.timeout.reschedule(None)
        return True

    def explain_timeout(self, handler: str) -> DockyardError:
        """Return the error that tells the caller why the invocation was queued for too long."""
        if self.setbacks.conflict is not None:
            return self.setbacks.conflict

        if self.has_met_lock:
            message = f"{handler} waits for a locked row; retry"
        elif self.expires_at == self.deadline_at:
            return expired_in_queue_error()
        else:
            message = f"{handler} is busy; retry"
        return OverloadedError(message, code=QUEUE_TIMEOUT, retry_after_seconds=1.0)

    def _wait_until(self, until: float) -> None:
        self.is_queued = True
        self.expires_at = min(until, self.deadline_at)

        loop = asyncio.get_running_loop()
        self.timeout.reschedule(loop.time() + self.expires_at - MONOTONIC())
