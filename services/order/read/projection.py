"""CQRS: commands write an order as events, and queries read it from a table that this projection derives from them.

    write/commands.py ──▶ events ──▶ this projection ──▶ table order_view ──▶ read/queries.py

Events suit a command, which needs one order. They do not suit a list of a customer's orders, which would have to read
every event. So the read model, `order_view`, has one row for each order (`OrderRow`), with an index by customer.

The projection runs in the background. It gets the new events in the order of the event store, and its position commits
together with its rows, so it applies each event once. The table holds only derived data, and can be rebuilt.

The read model therefore lags, usually by less than a second. To read its own write, a client takes the header
`Dockyard-Position` from the write's response, and sends it as `Dockyard-After`. The query then waits, in
`order_view.catch_up`, until the projection has reached that position. If that takes over a second, a single order is
read from its events, and a list fails.
"""

from collections.abc import Sequence
from typing import Any

import msgspec
from sqlalchemy import insert, update

from dockyard import RecordedEvent
from dockyard.db import Connection
from order import domain
from order.models import OrderRow
from order.service import service


# With `quarantine`, the projection skips an order whose event fails, so that the other orders need not wait for it.
# A query for that order then reads its events.
@service.batch_projection(of=domain.Order, tables=[OrderRow], quarantine=True)
async def order_view(connection: Connection, events: Sequence[RecordedEvent]) -> None:
    """Apply a batch of events with one write per order. Most orders are placed and decided within one batch."""
    # By order id, the columns to insert and the columns to update.
    new: dict[str, dict[str, Any]] = {}
    changed: dict[str, dict[str, Any]] = {}

    for recorded in events:
        order_id = recorded.aggregate_id
        event = recorded.data

        # An order's first event creates its row.
        if isinstance(event, domain.OrderPlaced):
            new[order_id] = _initial_columns(event)

        # Each event then sets the columns that it changes.
        row = new.get(order_id) or changed.setdefault(order_id, {})
        row.update(order_id=order_id, version=recorded.version, updated_at=event.at)
        row["payment_confirmation"] = msgspec.to_builtins(domain.get_payment_confirmation(event))
        if type(event) in domain.STATUS_AFTER:
            row["status"] = domain.STATUS_AFTER[type(event)].value
        if isinstance(event, domain.OrderRejected | domain.OrderCancelled):
            row["reason"] = event.reason

    if new:
        await connection.session.execute(insert(OrderRow), list(new.values()))
    if changed:
        await connection.session.execute(update(OrderRow), list(changed.values()))


def _initial_columns(event: domain.OrderPlaced) -> dict[str, Any]:
    return {
        "customer_id": event.customer_id,
        "reason": "",
        "coordination": event.coordination,
        "lines": msgspec.to_builtins(event.lines),
        "total_minor": event.total.minor_units,
        "currency": event.total.currency,
        "ship_to": msgspec.to_builtins(event.ship_to),
        "placed_at": event.at,
    }
