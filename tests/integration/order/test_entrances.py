"""The order service as its process builds it: every style from its entrances, and the answers of its coordinator."""

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from typing import Any

import grpc
import httpx
import pytest
import pytest_asyncio

from dockyard_contracts.events.v1 import events_pb2
from dockyard_contracts.kernel.v1 import kernel_pb2
from dockyard_contracts.order.v1 import order_pb2, order_pb2_grpc
from libs.edge.grpc_client import call
from libs.edge.http_server import HttpOptions
from libs.kernel.errors import Invalid, Overloaded
from libs.messaging.redis_streams import RedisStreamsBroker
from libs.messaging.streams import streams_written
from libs.participant.coordinator import RemoteCoordinator
from libs.participant.outcomes import Outcome
from libs.resilience import admission
from libs.resilience.peer import Peer
from services.order import main
from services.order.config import OrderSettings
from services.order.domain import COORDINATIONS, NAIVE, ORCHESTRATED, TCC
from services.order.main import build
from tests.cards import PUBLIC_KEY
from tests.conftest import MakeDatabase
from tests.integration.edge.serving import HTTP_OPTIONS, closed_port, serve_entrances
from tests.integration.order.running_orders import MIGRATIONS, RunningOrders, open_orders
from tests.neighbours import publish, said
from tests.redis_keys import NAMESPACE
from tests.waiting import HANGS_SECONDS, until

HARBOUR = {"name": "Ada", "street": "Quay 1", "city": "Hamburg", "postcode": "20457", "zone": "DE"}
PEERS = ("inventory_address", "payment_address", "shipping_address")
HEARD = datetime(2026, 1, 31, 12, tzinfo=UTC)


@asynccontextmanager
async def served(
    url: str, http_options: HttpOptions = HTTP_OPTIONS, **settings: Any
) -> AsyncIterator[tuple[httpx.AsyncClient, grpc.aio.Channel]]:
    """Its participants are away."""
    with closed_port() as port:
        addresses = dict.fromkeys(PEERS, f"127.0.0.1:{port}")
        given: dict[str, Any] = {
            "database_url": url,
            "http_port": 1,
            "admin_http_port": 1,
            "card_public_key": PUBLIC_KEY,
            **addresses,
        }
        async with (
            build(OrderSettings(**given, **settings)) as entrances,
            serve_entrances(entrances, http_options) as entered,
        ):
            yield entered


@pytest_asyncio.fixture
async def url(make_database: MakeDatabase) -> str:
    url = await make_database("order", MIGRATIONS)
    async with open_orders(url):
        return url


def wanted(style: str) -> Mapping[str, Any]:
    lines = [{"sku": "lamp", "quantity": 2}]
    return {"customer_id": "ada", "lines": lines, "card_token": "tok_ok", "ship_to": HARBOUR, "coordination": style}


async def post(http: httpx.AsyncClient, style: str, prefer: str = "") -> httpx.Response:
    headers = {"Idempotency-Key": f"key-{style}", "Prefer": prefer}
    return await http.post("/v1/orders", json=wanted(style), headers=headers)


async def test_every_style_is_taken_where_all_are_allowed(url: str) -> None:
    async with served(url, allow_naive=True) as (http, _):
        for style in COORDINATIONS:
            response = await post(http, style)
            assert (response.status_code, response.json()["coordination"]) == (202, style)


async def test_the_location_of_an_order_has_the_root_path(url: str) -> None:
    async with served(url, http_options=replace(HTTP_OPTIONS, root_path="/shop")) as (http, _):
        placed = await post(http, "orchestrated")
    assert placed.headers["Location"] == f"/shop/v1/orders/{placed.json()['order_id']}"


async def test_naive_orders_are_refused_unless_they_are_allowed(url: str) -> None:
    async with served(url) as (http, peer):
        response = await post(http, NAIVE)
        assert (response.status_code, response.json()["code"]) == (400, "naive-not-allowed")
        request = order_pb2.PlaceOrderRequest(
            idempotency_key="key",
            customer_id="ada",
            lines=[kernel_pb2.Line(sku="lamp", quantity=1)],
            card_token="tok_ok",
            ship_to=kernel_pb2.Address(**HARBOUR),
            coordination=NAIVE,
        )
        with pytest.raises(Invalid) as refused:
            await call(order_pb2_grpc.OrderServiceStub(peer).PlaceOrder, request, HANGS_SECONDS)
        assert refused.value.code == "naive-not-allowed"


async def test_participants_ask_the_coordinator_over_grpc(url: str) -> None:
    async with served(url) as (http, peer):
        order_id = (await post(http, TCC)).json()["order_id"]
        coordinator = RemoteCoordinator(Peer("order", peer))
        assert await coordinator.resolve([order_id, "nobody's"]) == [Outcome.CANCEL, Outcome.CANCEL]
        history = (await http.get(f"/v1/orders/{order_id}/history")).json()
        assert [event["type"] for event in history["events"]] == ["OrderPlaced", "CheckoutAborted"]
        assert await coordinator.ended([order_id, "nobody's"]) == ()
        for ask in (coordinator.resolve, coordinator.ended):
            with pytest.raises(Invalid):
                await ask(["o"] * 1001)


async def test_who_waits_for_a_choreographed_order_hears_of_its_end_at_once(url: str, clean_redis: str) -> None:
    async with served(url, redis_url=clean_redis, redis_namespace=NAMESPACE) as (http, _), asyncio.TaskGroup() as group:
        waiting = group.create_task(post(http, "choreographed", "wait=30"))
        async with open_orders(url) as orders:
            order_id = await placed(orders)
            await publish(clean_redis, said(events_pb2.StockRejected(order_id=order_id, code="out-of-stock")))
        response = await waiting
    assert (response.status_code, response.json()["status"]) == (201, "rejected")


async def test_who_waits_hears_what_another_process_made_of_the_order_and_its_place_is_free(url: str) -> None:
    async with (
        served(url, orders_in_flight_max=1, order_latency_target_seconds=300) as (http, _),
        open_orders(url) as other,
    ):
        async with asyncio.timeout(HANGS_SECONDS / 2), asyncio.TaskGroup() as group:
            waiting = group.create_task(post(http, TCC, f"wait={HANGS_SECONDS}"))
            await until(partial(other.rows, "SELECT stream_id FROM events"))
            ((order_id,),) = await other.rows("SELECT stream_id FROM events")
            assert await other.confirm(order_id) == "confirmed"
        assert waiting.result().json()["status"] == "confirmed"
        assert (await post(http, ORCHESTRATED)).status_code == 202


async def test_its_events_reach_the_others_on_both_topics(url: str, clean_redis: str) -> None:
    async with served(url, redis_url=clean_redis, redis_namespace=NAMESPACE) as (http, _):
        order_id = (await post(http, "choreographed")).json()["order_id"]
        cancel = {"Idempotency-Key": "cancel"}
        assert (await http.post(f"/v1/orders/{order_id}/cancel", headers=cancel)).status_code == 202
        broker = RedisStreamsBroker.open(clean_redis, NAMESPACE)
        heard: list[str] = []
        async with asyncio.timeout(HANGS_SECONDS):
            while len(heard) < 2:
                deliveries = await broker.read(dict.fromkeys(streams_written("order"), 0), 10, 1)
                heard = [one.type.rpartition(".")[2] for one in deliveries if one.subject == order_id]
        await broker.close()
    assert sorted(heard) == ["CheckoutAborted", "OrderPlaced"]


async def placed(orders: RunningOrders) -> str:
    """The id of the only choreographed order."""
    async with asyncio.timeout(HANGS_SECONDS):
        while True:
            if found := await orders.rows("SELECT order_id FROM choreographies"):
                return str(found[0][0])
            await asyncio.sleep(0.01)


async def test_orders_beyond_capacity_are_rejected_before_validation(url: str) -> None:
    async with served(url, orders_in_flight_max=2, order_latency_target_seconds=300) as (http, peer):
        for style in COORDINATIONS[:2]:
            assert (await post(http, style)).status_code == 202
        refused = await http.post("/v1/orders", json={"not": "validated"})
        assert (refused.status_code, refused.json()["code"]) == (429, "overloaded")
        assert int(refused.headers["Retry-After"]) >= 1
        with pytest.raises(Overloaded) as error:
            await call(order_pb2_grpc.OrderServiceStub(peer).PlaceOrder, asked("other", "grace"), HANGS_SECONDS)
        assert error.value.retry_after_seconds
        async with open_orders(url) as orders:
            assert len(await orders.rows("SELECT DISTINCT stream_id FROM events")) == 2


async def test_overload_sheds_lists_and_timelines_but_not_single_orders(
    url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(admission, "OVERLOAD_SECONDS", 3600)
    async with served(url, orders_in_flight_max=1, order_latency_target_seconds=300) as (http, _):
        order_id = (await post(http, TCC)).json()["order_id"]
        assert (await http.get("/v1/orders")).status_code == 200
        assert (await post(http, ORCHESTRATED)).status_code == 429
        for path in ("/v1/orders", f"/v1/orders/{order_id}/timeline"):
            refused = await http.get(path)
            assert (refused.status_code, refused.json()["code"]) == (429, "overloaded"), path
        assert (await http.get(f"/v1/orders/{order_id}")).status_code == 200
        assert (await http.get(f"/v1/orders/{order_id}", headers={"Priority": "u=6"})).status_code == 429


async def test_a_customers_rate_limit_covers_rest_and_grpc(url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(main, "CUSTOMER_WINDOW_SECONDS", 3600)
    async with served(url, rate_limit_orders_per_10s=1) as (http, peer):
        first = await post(http, TCC)
        assert first.headers["RateLimit-Policy"] == '"orders";q=1;w=3600'
        assert first.headers["RateLimit"].startswith('"orders";r=0;t=')
        refused = await post(http, ORCHESTRATED)
        assert (refused.status_code, refused.json()["code"]) == (429, "rate-limited")
        assert 1 <= int(refused.headers["Retry-After"]) <= 3600 and "RateLimit" in refused.headers
        stub = order_pb2_grpc.OrderServiceStub(peer)
        with pytest.raises(Overloaded) as error:
            await call(stub.PlaceOrder, asked("again", "ada"), HANGS_SECONDS)
        assert error.value.code == "rate-limited"
        await call(stub.PlaceOrder, asked("other", "grace"), HANGS_SECONDS)


async def test_an_invalid_order_uses_no_quota_and_each_error_is_reported_once(url: str) -> None:
    async with served(url, rate_limit_orders_per_10s=1) as (http, _):
        invalid = await http.post("/v1/orders", json={**wanted(TCC), "lines": None}, headers={"Idempotency-Key": "k"})
        assert [error["pointer"] for error in invalid.json()["errors"]] == ["/body/lines"]
        assert (await post(http, TCC)).status_code == 202


async def test_a_retry_finds_its_order_and_keeps_no_slot(url: str) -> None:
    async with served(url, orders_in_flight_max=2, order_latency_target_seconds=300) as (http, _):
        order_ids = {(await post(http, TCC)).json()["order_id"] for _ in range(3)}
        assert len(order_ids) == 1
        assert (await post(http, ORCHESTRATED)).status_code == 202


def asked(key: str, customer_id: str) -> order_pb2.PlaceOrderRequest:
    return order_pb2.PlaceOrderRequest(
        idempotency_key=key,
        customer_id=customer_id,
        lines=[kernel_pb2.Line(sku="lamp", quantity=1)],
        card_token="tok_ok",
        ship_to=kernel_pb2.Address(**HARBOUR),
    )
