"""The limits on new orders: a rate limit per customer, and admission control.

An order holds its admission slot from before it is stored until its checkout ends or waits for the customer. See
ADR 10.
"""

import asyncio

from dockyard import ConflictError, ServiceContext, Transaction, UnavailableError
from dockyard.auth import current_caller
from dockyard.resilience import RateLimitPolicy
from order.customers import lock_customer
from order.domain import Order, OrderStatus
from order.service import orders, service
from shop.scopes import GUEST
from shop.topics import CHECKOUTS

RATE_LIMIT_WINDOW_SECONDS = 10
GUEST_RATE = RateLimitPolicy("guest-orders", 5, 30)
# A slot expires after this many times the latency target, so there is no need to follow its checkout any longer.
SLOT_EXPIRY_FACTOR = 2

# Maximum lag per component before backpressure rejects new orders. A checkout takes a second or two unless a
# participant is unavailable. Messages are retained until consumed: at 500 orders per second, five minutes of them are a
# few hundred megabytes.
STALL_SECONDS_MAX, MESSAGE_LAG_SECONDS_MAX = 8.0, 300.0
LAG_SECONDS_MAX = {
    **{f"stalled sagas {saga}": STALL_SECONDS_MAX for saga in ("checkout", "checkout-tcc", "checkout-twophase")},
    "outbox": MESSAGE_LAG_SECONDS_MAX,
    # The export to Kafka is not listed, because orders must continue during an outage of Kafka.
    "consumer shipping-orders": MESSAGE_LAG_SECONDS_MAX,
    **{f"consumer {subscriber}-{CHECKOUTS.name}": MESSAGE_LAG_SECONDS_MAX for subscriber in CHECKOUTS.subscribers},
}


def order_rate() -> RateLimitPolicy:
    """Return the number of orders that the caller may place per window."""
    if current_caller().has_scope(GUEST):
        return GUEST_RATE
    return RateLimitPolicy("orders", service.settings.rate_limit_orders_per_10s, RATE_LIMIT_WINDOW_SECONDS)


service.admission_control(
    lambda context: context.admission_controller(
        "orders",
        capacity=service.settings.orders_in_flight_max,
        latency_seconds_max=service.settings.order_latency_target_seconds,
        lag_seconds_max=LAG_SECONDS_MAX,
    ),
    reject_early=["POST /v1/orders"],
    pass_replays=True,
)


async def admit_order(tx: Transaction, order: Order) -> None:
    """Count a new order against its customer's limits, and keep its admission slot until its checkout has settled.

    Raises:
        ConflictError: If the customer is being erased, or has reached a limit (`CustomerLimitError`).
    """
    customer = await lock_customer(tx, order.customer_id)
    if customer.erasure_id:
        raise ConflictError("your data is being erased; order again afterwards", code="erasure-in-progress")
    customer.check_limits(tx.now)
    if not order.is_decided:
        customer.add_unfinished(tx, order)
    tx.after_commit(lambda: slots().release_when_settled(order.id))


class SlotReleaser:
    """A background task that frees each order's admission slot when its checkout ends or waits, on any replica."""

    def __init__(self, context: ServiceContext) -> None:
        self._new_order_ids: asyncio.Queue[str] = asyncio.Queue()
        context.add_task(self.run)

    def release_when_settled(self, order_id: str) -> None:
        self._new_order_ids.put_nowait(order_id)

    async def run(self) -> None:
        async with asyncio.TaskGroup() as group:
            while True:
                group.create_task(self._release(await self._new_order_ids.get()))

    async def _release(self, order_id: str) -> None:
        timeout_seconds = SLOT_EXPIRY_FACTOR * service.settings.order_latency_target_seconds
        try:
            order = await orders.wait_for(order_id, lambda order: not order.is_in_progress, timeout_seconds)
        except UnavailableError:
            return  # The slot expires.
        if not order.is_in_progress:
            # The latency of a rejected order, or of one that involves its customer, is not typical.
            service.admission.release(order_id, sample=order.status is OrderStatus.CONFIRMED and not order.has_waited)


slots = service.resource(SlotReleaser)
