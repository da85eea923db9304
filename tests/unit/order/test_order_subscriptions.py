"""Tests that a request waiting for an order change gets the newest version, even if updates arrive out of order."""

import asyncio

import pytest
from msgspec.structs import replace

from order.adapters.order_subscriptions import OrderSubscriptionRegistry
from order.domain import CancelRequested, Order, OrderConfirmed, evolve
from tests.unit.order.test_domain import NOON, pending_order
from tests.waiting import WAIT_TIMEOUT_SECONDS


def is_settled(order: Order) -> bool:
    return order.is_decided and not order.cancel_requested


async def test_stale_updates_neither_wake_a_waiter_nor_hide_newer_ones() -> None:
    confirmed = evolve(pending_order(), OrderConfirmed(NOON))
    requested = evolve(confirmed, CancelRequested("too late", NOON))
    cancel_rejected = replace(requested, version=4, cancel_requested="")
    registry = OrderSubscriptionRegistry()
    with registry.subscribe("ord_1") as subscription:
        async with asyncio.timeout(WAIT_TIMEOUT_SECONDS), asyncio.TaskGroup() as group:
            waiter = group.create_task(subscription.wait_until(is_settled, requested.version))
            for update in (confirmed, requested, confirmed):
                registry.publish(update)
                await asyncio.sleep(0)
            await asyncio.sleep(0)
            assert not waiter.done()
            registry.publish(cancel_rejected)
            registry.publish(confirmed)
        assert waiter.result() == cancel_rejected


async def test_update_published_before_the_wait_is_returned() -> None:
    confirmed = evolve(pending_order(), OrderConfirmed(NOON))
    registry = OrderSubscriptionRegistry()
    with registry.subscribe("ord_1") as subscription:
        registry.publish(confirmed)
        registry.close_all()
        assert await subscription.wait_until(is_settled, 1) == confirmed
        with pytest.raises(TimeoutError):
            await subscription.wait_until(is_settled, 3)
    assert not registry.order_ids
