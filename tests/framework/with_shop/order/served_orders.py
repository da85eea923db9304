"""The order service on real sockets, and orders over REST and gRPC."""

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from typing import Any

import grpc
import httpx

from dockyard.grpc.client import call_unary
from dockyard.http.server import HttpServerOptions
from shop.kernel.v1 import kernel_pb2
from shop.order.v1 import order_pb2, order_pb2_grpc
from tests.framework.with_shop.order.api_harness import ADDRESS, open_api
from tests.framework.with_shop.order.harness import open_orders
from tests.support.socket_servers import HTTP_OPTIONS
from tests.support.tokens import sign_in
from tests.support.waiting import WAIT_TIMEOUT_SECONDS


@asynccontextmanager
async def serve_order_service(
    url: str, http_options: HttpServerOptions = HTTP_OPTIONS, **settings: Any
) -> AsyncIterator[tuple[httpx.AsyncClient, grpc.aio.Channel]]:
    """Serve the order service with inventory, payment and shipping unreachable, and yield HTTP and gRPC clients."""
    async with (
        open_orders(url, background_tasks=True, **settings) as orders,
        open_api(orders, http_options) as api,
    ):
        yield api.rest.client, api.channel


def order_body(coordination: str) -> Mapping[str, Any]:
    lines = [{"sku": "lamp", "quantity": 2}]
    return {
        "lines": lines,
        "card_token": "tok_ok",
        "ship_to": ADDRESS,
        "coordination": coordination,
    }


async def post_order(
    http: httpx.AsyncClient, coordination: str, prefer: str = "", key: str = "key"
) -> httpx.Response:
    headers = {"Idempotency-Key": key, "Prefer": prefer}
    return await http.post("/v1/orders", json=order_body(coordination), headers=headers)


async def place_over_grpc(
    channel: grpc.aio.Channel, customer_id: str, coordination: str = ""
) -> None:
    request = order_pb2.PlaceOrderRequest(
        idempotency_key="grpc",
        lines=[kernel_pb2.Line(sku="lamp", quantity=1)],
        card_token="tok_ok",
        ship_to=kernel_pb2.Address(**ADDRESS),
        coordination=coordination,
    )
    stub = order_pb2_grpc.OrderServiceStub(sign_in(channel, customer_id))
    await call_unary(stub.PlaceOrder, request, WAIT_TIMEOUT_SECONDS)
