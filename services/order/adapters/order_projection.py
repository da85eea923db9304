"""The CQRS projection that applies order events to the read model, the `order_view` table.

See docs/patterns.md.
"""

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Any

import msgspec
from sqlalchemy import text

from dockyard.db.batch_sql import bigint_arrays, integer_arrays, text_arrays, timestamp_arrays
from dockyard.db.connection import Connection
from dockyard.eventsourcing.store import StoredEvent
from order.adapters.event_codec import CODEC
from order.domain import Address, Order, OrderPlaced, OrderStatus, create_order, evolve
from shop.money import Money

PROJECTION_NAME = "order_view"

# Writes the orders that were placed in this batch. A row that already has this version or a newer one is unchanged.
UPSERT_ORDERS = text(
    """
    INSERT INTO order_view (order_id, customer_id, status, reason, coordination, lines, total_minor, currency,
                            ship_to, placed_at, updated_at, version)
    SELECT order_id, customer_id, status, reason, coordination, lines::jsonb, total_minor, currency,
           ship_to::jsonb, placed_at, updated_at, version
      FROM unnest(:order_id, :customer_id, :status, :reason, :coordination, :lines, :total_minor, :currency,
                  :ship_to, :placed_at, :updated_at, :version)
           AS new (order_id, customer_id, status, reason, coordination, lines, total_minor, currency,
                   ship_to, placed_at, updated_at, version)
    ON CONFLICT (order_id) DO UPDATE
       SET status = excluded.status, reason = excluded.reason, updated_at = excluded.updated_at,
           version = excluded.version
     WHERE order_view.version < excluded.version
    """
).bindparams(
    *text_arrays("order_id", "customer_id", "status", "reason", "coordination", "lines", "currency", "ship_to"),
    *bigint_arrays("total_minor"),
    *timestamp_arrays("placed_at", "updated_at"),
    *integer_arrays("version"),
)

# Writes the changes to orders that were placed before this batch.
UPDATE_ORDERS = text(
    """
    UPDATE order_view AS view
       SET status = new.status, reason = new.reason, updated_at = new.updated_at, version = new.version
      FROM unnest(:order_id, :status, :reason, :updated_at, :version)
           AS new (order_id, status, reason, updated_at, version)
     WHERE view.order_id = new.order_id AND view.version < new.version
    """
).bindparams(*text_arrays("order_id", "status", "reason"), *timestamp_arrays("updated_at"), *integer_arrays("version"))

# Only the columns that are needed to apply further events.
SELECT_STATUSES = text(
    "SELECT order_id, status, reason, version FROM order_view WHERE order_id = ANY(:order_ids)"
).bindparams(*text_arrays("order_ids"))


async def apply_events(connection: Connection, events: Sequence[StoredEvent]) -> None:
    """Apply a batch of order events to the read model, with at most one insert and one update statement."""
    placed: dict[str, Order] = {}
    changed: dict[str, list[StoredEvent]] = {}
    for recorded in events:
        if recorded.version == 1:
            event = CODEC.decode(recorded.type, recorded.data)
            assert isinstance(event, OrderPlaced), recorded.type
            placed[recorded.stream_id] = create_order(event)
        elif recorded.stream_id in placed:
            event = CODEC.decode(recorded.type, recorded.data)
            assert not isinstance(event, OrderPlaced), recorded.stream_id
            placed[recorded.stream_id] = evolve(placed[recorded.stream_id], event)
        else:
            changed.setdefault(recorded.stream_id, []).append(recorded)
    if changed:
        await _update_existing(connection, changed)
    if placed:
        await connection.execute(UPSERT_ORDERS, _insert_columns(list(placed.values())))


async def _update_existing(connection: Connection, changed: Mapping[str, Sequence[StoredEvent]]) -> None:
    rows = await connection.execute(SELECT_STATUSES, {"order_ids": list(changed)})
    before = {order_id: (status, reason, version) for order_id, status, reason, version in rows}
    after = [_apply_new_events(order_id, *before[order_id], events) for order_id, events in changed.items()]
    columns = zip(*after, strict=True)
    names = ("order_id", "status", "reason", "updated_at", "version")
    await connection.execute(UPDATE_ORDERS, {name: list(values) for name, values in zip(names, columns, strict=True)})


def _apply_new_events(
    order_id: str, status: str, reason: str, version: int, events: Sequence[StoredEvent]
) -> tuple[str, str, str, datetime, int]:
    """Apply an order's events newer than `version` to its read model row, and return the new column values."""
    order = _build_partial_order(order_id, OrderStatus(status), reason, version, events[-1].recorded_at)
    for recorded in events:
        if recorded.version <= version:
            continue
        assert recorded.version == order.version + 1, (
            f"events of {order_id} before version {recorded.version} are missing"
        )
        event = CODEC.decode(recorded.type, recorded.data)
        assert not isinstance(event, OrderPlaced), order_id
        order = evolve(order, event)
    return order_id, order.status.value, order.reason, order.updated_at, order.version


def _build_partial_order(order_id: str, status: OrderStatus, reason: str, version: int, at: datetime) -> Order:
    empty_address = Address("", "", "", "", "")
    return Order(order_id, "", status, reason, "", (), Money(0, "EUR"), empty_address, at, at, version)


def _insert_columns(orders: Sequence[Order]) -> dict[str, list[Any]]:
    return {
        "order_id": [order.order_id for order in orders],
        "customer_id": [order.customer_id for order in orders],
        "status": [order.status.value for order in orders],
        "reason": [order.reason for order in orders],
        "coordination": [order.coordination for order in orders],
        "lines": [msgspec.json.encode(order.lines).decode() for order in orders],
        "total_minor": [order.total.minor_units for order in orders],
        "currency": [order.total.currency for order in orders],
        "ship_to": [msgspec.json.encode(order.ship_to).decode() for order in orders],
        "placed_at": [order.placed_at for order in orders],
        "updated_at": [order.updated_at for order in orders],
        "version": [order.version for order in orders],
    }
