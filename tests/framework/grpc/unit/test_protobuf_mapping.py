"""Tests of `to_message`, which fills a protobuf message from attributes with the same names."""

from dataclasses import dataclass
from datetime import UTC, datetime
from enum import StrEnum

import pytest

from dockyard.grpc.protobuf_mapping import to_message
from shop.kernel.v1 import kernel_pb2
from shop.money import Money
from shop.order.v1 import order_pb2

NOON = datetime(2026, 1, 31, 12, 30, tzinfo=UTC)


class SampleOrderStatus(StrEnum):
    PENDING = "pending"


@dataclass
class SampleOrderLine:
    sku: str
    quantity: int
    unit_price: Money | None


def test_attributes_are_mapped_to_fields_by_name() -> None:
    lines = [SampleOrderLine("lamp", 2, Money(4900, "EUR")), SampleOrderLine("rope", 1, None)]
    order = to_message(
        order_pb2.Order,
        order_id="ord_1",
        status=SampleOrderStatus.PENDING,
        lines=lines,
        placed_at=NOON,
    )
    assert (order.order_id, order.status) == ("ord_1", order_pb2.ORDER_STATUS_PENDING)
    assert order.placed_at.ToDatetime(tzinfo=UTC) == NOON
    assert order.lines[0].unit_price == kernel_pb2.Money(minor_units=4900, currency="EUR")
    assert (order.lines[1].sku, order.lines[1].HasField("unit_price")) == ("rope", False)


def test_keyword_arguments_override_source_attributes() -> None:
    line = to_message(order_pb2.PricedLine, SampleOrderLine("lamp", 2, None), quantity=3)
    assert (line.sku, line.quantity) == ("lamp", 3)


def test_unknown_field_or_missing_attribute_raises() -> None:
    with pytest.raises(KeyError):
        to_message(order_pb2.PricedLine, colour="red")
    with pytest.raises(AttributeError):
        to_message(order_pb2.PricedLine, Money(1, "EUR"))
