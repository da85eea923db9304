"""Choreographed checkouts that stand still are withdrawn, then parked; nothing of it is silent."""

import asyncio
import logging

import pytest

from services.order.coordination import deadlines
from services.order.domain import CHOREOGRAPHED, TCC
from tests.integration.order.running_orders import RunningOrders, booked, deducted, returned

AFTER_DEDUCTION = "nothing was heard in time after StockDeducted"


async def test_one_that_moves_in_time_is_left_alone(orders: RunningOrders) -> None:
    await orders.place("o1")
    await orders.place("o2", TCC)
    assert await orders.deadlines.step() == 0
    assert await orders.choreography("o1") == "running"


async def test_its_time_is_the_setting_by_the_databases_clock(orders: RunningOrders) -> None:
    await orders.place("o1")
    ((seconds, ahead),) = await orders.rows(
        "SELECT extract(epoch FROM deadline_at - last_progress_at)::float, deadline_at > now() FROM choreographies"
    )
    assert (seconds, ahead) == (30.0, True)


async def test_one_that_stands_still_is_withdrawn_once_and_everybody_hears_it(orders: RunningOrders) -> None:
    await orders.place("o1")
    await orders.hear(deducted("o1"))
    await orders.let_time_pass("o1")
    assert await orders.deadlines.step() == 1
    assert await orders.withdrawals() == ["o1 checkout-timed-out"]
    assert await orders.choreography("o1") == "aborted CheckoutAborted"
    assert await orders.events("o1") == ["OrderPlaced", "CheckoutAborted"]
    # It has its time again, and more: nobody waits for it, and whoever is away comes back.
    assert await orders.deadlines.step() == 0
    ((seconds,),) = await orders.rows(
        "SELECT extract(epoch FROM deadline_at - last_progress_at)::float FROM choreographies"
    )
    assert seconds == 300.0


async def test_withdrawn_it_cannot_be_confirmed_and_ends_when_the_stock_is_back(orders: RunningOrders) -> None:
    await orders.place("o1")
    await orders.let_time_pass("o1")
    await orders.deadlines.step()
    await orders.hear(booked("o1"))
    assert await orders.order("o1") == "pending"
    await orders.hear(returned("o1", "checkout-timed-out"))
    assert (await orders.order("o1"), await orders.choreography("o1")) == (
        "rejected checkout-timed-out",
        "ended StockReturned",
    )


async def withdrawn_and_parked(orders: RunningOrders) -> None:
    await orders.place("o1")
    for _ in range(2):
        await orders.let_time_pass("o1")
        assert await orders.deadlines.step() == 1


async def test_one_that_does_not_come_back_is_parked_with_a_reason(
    orders: RunningOrders, caplog: pytest.LogCaptureFixture
) -> None:
    await withdrawn_and_parked(orders)
    reason = "nothing was heard in time after CheckoutAborted"
    assert await orders.choreography("o1") == "parked CheckoutAborted"
    assert await orders.log("o1") == [f"Parked {reason}"]
    assert await orders.queries.parked_reason("o1") == reason
    (error,) = [record for record in caplog.records if record.levelno == logging.ERROR]
    assert (error.__dict__["order_id"], error.__dict__["reason"]) == ("o1", reason)
    # It waits for an operator, or for news.
    await orders.let_time_pass("o1")
    assert await orders.deadlines.step() == 0


async def test_one_whose_history_cannot_be_read_here_is_parked_and_keeps_no_other(orders: RunningOrders) -> None:
    for order_id in ("strange", "o1"):
        await orders.place(order_id)
    await orders.teleport("strange")
    await orders.let_time_pass("strange", "o1")
    assert await orders.deadlines.step() == 2
    assert await orders.choreography("o1") == "aborted CheckoutAborted"
    assert await orders.queries.parked_reason("strange") == "it stands still, and its history cannot be read here"


async def test_a_parked_one_of_which_news_comes_moves_again(orders: RunningOrders) -> None:
    await withdrawn_and_parked(orders)
    await orders.hear(deducted("o1"))
    assert await orders.choreography("o1") == "aborted StockDeducted"
    assert await orders.queries.parked_reason("o1") == ""
    await orders.hear(returned("o1", "checkout-timed-out"))
    assert await orders.order("o1") == "rejected checkout-timed-out"


async def test_a_cancelled_one_that_does_not_come_back_is_parked_as_well(orders: RunningOrders) -> None:
    await orders.place("o1")
    await orders.cancel("o1")
    await orders.let_time_pass("o1")
    assert await orders.deadlines.step() == 1
    assert await orders.choreography("o1") == "parked CheckoutAborted"
    assert await orders.withdrawals() == ["o1 cancel-requested"]


async def test_many_are_taken_in_bounded_batches(orders: RunningOrders, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(deadlines, "OVERDUE_ROWS_MAX", 2)
    order_ids = [f"o{number}" for number in range(3)]
    for order_id in order_ids:
        await orders.place(order_id)
    await orders.let_time_pass(*order_ids)
    assert [await orders.deadlines.step() for _ in range(3)] == [2, 1, 0]
    assert sorted(await orders.withdrawals()) == [f"{order_id} checkout-timed-out" for order_id in order_ids]


async def test_one_that_moves_at_this_moment_is_not_withdrawn(orders: RunningOrders) -> None:
    await orders.place("o1")
    await orders.let_time_pass("o1")
    async with orders.database.transaction() as connection:
        await orders.checkouts.apply(connection, [deducted("o1")])
        assert await orders.deadlines.step() == 0
    assert await orders.deadlines.step() == 0
    assert await orders.choreography("o1") == "running StockDeducted"


async def test_two_replicas_withdraw_it_once(orders: RunningOrders, replica: RunningOrders) -> None:
    order_ids = [f"o{number}" for number in range(10)]
    for order_id in order_ids:
        await orders.place(order_id, CHOREOGRAPHED)
    await orders.let_time_pass(*order_ids)
    found = await asyncio.gather(orders.deadlines.step(), replica.deadlines.step())
    assert sum(found) + await orders.deadlines.step() == 10
    assert sorted(await orders.withdrawals()) == [f"{order_id} checkout-timed-out" for order_id in order_ids]


async def test_one_whose_order_is_over_is_parked_and_not_tried_for_ever(orders: RunningOrders) -> None:
    await orders.place("o1")
    await orders.hear(booked("o1"))
    await orders.rows("UPDATE choreographies SET status = 'running', deadline_at = now()")
    assert [await orders.deadlines.step(), await orders.deadlines.step()] == [1, 0]
    assert "cannot be withdrawn: the order is confirmed" in await orders.queries.parked_reason("o1")
