"""Tests that a stalled choreographed checkout is aborted, and parked for an operator if its compensation stalls."""

import asyncio
import logging

import pytest

from dockyard.choreography.tracked_rows import start_maintenance
from dockyard.clock import min_id_at
from shop.choreography import OrderPlaced
from tests.framework.with_shop.order.harness import TRACEPARENT, OrderHarness
from tests.framework.with_shop.order.modes.choreography_harness import (
    checkout_log,
    checkout_state,
    consume,
    consuming,
    expire_deadlines,
    handle_stalled,
    published_aborts,
    shipment_booked,
    stock_deducted,
    stock_returned,
)
from tests.support.checkout_event_helpers import make_checkout
from tests.support.coordination_modes import CHOREOGRAPHED

INSERT_CHECKOUT = """
    WITH checkout AS (
        INSERT INTO dockyard.tracked_choreographies
               (kind, transaction_id, status, parked_reason, traceparent, started_at, deadline_at, last_progress_at)
        VALUES ('choreographed', $1, $2::text, CASE $2 WHEN 'parked' THEN 'stalled' ELSE '' END, '', now(), now(),
                now() - make_interval(days => $3)))
    INSERT INTO dockyard.choreography_events (transaction_id, at, event, detail) VALUES ($1, now(), 'StockDeducted', '')
"""


async def deadline_seconds(orders: OrderHarness) -> float:
    query = "SELECT extract(epoch FROM deadline_at - last_progress_at) FROM dockyard.tracked_choreographies"
    ((seconds,),) = await orders.rows(query)
    return float(seconds)


async def parked_reason(orders: OrderHarness, order_id: str) -> str:
    query = "SELECT parked_reason FROM dockyard.tracked_choreographies WHERE transaction_id = $1"
    ((reason,),) = await orders.rows(query, order_id)
    return str(reason)


async def stall(orders: OrderHarness, *order_ids: str) -> None:
    await expire_deadlines(orders, *order_ids)
    assert await handle_stalled(orders) == len(order_ids)


@pytest.mark.real_timeouts
async def test_a_stalled_checkout_is_aborted_once_in_its_own_trace(orders: OrderHarness) -> None:
    order_id = await orders.place(CHOREOGRAPHED)
    assert (await handle_stalled(orders), await deadline_seconds(orders)) == (0, 30)
    await stall(orders, order_id)
    assert await published_aborts(orders) == [(order_id, "checkout-timed-out")]
    assert await checkout_state(orders, order_id) == "aborted CheckoutAborted"
    ((traceparent,),) = await orders.rows(
        "SELECT traceparent FROM dockyard.outbox WHERE type LIKE '%Aborted'"
    )
    assert traceparent.split("-")[1] == TRACEPARENT.split("-")[1]
    # Compensation gets a longer deadline, so that an unavailable participant has time to recover.
    assert (await handle_stalled(orders), await deadline_seconds(orders)) == (0, 300)


async def test_an_aborted_checkout_cannot_confirm_and_ends_when_the_stock_is_returned(
    orders: OrderHarness,
) -> None:
    order_id = await orders.place(CHOREOGRAPHED)
    await stall(orders, order_id)
    await consume(orders, shipment_booked(order_id), stock_returned(order_id, "checkout-timed-out"))
    assert await orders.event_types(order_id) == ["OrderPlaced", "CheckoutAborted", "OrderRejected"]
    assert await checkout_state(orders, order_id) == "ended StockReturned"


async def test_a_stalled_compensation_is_parked_until_an_event_arrives(
    orders: OrderHarness, caplog: pytest.LogCaptureFixture
) -> None:
    order_id = await orders.place(CHOREOGRAPHED)
    await stall(orders, order_id)
    await stall(orders, order_id)
    reason = await parked_reason(orders, order_id)
    assert reason.startswith(
        "timed out waiting for the next event after CheckoutAborted; look for a dead letter"
    )
    assert await checkout_log(orders, order_id) == [f"Parked {reason}"]
    (error,) = [record for record in caplog.records if record.levelno == logging.ERROR]
    assert (vars(error)["transaction_id"], vars(error)["reason"]) == (order_id, reason)
    assert await handle_stalled(orders) == 0
    await consume(orders, stock_deducted(order_id))
    assert await checkout_state(orders, order_id) == "aborted StockDeducted"


async def test_checkouts_that_cannot_be_aborted_are_parked_without_blocking_others(
    orders: OrderHarness,
) -> None:
    unreadable, confirmed, healthy = [await orders.place(CHOREOGRAPHED) for _ in range(3)]
    await orders.append_unknown_event(unreadable)
    await consume(orders, shipment_booked(confirmed))
    async with orders.service.transaction() as tx:
        await orders.rows(
            "DELETE FROM dockyard.tracked_choreographies WHERE transaction_id = $1", confirmed
        )
        orders.package.checkout.choreographed.checkouts.start(
            tx, confirmed, OrderPlaced(make_checkout())
        )
    await stall(orders, unreadable, confirmed, healthy)
    assert await checkout_state(orders, healthy) == "aborted CheckoutAborted"
    assert "events cannot be read" in await parked_reason(orders, unreadable)
    assert "cannot be aborted: the order is confirmed" in await parked_reason(orders, confirmed)


async def test_a_checkout_that_a_consumer_has_locked_is_not_aborted(orders: OrderHarness) -> None:
    order_id = await orders.place(CHOREOGRAPHED)
    await expire_deadlines(orders, order_id)
    async with asyncio.TaskGroup() as group, consuming(orders, stock_deducted(order_id)):
        group.create_task(handle_stalled(orders))
        await orders.wait_for_lock_waiter()
    assert await checkout_state(orders, order_id) == "running StockDeducted"
    await stall(orders, order_id)
    assert await published_aborts(orders) == [(order_id, "checkout-timed-out")]


async def test_two_replicas_abort_each_checkout_once(
    orders: OrderHarness, replica: OrderHarness
) -> None:
    order_ids = [await orders.place(CHOREOGRAPHED) for _ in range(10)]
    await expire_deadlines(orders, *order_ids)
    counts = await asyncio.gather(handle_stalled(orders), handle_stalled(replica))
    assert sum(counts) + await handle_stalled(orders) == 10
    assert sorted(await published_aborts(orders)) == [
        (order_id, "checkout-timed-out") for order_id in order_ids
    ]


async def test_only_checkouts_that_ended_before_the_retention_period_are_purged(
    orders: OrderHarness,
) -> None:
    old_ended, recently_ended, old_parked = (
        f"{min_id_at('ord', 1000)}{suffix}" for suffix in "abc"
    )
    for order_id, status, days in (
        (old_ended, "ended", 91),
        (recently_ended, "ended", 89),
        (old_parked, "parked", 91),
    ):
        await orders.rows(INSERT_CHECKOUT, order_id, status, days)
    assert await orders.service.registry.context.get(start_maintenance).run_once() == 1
    for query in (
        "SELECT transaction_id FROM dockyard.tracked_choreographies",
        "SELECT transaction_id FROM dockyard.choreography_events",
    ):
        assert {order_id for (order_id,) in await orders.rows(query)} == {
            recently_ended,
            old_parked,
        }
