"""The participant's side of the termination protocol: ask the coordinator about expired holds and prepares.

A participant never decides alone. Releasing a hold is unsafe while a confirm may still arrive, and keeping it forever
after a coordinator crash blocks the resource. The hold therefore stays until any replica of the coordinator returns the
outcome. See docs/coordination.md.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence

from dockyard.errors import DockyardError, InDoubtError, UnavailableError
from dockyard.participant.transaction_outcome import OutcomeResolver, TransactionOutcome
from dockyard.runtime.clock import Clock
from dockyard.telemetry.logs import get_logger

# The number of transactions in one request to the coordinator.
BATCH_SIZE_MAX = 100
POLL_INTERVAL_SECONDS = 1.0
# The upper limit of the exponential backoff after failed polls.
BACKOFF_SECONDS_MAX = 10.0

log = get_logger(__name__)


# Returns the ids of expired transactions, oldest first, up to the given limit.
FindExpired = Callable[[int], Awaitable[Sequence[str]]]
# Confirms or cancels a transaction. It must be idempotent, because the coordinator may send the same decision.
ApplyOutcome = Callable[[str, TransactionOutcome], Awaitable[None]]


class ExpiredHoldResolver:
    """A background task that confirms or cancels expired reservations (holds), as the coordinator decides.

    Use one resolver for holds and another for prepared transactions. Finishing a hold may wait for a row that a
    prepared transaction has locked, and must not delay the resolution of that transaction.
    """

    def __init__(
        self,
        find_expired: FindExpired,
        apply_outcome: ApplyOutcome,
        coordinator: OutcomeResolver,
        clock: Clock,
        interval_seconds: float = POLL_INTERVAL_SECONDS,
    ) -> None:
        self._find_expired = find_expired
        self._apply_outcome = apply_outcome
        self._coordinator = coordinator
        self._clock = clock
        self._interval_seconds = interval_seconds

    async def run(self) -> None:
        """Resolve expired reservations periodically until cancelled, with exponential backoff after a failure."""
        failures = 0
        while True:
            try:
                await self.poll()
            except (UnavailableError, InDoubtError) as error:
                failures += 1
                if failures == 1:
                    log.warning("hold resolver poll failed; retrying with backoff", extra={"error": error.message})
            else:
                failures = 0
            delay_seconds = min(self._interval_seconds * 2 ** min(failures, 10), BACKOFF_SECONDS_MAX)
            await self._clock.sleep(delay_seconds)

    async def poll(self) -> int:
        """Ask the coordinator about one batch of expired reservations, and confirm or cancel each as it decides.

        Returns:
            The number of transactions that the coordinator has decided.

        Raises:
            UnavailableError: If the database or the coordinator is unavailable.
            InDoubtError: If the coordinator's response is lost.
        """
        transaction_ids = await self._find_expired(BATCH_SIZE_MAX)
        if not transaction_ids:
            return 0
        outcomes = await self._coordinator.resolve(transaction_ids)
        decided = [
            (transaction_id, outcome)
            for transaction_id, outcome in zip(transaction_ids, outcomes, strict=True)
            if outcome is not TransactionOutcome.UNDECIDED
        ]
        # Apply concurrently: one transaction may wait for rows that another has locked, and concurrent commands share a
        # batch.
        async with asyncio.TaskGroup() as group:
            for transaction_id, outcome in decided:
                group.create_task(self._resolve_one(transaction_id, outcome))
        return len(decided)

    async def _resolve_one(self, transaction_id: str, outcome: TransactionOutcome) -> None:
        """Confirm or cancel one expired reservation as the coordinator decided. An error is logged, not raised."""
        extra = {"transaction_id": transaction_id, "outcome": outcome.value}
        try:
            await self._apply_outcome(transaction_id, outcome)
        except DockyardError as error:
            log.warning("hold resolver could not apply an outcome", extra={**extra, "error": error.message})
        except Exception:  # A bug that affects one transaction must not stop the others.
            log.exception("hold resolver failed unexpectedly to apply an outcome", extra=extra)
        else:
            log.info("expired hold resolved", extra=extra)
