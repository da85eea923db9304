"""Background workers that call the payment provider for payments started by checkout events.

The call happens after the event's transaction has committed, never inside it.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

from dockyard.runtime.clock import Clock
from dockyard.telemetry.logs import get_logger
from dockyard.telemetry.tracing import restore_context, use_context
from payment.domain import Payment

# A queued payment takes about 500 bytes. Payments that do not fit are left to the recovery task.
QUEUE_SIZE_MAX = 4096
# The number of queued payments that are processed concurrently.
WORKER_COUNT = 64

log = get_logger(__name__)


@dataclass(frozen=True, slots=True)
class QueuedPayment:
    """A payment that needs a provider call, with the trace context of the event that started it."""

    payment: Payment
    traceparent: str


class PaymentWorkerPool:
    """A bounded in-memory queue of pending payments and the workers that resume them.

    The payments are already in the database, so losing the queue loses nothing. A payment that has been queued for
    longer than `queue_timeout_seconds` is left to the recovery task. That task may already have called the provider,
    and a worker would then mistake a rejection for a decline.
    """

    def __init__(
        self,
        resume: Callable[[Payment], Awaitable[None]],
        clock: Clock,
        queue_timeout_seconds: float,
        queue_size_max: int = QUEUE_SIZE_MAX,
    ) -> None:
        self._resume = resume
        self._clock = clock
        self._queue_timeout_seconds = queue_timeout_seconds
        # Items are (monotonic expiry time, payment).
        self._queue: asyncio.Queue[tuple[float, QueuedPayment]] = asyncio.Queue(queue_size_max)

    def enqueue(self, payments: Sequence[QueuedPayment]) -> None:
        """Queue committed payments for the workers. Those that do not fit are left to the recovery task."""
        free_slots = self._queue.maxsize - self._queue.qsize()
        expires_at = self._clock.monotonic() + self._queue_timeout_seconds
        for pending in payments[:free_slots]:
            self._queue.put_nowait((expires_at, pending))
        if len(payments) > free_slots:
            log.warning("payment queue is full; deferring to recovery", extra={"payments": len(payments) - free_slots})

    async def run(self) -> None:
        """Run the payment workers until cancelled."""
        async with asyncio.TaskGroup() as group:
            for _ in range(WORKER_COUNT):
                group.create_task(self._run_worker())

    async def _run_worker(self) -> None:
        while True:
            expires_at, pending = await self._queue.get()
            if self._clock.monotonic() >= expires_at:
                continue
            with use_context(restore_context(pending.traceparent)):
                await self._resume(pending.payment)
