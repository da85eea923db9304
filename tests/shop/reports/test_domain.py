"""Tests of the rule for a sale."""

from datetime import date
from typing import Any

import pytest

from reports.domain import SalesChanges
from shop.events.v1 import events_pb2 as events
from shop.kernel.v1.kernel_pb2 import Line, Money

PLACED = events.OrderPlaced(
    lines=[Line(sku="lamp", quantity=3), Line(sku="gift", quantity=1)],
    unit_prices=[
        events.UnitPrice(sku="lamp", unit_price=Money(minor_units=500, currency="EUR")),
        events.UnitPrice(sku="gift", unit_price=Money(minor_units=0, currency="EUR")),
    ],
    total=Money(minor_units=1500, currency="EUR"),
)
PLACED.at.FromJsonString("2026-02-01T00:30:00+01:00")
UTC_DAY = date(2026, 1, 31)


@pytest.mark.parametrize(
    ("later", "sales", "is_open"),
    [
        ([], 0, True),
        ([events.OrderRejected()], 0, False),
        ([events.OrderCancelled()], 0, False),
        ([events.OrderConfirmed()], 1, True),
        ([events.OrderConfirmed(), events.OrderShipped()], 1, False),
        ([events.OrderConfirmed(), events.OrderCancelled()], 0, False),
    ],
)
def test_an_order_counts_from_its_confirmation_until_its_cancellation(
    later: list[Any], sales: int, is_open: bool
) -> None:
    changes = SalesChanges({})
    for message in (PLACED, *later):
        changes.apply("order", message)

    assert changes.orders[UTC_DAY, "EUR"] == sales
    assert changes.revenue[UTC_DAY, "EUR"] == sales * 1500
    assert changes.units[UTC_DAY, "EUR", "lamp"] == sales * 3
    assert changes.product_revenue[UTC_DAY, "EUR", "lamp"] == sales * 1500
    assert ("order" in changes.open_orders) == is_open
