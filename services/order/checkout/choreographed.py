"""The order service's part in the choreographed checkout: it starts it, follows its events, and decides the order.

See docs/coordination.md.
"""

from datetime import UTC, datetime

from dockyard import ConflictError, Transaction, UnavailableError
from dockyard.grpc import to_message
from dockyard.saga import Failure
from order import domain
from order.domain import Order
from order.limits.customers import is_too_large_to_wait
from order.service import orders, service
from shop.checkout_events import to_timestamp
from shop.checkout_steps import CHOREOGRAPHED_CHECKOUT
from shop.events.v1 import events_pb2 as events
from shop.kernel.v1 import kernel_pb2

# The first of these fields that an event has becomes the detail of its log entry.
DETAIL_FIELDS = ("code", "payment_id", "shipment_id")

checkouts = service.track(
    CHOREOGRAPHED_CHECKOUT,
    kind=domain.CHOREOGRAPHED,
    timeout_seconds=lambda: service.settings.choreography_deadline_seconds,
    timeout_code="checkout-timed-out",
    describe=lambda event: next((getattr(event, field) for field in DETAIL_FIELDS if hasattr(event, field)), ""),
    group_commit=True,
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
    )
    checkouts.start(tx, order.id, placed)


@checkouts.on_success
async def confirm_order(tx: Transaction, event: object) -> None:
    (await tx.load(Order, tx.id)).confirm(tx.now)


@checkouts.on_failure
async def close_order(tx: Transaction, failure: Failure) -> None:
    (await tx.load(Order, tx.id)).close_unconfirmed(failure.code, failure.message, tx.now)


@checkouts.on_abort
async def abort_checkout(tx: Transaction, failure: Failure) -> None:
    """Record the abort in the order's history, while the participants compensate."""
    try:
        order = await tx.load(Order, tx.id)
    except UnavailableError as error:
        if error.code != "history-unreadable":
            raise
        raise ConflictError("the order's events cannot be read") from error
    order.abort_checkout(failure.code, failure.message, tx.now)


@checkouts.on_pending(events.PaymentPending, "the customer's confirmation of the payment")
async def ask_customer(tx: Transaction, event: events.PaymentPending) -> datetime:
    """Show the page on which the customer confirms the payment (3-D Secure), and give them until it expires."""
    until = event.expires_at.ToDatetime(tzinfo=UTC)
    (await tx.load(Order, tx.id)).request_payment_confirmation(event.confirmation_url, until, tx.now)
    return until


checkouts.prefetch(orders.prefetch)
