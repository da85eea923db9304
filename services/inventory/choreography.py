"""Choreographed saga: the events to which the inventory service reacts, and those that it publishes.

No service gives commands. Each one reacts to its neighbours' events, which reach it through the outbox and Redis:

    order ──OrderPlaced──▶ inventory ──StockDeducted──▶ payment ──PaymentCharged──▶ shipping
    order ◀─StockReturned─ inventory ◀─PaymentRefunded─ payment ◀─ShipmentRejected─ shipping

A success travels forwards, and the order service confirms the order on shipping's `ShipmentBooked`. A rejection travels
backwards: each service compensates its step, and the order service rejects the order. If a checkout stalls for 30
seconds, the order service publishes `CheckoutAborted`, and the compensations begin at shipping.

A reaction changes the stock and publishes its event in one database transaction. A duplicate event has no effect.
"""

from dockyard import Transaction
from inventory.service import service
from shop.actions import DEDUCT_STOCK
from shop.choreography import (
    CHOREOGRAPHED_CHECKOUT,
    OrderPlaced,
    PaymentRefunded,
    PaymentRejected,
    StockDeducted,
    StockRejected,
    StockReturned,
)


def _stock_deducted(tx: Transaction, event: OrderPlaced, result: object) -> StockDeducted:
    # There is no coordinator to hold the checkout's data, so each event passes it on.
    return StockDeducted(event.checkout)


# `checkout_step.py` has the action's handlers. All services share the flow, `CHOREOGRAPHED_CHECKOUT`, and this service
# does not start if `reactions` differs from it.
service.join(
    CHOREOGRAPHED_CHECKOUT,
    DEDUCT_STOCK,
    reactions={
        # Run `deduct_stock`, and publish whether there was enough stock.
        OrderPlaced: [StockDeducted, StockRejected],
        # A later step has failed: run the compensation, `restock`.
        PaymentRejected: [StockReturned],
        PaymentRefunded: [StockReturned],
    },
    request=lambda event: event.checkout.stock_request(),
    # The framework builds the other two events, which carry only the reason of the failure.
    completed=_stock_deducted,
)
