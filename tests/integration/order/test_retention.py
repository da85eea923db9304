"""Tests of data retention in the order service: which records of old, finished orders are purged and which stay."""

from typing import Any

import pytest

from dockyard.runtime.clock import SystemClock
from dockyard.runtime.ids import min_id_at
from dockyard.saga.log import LogAppendRequest, LogRecord
from dockyard.saga.log_entries import Ended, Parked, Started, UndoDecided
from dockyard.saga.postgres_log import PostgresSagaLog
from order.adapters.retention import FinishedOrderLookup, build_purge_tasks
from order.config import OrderSettings
from order.domain import CHOREOGRAPHED, ORCHESTRATED, TCC, TWO_PHASE
from order.handlers import CloseUnconfirmedOrder
from order.saga import INPUT_TYPES
from shop.service_names import PARTICIPANTS
from tests.card_encryption_keys import PUBLIC_KEY
from tests.integration.order.harness import NOON, OrderHarness, shipment_booked, stock_deducted

CLOCK = SystemClock()
COORDINATIONS = (ORCHESTRATED, CHOREOGRAPHED, TCC, TWO_PHASE)
SETTINGS: dict[str, Any] = {
    "database_url": "postgresql://unused@127.0.0.1/none",
    "http_port": 1,
    "admin_http_port": 1,
    "card_public_key": PUBLIC_KEY,
    "peers": dict.fromkeys(PARTICIPANTS, "127.0.0.1:1"),
}
KEY_RETENTION_DAYS, HISTORY_RETENTION_DAYS = 7, 90
SETTINGS |= {
    "idempotency_key_retention_days": KEY_RETENTION_DAYS,
    "transaction_history_retention_days": HISTORY_RETENTION_DAYS,
}


def make_order_id(name: str, days_ago: float = HISTORY_RETENTION_DAYS + 1) -> str:
    """Return an order id whose timestamp is `days_ago` days in the past."""
    return min_id_at("ord", CLOCK.unix_ms() - round(days_ago * 86_400_000)) + name


async def append_log(orders: OrderHarness, saga_id: str, *entries: Any) -> None:
    """Write a `Started` entry, followed by `entries`, to a saga's log in the database."""
    records = [LogRecord(seq, NOON, entry) for seq, entry in enumerate((Started(), *entries), 1)]
    assert not await PostgresSagaLog(orders.database, INPUT_TYPES).write([LogAppendRequest(saga_id, records)])


async def place_and_confirm(orders: OrderHarness, order_id: str, coordination: str) -> None:
    """Place an order and complete its checkout, so that it is confirmed."""
    await orders.place(order_id, coordination)
    if coordination == CHOREOGRAPHED:
        await orders.consume(stock_deducted(order_id))
        await orders.consume(shipment_booked(order_id))
    else:
        assert await orders.confirm(order_id) == "confirmed"
        await append_log(orders, order_id, Ended("confirmed"))


async def backdate(orders: OrderHarness, days: float) -> None:
    """Set the timestamps of all idempotency, saga and choreography rows to `days` days ago."""
    for table, column in (
        ("barrier", "created_at"),
        ("sagas", "updated_at"),
        ("choreographies", "last_progress_at"),
    ):
        await orders.rows(f"UPDATE {table} SET {column} = now() - $1 * interval '1 day'", days)  # noqa: S608


async def purge(orders: OrderHarness) -> int:
    """Update the order read model, run each data retention task once, and return the total number of items purged."""
    while await orders.projector.step():
        pass
    jobs = build_purge_tasks(orders.database, OrderSettings(**SETTINGS), CLOCK)
    return sum([await job.run_once() for job in jobs])


async def retained_ids(orders: OrderHarness) -> set[str]:
    """Return the ids of the orders that still have saga or choreography rows."""
    rows = await orders.rows(
        "SELECT saga_id FROM sagas UNION SELECT saga_id FROM saga_log"
        " UNION SELECT order_id FROM choreographies UNION SELECT order_id FROM choreography_log"
    )
    return {row[0] for row in rows}


@pytest.mark.parametrize("coordination", COORDINATIONS)
async def test_purge_deletes_old_checkout_data_but_keeps_the_order(coordination: str, orders: OrderHarness) -> None:
    finished, unfinished = make_order_id("finished"), make_order_id("unfinished")
    await place_and_confirm(orders, finished, coordination)
    await orders.place(unfinished, coordination)
    await backdate(orders, HISTORY_RETENTION_DAYS + 1)
    recent = make_order_id("recent", 1)
    await place_and_confirm(orders, recent, coordination)
    if coordination != CHOREOGRAPHED:
        await orders.rows("UPDATE sagas SET updated_at = now() WHERE saga_id = $1", recent)
    assert await purge(orders) == 2  # The checkout and the order's idempotency key.
    assert await retained_ids(orders) == {unfinished, recent}
    assert await orders.status(finished) == "confirmed"
    assert {row[0] for row in await orders.rows("SELECT order_id FROM order_view")} == {unfinished, finished, recent}


async def test_parked_saga_is_never_purged(orders: OrderHarness) -> None:
    parked = make_order_id("parked")
    await orders.place(parked, TCC)
    await append_log(orders, parked, Parked("retries exhausted"))
    await backdate(orders, 10 * HISTORY_RETENTION_DAYS)
    assert await purge(orders) == 0
    assert await retained_ids(orders) == {parked}


async def test_stale_owner_cannot_write_to_a_purged_saga(orders: OrderHarness) -> None:
    finished = make_order_id("finished")
    await place_and_confirm(orders, finished, ORCHESTRATED)
    await backdate(orders, HISTORY_RETENTION_DAYS + 1)
    await purge(orders)
    records = [LogRecord(seq, NOON, UndoDecided("charge", "timeout", "no response")) for seq in (2, 3)]
    assert await PostgresSagaLog(orders.database, INPUT_TYPES).write(
        [LogAppendRequest(finished, records, owner_token=7)]
    ) == {finished}
    assert await retained_ids(orders) == set()


async def test_idempotency_key_expires_only_if_its_order_is_decided(orders: OrderHarness) -> None:
    first, unfinished = (
        make_order_id("first", KEY_RETENTION_DAYS + 1),
        make_order_id("unfinished", KEY_RETENTION_DAYS + 1),
    )
    for order_id in (first, unfinished):
        await orders.place(order_id, TCC)
    await orders.confirm(first)
    await backdate(orders, KEY_RETENTION_DAYS - 1)
    assert await purge(orders) == 0
    assert (await orders.place(first, TCC)).status == "confirmed"  # The key is still recognised as a duplicate.
    await backdate(orders, KEY_RETENTION_DAYS + 1)
    assert await purge(orders) == 1
    assert await orders.rows("SELECT convert_from(result, 'UTF8') FROM barrier") == [(unfinished,)]


async def test_order_is_finished_when_decided_and_no_saga_is_active(orders: OrderHarness) -> None:
    lookup = FinishedOrderLookup(orders.database)
    for name in ("confirmed", "cancelling", "pending", "unlogged"):
        await orders.place(name, TCC)
    for name in ("confirmed", "cancelling", "unlogged"):
        await orders.confirm(name)
    for name in ("confirmed", "cancelling"):
        await append_log(orders, name, Ended("confirmed"))
    await orders.place("rejected", ORCHESTRATED)
    await orders.execute(CloseUnconfirmedOrder("rejected", "card-declined", "", NOON))
    await append_log(orders, "rejected", Ended("compensated"))
    await place_and_confirm(orders, "choreographed", CHOREOGRAPHED)
    await orders.place("running", CHOREOGRAPHED)
    await orders.cancel("cancelling")
    await purge(orders)
    order_ids = ["confirmed", "cancelling", "pending", "unlogged", "rejected", "choreographed", "running", "unknown"]
    assert sorted(await lookup.list_ended(order_ids)) == ["choreographed", "confirmed", "rejected"]
    await append_log(orders, "cancelling/cancel/3", Ended("done"))
    assert await lookup.list_ended(["cancelling"]) == ["cancelling"]
