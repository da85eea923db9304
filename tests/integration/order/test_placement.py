"""Tests of placing an order in unusual conditions: late retries, cancelled requests, hanging reads and full queues."""

import asyncio
from typing import Any

import pytest

from dockyard.handlers.executor import Executor
from dockyard.idempotency.key_purge import start_key_purge
from order.api import ordering
from order.checkout import naive
from order.checkout.coordinator import sagas
from order.domain import NAIVE, ORCHESTRATED, Order, OrderLine, OrderRequest, OrderStatus
from tests.conftest import DatabaseFactory
from tests.integration.order.harness import ADDRESS, MIGRATIONS, OrderHarness, open_orders
from tests.support.waiting import WAIT_TIMEOUT_SECONDS


async def place(key: str, wait_seconds: float = 0) -> Order:
    request = OrderRequest("ada", (OrderLine("lamp", 1),), ADDRESS, ORCHESTRATED)
    return (await ordering.place(request, "tok_ok", key, wait_seconds)).order


async def test_an_expired_key_is_kept_until_its_order_is_decided(orders: OrderHarness) -> None:
    purge = orders.service.registry.context.get(start_key_purge)
    pending, decided = await place("pending"), await place("decided")
    await orders.confirm(decided.id)
    await orders.project()
    unprojected = await place("unprojected")
    await orders.rows("UPDATE dockyard.barrier SET created_at = created_at - interval '8 days'")

    assert await purge.run_once() == 1
    assert [(await place(key)).id for key in ("pending", "unprojected")] == [pending.id, unprojected.id]
    assert (await place("decided")).id != decided.id

    await orders.confirm(pending.id)
    await orders.project()
    assert await purge.run_once() == 1
    assert (await place("pending")).id != pending.id


async def test_a_request_that_is_cancelled_while_queued_frees_its_slot(
    orders: OrderHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    queued = asyncio.Event()

    async def wait_in_queue(*_arguments: Any, **_options: Any) -> None:
        queued.set()
        await asyncio.Event().wait()

    async with asyncio.TaskGroup() as group:
        with monkeypatch.context() as patch:
            patch.setattr(Executor, "submit", wait_in_queue)
            request = group.create_task(place("cancelled"))
            await queued.wait()
        assert len(orders.service.admission.in_flight) == 1
        request.cancel()

    placed = await place("next")
    assert list(orders.service.admission.in_flight) == [placed.id]


async def test_the_last_known_state_is_returned_if_the_reload_after_a_wait_hangs(
    orders: OrderHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    reloading = asyncio.Event()

    async def hang(*_arguments: Any) -> None:
        reloading.set()
        await asyncio.Event().wait()

    monkeypatch.setattr("dockyard.eventsourcing.repository.load_aggregates", hang)
    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
        placed = await place("key", wait_seconds=0.01)
    assert (placed.status, reloading.is_set()) == (OrderStatus.PENDING, True)


async def test_naive_checkouts_beyond_the_queue_size_stay_pending(
    make_database: DatabaseFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    released = asyncio.Event()
    monkeypatch.setattr(sagas, "call", lambda *_arguments: released.wait())
    async with open_orders(await make_database("order", MIGRATIONS), sagas_in_flight_max=1) as orders:
        accepted = 1 + naive.QUEUE_SIZE_FACTOR
        order_ids = [await orders.place(NAIVE) for _ in range(accepted + 1)]
        released.set()
        await naive.queue().drain()
        assert [await orders.status(order_id) for order_id in order_ids] == ["confirmed"] * accepted + ["pending"]
