"""Tests of what placing and deciding an order sets off: messages and metrics."""

from collections import Counter
from collections.abc import Callable
from datetime import datetime

from prometheus_client import REGISTRY

from dockyard.db import find_schema_differences
from order.domain import Order
from order.models import Base
from order.write.metrics import ORDER_DURATION_SECONDS
from shop.topics import ORDERS
from tests.framework.with_shop.order.harness import MIGRATIONS, OrderHarness
from tests.support.coordination_modes import ORCHESTRATED
from tests.support.event_delivery import read_outbox


async def test_an_order_is_published_without_personal_data_and_counted(
    orders: OrderHarness,
) -> None:
    def read_metrics() -> list[float]:
        placed = REGISTRY.get_sample_value(
            "dockyard_orders_placed_total", {"coordination": ORCHESTRATED}
        )
        decided = {"coordination": ORCHESTRATED, "outcome": "confirmed"}
        return [
            placed or 0,
            REGISTRY.get_sample_value("dockyard_order_duration_seconds_count", decided) or 0,
        ]

    before = read_metrics()
    order_id = await orders.place(ORCHESTRATED)
    await orders.confirm(order_id)
    await orders.cancel(order_id)
    (key, placed), (_, confirmed) = await read_outbox(orders.service, ORDERS)
    assert (key, placed.total.minor_units) == (order_id, 9800)
    assert "tok_ok" not in str(placed) and "Quay 1" not in str(placed)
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
    counts = [
        sample
        for sample in samples
        if sample.name.endswith("_count") and sample.labels["coordination"] == ORCHESTRATED
    ]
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
        order_id = await orders.place(ORCHESTRATED)
        async with orders.service.transaction() as tx:
            order = await tx.load(Order, order_id)
            for change in history.split():
                CHANGES[change](order, tx.now)
        assert count_durations() - before == {outcome: 1}, history


async def test_the_models_match_the_migrations(orders: OrderHarness) -> None:
    assert await find_schema_differences(orders.url, Base.metadata, MIGRATIONS) == []
