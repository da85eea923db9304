"""Inventory's part of the choreographed checkout: what it hears, what it does about it, and what it says."""

from typing import Any

import pytest

from dockyard_contracts.events.v1 import events_pb2
from dockyard_contracts.kernel.v1 import kernel_pb2
from libs.messaging.event import Delivery
from tests.integration.inventory.running_inventory import RunningInventory, hold
from tests.integration.inventory.serving import serve_inventory
from tests.integration.participant.subjects import TRACE, heard
from tests.neighbours import publish
from tests.neighbours import said as said_by_others
from tests.redis_keys import NAMESPACE
from tests.waiting import until


def order(order_id: str, coordination: str = "choreographed", **wanted: int) -> events_pb2.OrderPlaced:
    return events_pb2.OrderPlaced(
        order_id=order_id,
        customer_id="ada",
        lines=[kernel_pb2.Line(sku=sku, quantity=quantity) for sku, quantity in wanted.items()],
        total=kernel_pb2.Money(minor_units=4900, currency="EUR"),
        ship_to=kernel_pb2.Address(name="Ada", zone="DE"),
        coordination=coordination,
        card="sealed",
    )


def placed(order_id: str, coordination: str = "choreographed", **wanted: int) -> Delivery:
    return heard(order(order_id, coordination, **wanted))


def unpaid(order_id: str) -> Delivery:
    return heard(events_pb2.PaymentRejected(order_id=order_id, code="card-declined", message="no"))


def refunded(order_id: str) -> Delivery:
    return heard(events_pb2.PaymentRefunded(order_id=order_id, code="zone-not-served", message="too far"))


async def said(inventory: RunningInventory) -> list[str]:
    """Each event in the outbox in a few words."""
    return [f"{name} {subject} {_more(name, data)}".rstrip() for name, subject, data in await inventory.said()]


def _more(name: str, data: bytes) -> str:
    event: Any = getattr(events_pb2, name).FromString(data)
    assert event.HasField("at")
    return str(getattr(event, "code", ""))


async def test_a_placed_order_takes_its_stock_and_says_so(inventory: RunningInventory) -> None:
    await inventory.hear(placed("o1", lamp=2, rope=1))
    assert await said(inventory) == ["StockDeducted o1"]
    assert (await inventory.status("o1"), await inventory.counted("lamp"), await inventory.counted("rope")) == (
        "deducted",
        (8, 0, 2),
        (0, 0, 1),
    )


async def test_what_is_said_brings_all_that_the_next_needs_to_know_in_the_trace_of_what_was_heard(
    inventory: RunningInventory,
) -> None:
    await inventory.hear(placed("o1", lamp=2))
    ((_, _, data),) = await inventory.said()
    checkout = events_pb2.StockDeducted.FromString(data).checkout
    assert (checkout.order_id, checkout.customer_id, checkout.card) == ("o1", "ada", "sealed")
    assert (checkout.total.minor_units, checkout.ship_to.zone) == (4900, "DE")
    assert list(checkout.lines) == [kernel_pb2.Line(sku="lamp", quantity=2)]
    ((topic, traceparent, source),) = await inventory.rows(
        "SELECT topic, traceparent, source FROM outbox WHERE topic <> 'catalogue'"
    )
    assert (topic, traceparent, source) == ("checkouts", TRACE, "/services/inventory")


@pytest.mark.parametrize("coordination", ["orchestrated", "tcc", "twophase", "naive", ""])
async def test_orders_of_other_styles_are_nobodys_business(inventory: RunningInventory, coordination: str) -> None:
    await inventory.hear(placed("o1", coordination, lamp=2))
    assert (await said(inventory), await inventory.status("o1")) == ([], "none")


async def test_who_is_refused_hears_why_and_the_others_take_theirs(inventory: RunningInventory) -> None:
    await inventory.hear(
        placed("o1", rope=1), placed("o2", lamp=1, rope=1), placed("o3", unicorn=1), placed("o4", lamp=1)
    )
    assert await said(inventory) == [
        "StockDeducted o1",
        "StockRejected o2 out-of-stock",
        "StockRejected o3 unknown-product",
        "StockDeducted o4",
    ]
    assert await inventory.counted("lamp") == (9, 0, 1)


async def test_lines_that_nobody_could_take_are_refused(inventory: RunningInventory) -> None:
    await inventory.hear(placed("o1", lamp=0), placed("o2"), placed("o3", lamp=1))
    assert await said(inventory) == [
        "StockRejected o1 invalid-request",
        "StockRejected o2 invalid-request",
        "StockDeducted o3",
    ]


async def test_what_concerns_one_order_happens_in_order_within_a_batch(inventory: RunningInventory) -> None:
    await inventory.hear(placed("o1", rope=1), unpaid("o1"), refunded("o3"), placed("o3", lamp=1), placed("o2", lamp=1))
    assert sorted(await said(inventory)) == [
        "StockDeducted o1",
        "StockDeducted o2",
        "StockRejected o3 already-compensated",
        "StockReturned o1 card-declined",
        "StockReturned o3 zone-not-served",
    ]
    assert (await inventory.counted("lamp"), await inventory.counted("rope")) == ((9, 0, 1), (1, 0, 0))


async def test_what_others_hold_is_not_taken(inventory: RunningInventory) -> None:
    await inventory.execute(hold("t1", rope=1))
    await inventory.hear(placed("o1", rope=1))
    assert await said(inventory) == ["StockRejected o1 out-of-stock"]


async def test_the_process_listens_to_orders_and_to_checkouts(inventory: RunningInventory, clean_redis: str) -> None:
    async with serve_inventory(inventory.url, redis_url=clean_redis, redis_namespace=NAMESPACE):
        orders = [order("o1", lamp=2), order("o2", lamp=1), order("o3", "tcc", lamp=1)]
        await publish(clean_redis, *map(said_by_others, orders))
        await until(lambda: inventory.rows("SELECT FROM deductions OFFSET 1"))
        refused = events_pb2.PaymentRejected(order_id="o1", code="card-declined")
        await publish(clean_redis, said_by_others(refused))
        await until(lambda: inventory.rows("SELECT FROM deductions WHERE status = 'restocked'"))
    assert (await inventory.counted("lamp"), await inventory.status("o3")) == ((9, 0, 1), "none")
    groups = await inventory.rows("SELECT DISTINCT consumer_group FROM inbox")
    assert [row[0] for row in groups] == ["inventory-checkouts"]
