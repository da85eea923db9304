"""Admission control, which limits the orders in flight.

An order holds its admission slot from before it is stored until its checkout ends or waits for the customer. See
ADR 10.
"""

import asyncio

from dockyard import ConflictError, ServiceContext, Transaction, UnavailableError
from order.domain import Order, OrderStatus
from order.limits.backpressure import LAG_SECONDS_MAX
from order.limits.customers import lock_customer
from order.service import orders, service

# A slot expires after this many times the latency target, so there is no need to follow its checkout any longer.
SLOT_EXPIRY_FACTOR = 2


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
