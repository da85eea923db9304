"""Who waits for an order is told of what became of it after they asked, in whatever order the news arrive."""

import asyncio

import pytest
from msgspec.structs import replace

from services.order.adapters.watch import OrderWatch
from services.order.domain import CancelRequested, Order, OrderConfirmed, evolve
from tests.unit.order.test_domain import NOON, pending
from tests.waiting import HANGS_SECONDS


def is_settled(order: Order) -> bool:
    return order.decided and not order.cancel_requested


async def test_news_from_before_the_request_answers_nobody_and_hides_nothing() -> None:
    confirmed = evolve(pending(), OrderConfirmed(NOON))
    requested = evolve(confirmed, CancelRequested("too late", NOON))
    refused = replace(requested, version=4, cancel_requested="")
    watch = OrderWatch()
    with watch.follow("ord_1") as followed:
        async with asyncio.timeout(HANGS_SECONDS), asyncio.TaskGroup() as group:
            waiting = group.create_task(followed.until(is_settled, requested.version))
            for late in (confirmed, requested, confirmed):
                watch.committed(late)
                await asyncio.sleep(0)
            await asyncio.sleep(0)
            assert not waiting.done()
            watch.committed(refused)
            watch.committed(confirmed)
        assert waiting.result() == refused


async def test_what_was_told_before_anybody_waits_is_known() -> None:
    confirmed = evolve(pending(), OrderConfirmed(NOON))
    watch = OrderWatch()
    with watch.follow("ord_1") as followed:
        watch.committed(confirmed)
        watch.end_waits()
        assert await followed.until(is_settled, 1) == confirmed
        with pytest.raises(TimeoutError):
            await followed.until(is_settled, 3)
    assert not watch.order_ids
