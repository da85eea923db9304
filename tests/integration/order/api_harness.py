"""Test harness that serves the public order API of one replica over REST and gRPC."""

from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from typing import Any, Protocol

import grpc
import httpx

from dockyard.errors import DockyardError
from dockyard.grpc.client import call_unary
from dockyard.http.app import create_app
from dockyard.resilience.admission import AdmissionController
from dockyard.resilience.admission_http import add_admission_control
from dockyard.resilience.gcra import RateLimitPolicy
from dockyard.resilience.rate_limiter import LocalRateLimiter
from dockyard.runtime.batching import Batcher
from dockyard.runtime.clock import Clock, IdGenerator, SystemClock
from dockyard.saga.postgres_log import PostgresSagaLog
from order.adapters.order_subscriptions import OrderSubscriptionRegistry
from order.adapters.timeline_reader import PostgresTimelineReader
from order.adapters.unit_of_work import CommittedChanges
from order.application import OrderApplicationService
from order.domain import ORCHESTRATED
from order.entrypoints import http
from order.entrypoints.grpc import OrderServicer
from order.handlers import OrderWriteResult, PlaceOrderRequest, ResultOrError
from order.read_ports import ParticipantTimeline
from order.saga import INPUT_TYPES
from shop.kernel.v1 import kernel_pb2
from shop.order.v1 import order_pb2, order_pb2_grpc
from tests.card_encryption_keys import ENCRYPTOR
from tests.integration.edge.servers import serve_grpc, serve_http
from tests.integration.order.harness import OrderHarness

SERVICE = order_pb2.DESCRIPTOR.services_by_name["OrderService"].full_name
ADDRESS = {"name": "Ada", "street": "Quay 1", "city": "Hamburg", "postcode": "20457", "zone": "DE"}
RESPONSE_TIMEOUT_SECONDS = 90

PlaceOrderBatchHandler = Callable[[Sequence[PlaceOrderRequest]], Awaitable[Sequence[ResultOrError]]]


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
    async def cancel(self, key: str, order_id: str, wait_seconds: int = 0) -> NormalisedOrderResponse: ...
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

    async def place(self, key: str, wait_seconds: int = 0, coordination: str = ORCHESTRATED) -> NormalisedOrderResponse:
        lines = [{"sku": "lamp", "quantity": 2}]
        body = {"customer_id": "ada", "lines": lines, "card_token": "tok_ok", "ship_to": ADDRESS}
        return await self._post("/v1/orders", key, wait_seconds, body | {"coordination": coordination})

    async def cancel(self, key: str, order_id: str, wait_seconds: int = 0) -> NormalisedOrderResponse:
        return await self._post(f"/v1/orders/{order_id}/cancel", key, wait_seconds, None)

    async def get(self, order_id: str, after: str = "") -> NormalisedOrderResponse:
        return _from_http_response(await self.client.get(f"/v1/orders/{order_id}", headers=_after_header(after)))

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

    async def _post(self, path: str, key: str, wait_seconds: int, body: Any) -> NormalisedOrderResponse:
        headers = {"Idempotency-Key": key} | ({"Prefer": f"wait={wait_seconds}"} if wait_seconds else {})
        return _from_http_response(
            await self.client.post(path, json=body, headers=headers, timeout=RESPONSE_TIMEOUT_SECONDS)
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

    async def place(self, key: str, wait_seconds: int = 0, coordination: str = ORCHESTRATED) -> NormalisedOrderResponse:
        request = order_pb2.PlaceOrderRequest(
            idempotency_key=key,
            customer_id="ada",
            lines=[kernel_pb2.Line(sku="lamp", quantity=2)],
            card_token="tok_ok",
            ship_to=kernel_pb2.Address(**ADDRESS),
            coordination=coordination,
            wait_seconds=wait_seconds,
        )
        return await _call_grpc(self.stub.PlaceOrder, request)

    async def cancel(self, key: str, order_id: str, wait_seconds: int = 0) -> NormalisedOrderResponse:
        request = order_pb2.CancelOrderRequest(idempotency_key=key, order_id=order_id, wait_seconds=wait_seconds)
        return await _call_grpc(self.stub.CancelOrder, request)

    async def get(self, order_id: str, after: str = "") -> NormalisedOrderResponse:
        return await _call_grpc(self.stub.GetOrder, order_pb2.GetOrderRequest(order_id=order_id, after=after))

    async def list_orders(self, after: str = "") -> tuple[list[NormalisedOrderResponse], str]:
        try:
            response = await call_unary(
                self.stub.ListOrders, order_pb2.ListOrdersRequest(after=after), RESPONSE_TIMEOUT_SECONDS
            )
        except DockyardError as error:
            return [], error.code
        return [_from_proto(order) for order in response.orders], response.position

    async def get_positions(self, order_id: str) -> list[str]:
        first = await self.stub.GetOrder(order_pb2.GetOrderRequest(order_id=order_id, version=1))
        history = await self.stub.GetOrderHistory(order_pb2.GetOrderHistoryRequest(order_id=order_id))
        timeline = await self.stub.GetOrderTimeline(order_pb2.GetOrderTimelineRequest(order_id=order_id))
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


class StubCatalogueLoader:
    """Stub product catalogue loader that treats every product as already loaded."""

    async def ensure_loaded(self, skus: Collection[str]) -> None:
        return


class EmptyAuditTrailReader:
    """Stub audit trail reader that returns no inventory, payment or shipping history for any order."""

    async def fetch(self, order_id: str) -> list[ParticipantTimeline]:
        return []


@dataclass(frozen=True, slots=True)
class OrderApiHarness:
    """Test harness for one running order replica: its REST and gRPC clients and its application service."""

    orders: OrderHarness
    rest: RestOrderClient
    grpc: GrpcOrderClient
    application: OrderApplicationService


@asynccontextmanager
async def open_api(
    orders: OrderHarness, clock: Clock | None = None, place_handler: PlaceOrderBatchHandler | None = None
) -> AsyncIterator[OrderApiHarness]:
    """Serve the order API over REST and gRPC for a test, and yield a harness with clients for both.

    Waiting requests see only the commits of this replica. `place_handler` replaces the handler that stores new orders.
    """
    clock = clock or SystemClock()
    subscriptions = OrderSubscriptionRegistry()
    admission = AdmissionController("orders", capacity=1000, latency_seconds_max=60, clock=clock)

    def on_commit(committed: CommittedChanges) -> None:
        for order in committed.orders:
            subscriptions.publish(order)
            if order.is_decided:
                admission.release(order.order_id)

    orders.uow_factory.on_commit = on_commit
    place_batcher: Batcher[PlaceOrderRequest, OrderWriteResult] = Batcher(
        "test", place_handler or orders.handlers.place, key=lambda request: request.key
    )
    rate_limiter, rate = LocalRateLimiter(clock), RateLimitPolicy("orders", 1000, 3600)
    application = OrderApplicationService(
        place_batcher,
        orders.command_batcher,
        orders.queries,
        StubCatalogueLoader(),
        subscriptions,
        clock,
        IdGenerator(clock),
        ENCRYPTOR,
        admission,
    )
    log = PostgresSagaLog(orders.database, INPUT_TYPES)
    timelines = PostgresTimelineReader(orders.database, log, orders.queries, EmptyAuditTrailReader(), clock)

    def add_servicers(server: grpc.aio.Server) -> None:
        servicer = OrderServicer(application, orders.queries, timelines, rate_limiter, rate)
        order_pb2_grpc.add_OrderServiceServicer_to_server(servicer, server)

    app = create_app("order", "Public API.", http.create_router(application, orders.queries, timelines, rate))
    add_admission_control(app, rate_limiter, admission)
    async with AsyncExitStack() as stack:
        client = await stack.enter_async_context(serve_http(app))
        _, channel = await stack.enter_async_context(serve_grpc(SERVICE, add_servicers))
        yield OrderApiHarness(orders, RestOrderClient(client), GrpcOrderClient(channel), application)
    await place_batcher.drain()
