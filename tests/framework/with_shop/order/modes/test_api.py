"""Tests of the fully wired order service with a choreographed checkout."""

import asyncio

from dockyard.messaging.redis_streams import RedisStreamsBroker
from dockyard.messaging.topics import published_streams
from shop.choreography import StockRejected
from tests.framework.with_shop.order.harness import open_orders
from tests.framework.with_shop.order.served_orders import post_order, serve_order_service
from tests.support.checkout_event_helpers import make_event, publish
from tests.support.server_processes import NAMESPACE
from tests.support.shop_topics import list_topics
from tests.support.waiting import WAIT_TIMEOUT_SECONDS


async def test_waiting_request_returns_when_a_choreographed_order_is_decided(
    url: str, clean_redis: str
) -> None:
    async with (
        serve_order_service(url, redis_url=clean_redis, redis_namespace=NAMESPACE) as (http, _),
        asyncio.TaskGroup() as group,
    ):
        waiter = group.create_task(post_order(http, "choreographed", "wait=30"))
        async with open_orders(url, second=True) as orders:
            order_id = await orders.wait_for_order_id()
            await publish(clean_redis, make_event(order_id, StockRejected("out-of-stock", "")))
        response = await waiter
    assert (response.status_code, response.json()["status"]) == (201, "rejected")


async def test_events_are_published_on_both_topics(url: str, clean_redis: str) -> None:
    async with serve_order_service(url, redis_url=clean_redis, redis_namespace=NAMESPACE) as (
        http,
        _,
    ):
        order_id = (await post_order(http, "choreographed")).json()["order_id"]
        cancel = {"Idempotency-Key": "cancel"}
        assert (await http.post(f"/v1/orders/{order_id}/cancel", headers=cancel)).status_code == 202
        broker = RedisStreamsBroker.open(clean_redis, NAMESPACE)
        event_types: list[str] = []
        async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
            while len(event_types) < 3:
                deliveries = await broker.read(
                    dict.fromkeys(published_streams("order", list_topics()), 0), 10, 1
                )
                event_types = [
                    delivery.type.rpartition(".")[2]
                    for delivery in deliveries
                    if delivery.subject == order_id
                ]
        await broker.close()
    assert sorted(event_types) == ["CheckoutAborted", "OrderPlaced", "OrderPlaced"]
