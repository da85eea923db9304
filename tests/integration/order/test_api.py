"""Tests of the fully wired order service: coordination modes, the coordinator API and overload protection."""

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import replace
from typing import Any

import grpc
import httpx
import pytest
import pytest_asyncio

from dockyard.errors import InvalidRequestError, OverloadedError
from dockyard.grpc.client import call_unary
from dockyard.http.server import HttpServerOptions
from dockyard.messaging.redis_streams import RedisStreamsBroker
from dockyard.messaging.topics import published_streams
from dockyard.resilience import admission
from order.api import ordering
from order.domain import COORDINATIONS, NAIVE, ORCHESTRATED, TCC, TWO_PHASE, Address, OrderLine, OrderRequest
from order.limits import rate_limit
from shop.events.v1 import events_pb2
from shop.kernel.v1 import kernel_pb2
from shop.order.v1 import order_pb2, order_pb2_grpc
from shop.topics import TOPICS
from tests.conftest import DatabaseFactory
from tests.integration.edge.servers import HTTP_OPTIONS
from tests.integration.order.api_harness import ADDRESS, open_api
from tests.integration.order.harness import MIGRATIONS, open_orders
from tests.support.checkout_event_helpers import make_event, publish
from tests.support.running_service import describe, together
from tests.support.server_processes import NAMESPACE
from tests.support.tokens import bearer, called_by, sign_in
from tests.support.waiting import WAIT_TIMEOUT_SECONDS


@asynccontextmanager
async def serve_order_service(
    url: str, http_options: HttpServerOptions = HTTP_OPTIONS, **settings: Any
) -> AsyncIterator[tuple[httpx.AsyncClient, grpc.aio.Channel]]:
    """Serve the order service with inventory, payment and shipping unreachable, and yield HTTP and gRPC clients."""
    async with open_orders(url, background_tasks=True, **settings) as orders, open_api(orders, http_options) as api:
        yield api.rest.client, api.channel


@pytest_asyncio.fixture
async def url(make_database: DatabaseFactory) -> str:
    return await make_database("order", MIGRATIONS)


def order_body(coordination: str) -> Mapping[str, Any]:
    lines = [{"sku": "lamp", "quantity": 2}]
    return {"lines": lines, "card_token": "tok_ok", "ship_to": ADDRESS, "coordination": coordination}


async def post_order(http: httpx.AsyncClient, coordination: str, prefer: str = "") -> httpx.Response:
    headers = {"Idempotency-Key": f"key-{coordination}", "Prefer": prefer}
    return await http.post("/v1/orders", json=order_body(coordination), headers=headers)


async def test_location_header_includes_the_root_path(url: str) -> None:
    async with serve_order_service(url, http_options=replace(HTTP_OPTIONS, root_path="/shop")) as (http, _):
        response = await post_order(http, "orchestrated")
    assert response.headers["Location"] == f"/shop/v1/orders/{response.json()['order_id']}"


async def test_two_phase_orders_can_be_disabled(url: str) -> None:
    async with serve_order_service(url, allow_two_phase=False) as (http, _):
        assert (await post_order(http, "twophase")).json()["code"] == "twophase-not-allowed"
        assert (await post_order(http, "tcc")).status_code == 202


@pytest.mark.parametrize(("settings", "code"), [({}, "twophase-not-allowed"), ({"allow_two_phase": True}, "done")])
async def test_two_phase_orders_must_be_switched_on_outside_development(
    url: str, settings: dict[str, Any], code: str
) -> None:
    request = OrderRequest("ada", (OrderLine("lamp", 1),), Address(**ADDRESS), TWO_PHASE)
    async with open_orders(url, auth_development_key="", auth_issuer="https://127.0.0.1:1", **settings):
        with called_by("ada"):
            (outcome,) = await together(ordering.place(request, "tok_ok", "key", 0))
    assert describe(outcome) == code


async def test_naive_orders_are_rejected_unless_allowed(url: str) -> None:
    async with serve_order_service(url) as (http, channel):
        response = await post_order(http, NAIVE)
        assert (response.status_code, response.json()["code"]) == (400, "naive-not-allowed")
        with pytest.raises(InvalidRequestError) as raised:
            await place_over_grpc(channel, "ada", NAIVE)
        assert raised.value.code == "naive-not-allowed"


async def test_waiting_request_returns_when_a_choreographed_order_is_decided(url: str, clean_redis: str) -> None:
    async with (
        serve_order_service(url, redis_url=clean_redis, redis_namespace=NAMESPACE) as (http, _),
        asyncio.TaskGroup() as group,
    ):
        waiter = group.create_task(post_order(http, "choreographed", "wait=30"))
        async with open_orders(url, second=True) as orders:
            order_id = await orders.wait_for_order_id()
            await publish(clean_redis, make_event(events_pb2.StockRejected(order_id=order_id, code="out-of-stock")))
        response = await waiter
    assert (response.status_code, response.json()["status"]) == (201, "rejected")


@pytest.fixture(autouse=True)
def keep_slots(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let a pending order keep its admission slot for the whole test, however slow the machine is."""
    monkeypatch.setattr("order.limits.admission.MAX_STALL_SECONDS", 3600)


async def test_decision_on_another_replica_wakes_the_waiter_and_frees_its_slot(url: str) -> None:
    async with (
        serve_order_service(url, orders_in_flight_max=1, order_latency_target_seconds=300) as (http, _),
        open_orders(url, second=True) as other,
    ):
        async with asyncio.timeout(WAIT_TIMEOUT_SECONDS / 2), asyncio.TaskGroup() as group:
            waiter = group.create_task(post_order(http, TCC, f"wait={WAIT_TIMEOUT_SECONDS}"))
            order_id = await other.wait_for_order_id()
            assert await other.confirm(order_id) == "confirmed"
        assert waiter.result().json()["status"] == "confirmed"
        assert (await post_order(http, ORCHESTRATED)).status_code == 202


async def test_events_are_published_on_both_topics(url: str, clean_redis: str) -> None:
    async with serve_order_service(url, redis_url=clean_redis, redis_namespace=NAMESPACE) as (http, _):
        order_id = (await post_order(http, "choreographed")).json()["order_id"]
        cancel = {"Idempotency-Key": "cancel"}
        assert (await http.post(f"/v1/orders/{order_id}/cancel", headers=cancel)).status_code == 202
        broker = RedisStreamsBroker.open(clean_redis, NAMESPACE)
        event_types: list[str] = []
        async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
            while len(event_types) < 3:
                deliveries = await broker.read(dict.fromkeys(published_streams("order", TOPICS), 0), 10, 1)
                event_types = [
                    delivery.type.rpartition(".")[2] for delivery in deliveries if delivery.subject == order_id
                ]
        await broker.close()
    assert sorted(event_types) == ["CheckoutAborted", "OrderPlaced", "OrderPlaced"]


async def test_orders_beyond_capacity_are_rejected_before_validation(url: str) -> None:
    async with serve_order_service(url, orders_in_flight_max=2, order_latency_target_seconds=300) as (http, channel):
        for coordination in COORDINATIONS[:2]:
            assert (await post_order(http, coordination)).status_code == 202
        rejected = await http.post("/v1/orders", json={"not": "validated"})
        assert (rejected.status_code, rejected.json()["code"]) == (429, "overloaded")
        assert int(rejected.headers["Retry-After"]) >= 1
        with pytest.raises(OverloadedError) as error:
            await place_over_grpc(channel, "grace")
        assert error.value.retry_after_seconds
        async with open_orders(url, second=True) as orders:
            assert len(await orders.rows("SELECT DISTINCT stream_id FROM dockyard.events")) == 2


async def test_overload_sheds_lists_and_timelines_but_not_single_orders(
    url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(admission, "OVERLOAD_WINDOW_SECONDS", 3600)
    async with serve_order_service(url, orders_in_flight_max=1, order_latency_target_seconds=300) as (http, _):
        order_id = (await post_order(http, TCC)).json()["order_id"]
        assert (await http.get("/v1/orders")).status_code == 200
        assert (await post_order(http, ORCHESTRATED)).status_code == 429
        for path in ("/v1/orders", f"/v1/orders/{order_id}/timeline"):
            rejected = await http.get(path)
            assert (rejected.status_code, rejected.json()["code"]) == (429, "overloaded"), path
        assert (await http.get(f"/v1/orders/{order_id}")).status_code == 200
        assert (await http.get(f"/v1/orders/{order_id}", headers={"Priority": "u=6"})).status_code == 429


async def test_a_customers_rate_limit_covers_rest_and_grpc(url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rate_limit, "RATE_LIMIT_WINDOW_SECONDS", 3600)
    async with serve_order_service(url, rate_limit_orders_per_10s=1) as (http, channel):
        first = await post_order(http, TCC)
        assert first.headers["RateLimit-Policy"] == '"orders";q=1;w=3600'
        assert first.headers["RateLimit"].startswith('"orders";r=0;t=')
        rejected = await post_order(http, ORCHESTRATED)
        assert (rejected.status_code, rejected.json()["code"]) == (429, "rate-limited")
        assert 1 <= int(rejected.headers["Retry-After"]) <= 3600 and "RateLimit" in rejected.headers
        with pytest.raises(OverloadedError) as error:
            await place_over_grpc(channel, "ada")
        assert error.value.code == "rate-limited"
        await place_over_grpc(channel, "grace")
        # Another token of the same user has the same quota.
        http.headers.update(bearer("grace", "staff"))
        assert (await post_order(http, TCC)).status_code == 429
        http.headers.update(bearer("linus"))
        assert (await post_order(http, TCC)).status_code == 202


async def test_an_invalid_order_uses_no_quota_and_each_error_is_reported_once(url: str) -> None:
    async with serve_order_service(url, rate_limit_orders_per_10s=1) as (http, _):
        invalid = await http.post(
            "/v1/orders", json={**order_body(TCC), "lines": None}, headers={"Idempotency-Key": "k"}
        )
        assert [error["pointer"] for error in invalid.json()["errors"]] == ["/body/lines"]
        assert (await post_order(http, TCC)).status_code == 202


async def test_retries_get_their_order_without_quota_or_capacity(url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rate_limit, "RATE_LIMIT_WINDOW_SECONDS", 3600)
    limits: dict[str, Any] = {"rate_limit_orders_per_10s": 2, "orders_in_flight_max": 2}
    async with serve_order_service(url, order_latency_target_seconds=300, **limits) as (http, channel):
        first = await post_order(http, TCC)
        retry = await post_order(http, TCC)
        assert retry.headers["RateLimit"].startswith('"orders";r=1;')
        retries = await asyncio.gather(*(post_order(http, TCC) for _ in range(8)))
        # This order uses the rest of the quota, and the last slot.
        await place_over_grpc(channel, "ada")
        await place_over_grpc(channel, "ada")
        retries.append(await post_order(http, TCC))
        assert {response.json().get("order_id") for response in retries} == {first.json()["order_id"]}
        assert (await post_order(http, ORCHESTRATED)).status_code == 429


async def place_over_grpc(channel: grpc.aio.Channel, customer_id: str, coordination: str = "") -> None:
    request = order_pb2.PlaceOrderRequest(
        idempotency_key="grpc",
        lines=[kernel_pb2.Line(sku="lamp", quantity=1)],
        card_token="tok_ok",
        ship_to=kernel_pb2.Address(**ADDRESS),
        coordination=coordination,
    )
    stub = order_pb2_grpc.OrderServiceStub(sign_in(channel, customer_id))
    await call_unary(stub.PlaceOrder, request, WAIT_TIMEOUT_SECONDS)
