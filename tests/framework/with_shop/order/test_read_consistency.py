"""Tests of read-your-writes consistency: an order read is never older than the event position the client sends."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest
import pytest_asyncio

from order.domain import Order
from order.read.projection import order_view
from order.schemas import OrderOut
from shop.events.v1.events_pb2 import ShipmentDispatched
from shop.topics import SHIPMENTS
from tests.framework.eventsourcing.event_store_helpers import open_transaction
from tests.framework.with_shop.order.api_harness import (
    NormalisedOrderResponse,
    OrderApi,
    OrderClient,
    open_api,
)
from tests.framework.with_shop.order.harness import MIGRATIONS, OrderHarness, open_orders
from tests.support.coordination_modes import ORCHESTRATED
from tests.support.event_delivery import deliver
from tests.support.fakes.manual_clock import ManualClock
from tests.support.temp_databases import DatabaseFactory
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

WAIT_SECONDS = 60


@pytest_asyncio.fixture
async def api(orders: OrderHarness) -> AsyncIterator[OrderApi]:
    async with open_api(orders) as api:
        yield api


@pytest.fixture(params=["rest", "grpc"])
def client(api: OrderApi, request: pytest.FixtureRequest) -> OrderClient:
    client: OrderClient = getattr(api, request.param)
    return client


async def finish_cancellation(orders: OrderHarness, order_id: str) -> None:
    async with orders.service.transaction() as tx:
        (await tx.load(Order, order_id)).cancel(tx.now)


def status_and_version(response: NormalisedOrderResponse) -> tuple[str, int]:
    return response.status, response.version


async def test_client_reads_its_own_write_after_waiting(
    orders: OrderHarness, client: OrderClient
) -> None:
    async with asyncio.TaskGroup() as group:
        waiter = group.create_task(client.place("key", WAIT_SECONDS))
        order_id = await orders.wait_for_order_id()
        await orders.project()
        await orders.confirm(order_id)
    response = waiter.result()
    assert status_and_version(response) == ("confirmed", 2)
    assert status_and_version(await client.get(order_id)) == ("pending", 1), (
        "the read model must still lag"
    )
    fetched = await client.get(order_id, response.position)
    assert status_and_version(fetched) == ("confirmed", 2)
    assert fetched.position == response.position


async def test_duplicate_request_returns_the_current_order_and_position(
    orders: OrderHarness, client: OrderClient
) -> None:
    first = await client.place("key")
    await orders.project()
    await orders.confirm(first.order_id)
    for wait_seconds in (0, WAIT_SECONDS):
        replay = await client.place("key", wait_seconds)
        assert (replay.order_id, status_and_version(replay)) == (first.order_id, ("confirmed", 2))
        assert status_and_version(await client.get(first.order_id, replay.position)) == (
            "confirmed",
            2,
        )


async def test_client_reads_its_own_cancellation(orders: OrderHarness, client: OrderClient) -> None:
    order_id = (await client.place("key")).order_id
    await orders.confirm(order_id)
    await orders.project()
    accepted = await client.cancel("cancel", order_id)
    assert status_and_version(accepted) == ("confirmed", 3)
    assert status_and_version(await client.get(order_id, accepted.position)) == ("confirmed", 3)
    await finish_cancellation(orders, order_id)
    for key in ("cancel", "another"):
        response = await client.cancel(key, order_id, WAIT_SECONDS)
        assert status_and_version(response) == ("cancelled", 4)
        assert status_and_version(await client.get(order_id, response.position)) == ("cancelled", 4)


async def test_read_position_is_correct_when_another_replica_projects(
    replica: OrderHarness, orders: OrderHarness, client: OrderClient
) -> None:
    """Check that an order read reports the right event position after another replica has updated the read model."""
    order_id = (await client.place("key")).order_id
    await orders.confirm(order_id)
    await replica.project()
    fetched = await client.get(order_id)
    listed, position = await client.list_orders()
    assert [status_and_version(fetched), *map(status_and_version, listed)] == [("confirmed", 2)] * 2
    assert fetched.position == position == "2"


async def test_list_includes_the_position_or_reports_a_stale_read_model(
    orders: OrderHarness, client: OrderClient
) -> None:
    order_id = (await client.place("key")).order_id
    await orders.project()
    await orders.confirm(order_id)
    assert await client.list_orders("2") == ([], "read-model-stale")
    assert [status_and_version(order) for order in (await client.list_orders("1"))[0]] == [
        ("pending", 1)
    ]
    await orders.project()
    assert [status_and_version(order) for order in (await client.list_orders("2"))[0]] == [
        ("confirmed", 2)
    ]


async def test_up_to_date_list_never_omits_the_last_order(
    orders: OrderHarness, api: OrderApi
) -> None:
    async def list_ids(prefix: str) -> object:
        page = (
            await api.rest.client.get(
                "/v1/orders", params={"up_to_date": True, "id_prefix": prefix}
            )
        ).json()
        return page.get("code") or [order["order_id"] for order in page["orders"]]

    first = (await api.rest.place("first")).order_id
    await orders.project()
    last = (await api.rest.place("last")).order_id
    assert await list_ids("") == "read-model-stale"
    await orders.project()
    assert await list_ids("ord_") == sorted([first, last], reverse=True)
    assert await list_ids(first[:-1]) == [first]


async def test_invalid_position_is_rejected_and_not_echoed(api: OrderApi) -> None:
    order_id = (await api.rest.place("key")).order_id
    for position in ("garbage", "-1", "1.1", "1e1", "2", str(2**48), "9" * 40):
        for client in (api.rest, api.grpc):
            assert await client.get(order_id, position) == NormalisedOrderResponse(
                error_code="position-invalid"
            ), position
            assert await client.list_orders(position) == ([], "position-invalid"), position


async def test_every_read_returns_its_position(orders: OrderHarness, client: OrderClient) -> None:
    order_id = (await client.place("key")).order_id
    await orders.confirm(order_id)
    assert await client.get_positions(order_id) == ["1", "2", "2"]


async def test_quarantined_order_is_read_from_its_events(
    orders: OrderHarness, client: OrderClient
) -> None:
    order_id = (await client.place("key")).order_id
    await orders.project()
    await orders.rows(
        "INSERT INTO dockyard.quarantined_streams (projection, stream_id, reason, retry_at)"
        " VALUES ('order_view', $1, 'a bug', now() + interval '1 day')",
        order_id,
    )
    await orders.confirm(order_id)
    fetched = await client.get(order_id)
    assert (status_and_version(fetched), fetched.position) == (("confirmed", 2), "2")
    await orders.project()
    assert status_and_version(await client.get(order_id)) == ("confirmed", 2)
    assert [status_and_version(order) for order in (await client.list_orders())[0]] == [
        ("confirmed", 2)
    ]


async def test_unknown_event_does_not_break_the_list(
    orders: OrderHarness, client: OrderClient
) -> None:
    unreadable, other = (
        (await client.place("unreadable")).order_id,
        (await client.place("other")).order_id,
    )
    await orders.project()
    await orders.append_unknown_event(unreadable)
    await orders.confirm(other)
    await orders.project()
    assert (await client.get(unreadable)).error_code == "history-unreadable"
    listed, _ = await client.list_orders()
    assert {order.order_id: status_and_version(order) for order in listed} == {
        unreadable: ("pending", 1),
        other: ("confirmed", 2),
    }


async def test_cancel_key_cannot_be_reused_for_another_order(
    orders: OrderHarness, client: OrderClient
) -> None:
    first_id, other = (await client.place("one")).order_id, (await client.place("other")).order_id
    assert not (await client.cancel("cancel", first_id)).error_code
    assert (await client.cancel("cancel", other)).error_code == "idempotency-key-reused"
    assert await orders.event_types(other) == ["OrderPlaced"]


@asynccontextmanager
async def blocked_order(
    orders: OrderHarness, client: OrderClient, wait_seconds: int = 0
) -> AsyncIterator[None]:
    """Keep a request to place an order in flight during the block, and check that it then succeeds."""
    async with (
        asyncio.TaskGroup() as group,
        open_transaction(orders.url, "LOCK TABLE dockyard.event_streams"),
    ):
        request = group.create_task(client.place("key", wait_seconds))
        await orders.wait_for_lock_waiter()
        yield
    assert status_and_version(request.result()) == ("pending", 1)


async def test_duplicate_of_an_in_progress_request_is_rejected(
    orders: OrderHarness, api: OrderApi
) -> None:
    async with blocked_order(orders, api.rest):
        assert (await api.grpc.place("key")).error_code == "request-in-progress"


async def test_wait_timeout_starts_when_the_request_arrives(make_database: DatabaseFactory) -> None:
    clock = ManualClock()
    async with (
        open_orders(await make_database("order", MIGRATIONS), clock=clock) as orders,
        open_api(orders) as api,
        asyncio.timeout(WAIT_TIMEOUT_SECONDS),
        blocked_order(orders, api.rest, WAIT_SECONDS),
    ):
        clock.advance(WAIT_SECONDS)


async def test_read_model_equals_the_events_before_and_after_a_rebuild(
    orders: OrderHarness, api: OrderApi
) -> None:
    order_ids = [
        await orders.place(ORCHESTRATED, sku) for sku in ("lamp", "lamp", "lamp", "unknown")
    ]
    await orders.project()
    shipped, cancelled = order_ids[:2]
    for order_id in (shipped, cancelled):
        await orders.confirm(order_id)
    await deliver(
        orders.service,
        SHIPMENTS,
        (shipped, ShipmentDispatched(order_id=shipped, shipment_id="shp_1")),
    )
    await orders.cancel(cancelled)
    await finish_cancellation(orders, cancelled)
    await orders.project()
    replayed = [
        OrderOut.model_validate(await orders.repository.get(order_id))
        for order_id in reversed(order_ids)
    ]
    assert [order.status for order in replayed] == ["rejected", "pending", "cancelled", "shipped"]
    assert await orders.rows("SELECT stream_id FROM dockyard.snapshots") == [(cancelled,)]

    first = (await api.rest.client.get("/v1/orders", params={"page_size": 3})).json()
    await orders.rows("DELETE FROM order_view")
    while not (await order_view.rebuild("key")).is_done:
        pass
    second = (
        await api.rest.client.get("/v1/orders", params={"page_token": first["next_page_token"]})
    ).json()
    assert OrderOut.from_objects(first["orders"] + second["orders"]) == replayed
    assert (
        OrderOut.from_objects((await api.rest.client.get("/v1/orders")).json()["orders"])
        == replayed
    )


async def test_version_1_of_cancel_rejected_is_still_readable(orders: OrderHarness) -> None:
    order_id = await orders.place(ORCHESTRATED)
    await orders.confirm(order_id)
    await orders.cancel(order_id)
    await orders.rows(
        "INSERT INTO dockyard.events"
        " (stream_id, stream_type, version, type, schema_version, data, traceparent, recorded_at)"
        " VALUES ($1, 'Order', 4, 'CancelRejected', 1, $2, '', now())",
        order_id,
        '{"reason": "already-dispatched", "at": "2026-01-31T12:00:00Z"}',
    )
    assert (await orders.repository.history(order_id))[-1].data.code == "already-dispatched"
    assert (await orders.repository.get(order_id)).cancel_requested == ""
