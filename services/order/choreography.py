"""The order service's part in the choreographed checkout: it starts it, follows its events, and decides the order.

See docs/coordination.md.
"""

import logging
from collections.abc import Sequence
from typing import Any

from dockyard import RejectedError, Transaction
from dockyard.grpc import to_message, to_timestamp
from order import domain
from order.choreography_store import (
    LogEntry,
    NewCheckout,
    insert_checkouts,
    lock_checkouts,
    mark_aborted,
    mark_ended,
    record_progress,
)
from order.domain import Order
from order.service import orders, service
from shop.checkout_events import FailureEvent
from shop.checkout_steps import CONFIRMING_EVENTS, PARTICIPANT_EVENTS, REJECTING_EVENTS
from shop.events.v1 import events_pb2 as events
from shop.kernel.v1 import kernel_pb2
from shop.topics import CHECKOUTS, ORDERS

# The first of these fields that an event has becomes the detail of its log entry.
DETAIL_FIELDS = ("code", "payment_id", "shipment_id")

log = logging.getLogger(__name__)

service.publishes(ORDERS, CHECKOUTS)


def start_checkout(tx: Transaction, order: Order, card: str) -> None:
    """Publish the event that starts a new order's checkout, and start its deadline.

    The event includes the encrypted card and the address, because the participants receive no commands.
    """
    placed = events.OrderPlaced(
        order_id=order.id,
        customer_id=order.customer_id,
        lines=[kernel_pb2.Line(sku=line.sku, quantity=line.quantity) for line in order.lines],
        total=to_message(kernel_pb2.Money, order.total),
        ship_to=to_message(kernel_pb2.Address, order.ship_to),
        coordination=order.coordination,
        at=to_timestamp(order.placed_at),
        card=card,
        time_left_ms=int((service.settings.choreography_deadline_seconds + service.settings.breakpoint_seconds) * 1000),
    )
    tx.publish(ORDERS, placed, key=order.id)
    tx.defer(insert_checkouts, NewCheckout(order.id, tx.traceparent, order.placed_at))


def publish_abort(tx: Transaction, order: Order, code: str, message: str) -> None:
    """Ask every participant to compensate a pending checkout, and restart its deadline. This can be repeated."""
    aborted = events.CheckoutAborted(order_id=order.id, code=code, message=message, at=to_timestamp(tx.now))
    tx.publish(CHECKOUTS, aborted, key=order.id)
    tx.defer(mark_aborted, order.id)


@orders.on_event
def follow_order(tx: Transaction, order: Order, event: object) -> None:
    """Abort or end a choreographed checkout together with its order, whichever handler changed the order."""
    if order.coordination != domain.CHOREOGRAPHED:
        return
    match event:
        case domain.CheckoutAborted(code=code, message=message):
            publish_abort(tx, order, code, message)
        case domain.CancelRequested(reason=reason) if not order.is_decided:
            publish_abort(tx, order, domain.CANCEL_REQUESTED, reason)
        case domain.OrderConfirmed() | domain.OrderRejected() | domain.OrderCancelled():
            tx.defer(mark_ended, order.id)


# A `subscribe` handler for this topic would give each event its own transaction, and limit the throughput.
@service.subscribe_batch(CHECKOUTS, *PARTICIPANT_EVENTS)
async def track_progress(batch: Sequence[tuple[Transaction, Any]]) -> None:
    """Log the participants' events, and decide the orders whose checkouts have ended."""
    shared = batch[0][0]
    await lock_checkouts(shared, [tx.id for tx, _ in batch])
    await record_progress(shared.connection, [_to_log_entry(tx.id, event) for tx, event in batch])
    deciding = [(tx, event) for tx, event in batch if isinstance(event, (*CONFIRMING_EVENTS, *REJECTING_EVENTS))]
    await orders.prefetch(shared, [tx.id for tx, _ in deciding])
    for tx, event in deciding:
        await (confirm_order(tx) if isinstance(event, CONFIRMING_EVENTS) else close_order(tx, event))


async def confirm_order(tx: Transaction) -> None:
    """Confirm the order after its last step."""
    order = await tx.load(Order, tx.id)
    try:
        order.confirm(tx.now)
    except RejectedError as error:
        # The earlier abort triggers all compensations.
        log.info("checkout aborted before its confirmation", extra={"order_id": order.id, "code": error.code})


async def close_order(tx: Transaction, event: FailureEvent) -> None:
    """Reject or cancel the order once its first step is rejected or compensated."""
    order = await tx.load(Order, tx.id)
    order.close_unconfirmed(event.code, event.message, tx.now)


def _to_log_entry(order_id: str, event: object) -> LogEntry:
    detail = next((getattr(event, field) for field in DETAIL_FIELDS if hasattr(event, field)), "")
    return LogEntry(order_id, type(event).__name__, detail)
