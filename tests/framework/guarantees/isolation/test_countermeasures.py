"""A lost update, a dirty read and two countermeasures, all under one interleaving.

See docs/explanation/isolation.md.
"""

import asyncio
from collections.abc import Callable
from typing import NamedTuple

import pytest

from dockyard import RejectedError, Saga, Service
from tests.framework.guarantees.isolation.checkouts import (
    STOCK_DDL,
    BookShipment,
    Order,
    Run,
    commutative_checkout,
    locking_checkout,
    restoring_checkout,
)
from tests.support.running_service import rows, run_service
from tests.support.temp_databases import DatabaseFactory
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until

Checkout = Callable[[BookShipment], Saga[Order]]

HAS_ENDED_OR_IS_QUEUED = """
    SELECT 1 FROM dockyard.sagas WHERE saga_id = $1 AND (status = 'ended' OR queued_as IS NOT NULL)
"""


class Outcome(NamedTuple):
    order_b: str
    on_hand: int


async def interleave(url: str, checkout: Checkout, *, on_hand: int, a: int, b: int) -> Outcome:
    """Let order A deduct `a` lamps, let order B get as far as it can with `b` lamps, and then make A compensate."""
    a_has_deducted, gate = asyncio.Event(), asyncio.Event()

    async def book_shipment(run: Run) -> None:
        if run.input.name == "A":
            a_has_deducted.set()
            await gate.wait()
            raise RejectedError("the carrier is full", code="no-capacity", is_stored=True)

    service, saga = Service("checkout"), checkout(book_shipment)
    sagas = service.coordinator(saga)

    async def start(order: Order) -> str:
        async with service.transaction() as tx:
            saga_id = tx.new_id("order")
            sagas.start(tx, saga, saga_id, order, business_key="product:lamp")
        return saga_id

    async def wait(saga_id: str) -> str:
        status = await sagas.wait(saga_id, WAIT_TIMEOUT_SECONDS)
        return (
            status.failure.code
            if status.state == "compensated" and status.failure
            else status.state
        )

    await rows(url, "INSERT INTO stock (sku, on_hand) VALUES ('lamp', $1)", on_hand)
    async with run_service(service, url, background_tasks=True):
        order_a = await start(Order("A", a))
        await asyncio.wait_for(a_has_deducted.wait(), WAIT_TIMEOUT_SECONDS)
        order_b = await start(Order("B", b))
        await until(lambda: rows(url, HAS_ENDED_OR_IS_QUEUED, order_b))
        gate.set()
        assert await wait(order_a) == "no-capacity"
        outcome_of_b = await wait(order_b)
    [(on_hand,)] = await rows(url, "SELECT on_hand FROM stock")
    return Outcome(outcome_of_b, on_hand)


@pytest.mark.parametrize(
    ("checkout", "expected"),
    [
        pytest.param(
            restoring_checkout, Outcome("completed", on_hand=10), id="restoring-loses-the-update"
        ),
        pytest.param(
            commutative_checkout,
            Outcome("completed", on_hand=7),
            id="commutative-update-prevents-it",
        ),
        pytest.param(
            locking_checkout, Outcome("completed", on_hand=7), id="semantic-lock-prevents-it"
        ),
    ],
)
async def test_lost_update(
    make_database: DatabaseFactory, checkout: Checkout, expected: Outcome
) -> None:
    url = await make_database("isolation", seed_sql=[STOCK_DDL])
    assert await interleave(url, checkout, on_hand=10, a=2, b=3) == expected


@pytest.mark.parametrize(
    ("checkout", "expected"),
    [
        pytest.param(
            restoring_checkout, Outcome("out-of-stock", on_hand=1), id="restoring-allows-it"
        ),
        pytest.param(
            commutative_checkout,
            Outcome("out-of-stock", on_hand=1),
            id="commutative-update-allows-it",
        ),
        pytest.param(
            locking_checkout, Outcome("completed", on_hand=0), id="semantic-lock-prevents-it"
        ),
    ],
)
async def test_dirty_read(
    make_database: DatabaseFactory, checkout: Checkout, expected: Outcome
) -> None:
    url = await make_database("isolation", seed_sql=[STOCK_DDL])
    assert await interleave(url, checkout, on_hand=1, a=1, b=1) == expected
