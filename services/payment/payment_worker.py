"""What events began goes on as soon as it is committed: the card processor is never called inside their transaction."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

from libs.runtime.clock import Clock
from libs.telemetry.logs import get_logger
from libs.telemetry.tracing import restore_context, use_context
from services.payment.domain import Payment

# Payments that wait to be carried on, about 500 bytes each; what does not fit is found by the loop that resumes.
QUEUE_SIZE_MAX = 4096
# Carried on at once; as many as calls to the processor may be under way.
WORKER_COUNT = 64

log = get_logger(__name__)


@dataclass(frozen=True, slots=True)
class PendingPayment:
    """A payment the processor has to be asked about, in the trace of who wanted it."""

    payment: Payment
    traceparent: str


class PaymentWorkerPool:
    """A bounded queue and its workers; `run` until cancelled. Nothing is lost with it: it is all written down.

    What waited for longer than `seconds_max` is left to the loop that resumes, which may have asked the processor
    about it: a refusal means something else then.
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
        # Each with the moment until which it is ours.
        self._queue: asyncio.Queue[tuple[float, PendingPayment]] = asyncio.Queue(queue_size_max)

    def enqueue(self, payments: Sequence[PendingPayment]) -> None:
        """Takes what was begun and committed, as far as there is room."""
        free_slots = self._queue.maxsize - self._queue.qsize()
        expires_at = self._clock.monotonic() + self._queue_timeout_seconds
        for pending in payments[:free_slots]:
            self._queue.put_nowait((expires_at, pending))
        if len(payments) > free_slots:
            log.warning("payments wait to be resumed", extra={"payments": len(payments) - free_slots})

    async def run(self) -> None:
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
