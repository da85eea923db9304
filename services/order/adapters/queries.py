"""Order queries (the CQRS read side), served from the read model or directly from the event store.

See docs/patterns.md.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any

import msgspec
from sqlalchemy import TextClause, text

from dockyard.db.batch_sql import text_arrays
from dockyard.db.database import Database
from dockyard.errors import NotFoundError, UnavailableError
from dockyard.eventsourcing.position import START_POSITION
from dockyard.eventsourcing.projector import Projector
from dockyard.eventsourcing.store import PostgresEventStore, StoredEvent
from dockyard.runtime.request_context import current_request
from dockyard.telemetry.logs import get_logger
from order.adapters.event_codec import DECODE_ERRORS, decode_order
from order.adapters.order_projection import PROJECTION_NAME
from order.domain import Address, Order, PricedLine
from order.read_ports import OrderPage, OrderView, to_order_view
from shop.money import Money

log = get_logger(__name__)

# `is_quarantined` is true if the order's stream is quarantined, in which case its row may be stale.
_SELECT_ORDERS = """
    SELECT EXISTS (SELECT FROM quarantined_streams AS quarantine
                    WHERE quarantine.projection = :view AND quarantine.stream_id = view.order_id) AS is_quarantined,
           view.order_id, view.customer_id, view.status, view.reason, view.coordination, view.lines, view.total_minor,
           view.currency, view.ship_to, view.placed_at, view.updated_at, view.version,
           coalesce(sagas.parked_reason, choreographies.parked_reason, '') AS parked_reason
      FROM order_view AS view
      LEFT JOIN sagas ON sagas.saga_id = view.order_id
      LEFT JOIN choreographies ON choreographies.order_id = view.order_id
"""


def _with_position(orders_sql: str) -> TextClause:
    """Wrap an SQL query for orders so that it also returns the read model's event position, from the same snapshot.

    Rows are sorted newest first. If no order matches, the result is one row that has only the position.
    """
    return text(
        f"""
        WITH page AS ({orders_sql})
        SELECT reached.position, page.*
          FROM (SELECT coalesce(max(sequence), 0) AS position FROM projections WHERE name = :view) AS reached
          LEFT JOIN page ON true
         ORDER BY page.order_id DESC
        """  # noqa: S608  (constants)
    )


SELECT_ORDER = _with_position(_SELECT_ORDERS + " WHERE view.order_id = :order_id")
# Keyset pagination: the orders whose ids sort before `:before`.
SELECT_PAGE = _with_position(_SELECT_ORDERS + " WHERE view.order_id < :before ORDER BY view.order_id DESC LIMIT :limit")
SELECT_PAGE_BY_CUSTOMER = _with_position(
    _SELECT_ORDERS
    + " WHERE view.customer_id = :customer_id AND view.order_id < :before ORDER BY view.order_id DESC LIMIT :limit"
)
SELECT_PARKED_REASON = text(
    """
    SELECT parked_reason FROM sagas WHERE saga_id = :order_id
     UNION ALL
    SELECT parked_reason FROM choreographies WHERE order_id = :order_id
    """
)

# Uses the read model, which lags but avoids loading events. A pending order with more than one event has been aborted
# or has a cancellation request.
SELECT_DECIDED_OR_ABORTED = text(
    "SELECT order_id FROM order_view WHERE order_id = ANY(:order_ids) AND (status <> 'pending' OR version > 1)"
).bindparams(*text_arrays("order_ids"))

# Sorts after every order id.
ORDER_ID_MAX = "ord_~"


@dataclass(frozen=True, slots=True)
class _ProjectedOrder:
    is_quarantined: bool
    view: OrderView


class PostgresOrderQueries:
    """PostgreSQL queries that read orders from the read model or the event store, with read-your-writes consistency.

    A read waits up to `catch_up_timeout_seconds` for the read model to include the client's last write.
    """

    def __init__(self, database: Database, projector: Projector, *, catch_up_timeout_seconds: float) -> None:
        self._database = database
        self._projector = projector
        self._catch_up_timeout_seconds = catch_up_timeout_seconds

    def _catch_up_wait_seconds(self) -> float:
        """Return the seconds that a query may wait for the read model to catch up: at most half its remaining time.

        The other half is left for the fallback to the event store.
        """
        return min(self._catch_up_timeout_seconds, current_request().remaining_seconds / 2)

    async def get(self, order_id: str, after: int = START_POSITION) -> tuple[OrderView, int]:
        """Return an order that is at least as new as event store position `after`, and the position it reflects.

        If the read model's row is missing or may be stale, the order is rebuilt from its events.
        """
        await self._projector.wait_for(after, self._catch_up_wait_seconds())
        position, projected = await self._query_read_model(SELECT_ORDER, {"order_id": order_id})
        if projected and position >= after and not projected[0].is_quarantined:
            return projected[0].view, position
        # The row is missing or may be stale. Fall back to the event store, which is always current.
        order = await self.load(order_id)
        if order is None:
            raise NotFoundError(f"order {order_id} not found")
        return to_order_view(order, await self.get_parked_reason(order_id)), max(order.position, after)

    async def list_orders(
        self, customer_id: str, limit: int, before: str, after: int = START_POSITION
    ) -> tuple[OrderPage, int]:
        """Return a page of orders from the read model, newest first, and the read model's position.

        Raises:
            UnavailableError: If the read model does not reach position `after` in time.
        """
        await self._projector.wait_for(after, self._catch_up_wait_seconds())
        params = {"before": before or ORDER_ID_MAX, "limit": limit + 1}
        if customer_id:
            position, projected = await self._query_read_model(
                SELECT_PAGE_BY_CUSTOMER, params | {"customer_id": customer_id}
            )
        else:
            position, projected = await self._query_read_model(SELECT_PAGE, params)
        if position < after:
            raise UnavailableError(
                f"the read model has not reached position {after} yet; retry",
                code="read-model-stale",
                retry_after_seconds=1.0,
            )
        views = [await self._resolve_view(item) for item in projected[:limit]]
        return OrderPage(views, views[-1].order_id if len(projected) > limit else ""), position

    async def _query_read_model(
        self, statement: TextClause, params: Mapping[str, Any]
    ) -> tuple[int, list[_ProjectedOrder]]:
        """Query the order read model, and return the position of its last applied event and the matching orders."""
        async with self._database.read() as connection:
            rows = await connection.execute(statement, {**params, "view": PROJECTION_NAME})
        return rows[0][0], [
            _ProjectedOrder(is_quarantined, _view_from_row(columns))
            for _, is_quarantined, *columns in rows
            if columns[0] is not None
        ]

    async def _resolve_view(self, projected: _ProjectedOrder) -> OrderView:
        """Return an order from its read model row, or from its events if the row is quarantined (no longer updated).

        If the events cannot be read, the possibly stale row is returned.
        """
        if not projected.is_quarantined:
            return projected.view
        try:
            order = await self.load(projected.view.order_id)
        except UnavailableError:
            return projected.view
        return to_order_view(order, projected.view.parked_reason) if order else projected.view

    async def get_events(self, order_id: str) -> Sequence[StoredEvent]:
        """Return all stored events of an order, oldest first, or raise `NotFoundError`."""
        async with self._database.read() as connection:
            streams = await PostgresEventStore(connection).load("Order", [order_id])
        events = streams.get(order_id)
        if not events:
            raise NotFoundError(f"order {order_id} not found")
        return events

    async def load(self, order_id: str) -> Order | None:
        """Rebuild an order from its events, or return None if it does not exist."""
        try:
            events = await self.get_events(order_id)
        except NotFoundError:
            return None
        return _decode_or_raise(events)

    async def load_many(self, order_ids: Sequence[str]) -> Mapping[str, Order | None]:
        """Rebuild orders from their events, by id. Unknown ids are omitted and unreadable orders map to None."""
        async with self._database.read() as connection:
            streams = await PostgresEventStore(connection).load("Order", order_ids)
        return {order_id: _decode_or_none(events) for order_id, events in streams.items()}

    async def load_decided_or_aborted(self, order_ids: Sequence[str]) -> Sequence[Order]:
        """Load those of `order_ids` that the read model shows as aborted, being cancelled or no longer pending."""
        async with self._database.read() as connection:
            matching_ids = (await connection.execute(SELECT_DECIDED_OR_ABORTED, {"order_ids": order_ids})).column()
        return (
            [order for order in (await self.load_many(matching_ids)).values() if order is not None]
            if matching_ids
            else []
        )

    async def get_as_of(
        self, order_id: str, *, version: int | None = None, time: datetime | None = None
    ) -> tuple[OrderView, int]:
        """Return an order as it was at a past version or time, and the position of the last event applied."""
        history = await self.get_events(order_id)
        # Timestamps come from different clocks, so a later event may have an earlier time. Cut by version.
        last_version = max(
            (
                event.version
                for event in history
                if (version is None or event.version <= version) and (time is None or event.recorded_at <= time)
            ),
            default=0,
        )
        events = [event for event in history if event.version <= last_version]
        if not events:
            raise NotFoundError(f"order {order_id} did not exist at the requested version or time")
        return to_order_view(_decode_or_raise(events)), events[-1].position

    async def get_parked_reason(self, order_id: str) -> str:
        async with self._database.read() as connection:
            return str(await connection.scalar(SELECT_PARKED_REASON, {"order_id": order_id}) or "")


def _decode_or_raise(events: Sequence[StoredEvent]) -> Order:
    """Rebuild an order from its stored events, or raise `UnavailableError` if they cannot be decoded.

    The error is retriable because a replica that runs a newer release may have written the events, and can read them.
    """
    try:
        return decode_order(events)
    except DECODE_ERRORS as error:
        order_id = events[0].stream_id
        log.exception("order queries: cannot decode an order's events", extra={"order_id": order_id})
        raise UnavailableError(
            f"this replica cannot read the events of {order_id}", code="history-unreadable"
        ) from error


def _decode_or_none(events: Sequence[StoredEvent]) -> Order | None:
    try:
        return _decode_or_raise(events)
    except UnavailableError:
        return None


def _view_from_row(columns: Sequence[Any]) -> OrderView:
    (order_id, customer_id, status, reason, coordination, lines, total_minor, currency, ship_to,
     placed_at, updated_at, version, parked_reason) = columns  # fmt: skip
    return OrderView(
        order_id=order_id,
        customer_id=customer_id,
        status=status,
        reason=reason,
        coordination=coordination,
        lines=_decode_json(lines, tuple[PricedLine, ...]),
        total=Money(total_minor, currency),
        ship_to=_decode_json(ship_to, Address),
        placed_at=placed_at,
        updated_at=updated_at,
        version=version,
        parked_reason=parked_reason,
    )


def _decode_json(value: Any, target_type: Any) -> Any:
    return (
        msgspec.json.decode(value, type=target_type)
        if isinstance(value, str | bytes)
        else msgspec.convert(value, target_type)
    )
