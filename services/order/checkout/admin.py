"""The naive checkouts in the admin API. The framework itself covers sagas and choreographies.

A naive checkout has no record at all, so it counts as running while its calls could still be in flight, and then as
parked. An operator can inspect it, but cannot repair it.
"""

from collections.abc import Collection, Sequence
from datetime import datetime, timedelta
from typing import Literal

from sqlalchemy import ColumnElement, false, or_, select

from dockyard import NotFoundError, format_error
from dockyard.admin import DistributedTransactionQuery, DistributedTransactionSummary, Timeline
from order.checkout.timeline import NAIVE_ABANDONED, build_timeline, has_confirmation
from order.domain import ABANDONED_AFTER_SECONDS, NAIVE, Order, OrderStatus
from order.models import OrderRow
from order.service import orders, service


class UncoordinatedCheckouts:
    """The `DistributedTransactionSource` for naive checkouts. It also adds an order's events to every timeline."""

    async def list_page(self, query: DistributedTransactionQuery) -> Sequence[DistributedTransactionSummary]:
        if query.kind not in {"", NAIVE}:
            return []
        naive = select(OrderRow).where(OrderRow.coordination == NAIVE, _has_state(query.states)).limit(query.limit)
        if query.newest_first:
            naive = naive.where(OrderRow.order_id < query.after).order_by(OrderRow.order_id.desc())
        else:
            naive = naive.where(OrderRow.order_id > query.after).order_by(OrderRow.order_id)
        async with service.session() as session:
            return [_summarise_row(row) for row in await session.scalars(naive)]

    async def filter_unfinished(self, transaction_ids: Sequence[str]) -> Collection[str]:
        pending = select(OrderRow.order_id).where(
            OrderRow.order_id.in_(transaction_ids), OrderRow.status == OrderStatus.PENDING
        )
        async with service.session() as session:
            return set(await session.scalars(pending))

    async def get(self, transaction_id: str) -> DistributedTransactionSummary | None:
        order = await _find_order(transaction_id)
        if order is None:
            return None
        if order.is_decided:
            return _summarise_decided(order.id, order, was_confirmed=has_confirmation(await orders.history(order.id)))
        return _summarise_naive(order.id, order.placed_at, order.updated_at) if order.coordination == NAIVE else None

    async def get_timeline(self, transaction_id: str, *, has_saga: bool) -> Timeline | None:
        order = await _find_order(transaction_id)
        if order is None:
            return None
        return build_timeline(order, await orders.history(order.id), service.context.clock.now(), has_record=has_saga)


def _has_state(states: Collection[str]) -> ColumnElement[bool]:
    """Build the condition that a naive checkout is in one of `states`."""
    is_pending, is_idle = OrderRow.status == OrderStatus.PENDING, OrderRow.updated_at < _abandoned_before()
    conditions = {
        "running": is_pending & ~is_idle,
        "parked": is_pending & is_idle,
        "completed": OrderRow.status.in_([OrderStatus.CONFIRMED, OrderStatus.SHIPPED]),
        "compensated": OrderRow.status.in_([OrderStatus.REJECTED, OrderStatus.CANCELLED]),
    }
    return or_(false(), *(condition for state, condition in conditions.items() if state in states))


async def _find_order(order_id: str) -> Order | None:
    try:
        return await orders.get(order_id)
    except NotFoundError:
        return None


def _abandoned_before() -> datetime:
    return service.context.clock.now() - timedelta(seconds=ABANDONED_AFTER_SECONDS)


def _summarise_naive(order_id: str, placed_at: datetime, updated_at: datetime) -> DistributedTransactionSummary:
    is_abandoned = updated_at < _abandoned_before()
    status: Literal["parked", "running"] = "parked" if is_abandoned else "running"
    return DistributedTransactionSummary(
        transaction_id=order_id,
        kind=NAIVE,
        status=status,
        phase=status,
        reason=NAIVE_ABANDONED if is_abandoned else "",
        waits_for="nothing" if is_abandoned else "a participant's response",
        started_at=placed_at,
        since=updated_at,
    )


def _summarise_row(row: OrderRow) -> DistributedTransactionSummary:
    if row.status == OrderStatus.PENDING:
        return _summarise_naive(row.order_id, row.placed_at, row.updated_at)
    return _summarise_decided(row.order_id, row, was_confirmed=not row.reason)


def _summarise_decided(order_id: str, order: Order | OrderRow, *, was_confirmed: bool) -> DistributedTransactionSummary:
    return DistributedTransactionSummary(
        transaction_id=order_id,
        kind=order.coordination,
        status="ended",
        state="failed" if order.coordination == NAIVE and not was_confirmed else "",  # Nothing was compensated.
        phase="ended",
        reason=f"{order.status}: {format_error(order.reason)}" if order.reason else str(order.status),
        started_at=order.placed_at,
        since=order.updated_at,
        failure="" if was_confirmed else order.reason,
    )
