"""The order service's part in the choreographed checkout: it starts it, follows its events, and decides the order.

See docs/coordination.md.
"""

import logging
from collections.abc import Sequence
from datetime import UTC
from typing import Any

from dockyard import ConflictError, RejectedError, Transaction, UnavailableError
from dockyard.choreography import ChoreographyTracker, TrackedStep
from dockyard.grpc import to_message
from dockyard.saga import Failure
from order import domain
from order.customers import is_too_large_to_wait
from order.domain import Order
from order.service import orders, service
from shop.checkout_events import FailureEvent, to_timestamp
from shop.checkout_steps import CONFIRMING_EVENTS, EVENTS_BY_PARTICIPANT, PARTICIPANT_EVENTS, REJECTING_EVENTS, STEPS
from shop.events.v1 import events_pb2 as events
from shop.kernel.v1 import kernel_pb2
from shop.topics import CHECKOUTS, ORDERS

# The first of these fields that an event has becomes the detail of its log entry.
DETAIL_FIELDS = ("code", "payment_id", "shipment_id")

log = logging.getLogger(__name__)

service.publishes(ORDERS, CHECKOUTS)

checkouts = ChoreographyTracker(
    domain.CHOREOGRAPHED,
    start_event=events.OrderPlaced,
    abort_event=events.CheckoutAborted,
    steps=[TrackedStep(step.action, *EVENTS_BY_PARTICIPANT[step.action.participant]) for step in STEPS],
    is_chain=True,
    timeout_seconds=lambda: service.settings.choreography_deadline_seconds,
    timeout_code="checkout-timed-out",
    describe=lambda event: next((getattr(event, field) for field in DETAIL_FIELDS if hasattr(event, field)), ""),
)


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
        cannot_wait=is_too_large_to_wait(order),
        time_left_ms=int((service.settings.choreography_deadline_seconds + service.settings.breakpoint_seconds) * 1000),
    )
    tx.publish(ORDERS, placed, key=order.id)
    checkouts.start(tx, order.id)


@checkouts.on_abort
async def abort_checkout(tx: Transaction, failure: Failure) -> None:
    """Keep a pending order from being confirmed, and ask every participant to compensate. This can be repeated."""
    try:
        order = await tx.load(Order, tx.id)
    except UnavailableError as error:
        if error.code != "history-unreadable":
            raise
        raise ConflictError("the order's events cannot be read") from error
    order.abort_checkout(failure.code, failure.message, tx.now)
    code = order.abort_code or domain.CANCEL_REQUESTED
    aborted = events.CheckoutAborted(order_id=order.id, code=code, message=failure.message, at=to_timestamp(tx.now))
    tx.publish(CHECKOUTS, aborted, key=order.id)


@checkouts.on_close
async def close_checkout(tx: Transaction, failure: Failure) -> None:
    (await tx.load(Order, tx.id)).close_unconfirmed(failure.code, failure.message, tx.now)


@orders.on_event
def end_checkout(tx: Transaction, order: Order, event: object) -> None:
    """End a choreographed checkout together with its order, whichever handler has decided the order."""
    if order.coordination != domain.CHOREOGRAPHED:
        return
    match event:
        case domain.OrderConfirmed():
            checkouts.end(tx, order.id)
        case domain.OrderRejected(reason=code):
            checkouts.end(tx, order.id, code)
        case domain.OrderCancelled():
            checkouts.end(tx, order.id, domain.CANCEL_REQUESTED)


# A `subscribe` handler for this topic would give each event its own transaction, and limit the throughput.
@service.subscribe_batch(CHECKOUTS, *PARTICIPANT_EVENTS, tracker=checkouts)
async def track_progress(batch: Sequence[tuple[Transaction, Any]]) -> None:
    """Decide the orders whose checkouts have ended. The tracker has logged the events."""
    for tx, event in batch:
        if isinstance(event, events.PaymentPending):
            await ask_customer(tx, event)
    deciding = [(tx, event) for tx, event in batch if isinstance(event, (*CONFIRMING_EVENTS, *REJECTING_EVENTS))]
    await orders.prefetch(batch[0][0], [tx.id for tx, _ in deciding])
    for tx, event in deciding:
        await (confirm_order(tx) if isinstance(event, CONFIRMING_EVENTS) else close_order(tx, event))


async def ask_customer(tx: Transaction, event: events.PaymentPending) -> None:
    """Show the page on which the customer confirms the payment (3-D Secure), and give them until it expires."""
    until = event.expires_at.ToDatetime(tzinfo=UTC)
    (await tx.load(Order, tx.id)).request_payment_confirmation(event.confirmation_url, until, tx.now)
    outcomes = [events.PaymentCharged, events.PaymentRejected]
    checkouts.wait(tx, tx.id, "the customer's confirmation of the payment", until=until, ended_by=outcomes)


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
    # An abort makes the payment service cancel an unconfirmed charge, which it then reports as rejected.
    order.close_unconfirmed(order.abort_code or event.code, event.message, tx.now)
