"""The read side: the order view, and the event streams where a reader wants to be sure."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any

import msgspec
from sqlalchemy import TextClause, text

from libs.eventsourcing.position import START
from libs.eventsourcing.projection import Projector
from libs.eventsourcing.store import PostgresEventStore, Recorded
from libs.kernel.errors import NotFound, Unavailable
from libs.kernel.money import Money
from libs.runtime.database import Database
from libs.runtime.request_context import current_request
from libs.runtime.sql import texts
from libs.telemetry.logs import get_logger
from services.order.adapters.codec import UNREADABLE, order_of
from services.order.adapters.view import VIEW_NAME
from services.order.domain import Address, Order, PricedLine
from services.order.read_model import OrderView, Page, view_of

log = get_logger(__name__)

# Whether the view goes on without the order, and what it shows of it.
_ORDERS = """
    SELECT EXISTS (SELECT FROM quarantined_streams AS aside
                    WHERE aside.projection = :view AND aside.stream_id = view.order_id) AS is_aside,
           view.order_id, view.customer_id, view.status, view.reason, view.coordination, view.lines, view.total_minor,
           view.currency, view.ship_to, view.placed_at, view.updated_at, view.version,
           coalesce(sagas.parked_reason, choreographies.parked_reason, '') AS parked_reason
      FROM order_view AS view
      LEFT JOIN sagas ON sagas.saga_id = view.order_id
      LEFT JOIN choreographies ON choreographies.order_id = view.order_id
"""


def _with_position(orders: str) -> TextClause:
    """Orders, newest first, and the position of the view as it shows them: one statement sees both at one moment.

    There is a row in any case; without an order it has only the position.
    """
    return text(
        f"""
        WITH shown AS ({orders})
        SELECT reached.position, shown.*
          FROM (SELECT coalesce(max(sequence), 0) AS position FROM projections WHERE name = :view) AS reached
          LEFT JOIN shown ON true
         ORDER BY shown.order_id DESC
        """  # noqa: S608  (constants)
    )


ONE = _with_position(_ORDERS + " WHERE view.order_id = :order_id")
# The next page below a key; an empty customer means everybody's.
PAGE = _with_position(_ORDERS + " WHERE view.order_id < :before ORDER BY view.order_id DESC LIMIT :limit")
PAGE_OF_CUSTOMER = _with_position(
    _ORDERS
    + " WHERE view.customer_id = :customer_id AND view.order_id < :before ORDER BY view.order_id DESC LIMIT :limit"
)
PARKED = text(
    """
    SELECT parked_reason FROM sagas WHERE saga_id = :order_id
     UNION ALL
    SELECT parked_reason FROM choreographies WHERE order_id = :order_id
    """
)

# The view lags, but asks for no events. What is pending and has a second one is not wanted any more.
CHANGED = text(
    "SELECT order_id FROM order_view WHERE order_id = ANY(:order_ids) AND (status <> 'pending' OR version > 1)"
).bindparams(*texts("order_ids"))

# Sorts after every order id.
NEWEST = "ord_~"


@dataclass(frozen=True, slots=True)
class _Shown:
    is_aside: bool
    view: OrderView


class OrderQueries:
    """Reads orders: from the view, or folded from their events when that is what was asked."""

    def __init__(self, database: Database, projector: Projector, *, patience_seconds: float) -> None:
        self._database = database
        self._projector = projector
        self._patience_seconds = patience_seconds

    def _patience(self) -> float:
        """How long the view is waited for; the write side needs the rest of the time that there is."""
        return min(self._patience_seconds, current_request().seconds_left / 2)

    async def get(self, order_id: str, after: int = START) -> tuple[OrderView, int]:
        """The order, at least as new as `after`, and the position that it covers. Raises NotFound, Invalid."""
        await self._projector.wait_for(after, self._patience())
        reached, shown = await self._shown(ONE, {"order_id": order_id})
        if shown and reached >= after and not shown[0].is_aside:
            return shown[0].view, reached
        # The view has not caught up with this order: the write side always has.
        order = await self.fold(order_id)
        if order is None:
            raise NotFound(f"there is no order {order_id}")
        return view_of(order, await self.parked_reason(order_id)), max(order.position, after)

    async def page(self, customer_id: str, limit: int, before: str, after: int = START) -> tuple[Page, int]:
        """Orders below `before`, newest first. Raises Invalid, and Unavailable if it cannot catch up with `after`."""
        await self._projector.wait_for(after, self._patience())
        values = {"before": before or NEWEST, "limit": limit + 1}
        if customer_id:
            reached, shown = await self._shown(PAGE_OF_CUSTOMER, values | {"customer_id": customer_id})
        else:
            reached, shown = await self._shown(PAGE, values)
        if reached < after:
            raise Unavailable("the list has not caught up yet", code="read-model-stale", retry_after_seconds=1.0)
        views = [await self._current(one) for one in shown[:limit]]
        return Page(views, views[-1].order_id if len(shown) > limit else ""), reached

    async def _shown(self, statement: TextClause, values: Mapping[str, Any]) -> tuple[int, list[_Shown]]:
        """What the view shows, and where it is."""
        async with self._database.read() as connection:
            rows = await connection.execute(statement, {**values, "view": VIEW_NAME})
        return rows[0][0], [
            _Shown(is_aside, _view(columns)) for _, is_aside, *columns in rows if columns[0] is not None
        ]

    async def _current(self, shown: _Shown) -> OrderView:
        """The order as the view shows it, or from its events where the view goes on without it."""
        if not shown.is_aside:
            return shown.view
        try:
            order = await self.fold(shown.view.order_id)
        except Unavailable:
            return shown.view
        return view_of(order, shown.view.parked_reason) if order else shown.view

    async def events(self, order_id: str) -> Sequence[Recorded]:
        """Every event of the order, oldest first. Raises NotFound."""
        async with self._database.read() as connection:
            streams = await PostgresEventStore(connection).load([order_id])
        events = streams.get(order_id)
        if not events:
            raise NotFound(f"there is no order {order_id}")
        return events

    async def fold(self, order_id: str) -> Order | None:
        """The order as its events add up to now."""
        try:
            events = await self.events(order_id)
        except NotFound:
            return None
        return _folded(events)

    async def folds(self, order_ids: Sequence[str]) -> Mapping[str, Order | None]:
        """Those of these orders that exist, each as its events add up to now; None where they cannot be read here."""
        async with self._database.read() as connection:
            streams = await PostgresEventStore(connection).load(order_ids)
        return {order_id: _readable(events) for order_id, events in streams.items()}

    async def changed(self, order_ids: Sequence[str]) -> Sequence[Order]:
        """Those of these orders that are decided, or to be taken back, whoever did it."""
        async with self._database.read() as connection:
            found = (await connection.execute(CHANGED, {"order_ids": order_ids})).column()
        return [order for order in (await self.folds(found)).values() if order is not None] if found else []

    async def as_of(
        self, order_id: str, *, version: int | None = None, time: datetime | None = None
    ) -> tuple[OrderView, int]:
        """The order as it was, after its first `version` events or at an instant, and the position that it covers.

        Raises NotFound before its time.
        """
        everything = await self.events(order_id)
        # Each event has the time of the clock that it happened by, so a later one may bear an earlier time.
        last = max(
            (
                event.version
                for event in everything
                if (version is None or event.version <= version) and (time is None or event.recorded_at <= time)
            ),
            default=0,
        )
        events = [event for event in everything if event.version <= last]
        if not events:
            raise NotFound(f"order {order_id} did not exist then")
        return view_of(_folded(events)), events[-1].position

    async def parked_reason(self, order_id: str) -> str:
        async with self._database.read() as connection:
            return str(await connection.scalar(PARKED, {"order_id": order_id}) or "")


def _folded(events: Sequence[Recorded]) -> Order:
    """Raises Unavailable for a history that this process cannot read: a newer one may have written it."""
    try:
        return order_of(events)
    except UNREADABLE as error:
        order_id = events[0].stream_id
        log.exception("history cannot be read", extra={"order_id": order_id})
        raise Unavailable(f"the history of {order_id} cannot be read here", code="history-unreadable") from error


def _readable(events: Sequence[Recorded]) -> Order | None:
    try:
        return _folded(events)
    except Unavailable:
        return None


def _view(columns: Sequence[Any]) -> OrderView:
    (order_id, customer_id, status, reason, coordination, lines, total_minor, currency, ship_to,
     placed_at, updated_at, version, parked_reason) = columns  # fmt: skip
    return OrderView(
        order_id=order_id,
        customer_id=customer_id,
        status=status,
        reason=reason,
        coordination=coordination,
        lines=_json(lines, tuple[PricedLine, ...]),
        total=Money(total_minor, currency),
        ship_to=_json(ship_to, Address),
        placed_at=placed_at,
        updated_at=updated_at,
        version=version,
        parked_reason=parked_reason,
    )


def _json(value: Any, shape: Any) -> Any:
    return msgspec.json.decode(value, type=shape) if isinstance(value, str | bytes) else msgspec.convert(value, shape)
