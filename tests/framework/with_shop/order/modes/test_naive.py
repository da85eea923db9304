"""Tests of the calls of a naive checkout."""

import asyncio
from typing import Any

import pytest

from dockyard import DockyardError, RejectedError, UnavailableError
from order.checkout import naive
from order.checkout.coordinator import sagas
from tests.framework.with_shop.order.harness import MIGRATIONS, OrderHarness, open_orders
from tests.support.coordination_modes import NAIVE
from tests.support.temp_databases import DatabaseFactory


@pytest.mark.parametrize(
    ("error", "calls", "status"),
    [
        (None, ["deduct-stock", "charge", "book-shipment"], "confirmed"),
        (
            RejectedError("no", code="card-declined"),
            ["deduct-stock", "charge"],
            "rejected card-declined",
        ),
        (UnavailableError("down"), ["deduct-stock", "charge"], "pending"),
    ],
)
async def test_a_naive_checkout_neither_retries_nor_compensates(
    orders: OrderHarness,
    monkeypatch: pytest.MonkeyPatch,
    error: DockyardError | None,
    calls: list[str],
    status: str,
) -> None:
    called: list[str] = []

    async def call(action: Any, _order_id: str, request: Any) -> None:
        called.append(action.name)
        assert action.name != "charge" or request.amount.minor_units == 2 * 4900
        if error and action.name == "charge":
            raise error

    monkeypatch.setattr(sagas, "call", call)
    order_id = await orders.place(NAIVE)
    await naive.queue().drain()
    assert (called, await orders.status(order_id)) == (calls, status)


async def test_naive_checkouts_beyond_the_queue_size_stay_pending(
    make_database: DatabaseFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    released = asyncio.Event()
    monkeypatch.setattr(sagas, "call", lambda *_arguments: released.wait())
    async with open_orders(
        await make_database("order", MIGRATIONS), max_sagas_in_flight=1
    ) as orders:
        accepted = 1 + naive.QUEUE_SIZE_FACTOR
        order_ids = [await orders.place(NAIVE) for _ in range(accepted + 1)]
        released.set()
        await naive.queue().drain()
        assert [await orders.status(order_id) for order_id in order_ids] == [
            "confirmed"
        ] * accepted + ["pending"]
