"""The queries on the read model. Each finds only the orders that the caller may access.

Each also returns the event store position that it reflects, and takes one that it must reflect at least
(read-your-writes).
"""

from collections.abc import Sequence
from contextlib import suppress
from datetime import datetime
from typing import Any

import msgspec
from sqlalchemy import Row, Select, literal, select, true
from sqlalchemy.orm import aliased

from dockyard import InvalidRequestError, RecordedEvent, UnavailableError
from dockyard.request import current_request
from order.checkout.coordinator import sagas
from order.checkout.modes import select_parked_reason
from order.domain import Order
from order.models import OrderRow
from order.read.listing import OrderFilter
from order.read.ownership import get_accessible_order, is_staff, require_access
from order.read.projection import order_view
from order.read.redaction import PARKED_REASON, hide_internal_details, hide_internal_message
from order.schemas import OrderOut, OrderPageOut, OrderTimelineOut
from order.service import orders, service
from shop.customers import current_customer_id
from shop.positions import invalid_position_error


async def get_order(order_id: str, after: int) -> tuple[OrderOut, int]:
    """Return an order from the read model, or from its events if its row is missing or may be stale."""
    with suppress(UnavailableError):
        await _catch_up(after)

    position, rows = await _query(select(OrderRow).where(OrderRow.order_id == order_id))
    if rows:
        row = rows[0]
        require_access(order_id, row.order.customer_id)
        if position >= after and not row.is_quarantined:
            return _to_response(row.order, row.parked_reason), position

    order = await get_accessible_order(order_id)
    async with service.session() as session:
        query = select(select_parked_reason(literal(order_id)))
        result = await session.execute(query)
        parked_reason = result.scalar_one()
    return _to_response(order, parked_reason), max(order.position, after)


async def get_past_order(
    order_id: str, *, version: int | None = None, time: datetime | None = None
) -> Order:
    """Return an order as it was at a past version or time."""
    await get_accessible_order(order_id)
    return await orders.get(order_id, version=version, time=time)


async def get_history(order_id: str) -> Sequence[RecordedEvent]:
    """Return all events of an order, oldest first."""
    await get_accessible_order(order_id)
    history = await orders.history(order_id)

    if is_staff():
        return history
    return [hide_internal_message(event) for event in history]


async def list_orders(
    filters: OrderFilter, limit: int, page_token: str, after: int | None
) -> tuple[OrderPageOut, int]:
    """Return a page of the orders that the caller may access, newest first.

    If `after` is None, the page reflects all earlier writes. The filters apply to the read model, so a quarantined
    order is found by its last projected status, and returned with its current status.

    Raises:
        UnavailableError: If the read model does not reach position `after` in time.
    """
    page = filters.select_page(page_token, limit + 1)
    if not is_staff():
        page = page.where(OrderRow.customer_id == current_customer_id())

    await _catch_up(after)
    position, rows = await _query(page, filters.sort_columns)

    listed = []
    for row in rows[:limit]:
        order = await _newest_state(row)
        listed.append(_to_response(order, row.parked_reason))

    next_page_token = filters.token_after(rows[limit - 1].order) if len(rows) > limit else ""
    return OrderPageOut(orders=listed, next_page_token=next_page_token), position


async def get_timeline(order_id: str) -> tuple[OrderTimelineOut, int]:
    """Return what each service did for an order, and the position of the order's last event."""
    order = await get_accessible_order(order_id)
    timeline = await sagas.timeline(order_id)
    if not is_staff():
        timeline = hide_internal_details(timeline)

    fields = msgspec.to_builtins(timeline)
    response = OrderTimelineOut(order_id=order_id, coordination=order.coordination, **fields)
    return response, order.position


async def _catch_up(position: int | None) -> None:
    # Half of the request's time is left for the query, and for the fallback to the event store.
    available_seconds = current_request().remaining_seconds / 2
    timeout_seconds = min(service.settings.read_your_writes_timeout_seconds, available_seconds)

    try:
        await order_view.catch_up(position, timeout_seconds=timeout_seconds)
    except InvalidRequestError:
        raise invalid_position_error(str(position)) from None


async def _query(
    page: Select[Any], sort_columns: Sequence[str] = ()
) -> tuple[int, Sequence[Row[*tuple[Any, ...]]]]:
    """Return the read model's position and a page of its orders, both from one snapshot."""
    order = aliased(OrderRow, page.subquery(), name="order")
    reached = select(order_view.checkpoint.label("position")).subquery()
    statement = (
        select(
            reached.c.position,
            order,
            order_view.is_quarantined(order.order_id).label("is_quarantined"),
            select_parked_reason(order.order_id).label("parked_reason"),
        )
        .outerjoin_from(reached, order, true())
        .order_by(*(getattr(order, name).desc() for name in sort_columns))
    )

    async with service.session() as session:
        result = await session.execute(statement)
        rows = result.all()
    return rows[0].position, [row for row in rows if row.order is not None]


async def _newest_state(row: Row[*tuple[Any, ...]]) -> Order | OrderRow:
    """Return a listed order's row. If it is quarantined, try to load the order from its events."""
    order: Order | OrderRow = row.order
    if row.is_quarantined:
        with suppress(UnavailableError):
            order = await orders.get(order.order_id)
    return order


def _to_response(order: Order | OrderRow, parked_reason: str) -> OrderOut:
    if parked_reason and not is_staff():
        parked_reason = PARKED_REASON

    response = OrderOut.model_validate(order)
    return response.model_copy(update={"parked_reason": parked_reason})
