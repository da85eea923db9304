"""Tests that the waits of one customer's erasure do not burden other customers (G13)."""

import asyncio
from typing import Any

import pytest

from dockyard import PendingError
from order.api import erasure
from order.erasure_saga import EndedOrders, ErasureInput
from tests.framework.with_shop.order.harness import MIGRATIONS, OrderHarness, open_orders
from tests.support.temp_databases import DatabaseFactory
from tests.support.tokens import called_by
from tests.support.waiting import WAIT_TIMEOUT_SECONDS


async def test_a_quarantined_order_delays_only_its_own_customer(orders: OrderHarness) -> None:
    await orders.append_unknown_event(await orders.place(customer_id="grace"))
    await orders.project()
    call: Any = None
    assert await erasure.await_open_orders.function(
        call, ErasureInput("era_1", "ada")
    ) == EndedOrders((), False)
    with pytest.raises(PendingError, match="quarantined"):
        await erasure.await_open_orders.function(call, ErasureInput("era_2", "grace"))


async def test_a_customer_cannot_pile_up_waiting_requests(make_database: DatabaseFactory) -> None:
    async with (
        open_orders(await make_database("order", MIGRATIONS), max_watches_per_caller=1),
        asyncio.TaskGroup() as group,
    ):
        with called_by("ada"):
            requests = [group.create_task(erasure.erase("ada", 600)) for _ in range(2)]
        done, waiting = await asyncio.wait(
            requests, timeout=WAIT_TIMEOUT_SECONDS, return_when=asyncio.FIRST_COMPLETED
        )
        for request in waiting:
            request.cancel()
    assert [request.result().status for request in done] == ["in-progress"]


async def test_an_erasure_counts_its_orders_and_checks_open_ones_every_minute(
    orders: OrderHarness,
) -> None:
    await orders.place()
    await orders.project()
    with called_by("ada"):
        started = await erasure.erase("ada", 0)
    with called_by("nobody"):
        assert (started.order_count, (await erasure.erase("nobody", 0)).order_count) == (1, 0)
    await orders.rows("UPDATE erasures SET requested_at = now() - interval '1 day'")
    call: Any = None
    with pytest.raises(PendingError, match="open orders") as pending:
        await erasure.await_open_orders.function(call, ErasureInput(started.erasure_id, "ada"))
    assert pending.value.retry_after_seconds == 60
