"""Deadline enforcement for choreographed checkouts, which have no coordinator to time them out.

A checkout that makes no progress before its deadline is aborted, and the participants compensate. If the compensation
stalls too, the checkout is parked for an operator, because the order service cannot tell whether the payment was
refunded. See docs/coordination.md.
"""

from collections.abc import Sequence
from datetime import datetime

from dockyard.errors import DockyardError, InDoubtError, UnavailableError
from dockyard.runtime.clock import Clock
from dockyard.telemetry.logs import get_logger
from order.choreography import CHECKOUT_TIMED_OUT, ChoreographyStage
from order.handlers import AbortCheckout, OrderWriteResult, execute_commands
from order.ports import StalledCheckout, UnitOfWork, UnitOfWorkFactory

POLL_INTERVAL_SECONDS = 1.0
BACKOFF_SECONDS_MAX = 10.0
# Maximum number of checkouts aborted or parked in one transaction.
BATCH_SIZE_MAX = 100

log = get_logger(__name__)


class ChoreographyTimeoutMonitor:
    """Background task that aborts or parks overdue choreographed checkouts. Safe to run on every replica."""

    def __init__(self, uow_factory: UnitOfWorkFactory, clock: Clock) -> None:
        self._uow_factory = uow_factory
        self._clock = clock

    async def run(self) -> None:
        failures = 0
        while True:
            try:
                count = await self.handle_stalled()
            except (UnavailableError, InDoubtError) as error:
                failures += 1
                if failures == 1:
                    log.warning("choreography timeout monitor: poll failed", extra={"error": error.message})
            else:
                failures = 0
                if count == BATCH_SIZE_MAX:
                    continue
            delay_seconds = min(POLL_INTERVAL_SECONDS * 2 ** min(failures, 10), BACKOFF_SECONDS_MAX)
            await self._clock.sleep(delay_seconds)

    async def handle_stalled(self) -> int:
        """Abort one batch of overdue choreographed checkouts, and return the size of the batch.

        A checkout that is already aborted, or cannot be aborted, is parked for an operator instead.

        Raises:
            UnavailableError: If the database is unavailable.
            InDoubtError: If the outcome of the commit is unknown.
        """
        if not await self._uow_factory.has_stalled_checkouts():
            return 0
        async with self._uow_factory.open() as uow:
            stalled = await uow.choreographies.lock_stalled(BATCH_SIZE_MAX)
            parked = {
                checkout.order_id: _describe_stall(checkout)
                for checkout in stalled
                if checkout.stage is ChoreographyStage.ABORTED
            }
            running = [checkout for checkout in stalled if checkout.stage is ChoreographyStage.RUNNING]
            # Park orders that cannot be decoded, so that they do not fail the whole batch.
            unreadable = await uow.orders.find_unreadable([checkout.order_id for checkout in running])
            parked |= dict.fromkeys(unreadable, "the checkout stalled and the order's events cannot be read")
            running = [checkout for checkout in running if checkout.order_id not in unreadable]
            aborted, failed = await _abort_checkouts(uow, running, self._clock.now())
            parked |= failed
            await uow.choreographies.park(list(parked.items()))
        for order_id in aborted:
            log.warning("stalled checkout aborted", extra={"order_id": order_id, "code": CHECKOUT_TIMED_OUT})
        for order_id, reason in parked.items():
            log.error("checkout parked", extra={"order_id": order_id, "reason": reason})
        return len(stalled)


async def _abort_checkouts(
    uow: UnitOfWork, stalled: Sequence[StalledCheckout], at: datetime
) -> tuple[list[str], dict[str, str]]:
    """Abort stalled checkouts, and return the aborted order ids and the failure reasons by order id."""
    changes = [
        AbortCheckout(checkout.order_id, CHECKOUT_TIMED_OUT, _describe_stall(checkout), at, checkout.traceparent)
        for checkout in stalled
    ]
    aborted: list[str] = []
    failed: dict[str, str] = {}
    for checkout, outcome in zip(stalled, await execute_commands(uow, changes), strict=True):
        match outcome:
            case OrderWriteResult(changed=False, order=order):
                failed[checkout.order_id] = f"the checkout stalled and was already aborted; the order is {order.status}"
            case OrderWriteResult():
                aborted.append(checkout.order_id)
            case UnavailableError():
                continue  # Version conflict: the next poll sees the new state.
            case DockyardError(message=message):
                failed[checkout.order_id] = f"the checkout stalled and cannot be aborted: {message}"
    return aborted, failed


def _describe_stall(checkout: StalledCheckout) -> str:
    return f"timed out waiting for the next event after {checkout.last_event or 'OrderPlaced'}"
