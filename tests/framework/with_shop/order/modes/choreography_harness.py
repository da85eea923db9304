"""Helpers that play the participants of a choreographed checkout, and read what the order service recorded."""

from contextlib import AbstractAsyncContextManager

from dockyard.jobs.queue import JobQueue
from shop import choreography
from tests.framework.with_shop.order.harness import OrderHarness
from tests.support.checkout_event_helpers import make_checkout
from tests.support.event_delivery import KeyedEvent, deliver, delivering, read_outbox

CHECKOUTS = choreography.CHOREOGRAPHED_CHECKOUT.topic
EXPIRE_DEADLINES = """
    WITH expired AS (UPDATE dockyard.tracked_choreographies SET deadline_at = now() WHERE transaction_id = ANY($1))
    UPDATE dockyard.jobs SET due_at = now() WHERE key = ANY($1)
"""


def stock_deducted(order_id: str) -> KeyedEvent:
    return order_id, choreography.StockDeducted(make_checkout())


def shipment_booked(order_id: str) -> KeyedEvent:
    return order_id, choreography.ShipmentBooked(make_checkout(), shipment_id="shp_1")


def stock_rejected(order_id: str) -> KeyedEvent:
    return order_id, choreography.StockRejected("out-of-stock", "no lamps")


def stock_returned(order_id: str, code: str = "card-declined") -> KeyedEvent:
    return order_id, choreography.StockReturned(code, "compensated")


async def consume(orders: OrderHarness, *events: KeyedEvent) -> None:
    """Apply the participants' events as one batch."""
    await deliver(orders.service, CHECKOUTS, *events)


def consuming(orders: OrderHarness, *events: KeyedEvent) -> AbstractAsyncContextManager[None]:
    """Apply the participants' events, and hold their locks until the block ends."""
    return delivering(orders.service, CHECKOUTS, *events)


async def expire_deadlines(orders: OrderHarness, *order_ids: str) -> None:
    await orders.rows(EXPIRE_DEADLINES, list(order_ids))


async def handle_stalled(orders: OrderHarness) -> int:
    """Fire the timers of the overdue checkouts, and return their number."""
    return await orders.service.registry.context.get(JobQueue).run_due()


async def checkout_state(orders: OrderHarness, order_id: str) -> str:
    """Return the stage and the last event of an order's choreographed checkout, or "none" if it has none."""
    query = (
        "SELECT status, last_event FROM dockyard.tracked_choreographies WHERE transaction_id = $1"
    )
    rows = await orders.rows(query, order_id)
    return " ".join(rows[0]).strip() if rows else "none"


async def checkout_log(orders: OrderHarness, order_id: str) -> list[str]:
    query = "SELECT event, detail FROM dockyard.choreography_events WHERE transaction_id = $1 ORDER BY number"
    return [" ".join(row).strip() for row in await orders.rows(query, order_id)]


async def published_aborts(orders: OrderHarness) -> list[tuple[str, str]]:
    """Return the order id and code of each `CheckoutAborted` event in the outbox."""
    published = await read_outbox(orders.service, CHECKOUTS)
    return [
        (key, event.code)
        for key, event in published
        if isinstance(event, choreography.CheckoutAborted)
    ]
