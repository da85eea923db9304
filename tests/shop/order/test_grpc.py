"""Tests of the order service's gRPC API."""

import grpc
import pytest

from dockyard.testing import RunningSystem
from shop.kernel.v1.kernel_pb2 import Address, Line
from shop.order.v1 import order_pb2
from shop.order.v1.order_pb2_grpc import OrderServiceStub
from tests.shop.support.clients import ADDRESS, PRICE_MINOR, Customer, order_body

WAIT_SECONDS = 20


def test_order_is_placed_watched_and_cancelled(
    system: RunningSystem, customer: Customer, sku: str
) -> None:
    system.wait_until_settled()  # The order service then knows the product.
    placing = order_pb2.PlaceOrderRequest(
        idempotency_key="place",
        lines=[Line(sku=sku, quantity=2)],
        card_token="tok_ok",
        ship_to=Address(**ADDRESS),
        wait_seconds=WAIT_SECONDS,
    )

    with customer.channel("order") as channel:
        stub = OrderServiceStub(channel)
        order = stub.PlaceOrder(placing, metadata=customer.metadata).order
        assert order.status == order_pb2.ORDER_STATUS_CONFIRMED
        assert order.total.minor_units == 2 * PRICE_MINOR

        cancelling = order_pb2.CancelOrderRequest(idempotency_key="cancel", order_id=order.order_id)
        stub.CancelOrder(cancelling, metadata=customer.metadata)

        watching = order_pb2.WatchOrderRequest(order_id=order.order_id)
        *_, last_event, end = stub.WatchOrder(watching, metadata=customer.metadata)

    assert last_event.event.type == "OrderCancelled"
    assert end.finished


def test_only_its_customer_finds_an_order(
    system: RunningSystem, customer: Customer, sku: str
) -> None:
    request = order_pb2.GetOrderRequest(order_id=customer.order(order_body(sku))["order_id"])

    with customer.channel("order") as channel:
        stub = OrderServiceStub(channel)
        order = stub.GetOrder(request, metadata=customer.metadata).order
        with pytest.raises(grpc.RpcError) as raised:
            stub.GetOrder(request, metadata=Customer(system).metadata)

    assert order.customer_id == customer.id
    assert raised.value.code() == grpc.StatusCode.NOT_FOUND
