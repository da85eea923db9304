"""The order service's part in the choreographed checkout: it follows the events, and decides the order.

It calls no participant. `ChoreographedMode.start` publishes the first event, and each participant's `choreography.py`
has its reactions. See docs/patterns/choreography.md.
"""

from datetime import datetime
from typing import Any

from sqlalchemy import ColumnElement, SQLColumnExpression

from dockyard import ConflictError, Coordinator, RejectedError, Transaction, UnavailableError
from dockyard.http import document_error
from dockyard.saga import Failure
from order.checkout.uncoordinated import UncoordinatedMode
from order.domain import CANCEL_REQUESTED, Order
from order.service import orders, service
from shop.checkout import Checkout
from shop.choreography import CHOREOGRAPHED_CHECKOUT, OrderPlaced, PaymentPending, ShipmentBooked
from shop.coordination_modes import CoordinationMode

# The first of these fields that an event has becomes the detail of its log entry.
DETAIL_FIELDS = ("code", "payment_id", "shipment_id")

document_error(
    "checkout-timed-out", "The checkout did not finish in time and was aborted.", RejectedError
)


def _describe(event: object) -> Any:
    for field in DETAIL_FIELDS:
        if hasattr(event, field):
            return getattr(event, field)
    return ""


# The tracker publishes `CheckoutAborted` if no event of a checkout arrives within the timeout, by default 30 seconds.
checkouts = service.track(
    CHOREOGRAPHED_CHECKOUT,
    kind=CoordinationMode.CHOREOGRAPHED.value,
    timeout_seconds=lambda: service.settings.choreography_deadline_seconds,
    timeout_code="checkout-timed-out",
    describe=_describe,
    # For speed, the events that arrive together share a database transaction.
    group_commit=True,
)


@checkouts.on_success
async def confirm_order(tx: Transaction, event: ShipmentBooked) -> None:
    order = await tx.load(Order, tx.id)
    order.confirm(tx.now)


@checkouts.on_failure
async def close_order(tx: Transaction, failure: Failure) -> None:
    """End the order on `StockRejected` or `StockReturned`, when no step is left to compensate."""
    order = await tx.load(Order, tx.id)
    order.close_unconfirmed(failure.code, failure.message, tx.now)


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


@checkouts.on_pending(PaymentPending, "the customer's confirmation of the payment")
async def ask_customer(tx: Transaction, event: PaymentPending) -> datetime:
    """Show the page on which the customer confirms the payment (3-D Secure), and give them until it expires."""
    order = await tx.load(Order, tx.id)
    order.request_payment_confirmation(event.confirmation_url, event.expires_at, tx.now)
    return event.expires_at


# For speed, one query loads the orders of the events that share a transaction.
checkouts.prefetch(orders.prefetch)


class ChoreographedMode(UncoordinatedMode):
    actions = tuple(step.action for step in CHOREOGRAPHED_CHECKOUT.steps)
    topics = (CHOREOGRAPHED_CHECKOUT.topic,)

    def start(self, tx: Transaction, order_id: str, checkout: Checkout, sagas: Coordinator) -> None:
        checkouts.start(tx, order_id, OrderPlaced(checkout))

    async def abort(self, tx: Transaction, order_id: str, reason: str) -> None:
        await checkouts.abort(tx, order_id, CANCEL_REQUESTED, reason)

    async def lock(self, tx: Transaction, order_id: str) -> None:
        await checkouts.lock(tx, order_id)

    def select_parked_reason(self, order_id: SQLColumnExpression[str]) -> ColumnElement[Any]:
        return checkouts.parked_reason(order_id)
