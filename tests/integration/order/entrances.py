"""Where customers are served: the application over REST and over gRPC, on one process's worth of the order service."""

from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from typing import Any, Protocol

import grpc
import httpx

from dockyard_contracts.kernel.v1 import kernel_pb2
from dockyard_contracts.order.v1 import order_pb2, order_pb2_grpc
from libs.edge.grpc_client import call
from libs.edge.http import create_app
from libs.kernel.errors import DockyardError
from libs.resilience.admission import AdmissionController
from libs.resilience.admission_http import add_admission_control
from libs.resilience.rate import RatePolicy
from libs.resilience.rate_limiter import LocalRateLimiter
from libs.runtime.batching import Batcher
from libs.runtime.clock import Clock, Ids, SystemClock
from libs.saga.postgres_log import PostgresSagaLog
from services.order.adapters.timelines import OrderTimelines
from services.order.adapters.unit_of_work import Committed
from services.order.adapters.watch import OrderWatch
from services.order.application import Application
from services.order.domain import ORCHESTRATED
from services.order.entrypoints import http
from services.order.entrypoints.grpc import OrderServicer
from services.order.handlers import Placing, Result, Written
from services.order.read_model import ServiceTrail
from services.order.saga import INPUTS
from tests.cards import SEALER
from tests.integration.edge.serving import serve_grpc, serve_http
from tests.integration.order.running_orders import RunningOrders

SERVICE = order_pb2.DESCRIPTOR.services_by_name["OrderService"].full_name
HARBOUR = {"name": "Ada", "street": "Quay 1", "city": "Hamburg", "postcode": "20457", "zone": "DE"}
ANSWER_SECONDS = 90

Place = Callable[[Sequence[Placing]], Awaitable[Sequence[Result]]]


@dataclass(frozen=True, slots=True)
class Answer:
    """An order as a customer is shown it, and the position that came with it; or the code of a refusal."""

    order_id: str = ""
    status: str = ""
    version: int = 0
    position: str = ""
    refused: str = ""


class Customer(Protocol):
    """Asks over one of the protocols; `wait` is in seconds."""

    async def place(self, key: str, wait: int = 0, coordination: str = ORCHESTRATED) -> Answer: ...
    async def cancel(self, key: str, order_id: str, wait: int = 0) -> Answer: ...
    async def read(self, order_id: str, after: str = "") -> Answer: ...
    async def page(self, after: str = "") -> tuple[list[Answer], str]:
        """The newest orders, and the position or the code of the refusal."""
        ...

    async def positions(self, order_id: str) -> list[str]:
        """Of the order's first version, of its history and of its timeline."""
        ...


class Rest:
    def __init__(self, client: httpx.AsyncClient) -> None:
        self.client = client

    async def place(self, key: str, wait: int = 0, coordination: str = ORCHESTRATED) -> Answer:
        lines = [{"sku": "lamp", "quantity": 2}]
        body = {"customer_id": "ada", "lines": lines, "card_token": "tok_ok", "ship_to": HARBOUR}
        return await self._post("/v1/orders", key, wait, body | {"coordination": coordination})

    async def cancel(self, key: str, order_id: str, wait: int = 0) -> Answer:
        return await self._post(f"/v1/orders/{order_id}/cancel", key, wait, None)

    async def read(self, order_id: str, after: str = "") -> Answer:
        return _answer(await self.client.get(f"/v1/orders/{order_id}", headers=_after(after)))

    async def page(self, after: str = "") -> tuple[list[Answer], str]:
        response = await self.client.get("/v1/orders", headers=_after(after))
        if response.is_error:
            return [], _answer(response).refused
        orders = [Answer(one["order_id"], one["status"], one["version"]) for one in response.json()["orders"]]
        return orders, response.headers["Dockyard-Position"]

    async def positions(self, order_id: str) -> list[str]:
        paths = ("?as_of=1", "/history", "/timeline")
        answers = [await self.client.get(f"/v1/orders/{order_id}{path}") for path in paths]
        return [answer.headers["Dockyard-Position"] for answer in answers]

    async def _post(self, path: str, key: str, wait: int, body: Any) -> Answer:
        headers = {"Idempotency-Key": key} | ({"Prefer": f"wait={wait}"} if wait else {})
        return _answer(await self.client.post(path, json=body, headers=headers, timeout=ANSWER_SECONDS))


def _after(after: str) -> dict[str, str]:
    return {"Dockyard-After": after} if after else {}


def _answer(response: httpx.Response) -> Answer:
    body, position = response.json(), response.headers.get("Dockyard-Position", "")
    if response.is_error:
        return Answer(position=position, refused=body["code"])
    return Answer(body["order_id"], body["status"], body["version"], position)


class Grpc:
    def __init__(self, peer: grpc.aio.Channel) -> None:
        self.stub = order_pb2_grpc.OrderServiceStub(peer)

    async def place(self, key: str, wait: int = 0, coordination: str = ORCHESTRATED) -> Answer:
        request = order_pb2.PlaceOrderRequest(
            idempotency_key=key,
            customer_id="ada",
            lines=[kernel_pb2.Line(sku="lamp", quantity=2)],
            card_token="tok_ok",
            ship_to=kernel_pb2.Address(**HARBOUR),
            coordination=coordination,
            wait_seconds=wait,
        )
        return await _asked(self.stub.PlaceOrder, request)

    async def cancel(self, key: str, order_id: str, wait: int = 0) -> Answer:
        request = order_pb2.CancelOrderRequest(idempotency_key=key, order_id=order_id, wait_seconds=wait)
        return await _asked(self.stub.CancelOrder, request)

    async def read(self, order_id: str, after: str = "") -> Answer:
        return await _asked(self.stub.GetOrder, order_pb2.GetOrderRequest(order_id=order_id, after=after))

    async def page(self, after: str = "") -> tuple[list[Answer], str]:
        try:
            response = await call(self.stub.ListOrders, order_pb2.ListOrdersRequest(after=after), ANSWER_SECONDS)
        except DockyardError as error:
            return [], error.code
        return [_shown(order) for order in response.orders], response.position

    async def positions(self, order_id: str) -> list[str]:
        first = await self.stub.GetOrder(order_pb2.GetOrderRequest(order_id=order_id, version=1))
        history = await self.stub.GetOrderHistory(order_pb2.GetOrderHistoryRequest(order_id=order_id))
        timeline = await self.stub.GetOrderTimeline(order_pb2.GetOrderTimelineRequest(order_id=order_id))
        return [first.position, history.position, timeline.position]


async def _asked(method: Any, request: Any) -> Answer:
    try:
        response = await call(method, request, ANSWER_SECONDS)
    except DockyardError as error:
        return Answer(refused=error.code)
    return _shown(response.order, response.position)


def _shown(order: order_pb2.Order, position: str = "") -> Answer:
    status = order_pb2.OrderStatus.Name(order.status).removeprefix("ORDER_STATUS_").lower()
    return Answer(order.order_id, status, order.version, position)


class Everything:
    """A catalogue that is complete."""

    async def complete(self, skus: Collection[str]) -> None:
        return


class Nobody:
    """No participant did anything."""

    async def of(self, order_id: str) -> list[ServiceTrail]:
        return []


@dataclass(frozen=True, slots=True)
class Entrances:
    orders: RunningOrders
    rest: Rest
    grpc: Grpc
    application: Application


@asynccontextmanager
async def open_entrances(
    orders: RunningOrders, clock: Clock | None = None, place: Place | None = None
) -> AsyncIterator[Entrances]:
    """Serve REST and gRPC. Waiting requests see only this process's commits. `place` stores the new orders."""
    clock = clock or SystemClock()
    watch = OrderWatch()
    admission = AdmissionController("orders", capacity=1000, latency_seconds_max=60, clock=clock)

    def tell(done: Committed) -> None:
        for order in done.orders:
            watch.committed(order)
            if order.decided:
                admission.release(order.order_id)

    orders.units.on_commit = tell
    placing: Batcher[Placing, Written] = Batcher("test", place or orders.handlers.place, key=lambda one: one.key)
    rates, rate = LocalRateLimiter(clock), RatePolicy("orders", 1000, 3600)
    application = Application(
        placing, orders.changing, orders.queries, Everything(), watch, clock, Ids(clock), SEALER, admission
    )
    log = PostgresSagaLog(orders.database, INPUTS)
    timelines = OrderTimelines(orders.database, log, orders.queries, Nobody(), clock)

    def add(server: grpc.aio.Server) -> None:
        servicer = OrderServicer(application, orders.queries, timelines, rates, rate)
        order_pb2_grpc.add_OrderServiceServicer_to_server(servicer, server)

    app = create_app("order", "For customers.", http.router(application, orders.queries, timelines, rate))
    add_admission_control(app, rates, admission)
    async with AsyncExitStack() as closing:
        client = await closing.enter_async_context(serve_http(app))
        _, peer = await closing.enter_async_context(serve_grpc(SERVICE, add))
        yield Entrances(orders, Rest(client), Grpc(peer), application)
    await placing.drain()
