"""Tests of the order service's part in a choreographed checkout: start, progress, completion and cancellation."""

import asyncio
from contextvars import Context
from typing import Any

import pytest

from dockyard import ConflictError
from order.checkout.choreographed import checkouts
from order.domain import ORCHESTRATED, Order
from shop.choreography import (
    CHOREOGRAPHED_CHECKOUT,
    ForwardEvent,
    PaymentCharged,
    PaymentPending,
    ShipmentRejected,
)
from shop.events.v1 import events_pb2
from shop.topics import ORDERS
from tests.framework.with_shop.order.harness import OrderHarness
from tests.framework.with_shop.order.modes.choreography_harness import (
    CHECKOUTS,
    checkout_log,
    checkout_state,
    consume,
    consuming,
    expire_deadlines,
    handle_stalled,
    published_aborts,
    shipment_booked,
    stock_deducted,
    stock_rejected,
    stock_returned,
)
from tests.support.checkout_event_helpers import EVENT_TIME, make_checkout
from tests.support.coordination_modes import CHOREOGRAPHED, TCC, TWO_PHASE
from tests.support.event_delivery import deliver, read_outbox

STEPS = CHOREOGRAPHED_CHECKOUT.steps
PARTICIPANT_EVENTS = [event for step in STEPS for event in step.events]


def make_example(event_type: Any) -> object:
    if issubclass(event_type, ForwardEvent):
        return event_type(make_checkout())
    if event_type is PaymentPending:
        return PaymentPending("https://bank.example", EVENT_TIME)
    return event_type(code="example", message="")


async def saga_names(orders: OrderHarness) -> list[str]:
    return [name for (name,) in await orders.rows("SELECT saga FROM dockyard.sagas")]


async def test_a_choreographed_order_publishes_what_its_participants_need(
    orders: OrderHarness,
) -> None:
    order_id = await orders.place(CHOREOGRAPHED)
    ((_, public),), ((_, placed),) = [
        await read_outbox(orders.service, topic) for topic in (ORDERS, CHECKOUTS)
    ]
    assert (
        public.order_id == order_id and "tok_ok" not in str(public) and "Quay 1" not in str(public)
    )
    assert placed.checkout == make_checkout()
    assert (await checkout_state(orders, order_id), await saga_names(orders)) == ("running", [])


async def test_an_orchestrated_order_publishes_no_card_address_or_abort(
    orders: OrderHarness,
) -> None:
    order_id = await orders.place(ORCHESTRATED)
    await orders.cancel(order_id)
    ((_, placed),) = await read_outbox(orders.service, ORDERS)
    assert "tok_ok" not in str(placed) and "Quay 1" not in str(placed)
    assert (await checkout_state(orders, order_id), await published_aborts(orders)) == ("none", [])


async def test_an_order_that_is_rejected_at_once_starts_no_checkout(orders: OrderHarness) -> None:
    order_id = await orders.place(CHOREOGRAPHED, "lamp", "rum")
    assert await checkout_state(orders, order_id) == "none"
    published = [
        type(event)
        for topic in (ORDERS, CHECKOUTS)
        for _, event in await read_outbox(orders.service, topic)
    ]
    assert published == [events_pb2.OrderPlaced, events_pb2.OrderRejected]


async def test_the_last_event_decides_each_order_of_a_batch(orders: OrderHarness) -> None:
    ids = booked, rejected, returned = [await orders.place(CHOREOGRAPHED) for _ in range(3)]
    await consume(
        orders,
        stock_deducted(booked),
        stock_rejected(rejected),
        shipment_booked(booked),
        stock_returned(returned),
        shipment_booked(rejected),
    )
    assert [
        (await orders.status(order_id), await checkout_state(orders, order_id)) for order_id in ids
    ] == [
        ("confirmed", "ended ShipmentBooked"),
        ("rejected out-of-stock", "ended StockRejected"),
        ("rejected card-declined", "ended StockReturned"),
    ]


async def test_participant_events_are_logged_and_extend_the_deadline(orders: OrderHarness) -> None:
    order_id = await orders.place(CHOREOGRAPHED)
    await expire_deadlines(orders, order_id)
    await consume(
        orders,
        stock_deducted(order_id),
        (order_id, PaymentCharged(make_checkout(), payment_id="pay_1")),
        (order_id, ShipmentRejected("zone-not-served", "")),
    )
    assert await checkout_log(orders, order_id) == [
        "StockDeducted",
        "PaymentCharged pay_1",
        "ShipmentRejected zone-not-served",
    ]
    await handle_stalled(orders)
    assert await checkout_state(orders, order_id) == "running ShipmentRejected"


async def test_duplicate_events_change_nothing(orders: OrderHarness) -> None:
    booked, rejected = await orders.place(CHOREOGRAPHED), await orders.place(CHOREOGRAPHED)
    for _ in range(2):
        await consume(
            orders, shipment_booked(booked), stock_rejected(rejected), stock_returned(rejected)
        )
    assert await orders.event_types(booked) == ["OrderPlaced", "OrderConfirmed"]
    assert await orders.event_types(rejected) == ["OrderPlaced", "OrderRejected"]


async def test_an_event_counts_only_from_the_participant_of_its_step(orders: OrderHarness) -> None:
    order_id = await orders.place(CHOREOGRAPHED)
    for publisher in CHECKOUTS.publishers:
        forged = [
            event for step in STEPS if step.action.participant != publisher for event in step.events
        ]
        await deliver(
            orders.service,
            CHECKOUTS,
            *((order_id, make_example(event)) for event in forged),
            publisher=publisher,
        )
    assert (await orders.event_types(order_id), await checkout_log(orders, order_id)) == (
        ["OrderPlaced"],
        [],
    )


async def test_events_do_not_affect_an_order_in_another_mode(orders: OrderHarness) -> None:
    others, own = (
        [await orders.place(mode) for mode in (ORCHESTRATED, TCC, TWO_PHASE)],
        await orders.place(CHOREOGRAPHED),
    )
    events = [
        (order_id, make_example(event))
        for order_id in (*others, "unknown")
        for event in PARTICIPANT_EVENTS
    ]
    await consume(orders, *events, shipment_booked(own))
    assert [await orders.event_types(order_id) for order_id in others] == [["OrderPlaced"]] * 3
    assert await orders.status(own) == "confirmed"


async def test_events_that_contradict_the_order_fail_and_change_nothing(
    orders: OrderHarness,
) -> None:
    order_id = await orders.place(CHOREOGRAPHED)
    await consume(orders, shipment_booked(order_id))
    with pytest.raises(ConflictError, match="has completed"):
        await consume(orders, stock_returned(order_id))
    assert await orders.status(order_id) == "confirmed"


async def test_a_cancelled_checkout_cannot_confirm_and_ends_when_the_stock_is_returned(
    orders: OrderHarness,
) -> None:
    order_id = await orders.place(CHOREOGRAPHED)
    assert await orders.cancel(order_id) == "pending"
    assert await published_aborts(orders) == [(order_id, "cancel-requested")]
    await consume(orders, shipment_booked(order_id))
    assert await orders.status(order_id) == "pending"
    assert await checkout_state(orders, order_id) == "aborted ShipmentBooked"
    await consume(orders, stock_returned(order_id, "cancel-requested"))
    assert await orders.status(order_id) == "cancelled rain"
    assert await checkout_state(orders, order_id) == "ended StockReturned"


async def test_a_cancellation_waits_for_a_concurrent_confirmation_and_starts_a_saga(
    orders: OrderHarness,
) -> None:
    order_id = await orders.place(CHOREOGRAPHED)
    async with asyncio.TaskGroup() as group, consuming(orders, shipment_booked(order_id)):
        cancellation = group.create_task(orders.cancel(order_id))
        await orders.wait_for_lock_waiter()
    assert cancellation.result() == "confirmed"
    assert await orders.event_types(order_id) == [
        "OrderPlaced",
        "OrderConfirmed",
        "CancelRequested",
    ]
    assert (await published_aborts(orders), await saga_names(orders)) == ([], ["cancellation"])
    assert await checkout_state(orders, order_id) == "ended ShipmentBooked"


async def test_a_confirmation_waits_for_a_concurrent_cancellation_and_is_ignored(
    orders: OrderHarness,
) -> None:
    order_id = await orders.place(CHOREOGRAPHED)
    async with asyncio.TaskGroup() as group, orders.service.transaction() as tx:
        await checkouts.lock(tx, order_id)
        (await tx.load(Order, order_id)).request_cancel("rain", tx.now)
        await checkouts.abort(tx, order_id, "cancel-requested", "rain")
        group.create_task(consume(orders, shipment_booked(order_id)), context=Context())
        await orders.wait_for_lock_waiter()
    assert await orders.event_types(order_id) == ["OrderPlaced", "CancelRequested"]
    assert await published_aborts(orders) == [(order_id, "cancel-requested")]
