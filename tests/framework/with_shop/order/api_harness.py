"""Test harness that serves the public order API of one replica over REST and gRPC."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any, Protocol

import grpc
import httpx

from dockyard.errors import DockyardError
from dockyard.grpc.client import call_unary, create_channel
from dockyard.http.server import HttpServerOptions
from order.domain import ORCHESTRATED
from shop.kernel.v1 import kernel_pb2
from shop.order.v1 import order_pb2, order_pb2_grpc
from tests.framework.with_shop.order.harness import OrderHarness
from tests.support.socket_servers import HTTP_OPTIONS, serve_http
from tests.support.tokens import bearer, sign_in

ADDRESS = {"name": "Ada", "street": "Quay 1", "city": "Hamburg", "postcode": "20457", "zone": "DE"}
RESPONSE_TIMEOUT_SECONDS = 90


@dataclass(frozen=True, slots=True)
class NormalisedOrderResponse:
    """An order API response in one form for REST and gRPC tests: the order and its event position, or an error code."""

    order_id: str = ""
    status: str = ""
    version: int = 0
    position: str = ""
    error_code: str = ""


class OrderClient(Protocol):
    """Interface of the test clients for the order API, implemented for both REST and gRPC."""

    async def place(
        self, key: str, wait_seconds: int = 0, coordination: str = ORCHESTRATED
    ) -> NormalisedOrderResponse: ...
    async def cancel(
        self, key: str, order_id: str, wait_seconds: int = 0
    ) -> NormalisedOrderResponse: ...
    async def get(self, order_id: str, after: str = "") -> NormalisedOrderResponse: ...
    async def list_orders(self, after: str = "") -> tuple[list[NormalisedOrderResponse], str]:
        """Return the newest orders and the event position that they reflect, or [] and the error code."""
        ...

    async def get_positions(self, order_id: str) -> list[str]:
        """Return the event store positions that the API reports with an order's first version, history and timeline."""
        ...


class RestOrderClient:
    def __init__(self, client: httpx.AsyncClient) -> None:
        self.client = client

    async def place(
        self, key: str, wait_seconds: int = 0, coordination: str = ORCHESTRATED
    ) -> NormalisedOrderResponse:
        lines = [{"sku": "lamp", "quantity": 2}]
        body = {"lines": lines, "card_token": "tok_ok", "ship_to": ADDRESS}
        return await self._post(
            "/v1/orders", key, wait_seconds, body | {"coordination": coordination}
        )

    async def cancel(
        self, key: str, order_id: str, wait_seconds: int = 0
    ) -> NormalisedOrderResponse:
        return await self._post(f"/v1/orders/{order_id}/cancel", key, wait_seconds, None)

    async def get(self, order_id: str, after: str = "") -> NormalisedOrderResponse:
        return _from_http_response(
            await self.client.get(f"/v1/orders/{order_id}", headers=_after_header(after))
        )

    async def list_orders(self, after: str = "") -> tuple[list[NormalisedOrderResponse], str]:
        response = await self.client.get("/v1/orders", headers=_after_header(after))
        if response.is_error:
            return [], _from_http_response(response).error_code
        orders = [
            NormalisedOrderResponse(order["order_id"], order["status"], order["version"])
            for order in response.json()["orders"]
        ]
        return orders, response.headers["Dockyard-Position"]

    async def get_positions(self, order_id: str) -> list[str]:
        paths = ("?as_of=1", "/history", "/timeline")
        responses = [await self.client.get(f"/v1/orders/{order_id}{path}") for path in paths]
        return [response.headers["Dockyard-Position"] for response in responses]

    async def _post(
        self, path: str, key: str, wait_seconds: int, body: Any
    ) -> NormalisedOrderResponse:
        headers = {"Idempotency-Key": key} | (
            {"Prefer": f"wait={wait_seconds}"} if wait_seconds else {}
        )
        return _from_http_response(
            await self.client.post(
                path, json=body, headers=headers, timeout=RESPONSE_TIMEOUT_SECONDS
            )
        )


def _after_header(after: str) -> dict[str, str]:
    return {"Dockyard-After": after} if after else {}


def _from_http_response(response: httpx.Response) -> NormalisedOrderResponse:
    body, position = response.json(), response.headers.get("Dockyard-Position", "")
    if response.is_error:
        return NormalisedOrderResponse(position=position, error_code=body["code"])
    return NormalisedOrderResponse(body["order_id"], body["status"], body["version"], position)


class GrpcOrderClient:
    def __init__(self, channel: grpc.aio.Channel) -> None:
        self.stub = order_pb2_grpc.OrderServiceStub(channel)

    async def place(
        self, key: str, wait_seconds: int = 0, coordination: str = ORCHESTRATED
    ) -> NormalisedOrderResponse:
        request = order_pb2.PlaceOrderRequest(
            idempotency_key=key,
            lines=[kernel_pb2.Line(sku="lamp", quantity=2)],
            card_token="tok_ok",
            ship_to=kernel_pb2.Address(**ADDRESS),
            coordination=coordination,
            wait_seconds=wait_seconds,
        )
        return await _call_grpc(self.stub.PlaceOrder, request)

    async def cancel(
        self, key: str, order_id: str, wait_seconds: int = 0
    ) -> NormalisedOrderResponse:
        request = order_pb2.CancelOrderRequest(
            idempotency_key=key, order_id=order_id, wait_seconds=wait_seconds
        )
        return await _call_grpc(self.stub.CancelOrder, request)

    async def get(self, order_id: str, after: str = "") -> NormalisedOrderResponse:
        return await _call_grpc(
            self.stub.GetOrder, order_pb2.GetOrderRequest(order_id=order_id, after=after)
        )

    async def list_orders(self, after: str = "") -> tuple[list[NormalisedOrderResponse], str]:
        try:
            response = await call_unary(
                self.stub.ListOrders,
                order_pb2.ListOrdersRequest(after=after),
                RESPONSE_TIMEOUT_SECONDS,
            )
        except DockyardError as error:
            return [], error.code
        return [_from_proto(order) for order in response.orders], response.position

    async def get_positions(self, order_id: str) -> list[str]:
        first = await self.stub.GetOrder(order_pb2.GetOrderRequest(order_id=order_id, version=1))
        history = await self.stub.GetOrderHistory(
            order_pb2.GetOrderHistoryRequest(order_id=order_id)
        )
        timeline = await self.stub.GetOrderTimeline(
            order_pb2.GetOrderTimelineRequest(order_id=order_id)
        )
        return [first.position, history.position, timeline.position]


async def _call_grpc(method: Any, request: Any) -> NormalisedOrderResponse:
    try:
        response = await call_unary(method, request, RESPONSE_TIMEOUT_SECONDS)
    except DockyardError as error:
        return NormalisedOrderResponse(error_code=error.code)
    return _from_proto(response.order, response.position)


def _from_proto(order: order_pb2.Order, position: str = "") -> NormalisedOrderResponse:
    status = order_pb2.OrderStatus.Name(order.status).removeprefix("ORDER_STATUS_").lower()
    return NormalisedOrderResponse(order.order_id, status, order.version, position)


@dataclass(frozen=True, slots=True)
class OrderApi:
    """The REST and gRPC clients of one running replica, signed in as ada. `channel` sends no credentials."""

    rest: RestOrderClient
    channel: grpc.aio.Channel
    grpc: GrpcOrderClient


@asynccontextmanager
async def open_api(
    orders: OrderHarness, options: HttpServerOptions = HTTP_OPTIONS
) -> AsyncIterator[OrderApi]:
    """Serve a replica's public API over REST and gRPC, and yield clients for both."""
    server, _ = orders.service.registry.context.get(
        orders.service.registry.apis.create_grpc_apis
    ).create_public_server()
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    try:
        async with (
            serve_http(orders.service.app, options) as client,
            create_channel(f"127.0.0.1:{port}") as channel,
        ):
            client.headers.update(bearer("ada"))
            yield OrderApi(
                RestOrderClient(client), channel, GrpcOrderClient(sign_in(channel, "ada"))
            )
    finally:
        await server.stop(0)
