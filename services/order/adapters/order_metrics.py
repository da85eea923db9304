"""Prometheus metrics for orders: the number placed and the time to a decision, by coordination mode."""

from collections.abc import Iterable

from dockyard.telemetry import metrics
from order.domain import COORDINATIONS, OrderConfirmed, OrderRejected, OrderStatus
from order.ports import OrderStreamAppend

# An order that is cancelled while pending counts as placed, but has no duration sample.
OUTCOME_BY_EVENT = {OrderConfirmed: OrderStatus.CONFIRMED, OrderRejected: OrderStatus.REJECTED}

for _coordination in COORDINATIONS:
    metrics.ORDERS_PLACED.labels(_coordination)
    for _outcome in OUTCOME_BY_EVENT.values():
        metrics.ORDER_DURATION_SECONDS.labels(_coordination, _outcome)


def record_order_metrics(changes: Iterable[OrderStreamAppend]) -> None:
    """Update the order counter and the duration histogram from committed order events.

    A duration may span the clocks of two replicas, so negative values are clamped to zero.
    """
    for change in changes:
        order = change.after
        if change.version == 0:
            metrics.ORDERS_PLACED.labels(order.coordination).inc()
        for event in change.events:
            if (outcome := OUTCOME_BY_EVENT.get(type(event))) is not None:
                seconds = max(0.0, (event.at - order.placed_at).total_seconds())
                metrics.ORDER_DURATION_SECONDS.labels(order.coordination, outcome).observe(seconds)
