"""Tests that a stalled choreographed checkout is aborted, and parked for an operator if its compensation stalls."""

import asyncio
import logging

import pytest

from order.coordination import choreography_timeouts
from order.domain import CHOREOGRAPHED, TCC
from tests.integration.order.harness import OrderHarness, shipment_booked, stock_deducted, stock_returned

AFTER_DEDUCTION = "timed out waiting for the next event after StockDeducted"


async def test_checkout_within_its_deadline_is_not_aborted(orders: OrderHarness) -> None:
    await orders.place("o1")
    await orders.place("o2", TCC)
    assert await orders.timeout_monitor.handle_stalled() == 0
    assert await orders.choreography_state("o1") == "running"


async def test_deadline_uses_the_setting_and_the_database_clock(orders: OrderHarness) -> None:
    await orders.place("o1")
    ((seconds, is_in_future),) = await orders.rows(
        "SELECT extract(epoch FROM deadline_at - last_progress_at)::float, deadline_at > now() FROM choreographies"
    )
    assert (seconds, is_in_future) == (30.0, True)


async def test_stalled_checkout_is_aborted_and_published_once(orders: OrderHarness) -> None:
    await orders.place("o1")
    await orders.consume(stock_deducted("o1"))
    await orders.expire_deadlines("o1")
    assert await orders.timeout_monitor.handle_stalled() == 1
    assert await orders.published_aborts() == ["o1 checkout-timed-out"]
    assert await orders.choreography_state("o1") == "aborted CheckoutAborted"
    assert await orders.event_types("o1") == ["OrderPlaced", "CheckoutAborted"]
    # Compensation gets a longer deadline, so that an unavailable participant has time to recover.
    assert await orders.timeout_monitor.handle_stalled() == 0
    ((seconds,),) = await orders.rows(
        "SELECT extract(epoch FROM deadline_at - last_progress_at)::float FROM choreographies"
    )
    assert seconds == 300.0


async def test_aborted_checkout_cannot_confirm_and_ends_when_stock_is_returned(orders: OrderHarness) -> None:
    await orders.place("o1")
    await orders.expire_deadlines("o1")
    await orders.timeout_monitor.handle_stalled()
    await orders.consume(shipment_booked("o1"))
    assert await orders.status("o1") == "pending"
    await orders.consume(stock_returned("o1", "checkout-timed-out"))
    assert (await orders.status("o1"), await orders.choreography_state("o1")) == (
        "rejected checkout-timed-out",
        "ended StockReturned",
    )


async def abort_and_park(orders: OrderHarness) -> None:
    await orders.place("o1")
    for _ in range(2):
        await orders.expire_deadlines("o1")
        assert await orders.timeout_monitor.handle_stalled() == 1


async def test_stalled_compensation_is_parked_with_a_reason(
    orders: OrderHarness, caplog: pytest.LogCaptureFixture
) -> None:
    await abort_and_park(orders)
    reason = "timed out waiting for the next event after CheckoutAborted"
    assert await orders.choreography_state("o1") == "parked CheckoutAborted"
    assert await orders.choreography_log("o1") == [f"Parked {reason}"]
    assert await orders.queries.get_parked_reason("o1") == reason
    (error,) = [record for record in caplog.records if record.levelno == logging.ERROR]
    assert (error.__dict__["order_id"], error.__dict__["reason"]) == ("o1", reason)
    # A parked checkout does not time out again. It waits for an operator or a new event.
    await orders.expire_deadlines("o1")
    assert await orders.timeout_monitor.handle_stalled() == 0


async def test_unreadable_order_is_parked_without_blocking_others(orders: OrderHarness) -> None:
    for order_id in ("unreadable", "o1"):
        await orders.place(order_id)
    await orders.append_unknown_event("unreadable")
    await orders.expire_deadlines("unreadable", "o1")
    assert await orders.timeout_monitor.handle_stalled() == 2
    assert await orders.choreography_state("o1") == "aborted CheckoutAborted"
    assert await orders.queries.get_parked_reason("unreadable") == (
        "the checkout stalled and the order's events cannot be read"
    )


async def test_parked_checkout_resumes_on_a_new_event(orders: OrderHarness) -> None:
    await abort_and_park(orders)
    await orders.consume(stock_deducted("o1"))
    assert await orders.choreography_state("o1") == "aborted StockDeducted"
    assert await orders.queries.get_parked_reason("o1") == ""
    await orders.consume(stock_returned("o1", "checkout-timed-out"))
    assert await orders.status("o1") == "rejected checkout-timed-out"


async def test_stalled_compensation_of_a_cancelled_order_is_parked(orders: OrderHarness) -> None:
    await orders.place("o1")
    await orders.cancel("o1")
    await orders.expire_deadlines("o1")
    assert await orders.timeout_monitor.handle_stalled() == 1
    assert await orders.choreography_state("o1") == "parked CheckoutAborted"
    assert await orders.published_aborts() == ["o1 cancel-requested"]


async def test_stalled_checkouts_are_handled_in_bounded_batches(
    orders: OrderHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(choreography_timeouts, "BATCH_SIZE_MAX", 2)
    order_ids = [f"o{number}" for number in range(3)]
    for order_id in order_ids:
        await orders.place(order_id)
    await orders.expire_deadlines(*order_ids)
    assert [await orders.timeout_monitor.handle_stalled() for _ in range(3)] == [2, 1, 0]
    assert sorted(await orders.published_aborts()) == [f"{order_id} checkout-timed-out" for order_id in order_ids]


async def test_checkout_locked_by_a_consumer_is_not_aborted(orders: OrderHarness) -> None:
    await orders.place("o1")
    await orders.expire_deadlines("o1")
    async with orders.database.transaction() as connection:
        await orders.checkout_handler.apply(connection, [stock_deducted("o1")])
        assert await orders.timeout_monitor.handle_stalled() == 0
    assert await orders.timeout_monitor.handle_stalled() == 0
    assert await orders.choreography_state("o1") == "running StockDeducted"


async def test_two_replicas_abort_each_checkout_once(orders: OrderHarness, replica: OrderHarness) -> None:
    order_ids = [f"o{number}" for number in range(10)]
    for order_id in order_ids:
        await orders.place(order_id, CHOREOGRAPHED)
    await orders.expire_deadlines(*order_ids)
    counts = await asyncio.gather(orders.timeout_monitor.handle_stalled(), replica.timeout_monitor.handle_stalled())
    assert sum(counts) + await orders.timeout_monitor.handle_stalled() == 10
    assert sorted(await orders.published_aborts()) == [f"{order_id} checkout-timed-out" for order_id in order_ids]


async def test_stalled_checkout_of_a_decided_order_is_parked_not_retried(orders: OrderHarness) -> None:
    await orders.place("o1")
    await orders.consume(shipment_booked("o1"))
    await orders.rows("UPDATE choreographies SET status = 'running', deadline_at = now()")
    assert [await orders.timeout_monitor.handle_stalled(), await orders.timeout_monitor.handle_stalled()] == [1, 0]
    assert "cannot be aborted: the order is confirmed" in await orders.queries.get_parked_reason("o1")
