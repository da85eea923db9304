"""The release of the admission slots that orders acquire in `backpressure.py`.

An order holds its slot from before it is stored until its checkout ends, waits for the customer, or has stalled. From
then on, backpressure counts a stalled checkout. See ADR 10.
"""

import asyncio
from contextlib import suppress

from dockyard import NotFoundError, ServiceContext, UnavailableError
from dockyard.resilience import WorkOutcome
from order.domain import OrderStatus
from order.limits.backpressure import MAX_STALL_SECONDS
from order.service import orders, service

# How soon an order that could not be read is looked up again.
LOOKUP_DELAY_SECONDS = 1.0


class SlotReleaser:
    """A background task that frees each order's admission slot when its checkout ends, waits or has stalled."""

    def __init__(self, context: ServiceContext) -> None:
        self._new_order_ids: asyncio.Queue[str] = asyncio.Queue()
        context.add_task(self.run)

    def release_when_settled(self, order_id: str) -> None:
        self._new_order_ids.put_nowait(order_id)

    async def run(self) -> None:
        async with asyncio.TaskGroup() as group:
            while True:
                order_id = await self._new_order_ids.get()
                group.create_task(self._release(order_id))

    async def _release(self, order_id: str) -> None:
        outcome = WorkOutcome.TIMED_OUT
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(MAX_STALL_SECONDS):
                    outcome = await _wait_until_settled(order_id)
        finally:
            service.admission.release(order_id, outcome)


async def _wait_until_settled(order_id: str) -> WorkOutcome:
    """Follow an order's checkout, on any replica. After a commit in doubt, the order may appear late or never."""
    while True:
        try:
            order = await orders.wait_for(
                order_id, lambda order: not order.is_in_progress, 2 * MAX_STALL_SECONDS
            )
        except NotFoundError, UnavailableError:
            await asyncio.sleep(LOOKUP_DELAY_SECONDS)
            continue

        # The latency of a rejected order, or of one that involves its customer, is not typical.
        is_typical = order.status is OrderStatus.CONFIRMED and not order.has_waited
        return WorkOutcome.COMPLETED if is_typical else WorkOutcome.ABORTED


slot_releaser = service.resource(SlotReleaser)
