"""The Prometheus metrics of orders: how many are placed, and how long their customers wait."""

from prometheus_client import Counter, Histogram

from dockyard import Transaction
from order.domain import (
    COORDINATIONS,
    CancelRequested,
    Order,
    OrderConfirmed,
    OrderEvent,
    OrderPlaced,
    OrderRejected,
    PaymentConfirmationRequested,
)
from order.service import orders

# The events that can end a customer's wait for the shop, with the label `outcome` of each.
WAIT_OUTCOMES = {
    OrderConfirmed: "confirmed",
    OrderRejected: "rejected",
    PaymentConfirmationRequested: "confirmation_requested",
    CancelRequested: "cancel_requested",
}

ORDERS_PLACED = Counter("dockyard_orders_placed", "Orders placed", ("coordination",))
ORDER_DURATION_SECONDS = Histogram(
    "dockyard_order_duration_seconds",
    "Seconds from the placement of an order until it is decided, or its customer must confirm or cancels",
    ("coordination", "outcome"),
    # An order waits for the payment provider, and may wait for a service to recover.
    buckets=(0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 25.0, 60.0, 120.0, 300.0),
)
for _coordination in COORDINATIONS:
    ORDERS_PLACED.labels(_coordination)
    for _outcome in WAIT_OUTCOMES.values():
        ORDER_DURATION_SECONDS.labels(_coordination, _outcome)


@orders.on_event
def record_metrics(tx: Transaction, order: Order, event: OrderEvent) -> None:
    """Count new orders, and measure the duration of each exactly once, because the SLO compares the two counts."""
    if isinstance(event, OrderPlaced):
        tx.after_commit(ORDERS_PLACED.labels(order.coordination).inc)
    elif _ends_first_wait(order, event):
        # The two times may come from the clocks of different replicas.
        seconds = max(0.0, (event.at - order.placed_at).total_seconds())
        histogram = ORDER_DURATION_SECONDS.labels(order.coordination, WAIT_OUTCOMES[type(event)])
        tx.after_commit(lambda: histogram.observe(seconds))


def _ends_first_wait(order: Order, event: OrderEvent) -> bool:
    """Return whether `event`, which is already applied, is the order's first of those in `WAIT_OUTCOMES`."""
    if order.has_waited:
        return isinstance(event, PaymentConfirmationRequested)
    if isinstance(event, CancelRequested):
        return not order.is_decided
    return isinstance(event, OrderConfirmed | OrderRejected)
