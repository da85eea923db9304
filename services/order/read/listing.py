"""The filters of the list of orders, with the SQL and the page tokens that follow from them.

Every list is newest first, in the order of the index that it reads:

    Filter              Index                      Sorted by
    none, id prefix     the primary key            order_id
    customer            order_view_by_customer     order_id
    status              order_view_by_status       placed_at, order_id
    date                order_view_by_time         placed_at, order_id

An id is generated shortly before its order is placed, so a range of ids could miss an order at the edge of a day.
"""

from dataclasses import dataclass
from datetime import UTC, datetime

from sqlalchemy import ColumnElement, Select, select, tuple_

from dockyard.http import decode_page_token, encode_page_token
from order.domain import OrderStatus
from order.models import OrderRow
from order.schemas import MAX_YEAR, MIN_YEAR
from shop.fields import ID, invalid_field_error


@dataclass(frozen=True, slots=True)
class OrderFilter:
    """The conditions that a listed order must meet. Each is optional.

    Raises:
        InvalidRequestError: If the period from `placed_from` to `placed_before` is empty.
    """

    customer_id: str = ""
    id_prefix: str = ""
    status: OrderStatus | None = None
    placed_from: datetime | None = None
    placed_before: datetime | None = None

    def __post_init__(self) -> None:
        if self.placed_from and self.placed_before and self.placed_before <= self.placed_from:
            raise invalid_field_error(
                "placed_before", "must be later than placed_from; for one day, pass the next day"
            )

    @property
    def sorts_by_time(self) -> bool:
        return bool(self.status or self.placed_from or self.placed_before)

    @property
    def sort_columns(self) -> tuple[str, ...]:
        """The names of the columns by which the list is sorted, in descending order."""
        return ("placed_at", "order_id") if self.sorts_by_time else ("order_id",)

    def select_page(self, page_token: str, limit: int) -> Select[OrderRow]:
        """Build the query for the `limit` orders after a page token. Raises `InvalidRequestError`."""
        sort_keys = [getattr(OrderRow, name).desc() for name in self.sort_columns]
        page = select(OrderRow).order_by(*sort_keys).limit(limit)

        if page_token:
            page = page.where(self._follows(page_token))
        if self.customer_id:
            page = page.where(OrderRow.customer_id == self.customer_id)
        if prefix := self.id_prefix:
            # A range, so that the primary key is used. No character of an id sorts after the tilde.
            page = page.where(OrderRow.order_id >= prefix, OrderRow.order_id < f"{prefix}~")
        if self.status:
            page = page.where(OrderRow.status == self.status.value)
        if self.placed_from:
            page = page.where(OrderRow.placed_at >= self.placed_from)
        if self.placed_before:
            page = page.where(OrderRow.placed_at < self.placed_before)
        return page

    def token_after(self, last: OrderRow) -> str:
        """Return the token of the page that follows an order."""
        key = last.order_id
        if self.sorts_by_time:
            key = f"{_format_time(last.placed_at)}/{last.order_id}"
        return encode_page_token(key, *self._token_scope())

    def _follows(self, page_token: str) -> ColumnElement[bool]:
        if not self.sorts_by_time:
            return OrderRow.order_id < decode_page_token(page_token, *self._token_scope())

        key = decode_page_token(page_token, *self._token_scope(), is_key=_is_time_key)
        return tuple_(OrderRow.placed_at, OrderRow.order_id) < _parse_time_key(key)

    def _token_scope(self) -> list[str]:
        scope = ["orders", self.customer_id]
        if self.sorts_by_time:
            period = (self.placed_from, self.placed_before)
            scope += [self.status or "", *(_format_time(at) if at else "" for at in period)]
        return scope


def _format_time(at: datetime) -> str:
    return at.astimezone(UTC).isoformat()


def _parse_time_key(key: str) -> tuple[datetime, str]:
    placed_at, _, order_id = key.partition("/")
    return datetime.fromisoformat(placed_at), order_id


def _is_time_key(key: str) -> bool:
    try:
        placed_at, order_id = _parse_time_key(key)
    except ValueError:
        return False
    return (
        placed_at.tzinfo is UTC and MIN_YEAR <= placed_at.year < MAX_YEAR and ID.is_valid(order_id)
    )
