"""Tests of the fully wired order service: the coordinator API and overload protection."""

import asyncio
from dataclasses import replace
from typing import Any

import pytest

from dockyard.errors import OverloadedError
from dockyard.resilience import admission
from order.domain import ORCHESTRATED
from order.limits import rate_limit
from tests.framework.with_shop.order.harness import open_orders
from tests.framework.with_shop.order.served_orders import (
    order_body,
    place_over_grpc,
    post_order,
    serve_order_service,
)
from tests.support.socket_servers import HTTP_OPTIONS
from tests.support.tokens import bearer
from tests.support.waiting import WAIT_TIMEOUT_SECONDS


async def test_location_header_includes_the_root_path(url: str) -> None:
    async with serve_order_service(url, http_options=replace(HTTP_OPTIONS, root_path="/shop")) as (
        http,
        _,
    ):
        response = await post_order(http, "orchestrated")
    assert response.headers["Location"] == f"/shop/v1/orders/{response.json()['order_id']}"


@pytest.fixture(autouse=True)
def keep_slots(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let a pending order keep its admission slot for the whole test, however slow the machine is."""
    monkeypatch.setattr("order.limits.slots.MAX_STALL_SECONDS", 3600)


async def test_decision_on_another_replica_wakes_the_waiter_and_frees_its_slot(url: str) -> None:
    async with (
        serve_order_service(url, max_orders_in_flight=1, order_latency_target_seconds=300) as (
            http,
            _,
        ),
        open_orders(url, second=True) as other,
    ):
        async with asyncio.timeout(WAIT_TIMEOUT_SECONDS / 2), asyncio.TaskGroup() as group:
            waiter = group.create_task(
                post_order(http, ORCHESTRATED, f"wait={WAIT_TIMEOUT_SECONDS}")
            )
            order_id = await other.wait_for_order_id()
            assert await other.confirm(order_id) == "confirmed"
        assert waiter.result().json()["status"] == "confirmed"
        assert (await post_order(http, ORCHESTRATED, key="next")).status_code == 202


async def test_orders_beyond_capacity_are_rejected_before_validation(url: str) -> None:
    async with serve_order_service(
        url, max_orders_in_flight=2, order_latency_target_seconds=300
    ) as (http, channel):
        for key in ("first", "second"):
            assert (await post_order(http, ORCHESTRATED, key=key)).status_code == 202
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
    async with serve_order_service(
        url, max_orders_in_flight=1, order_latency_target_seconds=300
    ) as (http, _):
        order_id = (await post_order(http, ORCHESTRATED)).json()["order_id"]
        assert (await http.get("/v1/orders")).status_code == 200
        assert (await post_order(http, ORCHESTRATED, key="next")).status_code == 429
        for path in ("/v1/orders", f"/v1/orders/{order_id}/timeline"):
            rejected = await http.get(path)
            assert (rejected.status_code, rejected.json()["code"]) == (429, "overloaded"), path
        assert (await http.get(f"/v1/orders/{order_id}")).status_code == 200
        assert (
            await http.get(f"/v1/orders/{order_id}", headers={"Priority": "u=6"})
        ).status_code == 429


async def test_a_customers_rate_limit_covers_rest_and_grpc(
    url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(rate_limit, "RATE_LIMIT_WINDOW_SECONDS", 3600)
    async with serve_order_service(url, rate_limit_orders_per_10s=1) as (http, channel):
        first = await post_order(http, ORCHESTRATED)
        assert first.headers["RateLimit-Policy"] == '"orders";q=1;w=3600'
        assert first.headers["RateLimit"].startswith('"orders";a=0;w=')
        rejected = await post_order(http, ORCHESTRATED, key="next")
        assert (rejected.status_code, rejected.json()["code"]) == (429, "rate-limited")
        assert 1 <= int(rejected.headers["Retry-After"]) <= 3600 and "RateLimit" in rejected.headers
        with pytest.raises(OverloadedError) as error:
            await place_over_grpc(channel, "ada")
        assert error.value.code == "rate-limited"
        await place_over_grpc(channel, "grace")
        # Another token of the same user has the same quota.
        http.headers.update(bearer("grace", "staff"))
        assert (await post_order(http, ORCHESTRATED)).status_code == 429
        http.headers.update(bearer("linus"))
        assert (await post_order(http, ORCHESTRATED)).status_code == 202


async def test_an_invalid_order_uses_no_quota_and_each_error_is_reported_once(url: str) -> None:
    async with serve_order_service(url, rate_limit_orders_per_10s=1) as (http, _):
        invalid = await http.post(
            "/v1/orders",
            json={**order_body(ORCHESTRATED), "lines": None},
            headers={"Idempotency-Key": "k"},
        )
        assert [error["pointer"] for error in invalid.json()["errors"]] == ["/body/lines"]
        assert (await post_order(http, ORCHESTRATED)).status_code == 202


async def test_retries_get_their_order_without_quota_or_capacity(
    url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(rate_limit, "RATE_LIMIT_WINDOW_SECONDS", 3600)
    limits: dict[str, Any] = {"rate_limit_orders_per_10s": 2, "max_orders_in_flight": 2}
    async with serve_order_service(url, order_latency_target_seconds=300, **limits) as (
        http,
        channel,
    ):
        first = await post_order(http, ORCHESTRATED)
        retry = await post_order(http, ORCHESTRATED)
        assert retry.headers["RateLimit"].startswith('"orders";a=1;')
        retries = await asyncio.gather(*(post_order(http, ORCHESTRATED) for _ in range(8)))
        # This order uses the rest of the quota, and the last slot.
        await place_over_grpc(channel, "ada")
        await place_over_grpc(channel, "ada")
        retries.append(await post_order(http, ORCHESTRATED))
        assert {response.json().get("order_id") for response in retries} == {
            first.json()["order_id"]
        }
        assert (await post_order(http, ORCHESTRATED, key="next")).status_code == 429
