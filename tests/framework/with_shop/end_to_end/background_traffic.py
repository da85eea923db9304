"""Background clients that send a few requests per second to every service and record the failures.

They retry only as common clients do. An HTTP request is retried once, with the same idempotency key, if a keep-alive
connection closes without a response (RFC 9110 §9.2.2, RFC 9112 §9.3.1). gRPC calls rely on gRPC's built-in retries. A
client whose order is still pending polls it until it finishes.
"""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field

import grpc
import httpx

from dockyard.clock import SystemClock
from dockyard_cli.local.platform import LocalPlatform
from shop.inventory.v1 import inventory_pb2, inventory_pb2_grpc
from shop.kernel.v1 import kernel_pb2
from shop.order.v1 import order_pb2, order_pb2_grpc
from shop.payment.v1 import payment_pb2, payment_pb2_grpc
from shop.shipping.v1 import shipping_pb2, shipping_pb2_grpc
from tests.support.platform_client import (
    REQUEST_TIMEOUT_SECONDS,
    SERVED_ADDRESS,
    fresh_key,
    full_access_headers,
)
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

REQUEST_INTERVAL_SECONDS = 0.2
ORDER_WAIT_SECONDS = 30
READ_PATHS = {
    "order": "/v1/orders?customer=ada&page_size=1",
    "payment": "/v1/transactions/none/trail",
    "inventory": "/v1/products/lamp",
    "shipping": "/v1/carriers",
    "psp": "/v1/charges?page_size=1",
}

SendRequest = Callable[[], Awaitable[object]]


@dataclass(slots=True)
class BackgroundTrafficStats:
    """The success count and maximum latency of each background client, and a message for each failure."""

    succeeded: Counter[str] = field(default_factory=Counter)
    max_latency_seconds: dict[str, float] = field(default_factory=dict)
    failed: list[str] = field(default_factory=list)


@asynccontextmanager
async def background_traffic(platform: LocalPlatform) -> AsyncIterator[BackgroundTrafficStats]:
    """Send requests to every service for the duration of the block, and then wait for those in flight."""
    stats, done = BackgroundTrafficStats(), asyncio.Event()
    async with AsyncExitStack() as closing, asyncio.TaskGroup() as group:
        client = await closing.enter_async_context(
            httpx.AsyncClient(timeout=REQUEST_TIMEOUT_SECONDS, trust_env=False)
        )
        channels = {
            name: await closing.enter_async_context(
                grpc.aio.insecure_channel(f"{address.host}:{address.grpc_port}")
            )
            for name, address in platform.addresses.items()
            if address.grpc_port
        }
        metadata = tuple(full_access_headers(platform, "order").items())
        for name, send in {
            **_http_requests(platform, client),
            **_grpc_requests(channels, metadata),
        }.items():
            group.create_task(_send_until_done(name, send, stats, done))
        try:
            yield stats
        finally:
            done.set()


async def _send_until_done(
    name: str, send: SendRequest, stats: BackgroundTrafficStats, done: asyncio.Event
) -> None:
    clock = SystemClock()
    while not done.is_set():
        started_at = clock.monotonic()
        try:
            await send()
        except (httpx.HTTPError, grpc.aio.AioRpcError, TimeoutError, AssertionError) as error:
            stats.failed.append(f"{name}: {error!r}")
        else:
            stats.succeeded[name] += 1
        seconds = clock.monotonic() - started_at
        stats.max_latency_seconds[name] = max(stats.max_latency_seconds.get(name, 0.0), seconds)
        await asyncio.sleep(max(REQUEST_INTERVAL_SECONDS - seconds, 0.0))


def _http_requests(platform: LocalPlatform, client: httpx.AsyncClient) -> Mapping[str, SendRequest]:
    urls = {
        name: f"http://{address.host}:{address.http_port}"
        for name, address in platform.addresses.items()
    }
    credentials = {name: full_access_headers(platform, name) for name in urls}

    async def request_with_retry(method: str, url: str, **request: object) -> httpx.Response:
        try:
            return await client.request(method, url, **request)  # type: ignore[arg-type]  # passed through to httpx
        except httpx.RemoteProtocolError, httpx.ReadError:
            return await client.request(method, url, **request)  # type: ignore[arg-type]  # passed through to httpx

    def make_reader(service: str, path: str) -> SendRequest:
        async def read() -> None:
            (
                await request_with_retry("GET", urls[service] + path, headers=credentials[service])
            ).raise_for_status()

        return read

    def make_new_connection_reader(service: str, path: str) -> SendRequest:
        async def read_on_new_connection() -> None:
            async with httpx.AsyncClient(
                timeout=REQUEST_TIMEOUT_SECONDS, trust_env=False
            ) as new_client:
                (
                    await new_client.get(urls[service] + path, headers=credentials[service])
                ).raise_for_status()

        return read_on_new_connection

    async def place_order() -> None:
        body = {
            "lines": [{"sku": "lamp", "quantity": 1}],
            "card_token": "tok_ok",
            "ship_to": SERVED_ADDRESS,
        }
        headers = {
            **credentials["order"],
            "Idempotency-Key": fresh_key(),
            "Prefer": f"wait={ORDER_WAIT_SECONDS}",
        }
        response = await request_with_retry(
            "POST", urls["order"] + "/v1/orders", json=body, headers=headers
        )
        async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
            while response.is_success and response.json()["status"] == "pending":
                await asyncio.sleep(REQUEST_INTERVAL_SECONDS)
                url = f"{urls['order']}/v1/orders/{response.json()['order_id']}"
                response = await request_with_retry("GET", url, headers=credentials["order"])
        assert response.is_success and response.json()["status"] == "confirmed", response.text

    return {
        "orders over HTTP": place_order,
        **{f"{name} over HTTP": make_reader(name, path) for name, path in READ_PATHS.items()},
        **{
            f"{name} over new connections": make_new_connection_reader(name, path)
            for name, path in READ_PATHS.items()
        },
    }


def _grpc_requests(
    channels: Mapping[str, grpc.aio.Channel], metadata: tuple[tuple[str, str], ...]
) -> Mapping[str, SendRequest]:
    orders = order_pb2_grpc.OrderServiceStub(channels["order"])
    payments = payment_pb2_grpc.PaymentServiceStub(channels["payment"])
    products = inventory_pb2_grpc.InventoryServiceStub(channels["inventory"])
    carriers = shipping_pb2_grpc.ShippingServiceStub(channels["shipping"])

    async def place_order() -> None:
        request = order_pb2.PlaceOrderRequest(
            idempotency_key=fresh_key(),
            lines=[kernel_pb2.Line(sku="lamp", quantity=1)],
            card_token="tok_ok",
            ship_to=kernel_pb2.Address(**SERVED_ADDRESS),
            wait_seconds=ORDER_WAIT_SECONDS,
        )
        order = (
            await orders.PlaceOrder(request, metadata=metadata, timeout=REQUEST_TIMEOUT_SECONDS)
        ).order
        async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
            while order.status == order_pb2.ORDER_STATUS_PENDING:
                await asyncio.sleep(REQUEST_INTERVAL_SECONDS)
                read = order_pb2.GetOrderRequest(order_id=order.order_id)
                order = (
                    await orders.GetOrder(read, metadata=metadata, timeout=REQUEST_TIMEOUT_SECONDS)
                ).order
        assert order.status == order_pb2.ORDER_STATUS_CONFIRMED, str(order)

    def make_call(method: Callable[..., Awaitable[object]], request: object) -> SendRequest:
        return lambda: method(request, metadata=metadata, timeout=REQUEST_TIMEOUT_SECONDS)

    return {
        "orders over gRPC": place_order,
        "order over gRPC": make_call(
            orders.ListOrders, order_pb2.ListOrdersRequest(customer_id="ada", page_size=1)
        ),
        "payment over gRPC": make_call(
            payments.GetAccount, payment_pb2.GetAccountRequest(account_id="ada")
        ),
        "inventory over gRPC": make_call(
            products.GetProduct, inventory_pb2.GetProductRequest(sku="lamp")
        ),
        "shipping over gRPC": make_call(carriers.ListCarriers, shipping_pb2.ListCarriersRequest()),
    }
