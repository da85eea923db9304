"""Tests of placing an order in unusual conditions: late retries, cancelled requests and hanging reads."""

import asyncio
from contextlib import suppress
from typing import Any

import pytest
from prometheus_client import REGISTRY

from dockyard import InDoubtError
from dockyard.handlers.executor import Executor
from dockyard.idempotency.key_purge import start_key_purge
from dockyard.resilience import WorkOutcome
from order.api import ordering
from order.domain import ORCHESTRATED, Order, OrderRequest, OrderStatus
from order.limits import backpressure, slots
from order.service import OrderSettings
from order.write.commands import place_order
from shop.orders import OrderLine
from tests.framework.with_shop.order.harness import ADDRESS, MIGRATIONS, OrderHarness, open_orders
from tests.support.temp_databases import DatabaseFactory
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until, work_for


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
    assert [(await place(key)).id for key in ("pending", "unprojected")] == [
        pending.id,
        unprojected.id,
    ]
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


@pytest.mark.parametrize("commit", ["succeeds", "is in doubt and stored", "is in doubt and lost"])
async def test_an_order_frees_its_slot_when_it_ends_or_stalls(
    make_database: DatabaseFactory, monkeypatch: pytest.MonkeyPatch, commit: str
) -> None:
    execute = place_order.execute

    async def execute_in_doubt(*arguments: Any, **options: Any) -> None:
        if "stored" in commit:
            await execute(*arguments, **options)
        raise InDoubtError("the connection was lost during the commit")

    async def is_free() -> bool:
        return not orders.service.admission.in_flight

    monkeypatch.setattr(slots, "MAX_STALL_SECONDS", 3600 if "stored" in commit else 1)
    if "doubt" in commit:
        monkeypatch.setattr(place_order, "execute", execute_in_doubt)

    async with open_orders(
        await make_database("order", MIGRATIONS), background_tasks=True
    ) as orders:
        with suppress(InDoubtError):
            await place("key")
        (order_id,) = orders.service.admission.in_flight

        if "stored" in commit:
            await orders.confirm(str(order_id))
        await until(is_free)


async def test_one_customers_stuck_orders_leave_room_at_the_lowest_limit(
    orders: OrderHarness,
) -> None:
    controller = orders.service.admission
    for key in range(30):
        await controller.acquire(key)
        await work_for(
            0.001 * key
        )  # A timeout that is much shorter than the earlier ones would not count.
        controller.release(key, WorkOutcome.TIMED_OUT)
    assert (
        REGISTRY.get_sample_value("dockyard_concurrency_limit", {"component": "orders"})
        == backpressure.MIN_CONCURRENCY
    )

    for number in range(OrderSettings.model_fields["max_unfinished_orders"].default):
        await place(f"stuck-{number}")

    await controller.acquire("the order of another customer")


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
