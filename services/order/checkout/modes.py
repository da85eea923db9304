"""The choice between the coordination modes. The rest of the order service reaches a checkout through this module."""

from sqlalchemy import ColumnElement, SQLColumnExpression, func

from dockyard import Transaction
from order.checkout.coordinator import sagas
from order.checkout.parts import CHECKOUT_SAGAS, UNCOORDINATED_MODES
from order.domain import CANCEL_REQUESTED, Order
from shop.checkout import Checkout

ACTIONS_BY_MODE = {
    **{name: saga.actions for name, saga in CHECKOUT_SAGAS.items()},
    **{name: mode.actions for name, mode in UNCOORDINATED_MODES.items()},
}
# The topics whose events a checkout waits for.
CHECKOUT_TOPICS = [topic for mode in UNCOORDINATED_MODES.values() for topic in mode.topics]


def start_checkout(tx: Transaction, order: Order, checkout: Checkout) -> None:
    """Start a new order's checkout, if and when `tx` commits."""
    if mode := UNCOORDINATED_MODES.get(order.coordination):
        mode.start(tx, order.id, checkout, sagas)
    else:
        sagas.start(tx, CHECKOUT_SAGAS[order.coordination], order.id, checkout)


async def load_to_cancel(tx: Transaction, order_id: str) -> Order:
    """Load an order whose checkout may be aborted in this transaction. Raises `ConflictError` if it is abandoned."""
    for possible_mode in UNCOORDINATED_MODES.values():
        await possible_mode.lock(tx, order_id)

    order = await tx.load(Order, order_id)
    if mode := UNCOORDINATED_MODES.get(order.coordination):
        mode.check_cancellable(order, tx.now)
    return order


async def abort_checkout(tx: Transaction, order: Order, reason: str) -> None:
    """Make a pending order's checkout compensate its steps."""
    if mode := UNCOORDINATED_MODES.get(order.coordination):
        await mode.abort(tx, order.id, reason)
    else:
        await sagas.abort(tx, order.id, CANCEL_REQUESTED, reason)


def select_parked_reason(order_id: SQLColumnExpression[str]) -> ColumnElement[str]:
    """Return a SQL expression for the reason why an order waits for an operator, or an empty string."""
    reasons = [mode.select_parked_reason(order_id) for mode in UNCOORDINATED_MODES.values()]
    return func.coalesce(sagas.parked_reason(order_id), *reasons, "")
