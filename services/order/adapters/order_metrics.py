"""Prometheus metrics for orders: the number placed and the time to a decision, by coordination mode."""

from collections.abc import Iterable

from prometheus_client import Counter, Histogram

from order.domain import COORDINATIONS, OrderConfirmed, OrderRejected, OrderStatus
from order.ports import OrderStreamAppend

ORDERS_PLACED = Counter("dockyard_orders_placed", "Orders placed", ("coordination",))
ORDER_DURATION_SECONDS = Histogram(
    "dockyard_order_duration_seconds",
    "Seconds from the placement of an order to its confirmation or rejection",
    ("coordination", "outcome"),
    # An order waits for the payment provider, and may wait for a service to recover.
    buckets=(0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 300.0),
)

# An order that is cancelled while pending counts as placed, but has no duration sample.
OUTCOME_BY_EVENT = {OrderConfirmed: OrderStatus.CONFIRMED, OrderRejected: OrderStatus.REJECTED}

for _coordination in COORDINATIONS:
    ORDERS_PLACED.labels(_coordination)
    for _outcome in OUTCOME_BY_EVENT.values():
        ORDER_DURATION_SECONDS.labels(_coordination, _outcome)


def record_order_metrics(changes: Iterable[OrderStreamAppend]) -> None:
    """Update the order counter and the duration histogram from committed order events.

    A duration may span the clocks of two replicas, so negative values are clamped to zero.
    """
    for change in changes:
        order = change.after
        if change.version == 0:
            ORDERS_PLACED.labels(order.coordination).inc()
        for event in change.events:
            if (outcome := OUTCOME_BY_EVENT.get(type(event))) is not None:
                seconds = max(0.0, (event.at - order.placed_at).total_seconds())
                ORDER_DURATION_SECONDS.labels(order.coordination, outcome).observe(seconds)
