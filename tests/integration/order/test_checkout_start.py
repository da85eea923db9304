"""Tests of what placing and deciding an order sets off: naive calls, messages and metrics."""

from collections import Counter
from collections.abc import Callable
from datetime import datetime
from typing import Any

import pytest
from prometheus_client import REGISTRY

from dockyard import DockyardError, RejectedError, UnavailableError
from dockyard.db import find_schema_differences
from order.checkout import naive
from order.checkout.coordinator import sagas
from order.domain import NAIVE, TCC, Order
from order.models import Base
from order.write.publishing import ORDER_DURATION_SECONDS
from shop.topics import ORDERS
from tests.integration.order.harness import MIGRATIONS, OrderHarness
from tests.support.event_delivery import read_outbox


@pytest.mark.parametrize(
    ("error", "calls", "status"),
    [
        (None, ["deduct-stock", "charge", "book-shipment"], "confirmed"),
        (RejectedError("no", code="card-declined"), ["deduct-stock", "charge"], "rejected card-declined"),
        (UnavailableError("down"), ["deduct-stock", "charge"], "pending"),
    ],
)
async def test_a_naive_checkout_neither_retries_nor_compensates(
    orders: OrderHarness, monkeypatch: pytest.MonkeyPatch, error: DockyardError | None, calls: list[str], status: str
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


async def test_an_order_is_published_without_personal_data_and_counted(orders: OrderHarness) -> None:
    def read_metrics() -> list[float]:
        placed = REGISTRY.get_sample_value("dockyard_orders_placed_total", {"coordination": TCC})
        decided = {"coordination": TCC, "outcome": "confirmed"}
        return [placed or 0, REGISTRY.get_sample_value("dockyard_order_duration_seconds_count", decided) or 0]

    before = read_metrics()
    order_id = await orders.place(TCC)
    await orders.confirm(order_id)
    await orders.cancel(order_id)
    (key, placed), (_, confirmed) = await read_outbox(orders.service, ORDERS)
    assert (key, placed.total.minor_units, placed.card, placed.HasField("ship_to")) == (order_id, 9800, "", False)
    assert (confirmed.DESCRIPTOR.name, confirmed.order_id) == ("OrderConfirmed", order_id)
    assert read_metrics() == [count + 1 for count in before]


CHANGES: dict[str, Callable[[Order, datetime], object]] = {
    "ask": lambda order, now: order.request_payment_confirmation("https://bank.example", now, now),
    "confirm": Order.confirm,
    "abort": lambda order, now: order.abort_checkout("aborted", "", now),
    "request-cancel": lambda order, now: order.request_cancel("rain", now),
    "cancel": Order.cancel,
    "close": lambda order, now: order.close_unconfirmed("card-declined", "", now),
}


def count_durations() -> Counter[str]:
    samples = [sample for family in ORDER_DURATION_SECONDS.collect() for sample in family.samples]
    counts = [sample for sample in samples if sample.name.endswith("_count") and sample.labels["coordination"] == TCC]
    return Counter({sample.labels["outcome"]: int(sample.value) for sample in counts})


async def test_the_duration_of_every_order_is_measured_exactly_once(orders: OrderHarness) -> None:
    outcomes = {
        "confirm request-cancel cancel": "confirmed",
        "abort close": "rejected",
        "request-cancel request-cancel ask close": "cancel_requested",
        "ask": "confirmation_requested",
        "ask ask confirm": "confirmation_requested",
        "ask close": "confirmation_requested",
        "ask request-cancel close": "confirmation_requested",
    }
    for history, outcome in outcomes.items():
        before = count_durations()
        order_id = await orders.place(TCC)
        async with orders.service.transaction() as tx:
            order = await tx.load(Order, order_id)
            for change in history.split():
                CHANGES[change](order, tx.now)
        assert count_durations() - before == {outcome: 1}, history


async def test_the_models_match_the_migrations(orders: OrderHarness) -> None:
    assert await find_schema_differences(orders.url, Base.metadata, MIGRATIONS) == []
