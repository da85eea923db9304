"""What events began goes on as soon as it is committed: the card processor is never called inside their transaction."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

from libs.runtime.clock import Clock
from libs.telemetry.logs import get_logger
from libs.telemetry.tracing import restore_context, use_context
from services.payment.domain import Payment

# Payments that wait to be carried on, about 500 bytes each; what does not fit is found by the loop that resumes.
WAITING_MAX = 4096
# Carried on at once; as many as calls to the processor may be under way.
WORKERS = 64

log = get_logger(__name__)


@dataclass(frozen=True, slots=True)
class BegunPayment:
    """A payment the processor has to be asked about, in the trace of who wanted it."""

    payment: Payment
    traceparent: str


class Background:
    """A bounded queue and its workers; `run` until cancelled. Nothing is lost with it: it is all written down.

    What waited for longer than `seconds_max` is left to the loop that resumes, which may have asked the processor
    about it: a refusal means something else then.
    """

    def __init__(
        self,
        carry_on: Callable[[Payment], Awaitable[None]],
        clock: Clock,
        seconds_max: float,
        waiting_max: int = WAITING_MAX,
    ) -> None:
        self._carry_on = carry_on
        self._clock = clock
        self._seconds_max = seconds_max
        # Each with the moment until which it is ours.
        self._waiting: asyncio.Queue[tuple[float, BegunPayment]] = asyncio.Queue(waiting_max)

    def take_on(self, begun: Sequence[BegunPayment]) -> None:
        """Takes what was begun and committed, as far as there is room."""
        room = self._waiting.maxsize - self._waiting.qsize()
        until = self._clock.monotonic() + self._seconds_max
        for one in begun[:room]:
            self._waiting.put_nowait((until, one))
        if len(begun) > room:
            log.warning("payments wait to be resumed", extra={"payments": len(begun) - room})

    async def run(self) -> None:
        async with asyncio.TaskGroup() as group:
            for _ in range(WORKERS):
                group.create_task(self._work())

    async def _work(self) -> None:
        while True:
            until, one = await self._waiting.get()
            if self._clock.monotonic() >= until:
                continue
            with use_context(restore_context(one.traceparent)):
                await self._carry_on(one.payment)
