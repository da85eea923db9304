"""How many orders are taken, and how long they take to be confirmed or rejected, in every style."""

from collections.abc import Iterable

from libs.telemetry import metrics
from services.order.domain import COORDINATIONS, OrderConfirmed, OrderRejected, OrderStatus
from services.order.ports import OrderAppend

# A customer who cancels before that has waited in vain: such an order is taken, and not counted here.
OUTCOME_BY_EVENT = {OrderConfirmed: OrderStatus.CONFIRMED, OrderRejected: OrderStatus.REJECTED}

for _coordination in COORDINATIONS:
    metrics.ORDERS_PLACED.labels(_coordination)
    for _outcome in OUTCOME_BY_EVENT.values():
        metrics.ORDER_DURATION_SECONDS.labels(_coordination, _outcome)


def record_order_metrics(changes: Iterable[OrderAppend]) -> None:
    """Counts what was committed. Both moments are those of order processes: their clocks may differ a little."""
    for change in changes:
        order = change.after
        if change.version == 0:
            metrics.ORDERS_PLACED.labels(order.coordination).inc()
        for event in change.events:
            if (outcome := OUTCOME_BY_EVENT.get(type(event))) is not None:
                seconds = max(0.0, (event.at - order.placed_at).total_seconds())
                metrics.ORDER_DURATION_SECONDS.labels(order.coordination, outcome).observe(seconds)
