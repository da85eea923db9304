"""Tests of the events that the inventory service consumes and publishes in a choreographed checkout."""

from typing import Any

import pytest

from dockyard.messaging.event_envelopes import DeliveredEvent
from shop.events.v1 import events_pb2
from shop.kernel.v1 import kernel_pb2
from tests.checkout_event_helpers import make_event as make_peer_event
from tests.checkout_event_helpers import publish
from tests.integration.inventory.api_harness import serve_inventory
from tests.integration.inventory.harness import InventoryHarness, hold
from tests.integration.participant.participant_adapters import TRACEPARENT, to_delivery
from tests.redis_namespace import NAMESPACE
from tests.waiting import until


def build_order_event(order_id: str, coordination: str = "choreographed", **quantities: int) -> events_pb2.OrderPlaced:
    return events_pb2.OrderPlaced(
        order_id=order_id,
        customer_id="ada",
        lines=[kernel_pb2.Line(sku=sku, quantity=quantity) for sku, quantity in quantities.items()],
        total=kernel_pb2.Money(minor_units=4900, currency="EUR"),
        ship_to=kernel_pb2.Address(name="Ada", zone="DE"),
        coordination=coordination,
        card="encrypted",
    )


def order_placed(order_id: str, coordination: str = "choreographed", **quantities: int) -> DeliveredEvent:
    return to_delivery(build_order_event(order_id, coordination, **quantities))


def payment_rejected(order_id: str) -> DeliveredEvent:
    return to_delivery(events_pb2.PaymentRejected(order_id=order_id, code="card-declined", message="no"))


def payment_refunded(order_id: str) -> DeliveredEvent:
    return to_delivery(events_pb2.PaymentRefunded(order_id=order_id, code="zone-not-served", message="too far"))


async def outbox_summaries(inventory: InventoryHarness) -> list[str]:
    """Return a short summary of each event in the outbox, such as "StockDeducted o1"."""
    return [
        f"{name} {subject} {_event_detail(name, data)}".rstrip()
        for name, subject, data in await inventory.published_events()
    ]


def _event_detail(name: str, data: bytes) -> str:
    event: Any = getattr(events_pb2, name).FromString(data)
    assert event.HasField("at")
    return str(getattr(event, "code", ""))


async def test_order_placed_deducts_stock_and_publishes_the_result(inventory: InventoryHarness) -> None:
    await inventory.consume(order_placed("o1", lamp=2, rope=1))
    assert await outbox_summaries(inventory) == ["StockDeducted o1"]
    assert (
        await inventory.status("o1"),
        await inventory.stock_levels("lamp"),
        await inventory.stock_levels("rope"),
    ) == (
        "deducted",
        (8, 0, 2),
        (0, 0, 1),
    )


async def test_published_event_carries_the_checkout_and_trace_context(
    inventory: InventoryHarness,
) -> None:
    await inventory.consume(order_placed("o1", lamp=2))
    ((_, _, data),) = await inventory.published_events()
    checkout = events_pb2.StockDeducted.FromString(data).checkout
    assert (checkout.order_id, checkout.customer_id, checkout.card) == ("o1", "ada", "encrypted")
    assert (checkout.total.minor_units, checkout.ship_to.zone) == (4900, "DE")
    assert list(checkout.lines) == [kernel_pb2.Line(sku="lamp", quantity=2)]
    ((topic, traceparent, source),) = await inventory.rows(
        "SELECT topic, traceparent, source FROM outbox WHERE topic <> 'catalogue'"
    )
    assert (topic, traceparent, source) == ("checkouts", TRACEPARENT, "/services/inventory")


@pytest.mark.parametrize("coordination", ["orchestrated", "tcc", "twophase", "naive", ""])
async def test_orders_of_other_coordination_modes_are_ignored(inventory: InventoryHarness, coordination: str) -> None:
    await inventory.consume(order_placed("o1", coordination, lamp=2))
    assert (await outbox_summaries(inventory), await inventory.status("o1")) == ([], "none")


async def test_rejection_publishes_its_reason_without_affecting_the_batch(inventory: InventoryHarness) -> None:
    await inventory.consume(
        order_placed("o1", rope=1),
        order_placed("o2", lamp=1, rope=1),
        order_placed("o3", unicorn=1),
        order_placed("o4", lamp=1),
    )
    assert await outbox_summaries(inventory) == [
        "StockDeducted o1",
        "StockRejected o2 out-of-stock",
        "StockRejected o3 unknown-product",
        "StockDeducted o4",
    ]
    assert await inventory.stock_levels("lamp") == (9, 0, 1)


async def test_invalid_lines_are_rejected(inventory: InventoryHarness) -> None:
    await inventory.consume(order_placed("o1", lamp=0), order_placed("o2"), order_placed("o3", lamp=1))
    assert await outbox_summaries(inventory) == [
        "StockRejected o1 invalid-request",
        "StockRejected o2 invalid-request",
        "StockDeducted o3",
    ]


async def test_events_of_one_order_are_applied_in_sequence_within_a_batch(inventory: InventoryHarness) -> None:
    await inventory.consume(
        order_placed("o1", rope=1),
        payment_rejected("o1"),
        payment_refunded("o3"),
        order_placed("o3", lamp=1),
        order_placed("o2", lamp=1),
    )
    assert sorted(await outbox_summaries(inventory)) == [
        "StockDeducted o1",
        "StockDeducted o2",
        "StockRejected o3 already-compensated",
        "StockReturned o1 card-declined",
        "StockReturned o3 zone-not-served",
    ]
    assert (await inventory.stock_levels("lamp"), await inventory.stock_levels("rope")) == ((9, 0, 1), (1, 0, 0))


async def test_stock_held_by_another_transaction_is_not_deducted(inventory: InventoryHarness) -> None:
    await inventory.execute(hold("t1", rope=1))
    await inventory.consume(order_placed("o1", rope=1))
    assert await outbox_summaries(inventory) == ["StockRejected o1 out-of-stock"]


async def test_service_consumes_order_and_checkout_topics(inventory: InventoryHarness, clean_redis: str) -> None:
    async with serve_inventory(inventory.url, redis_url=clean_redis, redis_namespace=NAMESPACE):
        orders = [
            build_order_event("o1", lamp=2),
            build_order_event("o2", lamp=1),
            build_order_event("o3", "tcc", lamp=1),
        ]
        await publish(clean_redis, *map(make_peer_event, orders))
        await until(lambda: inventory.rows("SELECT FROM deductions OFFSET 1"))
        rejection = events_pb2.PaymentRejected(order_id="o1", code="card-declined")
        await publish(clean_redis, make_peer_event(rejection))
        await until(lambda: inventory.rows("SELECT FROM deductions WHERE status = 'restocked'"))
    assert (await inventory.stock_levels("lamp"), await inventory.status("o3")) == ((9, 0, 1), "none")
    groups = await inventory.rows("SELECT DISTINCT consumer_group FROM inbox")
    assert {row[0] for row in groups} == {"inventory-checkouts", "inventory-orders"}
