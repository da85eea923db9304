"""CQRS across services: a read model in a service of its own, which follows the order service's event store.

    order: events ──▶ write/publishing.py ──▶ history of the topic `orders` ──▶ this projection ──▶ queries.py

A subscriber would get only the orders from its first start on. A projection of the topic's history gets all of them,
each message once and in order. So this service can be added to a running shop, and its tables can be rebuilt.

The order service does not wait for this service, and keeps nothing for it.
"""

from collections.abc import Sequence
from typing import Any

import msgspec
from sqlalchemy import ARRAY, Text, any_, delete, literal
from sqlalchemy.dialects.postgresql import insert
from sqlalchemy.ext.asyncio import AsyncSession

from dockyard import RecordedEvent
from dockyard.db import Connection
from reports.domain import Sale, SalesChanges
from reports.models import Base, DailySales, OpenOrder, ProductSales
from reports.service import service
from shop.topics import ORDERS


@service.batch_projection(of=ORDERS, tables=[OpenOrder, DailySales, ProductSales])
async def sales(connection: Connection, events: Sequence[RecordedEvent]) -> None:
    """Apply a batch of messages with at most four statements."""
    session = connection.session
    changes = SalesChanges(await _take_open_orders(session, events))
    for event in events:
        changes.apply(event.aggregate_id, event.data)

    open_orders = [
        {"order_id": order_id, "sale": msgspec.to_builtins(sale)}
        for order_id, sale in changes.open_orders.items()
    ]
    if open_orders:
        await session.execute(insert(OpenOrder), open_orders)

    days = [(*key, orders, changes.revenue[key]) for key, orders in changes.orders.items()]
    await _add_to_totals(session, DailySales, days)

    products = [(*key, units, changes.product_revenue[key]) for key, units in changes.units.items()]
    await _add_to_totals(session, ProductSales, products)


async def _take_open_orders(
    session: AsyncSession, events: Sequence[RecordedEvent]
) -> dict[str, Sale]:
    """Delete and return the earlier orders that the events change. The caller stores those that stay open."""
    order_ids = [event.aggregate_id for event in events if event.version > 1]
    statement = (
        delete(OpenOrder)
        .where(OpenOrder.order_id == any_(literal(order_ids, ARRAY(Text))))
        .returning(OpenOrder.order_id, OpenOrder.sale)
        .execution_options(synchronize_session=False)
    )
    rows = await session.execute(statement)
    return {order_id: msgspec.convert(sale, Sale) for order_id, sale in rows}


async def _add_to_totals(
    session: AsyncSession, model: type[Base], rows: Sequence[tuple[Any, ...]]
) -> None:
    """Insert rows, which have the table's columns in order. If a row's key exists, add its amounts to that row."""
    if not rows:
        return

    table = Base.metadata.tables[model.__tablename__]
    statement = insert(table)
    sums = {
        column.name: column + statement.excluded[column.name]
        for column in table.columns
        if not column.primary_key
    }
    upsert = statement.on_conflict_do_update(constraint=table.primary_key, set_=sums)
    await session.execute(
        upsert, [dict(zip(table.columns.keys(), row, strict=True)) for row in rows]
    )
