"""The admin API's view of the naive checkouts.

A naive checkout has no record at all, so it counts as running while its calls could still be in flight, and then as
parked. An operator can inspect it, but cannot repair it.
"""

from collections.abc import Collection, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Literal

from sqlalchemy import ColumnElement, false, or_, select

from dockyard.admin import (
    DistributedTransactionQuery,
    DistributedTransactionSummary,
    Timeline,
)
from order.checkout.admin import OrderTransactions, summarise_decided
from order.checkout.timeline import build_timeline, has_confirmation
from order.domain import Order, OrderStatus
from order.models import OrderRow
from order.service import orders, service
from shop.coordination_modes import CoordinationMode

NAIVE = CoordinationMode.NAIVE.value
# After this long without progress, all calls of a naive checkout have completed or timed out.
ABANDONED_AFTER = timedelta(seconds=60)
NAIVE_ABANDONED = "the naive checkout stopped without a decision and will not resume"


class NaiveTransactions(OrderTransactions):
    """A source of transactions that also lists the naive checkouts."""

    async def list_page(
        self, query: DistributedTransactionQuery
    ) -> Sequence[DistributedTransactionSummary]:
        if query.kind not in {"", NAIVE}:
            return []

        naive = (
            select(OrderRow)
            .where(OrderRow.coordination == NAIVE, _has_state(query.states))
            .limit(query.limit)
        )
        if query.newest_first:
            naive = naive.where(OrderRow.order_id < query.after).order_by(OrderRow.order_id.desc())
        else:
            naive = naive.where(OrderRow.order_id > query.after).order_by(OrderRow.order_id)

        async with service.session() as session:
            rows = await session.scalars(naive)
            return [_summarise_naive(row, was_confirmed=not row.reason) for row in rows]

    async def summarise(self, order: Order) -> DistributedTransactionSummary | None:
        if order.coordination != NAIVE:
            return await super().summarise(order)

        events = await orders.history(order.id)
        return _summarise_naive(order, was_confirmed=has_confirmation(events))

    async def describe(self, order: Order, *, has_record: bool) -> Timeline:
        if order.coordination == NAIVE:
            return await _describe_naive(order)
        return await super().describe(order, has_record=has_record)


def _has_state(states: Collection[str]) -> ColumnElement[bool]:
    """Build the condition that a naive checkout is in one of `states`."""
    is_pending = OrderRow.status == OrderStatus.PENDING
    is_idle = OrderRow.updated_at < _abandoned_before()
    conditions = {
        "running": is_pending & ~is_idle,
        "parked": is_pending & is_idle,
        "completed": OrderRow.status.in_([OrderStatus.CONFIRMED, OrderStatus.SHIPPED]),
        "compensated": OrderRow.status.in_([OrderStatus.REJECTED, OrderStatus.CANCELLED]),
    }

    selected = [condition for state, condition in conditions.items() if state in states]
    return or_(false(), *selected)


def _abandoned_before() -> datetime:
    return service.context.clock.now() - ABANDONED_AFTER


def _summarise_naive(
    order: Order | OrderRow, *, was_confirmed: bool
) -> DistributedTransactionSummary:
    if order.status != OrderStatus.PENDING:
        summary = summarise_decided(order, was_confirmed=was_confirmed)
        if was_confirmed:
            return summary
        return replace(summary, state="failed")  # Nothing was compensated.

    is_abandoned = order.updated_at < _abandoned_before()
    status: Literal["parked", "running"] = "parked" if is_abandoned else "running"
    return DistributedTransactionSummary(
        transaction_id=order.order_id,
        kind=NAIVE,
        status=status,
        phase=status,
        reason=NAIVE_ABANDONED if is_abandoned else "",
        waits_for="nothing" if is_abandoned else "a participant's response",
        started_at=order.placed_at,
        since=order.updated_at,
    )


async def _describe_naive(order: Order) -> Timeline:
    events = await orders.history(order.id)
    timeline = build_timeline(order, events, service.context.clock.now(), is_purged=False)

    if timeline.state == "compensated":
        return replace(timeline, state="failed")
    if not order.is_decided and order.updated_at < _abandoned_before():
        return replace(timeline, state="parked", waits_for=f"nothing: {NAIVE_ABANDONED}")
    return timeline
