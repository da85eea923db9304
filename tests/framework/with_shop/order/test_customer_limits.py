"""Tests of the limits on a customer's unfinished and failed orders, with their default values."""

from collections.abc import AsyncIterator
from datetime import timedelta
from itertools import cycle, islice

import pytest
from prometheus_client import REGISTRY

from dockyard import DockyardError
from dockyard.admin.repair_rules import COMPENSATED_BY_OPERATOR
from dockyard.admin.saga_timeline import FORCE_CLOSED
from dockyard.saga.log.entries import FaultKind
from order.domain import COORDINATIONS, ORCHESTRATED, Order
from order.limits.customers import lock_customer
from payment.domain import CHARGE_BLOCKED
from payment.provider import DECLINE_CODES, REQUEST_REJECTED
from tests.framework.with_shop.order.api_harness import ADDRESS, open_api
from tests.framework.with_shop.order.harness import MIGRATIONS, OrderHarness, open_orders
from tests.support.coordination_modes import TCC
from tests.support.running_service import describe, together
from tests.support.shop_settings import DEFAULT_ORDER_LIMITS
from tests.support.temp_databases import DatabaseFactory

UNFINISHED, FAILED = "too-many-unfinished-orders", "too-many-failed-orders"


@pytest.fixture
async def orders(make_database: DatabaseFactory) -> AsyncIterator[OrderHarness]:
    url = await make_database("order", MIGRATIONS)
    async with open_orders(url, **DEFAULT_ORDER_LIMITS) as orders:
        yield orders


async def try_to_place(orders: OrderHarness, count: int) -> list[str]:
    return sorted(
        map(describe, await together(*(orders.place(ORCHESTRATED) for _ in range(count))))
    )


async def reject(
    orders: OrderHarness, order_id: str, reason: str, *, after_wait: bool = False
) -> None:
    async with orders.service.transaction() as tx:
        order = await tx.load(Order, order_id)
        if after_wait:
            order.request_payment_confirmation("https://provider.example.com", tx.now, tx.now)
        order.close_unconfirmed(reason, "", tx.now)


async def test_concurrent_orders_on_two_replicas_stop_exactly_at_the_limit(
    orders: OrderHarness,
) -> None:
    modes = islice(cycle(COORDINATIONS), 15)
    async with open_orders(orders.url, second=True, **DEFAULT_ORDER_LIMITS) as replica:
        outcomes = await together(*(one.place(mode) for mode in modes for one in (orders, replica)))
    assert sorted(map(describe, outcomes)) == ["done"] * 5 + [UNFINISHED] * 25
    assert len(await orders.rows("SELECT FROM dockyard.event_streams")) == 5


async def test_a_refused_order_does_not_disturb_its_group(orders: OrderHarness) -> None:
    def count_failed_groups() -> float | None:
        return REGISTRY.get_sample_value("dockyard_groups_failed_total", {"handler": "place-order"})

    before = count_failed_groups()
    outcomes = await together(*(orders.place(customer_id=name) for name in ["ada"] * 6 + ["grace"]))
    assert [*map(describe, outcomes)] == ["done"] * 5 + [UNFINISHED, "done"]
    assert count_failed_groups() == before


async def test_a_replay_is_answered_and_a_refused_key_stays_free(orders: OrderHarness) -> None:
    async with open_api(orders) as api:
        placed = [await api.rest.place(f"key-{number}") for number in range(5)]
        for client in (api.rest, api.grpc):
            assert (await client.place("sixth")).error_code == UNFINISHED
            assert (await client.place("key-0")).order_id == placed[0].order_id
        await orders.confirm(placed[1].order_id)
        assert (await api.grpc.place("sixth")).status == "pending"


async def test_every_kind_of_failure_counts_until_it_expires(orders: OrderHarness) -> None:
    for reason in (
        "card-declined",
        "insufficient-funds",
        "unknown-card",
        "confirmation-required",
        "zone-not-served",
    ):
        await reject(orders, await orders.place(), reason)
    await reject(orders, await orders.place(), "checkout-timed-out", after_wait=True)
    await reject(orders, await orders.place(TCC), "out-of-stock")
    await orders.cancel(pending := await orders.place())
    await reject(orders, pending, "cancel-requested")
    await orders.confirm(confirmed := await orders.place())
    last = await orders.place()
    await orders.cancel(confirmed)
    async with orders.service.transaction() as tx:
        (await tx.load(Order, confirmed)).cancel(tx.now)
    # The last order could become the tenth failure.
    assert await try_to_place(orders, 1) == [UNFINISHED]
    await reject(orders, last, "card-declined")

    async with open_api(orders) as api:
        body = {
            "lines": [{"sku": "lamp", "quantity": 1}],
            "card_token": "tok_ok",
            "ship_to": ADDRESS,
        }
        refused = await api.rest.client.post(
            "/v1/orders", json=body, headers={"Idempotency-Key": "key"}
        )
    assert (refused.status_code, refused.json()["code"]) == (429, FAILED)
    assert 1800 < int(refused.headers["Retry-After"]) <= 3600
    await orders.place(customer_id="grace")

    async def let_pass(hours: int) -> object:
        """Age the failures, and count those that are left after the next order."""
        aged = "ARRAY(SELECT unnest(failure_expiries) - $1::interval)"
        await orders.rows(f"UPDATE customers SET failure_expiries = {aged}", timedelta(hours=hours))  # noqa: S608
        await orders.place()
        return await orders.rows(
            "SELECT cardinality(failure_expiries) FROM customers WHERE customer_id = 'ada'"
        )

    # The first hour leaves the order that has waited, and the last two, which were not yet in the row.
    assert [await let_pass(hours) for hours in (1, 22, 1)] == [[(3,)], [(1,)], [(0,)]]


async def test_a_rejection_counts_unless_its_reason_is_exempt(orders: OrderHarness) -> None:
    reasons = [
        "no-capacity",
        "a-new-reason",
        "in-doubt",
        REQUEST_REJECTED,
        CHARGE_BLOCKED,
        *sorted(DECLINE_CODES),
    ]
    for reason in reasons:
        await reject(orders, await orders.place(customer_id=reason), reason)
        async with orders.service.transaction() as tx:
            assert len((await lock_customer(tx, reason)).failure_expiries) == 1, reason


async def test_cancellations_beyond_the_limit_count_for_longer(orders: OrderHarness) -> None:
    paid = []
    for _ in range(21):
        paid.append(await orders.place())
        await orders.confirm(paid[-1])
    for order_id in paid:
        await orders.cancel(order_id)
        async with orders.service.transaction() as tx:
            (await tx.load(Order, order_id)).cancel(tx.now)
    with pytest.raises(DockyardError, match="10 of your orders") as refusal:
        await orders.place()
    assert 5400 < (refusal.value.retry_after_seconds or 0) <= 7200


async def test_rejections_that_the_customer_did_not_cause_do_not_count(
    orders: OrderHarness,
) -> None:
    for reason in (
        "out-of-stock",
        FaultKind.UNAVAILABLE,
        "checkout-timed-out",
        COMPENSATED_BY_OPERATOR,
        FORCE_CLOSED,
    ) * 2:
        await reject(orders, await orders.place(), reason)
        await orders.place(ORCHESTRATED, "unicorn")
    assert await try_to_place(orders, 6) == ["done"] * 5 + [UNFINISHED]
