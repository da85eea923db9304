"""A participant that held something long enough asks what became of it; it never decides by itself.

Letting go of a hold on one side while a confirmation may still come is the mistake; keeping it for ever because the
coordinator is gone is the other one. So the hold stays until the coordinator, or whoever took over its log, answers.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence

from libs.kernel.errors import DockyardError, InDoubtError, UnavailableError
from libs.participant.outcomes import Coordinator, Outcome
from libs.runtime.clock import Clock
from libs.telemetry.logs import get_logger

# Transactions asked about in one call.
BATCH_SIZE_MAX = 100
POLL_INTERVAL_SECONDS = 1.0
# A coordinator that does not answer is not asked more often than this.
BACKOFF_SECONDS_MAX = 10.0

log = get_logger(__name__)


# Finds the transactions that are overdue, longest ago first; at most so many.
FindExpired = Callable[[int], Awaitable[Sequence[str]]]
# Makes an effect final, or takes it back; once, whoever else says the same.
ApplyOutcome = Callable[[str, Outcome], Awaitable[None]]


class HoldResolver:
    """Asks again and again about what is overdue; `run` until cancelled.

    What is held and what is prepared have an inquiry each: a hold that is to be ended may wait for a row that something
    prepared keeps, and must not keep that from being ended.
    """

    def __init__(
        self,
        find_expired: FindExpired,
        apply_outcome: ApplyOutcome,
        coordinator: Coordinator,
        clock: Clock,
        interval_seconds: float = POLL_INTERVAL_SECONDS,
    ) -> None:
        self._find_expired = find_expired
        self._apply_outcome = apply_outcome
        self._coordinator = coordinator
        self._clock = clock
        self._interval_seconds = interval_seconds

    async def run(self) -> None:
        failures = 0
        while True:
            try:
                await self.poll()
            except (UnavailableError, InDoubtError) as error:
                failures += 1
                if failures == 1:
                    log.warning("holds wait for their coordinator", extra={"error": error.message})
            else:
                failures = 0
            delay_seconds = min(self._interval_seconds * 2 ** min(failures, 10), BACKOFF_SECONDS_MAX)
            await self._clock.sleep(delay_seconds)

    async def poll(self) -> int:
        """Asks about what is overdue; returns how many were settled. Raises Unavailable or InDoubt."""
        transaction_ids = await self._find_expired(BATCH_SIZE_MAX)
        if not transaction_ids:
            return 0
        outcomes = await self._coordinator.resolve(transaction_ids)
        decided = [
            (transaction_id, outcome)
            for transaction_id, outcome in zip(transaction_ids, outcomes, strict=True)
            if outcome is not Outcome.UNDECIDED
        ]
        # Together: one may wait for rows that another keeps, and what is asked together is done in one batch.
        async with asyncio.TaskGroup() as group:
            for transaction_id, outcome in decided:
                group.create_task(self._resolve_one(transaction_id, outcome))
        return len(decided)

    async def _resolve_one(self, transaction_id: str, outcome: Outcome) -> None:
        """One that cannot be settled now does not keep the others."""
        extra = {"transaction_id": transaction_id, "outcome": outcome.value}
        try:
            await self._apply_outcome(transaction_id, outcome)
        except DockyardError as error:
            log.warning("a hold could not be settled", extra={**extra, "error": error.message})
        except Exception:  # the outermost loop of one settlement: a bug in it is not the others'
            log.exception("a hold cannot be settled", extra=extra)
        else:
            log.info("an overdue hold was settled", extra=extra)
