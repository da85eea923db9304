"""The order service's additions to the admin API: each order's events, and orders whose saga has been purged."""

from collections.abc import Collection, Sequence
from dataclasses import replace

from sqlalchemy import select

from dockyard import NotFoundError, format_error
from dockyard.admin import DistributedTransactionQuery, DistributedTransactionSummary, Timeline
from order.checkout.timeline import (
    build_timeline,
    has_confirmation,
    mark_published,
    may_read_cancel_reason,
)
from order.domain import CANCEL_REQUESTED, Order, OrderStatus
from order.models import OrderRow
from order.service import orders, service


class OrderTransactions:
    """The `DistributedTransactionSource` for orders. The framework itself lists and describes their sagas."""

    async def list_page(
        self, query: DistributedTransactionQuery
    ) -> Sequence[DistributedTransactionSummary]:
        return []

    async def filter_unfinished(self, transaction_ids: Sequence[str]) -> Collection[str]:
        pending = select(OrderRow.order_id).where(
            OrderRow.order_id.in_(transaction_ids), OrderRow.status == OrderStatus.PENDING
        )
        async with service.session() as session:
            return set(await session.scalars(pending))

    async def get(self, transaction_id: str) -> DistributedTransactionSummary | None:
        order = await _find_order(transaction_id)
        return None if order is None else await self.summarise(order)

    async def get_timeline(self, transaction_id: str, *, has_saga: bool) -> Timeline | None:
        order = await _find_order(transaction_id)
        return None if order is None else await self.describe(order, has_record=has_saga)

    async def summarise(self, order: Order) -> DistributedTransactionSummary | None:
        """Summarise a checkout that has no record, from its order alone."""
        if not order.is_decided:
            return None

        events = await orders.history(order.id)
        return summarise_decided(order, was_confirmed=has_confirmation(events))

    async def describe(self, order: Order, *, has_record: bool) -> Timeline:
        """Return the order service's own part of an order's timeline."""
        events = await orders.history(order.id)
        now = service.context.clock.now()
        timeline = build_timeline(order, events, now, is_purged=not has_record)

        if has_record and order.coordination == "choreographed":
            return replace(timeline, entries=tuple(mark_published(timeline.entries)))
        return timeline


def summarise_decided(
    order: Order | OrderRow, *, was_confirmed: bool
) -> DistributedTransactionSummary:
    cause = order.reason
    if order.status == OrderStatus.CANCELLED and not may_read_cancel_reason():
        cause = CANCEL_REQUESTED

    reason = f"{order.status}: {format_error(cause)}" if cause else str(order.status)

    return DistributedTransactionSummary(
        transaction_id=order.order_id,
        kind=order.coordination,
        status="ended",
        phase="ended",
        reason=reason,
        started_at=order.placed_at,
        since=order.updated_at,
        failure="" if was_confirmed else cause,
    )


async def _find_order(order_id: str) -> Order | None:
    try:
        return await orders.get(order_id)
    except NotFoundError:
        return None
