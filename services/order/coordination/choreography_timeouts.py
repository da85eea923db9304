"""Nobody coordinates a choreographed checkout, but its order watches the clock.

A checkout that did not move before its deadline is withdrawn: the others hear it and take back what they did. One that
does not come back either is parked with a reason: nobody can know from here whether money is still kept.
"""

from collections.abc import Sequence
from datetime import datetime

from libs.kernel.errors import DockyardError, InDoubtError, UnavailableError
from libs.runtime.clock import Clock
from libs.telemetry.logs import get_logger
from services.order.choreography import CHECKOUT_TIMED_OUT, ChoreographyStage
from services.order.handlers import AbortCheckout, OrderWriteResult, execute_commands
from services.order.ports import StalledCheckout, UnitOfWork, UnitOfWorkFactory

POLL_INTERVAL_SECONDS = 1.0
BACKOFF_SECONDS_MAX = 10.0
# Checkouts withdrawn or parked in one transaction.
BATCH_SIZE_MAX = 100

log = get_logger(__name__)


class ChoreographyTimeoutMonitor:
    """Looks for checkouts that stand still; `run` until cancelled, in as many processes as you like."""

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
                    log.warning("deadlines are not watched", extra={"error": error.message})
            else:
                failures = 0
                if count == BATCH_SIZE_MAX:
                    continue
            delay_seconds = min(POLL_INTERVAL_SECONDS * 2 ** min(failures, 10), BACKOFF_SECONDS_MAX)
            await self._clock.sleep(delay_seconds)

    async def handle_stalled(self) -> int:
        """Withdraws or parks what is overdue, up to a bound; how many that were. Raises Unavailable or InDoubt."""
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
            # One that cannot be decided here must not keep the others.
            unreadable = await uow.orders.find_unreadable([checkout.order_id for checkout in running])
            parked |= dict.fromkeys(unreadable, "it stands still, and its history cannot be read here")
            running = [checkout for checkout in running if checkout.order_id not in unreadable]
            aborted, failed = await _abort_checkouts(uow, running, self._clock.now())
            parked |= failed
            await uow.choreographies.park(list(parked.items()))
        for order_id in aborted:
            log.warning(
                "a checkout stood still and was withdrawn", extra={"order_id": order_id, "code": CHECKOUT_TIMED_OUT}
            )
        for order_id, reason in parked.items():
            log.error("checkout parked", extra={"order_id": order_id, "reason": reason})
        return len(stalled)


async def _abort_checkouts(
    uow: UnitOfWork, stalled: Sequence[StalledCheckout], at: datetime
) -> tuple[list[str], dict[str, str]]:
    """The orders whose checkouts are withdrawn now, and why any of the others cannot be."""
    changes = [
        AbortCheckout(checkout.order_id, CHECKOUT_TIMED_OUT, _describe_stall(checkout), at, checkout.traceparent)
        for checkout in stalled
    ]
    aborted: list[str] = []
    failed: dict[str, str] = {}
    for checkout, outcome in zip(stalled, await execute_commands(uow, changes), strict=True):
        match outcome:
            case OrderWriteResult(changed=False, order=order):
                failed[checkout.order_id] = (
                    f"it stands still and cannot be withdrawn again: the order is {order.status}"
                )
            case OrderWriteResult():
                aborted.append(checkout.order_id)
            case UnavailableError():
                continue  # somebody else was faster: the next round sees what they did
            case DockyardError(message=message):
                failed[checkout.order_id] = f"it stands still and cannot be withdrawn: {message}"
    return aborted, failed


def _describe_stall(checkout: StalledCheckout) -> str:
    return f"nothing was heard in time after {checkout.last_event or 'OrderPlaced'}"
