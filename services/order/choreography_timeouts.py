"""Background tasks for choreographed checkouts, which have no coordinator: deadlines, backlog metrics and retention.

A checkout that makes no progress before its deadline is aborted, and the participants compensate. If the compensation
stalls too, the checkout is parked for an operator, because the order service cannot tell whether the payment was
refunded. Every replica runs these tasks.
"""

import logging

from sqlalchemy import text

from dockyard import ConflictError, NotFoundError, ServiceContext, Transaction, UnavailableError
from dockyard.db import BacklogMonitor, PurgeTask, Row, purge_by_id_range
from dockyard.runtime import retry_forever
from dockyard.telemetry import restore_context, use_context
from order.choreography_store import ChoreographyStage, park
from order.domain import ORDER_ID_PREFIX, Order
from order.service import orders, service

CHECKOUT_TIMED_OUT = "checkout-timed-out"
POLL_INTERVAL_SECONDS = 1.0
# Maximum number of checkouts aborted or parked in one transaction.
BATCH_SIZE_MAX = 100

# Returns no row if no checkout is active. It needs no transaction, so polling is cheap.
HAS_STALLED = text(
    """
    SELECT deadline_at <= statement_timestamp() FROM choreographies
     WHERE status IN ('running', 'aborted') ORDER BY deadline_at LIMIT 1
    """
)
LOCK_STALLED = text(
    """
    SELECT order_id, status, last_event, traceparent FROM choreographies
     WHERE status IN ('running', 'aborted') AND deadline_at <= statement_timestamp()
     ORDER BY deadline_at LIMIT :limit
       FOR UPDATE SKIP LOCKED
    """
)
# Lag is measured from the earliest deadline, at which the checkout should have been aborted or parked.
CHOREOGRAPHY_BACKLOG = text(
    """
    SELECT 'choreographies',
           coalesce(extract(epoch FROM now() - min(deadline_at)), 0)::float8,
           count(*),
           (SELECT count(*) FROM choreographies WHERE status = 'parked')
      FROM choreographies WHERE status IN ('running', 'aborted')
    """
)
PURGE_CHOREOGRAPHIES = text(
    """
    WITH old AS (
        SELECT order_id FROM choreographies
         WHERE order_id > :after AND order_id < :before AND status = 'ended'
           AND last_progress_at < now() - make_interval(secs => :seconds)
         ORDER BY order_id LIMIT :limit
           FOR UPDATE SKIP LOCKED
    ), deleted_events AS (
        DELETE FROM choreography_log USING old WHERE choreography_log.order_id = old.order_id
    ), deleted_choreographies AS (
        DELETE FROM choreographies USING old WHERE choreographies.order_id = old.order_id
    )
    SELECT count(*), max(order_id) FROM old
    """
)

log = logging.getLogger(__name__)


@service.resource
def choreography_purge(context: ServiceContext) -> PurgeTask:
    """Start the task that deletes ended checkouts and their logs after the retention period."""
    days, interval_seconds = (
        context.settings.transaction_history_retention_days,
        context.settings.purge_interval_seconds,
    )
    steps = purge_by_id_range(context.database, PURGE_CHOREOGRAPHIES, ORDER_ID_PREFIX, days, context.clock)
    purge = PurgeTask("choreographies", steps, context.clock, interval_seconds)
    context.add_task(purge.run)
    return purge


@service.background
async def report_choreography_backlog() -> None:
    """Export the numbers of unfinished and parked checkouts."""
    await BacklogMonitor(service.context.database, [CHOREOGRAPHY_BACKLOG], service.context.clock).run()


@service.background
async def enforce_choreography_deadlines() -> None:
    """Abort or park overdue checkouts until shutdown."""

    async def poll() -> None:
        if await handle_stalled() < BATCH_SIZE_MAX:
            await service.context.clock.sleep(POLL_INTERVAL_SECONDS)

    await retry_forever(poll, service.context.clock, "enforcing checkout deadlines", {})


async def handle_stalled() -> int:
    """Abort one batch of overdue checkouts, park those that cannot be aborted, and return the size of the batch."""
    async with service.context.database.read() as connection:
        if not await connection.scalar(HAS_STALLED):
            return 0
    async with service.transaction() as tx:
        stalled = await tx.connection.execute(LOCK_STALLED, {"limit": BATCH_SIZE_MAX})
        await orders.prefetch(tx, [checkout.order_id for checkout in stalled])
        parked = {checkout.order_id: reason for checkout in stalled if (reason := await _abort(tx, checkout))}
        await park(tx.connection, parked)
    for order_id in (checkout.order_id for checkout in stalled):
        if order_id in parked:
            log.error("checkout parked", extra={"order_id": order_id, "reason": parked[order_id]})
        else:
            log.warning("stalled checkout aborted", extra={"order_id": order_id, "code": CHECKOUT_TIMED_OUT})
    return len(stalled)


async def _abort(tx: Transaction, checkout: Row) -> str:
    """Abort a stalled checkout in its own trace. Return the reason for parking it instead, or an empty string."""
    stall = f"timed out waiting for the next event after {checkout.last_event or 'OrderPlaced'}"
    if checkout.status == ChoreographyStage.ABORTED:
        return stall
    try:
        order = await tx.load(Order, checkout.order_id)
        with use_context(restore_context(checkout.traceparent)):
            order.abort_checkout(CHECKOUT_TIMED_OUT, stall, tx.now)
    except UnavailableError:  # The order was prefetched, so this is not a database outage.
        return "the checkout stalled and the order's events cannot be read"
    except (ConflictError, NotFoundError) as error:
        return f"the checkout stalled and cannot be aborted: {error.message}"
    return "" if order.recorded_events else f"the checkout stalled and was already aborted; the order is {order.status}"
