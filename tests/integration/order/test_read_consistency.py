"""Tests of read-your-writes consistency: an order read is never older than the event position the client sends."""

import asyncio
import gc
from collections.abc import AsyncIterator, Sequence
from datetime import timedelta

import pytest
import pytest_asyncio

from dockyard.errors import IdempotencyKeyReusedError
from order.domain import OrderLine, PlaceOrder
from order.handlers import (
    ConfirmOrder,
    MarkOrderCancelled,
    OrderWriteResult,
    PlaceOrderRequest,
    RequestOrderCancellation,
    ResultOrError,
)
from shop.events.v1 import events_pb2
from tests.fakes.manual_clock import ManualClock
from tests.integration.order.api_harness import NormalisedOrderResponse, OrderApiHarness, OrderClient, open_api
from tests.integration.order.harness import ADDRESS, NOON, TRACEPARENT, OrderHarness, make_delivery
from tests.waiting import WAIT_TIMEOUT_SECONDS, until

WAIT_SECONDS = 60


@pytest_asyncio.fixture
async def api(orders: OrderHarness) -> AsyncIterator[OrderApiHarness]:
    async with open_api(orders) as api:
        yield api


@pytest.fixture(params=["rest", "grpc"])
def client(api: OrderApiHarness, request: pytest.FixtureRequest) -> OrderClient:
    client: OrderClient = getattr(api, request.param)
    return client


async def wait_for_order_id(orders: OrderHarness) -> str:
    """Wait until the test's single order has been stored, and return its id."""
    await until(lambda: orders.rows("SELECT FROM event_streams"))
    ((order_id,),) = await orders.rows("SELECT stream_id FROM event_streams")
    return str(order_id)


def status_and_version(response: NormalisedOrderResponse) -> tuple[str, int]:
    return response.status, response.version


async def test_client_reads_its_own_write_after_waiting(orders: OrderHarness, client: OrderClient) -> None:
    async with asyncio.TaskGroup() as group:
        waiter = group.create_task(client.place("key", WAIT_SECONDS))
        order_id = await wait_for_order_id(orders)
        await orders.projector.step()
        await orders.confirm(order_id)
    response = waiter.result()
    assert status_and_version(response) == ("confirmed", 2)
    assert status_and_version(await client.get(order_id)) == ("pending", 1), "the read model must still lag"
    fetched = await client.get(order_id, response.position)
    assert status_and_version(fetched) == ("confirmed", 2)
    assert fetched.position == response.position


async def test_duplicate_request_returns_the_current_order_and_position(
    orders: OrderHarness, client: OrderClient
) -> None:
    first = await client.place("key")
    await orders.projector.step()
    await orders.confirm(first.order_id)
    for wait_seconds in (0, WAIT_SECONDS):
        replay = await client.place("key", wait_seconds)
        assert (replay.order_id, status_and_version(replay)) == (first.order_id, ("confirmed", 2))
        assert status_and_version(await client.get(first.order_id, replay.position)) == ("confirmed", 2)


async def test_client_reads_its_own_cancellation(orders: OrderHarness, client: OrderClient) -> None:
    order_id = (await client.place("key")).order_id
    await orders.confirm(order_id)
    await orders.projector.step()
    accepted = await client.cancel("cancel", order_id)
    assert status_and_version(accepted) == ("confirmed", 3)
    assert status_and_version(await client.get(order_id, accepted.position)) == ("confirmed", 3)
    await orders.execute(MarkOrderCancelled(order_id, NOON, TRACEPARENT))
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
    await replica.projector.step()
    fetched = await client.get(order_id)
    listed, position = await client.list_orders()
    assert [status_and_version(fetched), *map(status_and_version, listed)] == [("confirmed", 2)] * 2
    assert fetched.position == position == "2"


async def test_list_includes_the_position_or_reports_a_stale_read_model(
    orders: OrderHarness, client: OrderClient
) -> None:
    order_id = (await client.place("key")).order_id
    await orders.projector.step()
    await orders.confirm(order_id)
    assert await client.list_orders("2") == ([], "read-model-stale")
    assert [status_and_version(order) for order in (await client.list_orders("1"))[0]] == [("pending", 1)]
    await orders.projector.step()
    assert [status_and_version(order) for order in (await client.list_orders("2"))[0]] == [("confirmed", 2)]


async def test_invalid_position_is_rejected_and_not_echoed(api: OrderApiHarness) -> None:
    order_id = (await api.rest.place("key")).order_id
    for position in ("garbage", "-1", "1.1", "1e1", "2", str(2**48), "9" * 40):
        for client in (api.rest, api.grpc):
            assert await client.get(order_id, position) == NormalisedOrderResponse(error_code="position-invalid"), (
                position
            )
            assert await client.list_orders(position) == ([], "position-invalid"), position


async def test_every_read_returns_its_position(orders: OrderHarness, client: OrderClient) -> None:
    order_id = (await client.place("key")).order_id
    await orders.confirm(order_id)
    assert await client.get_positions(order_id) == ["1", "2", "2"]


async def test_quarantined_order_is_read_from_its_events(orders: OrderHarness, client: OrderClient) -> None:
    order_id = (await client.place("key")).order_id
    await orders.projector.step()
    await orders.rows(
        "INSERT INTO quarantined_streams (projection, stream_id, reason, retry_at)"
        " VALUES ('order_view', $1, 'a bug', now() + interval '1 day')",
        order_id,
    )
    await orders.confirm(order_id)
    fetched = await client.get(order_id)
    assert (status_and_version(fetched), fetched.position) == (("confirmed", 2), "2")
    await orders.projector.step()
    assert status_and_version(await client.get(order_id)) == ("confirmed", 2)
    assert [status_and_version(order) for order in (await client.list_orders())[0]] == [("confirmed", 2)]


async def test_replaying_events_does_not_regress_the_read_model(
    orders: OrderHarness, client: OrderClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    order_id = (await client.place("key")).order_id
    await orders.confirm(order_id)
    await orders.projector.step()
    monkeypatch.setattr("dockyard.eventsourcing.projection_updater.BATCH_SIZE_MAX", 1)
    await orders.rows("UPDATE projections SET sequence = 0")
    for _ in range(2):
        await orders.projector.step()
        assert status_and_version(await client.get(order_id)) == ("confirmed", 2)
    assert await orders.rows("SELECT FROM quarantined_streams") == []


async def test_unknown_event_does_not_break_the_list(orders: OrderHarness, client: OrderClient) -> None:
    unreadable, other = (await client.place("unreadable")).order_id, (await client.place("other")).order_id
    await orders.projector.step()
    await orders.append_unknown_event(unreadable)
    await orders.confirm(other)
    await orders.projector.step()
    assert (await client.get(unreadable)).error_code == "history-unreadable"
    listed, _ = await client.list_orders()
    assert {order.order_id: status_and_version(order) for order in listed} == {
        unreadable: ("pending", 1),
        other: ("confirmed", 2),
    }


async def test_wait_timeout_returns_the_order_as_another_replica_left_it(
    orders: OrderHarness, replica: OrderHarness
) -> None:
    async def place(requests: Sequence[PlaceOrderRequest]) -> Sequence[ResultOrError]:
        outcomes = await orders.handlers.place(requests)
        await replica.confirm(requests[0].command.order_id)
        return outcomes

    async with open_api(orders, place_handler=place) as api:
        assert status_and_version(await api.rest.place("key", 1)) == ("confirmed", 2)


async def test_wait_timeout_starts_when_the_request_arrives(orders: OrderHarness) -> None:
    clock = ManualClock()

    async def place(requests: Sequence[PlaceOrderRequest]) -> Sequence[ResultOrError]:
        clock.advance(WAIT_SECONDS)
        return await orders.handlers.place(requests)

    async with open_api(orders, clock, place) as api, asyncio.timeout(WAIT_TIMEOUT_SECONDS):
        assert status_and_version(await api.rest.place("key", WAIT_SECONDS)) == ("pending", 1)


async def test_cancel_key_cannot_be_reused_for_another_order(orders: OrderHarness, client: OrderClient) -> None:
    first_id, other = (await client.place("one")).order_id, (await client.place("other")).order_id
    assert not (await client.cancel("cancel", first_id)).error_code
    assert (await client.cancel("cancel", other)).error_code == "idempotency-key-reused"
    assert await orders.event_types(other) == ["OrderPlaced"]
    # The key is rejected even if the two requests have the same fingerprint.
    cancels = [RequestOrderCancellation(order_id, "rain", "same", b"same", NOON) for order_id in (first_id, other)]
    (first,), (second,) = [await orders.handlers.execute([cancel]) for cancel in cancels]
    assert isinstance(first, OrderWriteResult)
    assert isinstance(second, IdempotencyKeyReusedError)


async def test_duplicate_of_an_in_progress_request_is_rejected(orders: OrderHarness) -> None:
    arrived, release = asyncio.Event(), asyncio.Event()

    async def place(requests: Sequence[PlaceOrderRequest]) -> Sequence[ResultOrError]:
        arrived.set()
        await release.wait()
        return await orders.handlers.place(requests)

    async with open_api(orders, place_handler=place) as api, asyncio.TaskGroup() as group:
        first = group.create_task(api.rest.place("key"))
        await arrived.wait()
        assert (await api.rest.place("key")).error_code == "request-in-progress"
        release.set()
    assert status_and_version(first.result()) == ("pending", 1)
    gc.collect()  # Triggers a warning if a coroutine was never awaited.


async def test_batched_duplicates_each_get_their_own_order(orders: OrderHarness) -> None:
    lamps = (OrderLine("lamp", 1),)

    def make_request(number: int, attempt: int) -> PlaceOrderRequest:
        command = PlaceOrder(f"ord_{number}_{attempt}", "ada", lamps, "tok_ok", ADDRESS, "orchestrated", NOON)
        return PlaceOrderRequest(command, f"key-{number}", b"", TRACEPARENT)

    await orders.handlers.place([make_request(number, 1) for number in range(3)])
    replay = await orders.handlers.place([make_request(number, 2) for number in (2, 3, 0, 1)])
    assert [outcome.order.order_id for outcome in replay if isinstance(outcome, OrderWriteResult)] == [
        "ord_2_1", "ord_3_2", "ord_0_1", "ord_1_1",
    ]  # fmt: skip


async def test_as_of_time_skips_no_event_despite_clock_skew(orders: OrderHarness) -> None:
    """Check that reading an order at a past time skips no event when its dispatch is dated before its confirmation."""
    await orders.place("ord_1", "tcc")
    await orders.execute(ConfirmOrder("ord_1", NOON + timedelta(minutes=5), TRACEPARENT))
    dispatched = events_pb2.ShipmentDispatched(order_id="ord_1", shipment_id="shp_1")
    dispatched.at.FromDatetime(NOON + timedelta(minutes=2))
    async with orders.database.transaction() as connection:
        after_commit = await orders.shipment_handler.apply(connection, [make_delivery(dispatched)])
    assert after_commit is not None
    after_commit()
    assert [order.status for order in orders.commits[-1].orders] == ["shipped"], "the commit listener must be called"
    order, _ = await orders.queries.get_as_of("ord_1", time=NOON + timedelta(minutes=3))
    assert (order.status, order.version) == ("shipped", 3)
