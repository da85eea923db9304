"""The rule for a sale: an order counts from its confirmation until its cancellation, on the UTC day it was placed."""

from collections import Counter
from datetime import UTC, date

import msgspec
from google.protobuf.message import Message

from shop.events.v1 import events_pb2 as events


class SoldLine(msgspec.Struct):
    sku: str
    units: int
    revenue_minor: int


class Sale(msgspec.Struct):
    """An order's share of the totals. Only its first message has it, so it is kept until the order is final."""

    day: date
    currency: str
    revenue_minor: int
    lines: list[SoldLine]
    is_counted: bool = False


class SalesChanges:
    """The effect of some messages: the orders that are open afterwards, and the amounts to add to the totals.

    `orders` and `revenue` are by day and currency. `units` and `product_revenue` are by day, currency and SKU.
    """

    def __init__(self, open_orders: dict[str, Sale]) -> None:
        self.open_orders = open_orders
        self.orders: Counter[tuple[date, str]] = Counter()
        self.revenue: Counter[tuple[date, str]] = Counter()
        self.units: Counter[tuple[date, str, str]] = Counter()
        self.product_revenue: Counter[tuple[date, str, str]] = Counter()

    def apply(self, order_id: str, message: Message) -> None:
        """Apply an order's next message. Each arrives once and in order, so no case guards against a repeat."""
        match message:
            case events.OrderPlaced():
                self.open_orders[order_id] = _to_sale(message)
            case events.OrderConfirmed():
                sale = self.open_orders[order_id]
                sale.is_counted = True
                self._add(sale, 1)
            case events.OrderCancelled():
                sale = self.open_orders.pop(order_id)
                if sale.is_counted:
                    self._add(sale, -1)
            case events.OrderRejected() | events.OrderShipped():
                del self.open_orders[order_id]

    def _add(self, sale: Sale, sign: int) -> None:
        self.orders[sale.day, sale.currency] += sign
        self.revenue[sale.day, sale.currency] += sign * sale.revenue_minor

        for line in sale.lines:
            product = (sale.day, sale.currency, line.sku)
            self.units[product] += sign * line.units
            self.product_revenue[product] += sign * line.revenue_minor


def _to_sale(placed: events.OrderPlaced) -> Sale:
    # An unknown product has no price. Its order is rejected, and so never counts.
    prices = {item.sku: item.unit_price.minor_units for item in placed.unit_prices}
    lines = [
        SoldLine(line.sku, line.quantity, line.quantity * prices.get(line.sku, 0))
        for line in placed.lines
    ]

    day = placed.at.ToDatetime(UTC).date()
    return Sale(day, placed.total.currency, placed.total.minor_units, lines)
