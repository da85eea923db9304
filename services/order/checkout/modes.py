"""The choice between the coordination modes. The rest of the order service reaches a checkout through this module."""

from sqlalchemy import ColumnElement, SQLColumnExpression, func

from dockyard import Topic, Transaction
from order.checkout import choreographed, naive
from order.checkout.coordinator import CHECKOUT_SAGAS, sagas
from order.domain import CANCEL_REQUESTED, Order
from shop import choreography
from shop.checkout import Checkout
from shop.choreography import CHOREOGRAPHED_CHECKOUT
from shop.coordination_modes import CoordinationMode

ACTIONS_BY_MODE = {
    **{mode: saga.actions for mode, saga in CHECKOUT_SAGAS.items()},
    CoordinationMode.CHOREOGRAPHED: [step.action for step in CHOREOGRAPHED_CHECKOUT.steps],
    CoordinationMode.NAIVE: naive.ACTIONS,
}
# The topics whose events a checkout waits for.
CHECKOUT_TOPICS: list[Topic] = [CHOREOGRAPHED_CHECKOUT.topic]


def start_checkout(tx: Transaction, order: Order, checkout: Checkout) -> None:
    """Start a new order's checkout, if and when `tx` commits."""
    match order.coordination:
        case CoordinationMode.CHOREOGRAPHED:
            choreographed.checkouts.start(tx, order.id, choreography.OrderPlaced(checkout))
        case CoordinationMode.NAIVE:
            naive.start_checkout(tx, order.id, checkout)
        case mode:
            sagas.start(tx, CHECKOUT_SAGAS[mode], order.id, checkout)


async def load_to_cancel(tx: Transaction, order_id: str) -> Order:
    """Load an order whose checkout may be aborted in this transaction. Raises `ConflictError` if it is abandoned."""
    await choreographed.checkouts.lock(tx, order_id)
    order = await tx.load(Order, order_id)
    naive.refuse_if_abandoned(order, tx.now)
    return order


async def abort_checkout(tx: Transaction, order: Order, reason: str) -> None:
    """Make a pending order's checkout compensate its steps."""
    match order.coordination:
        case CoordinationMode.CHOREOGRAPHED:
            await choreographed.checkouts.abort(tx, order.id, CANCEL_REQUESTED, reason)
        case CoordinationMode.NAIVE:
            pass  # It has no compensation.
        case _:
            await sagas.abort(tx, order.id, CANCEL_REQUESTED, reason)


def select_parked_reason(order_id: SQLColumnExpression[str]) -> ColumnElement[str]:
    """Return a SQL expression for the reason why an order waits for an operator, or an empty string."""
    return func.coalesce(
        choreographed.checkouts.parked_reason(order_id), sagas.parked_reason(order_id), ""
    )
