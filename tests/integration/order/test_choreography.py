"""The order's part of the choreographed checkout: how it begins, what moves it, how it ends, what it says."""

import asyncio

import pytest
from asyncpg import IntegrityConstraintViolationError

from dockyard_contracts.events.v1 import events_pb2
from libs.kernel.errors import NotFound
from libs.messaging.event import Delivery
from services.order.adapters.codec import ORDERS_TOPIC
from services.order.choreography import DEADLINE_SECONDS
from services.order.domain import CHOREOGRAPHED, COORDINATIONS, ORCHESTRATED, TCC
from services.order.handlers import RequestCancel, change_orders
from services.order.saga import CHECKOUTS
from tests.integration.order.running_orders import (
    NOON,
    RunningOrders,
    booked,
    deducted,
    heard,
    returned,
    statuses,
    stock_refused,
)


async def begun(orders: RunningOrders, order_id: str) -> tuple[int, int]:
    """How many sagas and how many choreographies an order began."""
    ((sagas, choreographies),) = await orders.rows(
        "SELECT (SELECT count(*) FROM sagas WHERE saga_id = $1),"
        " (SELECT count(*) FROM choreographies WHERE order_id = $1)",
        order_id,
    )
    return sagas, choreographies


@pytest.mark.parametrize("style", COORDINATIONS)
async def test_an_order_begins_what_its_style_needs_and_nothing_else(style: str, orders: RunningOrders) -> None:
    await orders.place("o1", style)
    assert await begun(orders, "o1") == (int(style in CHECKOUTS), int(style == CHOREOGRAPHED))


@pytest.mark.parametrize("style", COORDINATIONS)
async def test_card_address_and_deadline_go_out_with_choreographed_orders_only(
    style: str, orders: RunningOrders
) -> None:
    await orders.place("o1", style)
    (placed,) = await orders.said(ORDERS_TOPIC)
    assert isinstance(placed, events_pb2.OrderPlaced)
    told = ("tok_ok", "Quay 1", int(DEADLINE_SECONDS * 1000)) if style == CHOREOGRAPHED else ("", "", 0)
    assert (placed.coordination, placed.card, placed.ship_to.street, placed.time_left_ms) == (style, *told)


async def test_an_order_that_is_rejected_at_once_begins_nothing_and_asks_nobody(orders: RunningOrders) -> None:
    await orders.place("o1", CHOREOGRAPHED, "lamp", "rum")
    assert await begun(orders, "o1") == (0, 0)
    assert [type(event).__name__ for event in await orders.said(ORDERS_TOPIC)] == ["OrderRejected"]


async def test_a_booked_shipment_confirms_the_order(orders: RunningOrders) -> None:
    await orders.place("o1")
    await orders.hear(booked("o1"))
    assert (await orders.order("o1"), await orders.choreography("o1")) == ("confirmed", "ended ShipmentBooked")


@pytest.mark.parametrize(("event", "reason"), [(stock_refused("o1"), "out-of-stock"), (returned("o1", "no"), "no")])
async def test_stock_that_is_refused_or_returned_rejects_it(
    event: Delivery, reason: str, orders: RunningOrders
) -> None:
    await orders.place("o1")
    await orders.hear(event)
    assert await orders.order("o1") == f"rejected {reason}"
    assert (await orders.choreography("o1")).startswith("ended")


async def test_who_waits_for_the_order_and_who_acts_on_it_are_told_after_the_commit(orders: RunningOrders) -> None:
    await orders.place("o1")
    await orders.place("o2")
    orders.told.clear()
    await orders.hear(booked("o1"), stock_refused("o2"))
    assert statuses(orders.told) == ["o1 confirmed", "o2 rejected"]


async def test_nobody_is_told_of_what_was_not_committed(orders: RunningOrders) -> None:
    await orders.place("o1")
    orders.told.clear()
    await orders.rows("ALTER TABLE outbox ADD CONSTRAINT mute CHECK (type NOT LIKE '%OrderConfirmed')")
    with pytest.raises(IntegrityConstraintViolationError, match="mute"):
        await orders.hear(booked("o1"))
    assert orders.told == []
    assert (await orders.order("o1"), await orders.choreography("o1")) == ("pending", "running")
    await orders.rows("ALTER TABLE outbox DROP CONSTRAINT mute")
    await orders.hear(booked("o1"))
    assert statuses(orders.told) == ["o1 confirmed"]


async def test_every_step_of_the_others_moves_it_and_is_noted(orders: RunningOrders) -> None:
    await orders.place("o1")
    await orders.let_time_pass("o1")
    await orders.hear(deducted("o1"))
    assert await orders.choreography("o1") == "running StockDeducted"
    await orders.hear(heard(events_pb2.PaymentCharged(checkout=events_pb2.Checkout(order_id="o1"), payment_id="pay_1")))
    await orders.hear(heard(events_pb2.ShipmentRejected(order_id="o1", code="zone-not-served")))
    assert await orders.log("o1") == ["StockDeducted", "PaymentCharged pay_1", "ShipmentRejected zone-not-served"]
    assert await orders.deadlines.step() == 0


async def test_what_concerns_one_order_is_heard_in_order_within_a_batch(orders: RunningOrders) -> None:
    for order_id in ("o1", "o2"):
        await orders.place(order_id)
    await orders.hear(deducted("o1"), deducted("o2"), booked("o1"), stock_refused("o2"), booked("o2"))
    assert await orders.log("o1") == ["StockDeducted", "ShipmentBooked shp_1"]
    assert (await orders.order("o1"), await orders.order("o2")) == ("confirmed", "rejected out-of-stock")


async def test_repeats_change_nothing(orders: RunningOrders) -> None:
    await orders.place("o1")
    await orders.hear(booked("o1"))
    await orders.hear(booked("o1"))
    assert await orders.events("o1") == ["OrderPlaced", "OrderConfirmed"]
    await orders.place("o2")
    await orders.hear(stock_refused("o2"), returned("o2", "later"))
    assert await orders.events("o2") == ["OrderPlaced", "OrderRejected"]


async def test_news_of_an_unknown_order_is_loud(orders: RunningOrders) -> None:
    with pytest.raises(NotFound):
        await orders.hear(booked("o1"))


async def test_stock_that_comes_back_for_a_confirmed_order_is_loud(orders: RunningOrders) -> None:
    await orders.place("o1")
    await orders.hear(booked("o1"))
    with pytest.raises(AssertionError, match="must not be undone"):
        await orders.hear(returned("o1", "no"))


async def test_a_cancellation_is_said_to_everybody_and_ends_when_the_stock_is_back(orders: RunningOrders) -> None:
    await orders.place("o1")
    assert await orders.cancel("o1") == "pending"
    assert await orders.withdrawals() == ["o1 cancel-requested"]
    assert await orders.choreography("o1") == "aborted CheckoutAborted"
    await orders.hear(returned("o1", "cancel-requested"))
    assert (await orders.order("o1"), await orders.choreography("o1")) == ("cancelled rain", "ended StockReturned")


async def test_a_confirmation_that_the_cancellation_overtook_is_ignored(orders: RunningOrders) -> None:
    await orders.place("o1")
    await orders.cancel("o1")
    await orders.hear(booked("o1"))
    assert (await orders.order("o1"), await orders.choreography("o1")) == ("pending", "aborted ShipmentBooked")
    await orders.hear(returned("o1", "cancel-requested"))
    assert await orders.order("o1") == "cancelled rain"


async def test_a_cancellation_after_the_confirmation_is_a_saga_of_its_own(orders: RunningOrders) -> None:
    await orders.place("o1")
    await orders.hear(booked("o1"))
    assert await orders.cancel("o1") == "confirmed"
    assert await orders.withdrawals() == []
    assert [row[0] for row in await orders.rows("SELECT saga FROM sagas")] == ["cancellation"]
    assert await orders.choreography("o1") == "ended ShipmentBooked"


async def test_a_cancellation_waits_for_a_confirmation_under_way_and_comes_second(orders: RunningOrders) -> None:
    await orders.place("o1")
    async with asyncio.TaskGroup() as group, orders.database.transaction() as connection:
        await orders.checkouts.apply(connection, [booked("o1")])
        asked = group.create_task(orders.cancel("o1"))
        await orders.until_somebody_waits()
    assert asked.result() == "confirmed"
    assert await orders.events("o1") == ["OrderPlaced", "OrderConfirmed", "CancelRequested"]
    assert (await orders.withdrawals(), (await begun(orders, "o1"))[0]) == ([], 0)
    assert [row[0] for row in await orders.rows("SELECT saga FROM sagas")] == ["cancellation"]


async def test_a_confirmation_waits_for_a_cancellation_under_way_and_is_refused(orders: RunningOrders) -> None:
    await orders.place("o1")
    cancel = RequestCancel("o1", "rain", "cancel-o1", b"", NOON)
    async with asyncio.TaskGroup() as group, orders.database.transaction() as connection:
        await change_orders(orders.units.joining(connection), [cancel])
        confirming = group.create_task(orders.hear(booked("o1")))
        await orders.until_somebody_waits()
    assert confirming.done()
    assert await orders.events("o1") == ["OrderPlaced", "CancelRequested"]
    assert await orders.withdrawals() == ["o1 cancel-requested"]


@pytest.mark.parametrize("style", [ORCHESTRATED, TCC])
async def test_a_coordinated_checkout_is_not_withdrawn_over_the_streams(style: str, orders: RunningOrders) -> None:
    await orders.place("o1", style)
    await orders.cancel("o1")
    assert await orders.said() == []
