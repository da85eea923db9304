"""What the order service forgets of orders that ended long ago, and what it keeps."""

from typing import Any

import pytest

from libs.kernel.ids import first_id
from libs.runtime.clock import SystemClock
from libs.saga.entries import Ended, Parked, Started, UndoDecided
from libs.saga.log import LogLine, Tail
from libs.saga.postgres_log import PostgresSagaLog
from services.order.adapters.forgetting import OrderEndings, purges
from services.order.config import OrderSettings
from services.order.domain import CHOREOGRAPHED, ORCHESTRATED, TCC, TWO_PHASE
from services.order.handlers import EndUnconfirmed
from services.order.saga import INPUTS
from tests.cards import PUBLIC_KEY
from tests.integration.order.running_orders import NOON, RunningOrders, booked, deducted

CLOCK = SystemClock()
STYLES = (ORCHESTRATED, CHOREOGRAPHED, TCC, TWO_PHASE)
SETTINGS: dict[str, Any] = {
    "database_url": "postgresql://nobody@127.0.0.1/none",
    "http_port": 1,
    "admin_http_port": 1,
    "card_public_key": PUBLIC_KEY,
    **dict.fromkeys(("inventory_address", "payment_address", "shipping_address"), "127.0.0.1:1"),
}
KEYS_DAYS, TRAILS_DAYS = 7, 90
SETTINGS |= {"idempotency_key_retention_days": KEYS_DAYS, "transaction_history_retention_days": TRAILS_DAYS}


def order(name: str, days_ago: float = TRAILS_DAYS + 1) -> str:
    """The id of an order that was placed so long ago."""
    return first_id("ord", CLOCK.unix_ms() - round(days_ago * 86_400_000)) + name


async def log(orders: RunningOrders, saga_id: str, *entries: Any) -> None:
    """The coordinator's lines."""
    lines = [LogLine(seq, NOON, entry) for seq, entry in enumerate((Started(), *entries), 1)]
    assert not await PostgresSagaLog(orders.database, INPUTS).write([Tail(saga_id, lines)])


async def confirm(orders: RunningOrders, order_id: str, style: str) -> None:
    """An order's whole life, up to where it could be shipped."""
    await orders.place(order_id, style)
    if style == CHOREOGRAPHED:
        await orders.hear(deducted(order_id))
        await orders.hear(booked(order_id))
    else:
        assert await orders.confirm(order_id) == "confirmed"
        await log(orders, order_id, Ended("confirmed"))


async def let_pass(orders: RunningOrders, days: float) -> None:
    """So long ago was all that happened until now."""
    for table, column in (
        ("barrier", "created_at"),
        ("sagas", "updated_at"),
        ("choreographies", "last_progress_at"),
    ):
        await orders.rows(f"UPDATE {table} SET {column} = now() - $1 * interval '1 day'", days)  # noqa: S608


async def purge(orders: RunningOrders) -> int:
    """By everything that the service deletes by itself."""
    while await orders.projector.step():
        pass
    found = purges(orders.database, OrderSettings(**SETTINGS), CLOCK)
    return sum([await one.step() for one in found])


async def remembered(orders: RunningOrders) -> set[str]:
    """The orders of whose checkout anything is kept."""
    found = await orders.rows(
        "SELECT saga_id FROM sagas UNION SELECT saga_id FROM saga_log"
        " UNION SELECT order_id FROM choreographies UNION SELECT order_id FROM choreography_log"
    )
    return {row[0] for row in found}


@pytest.mark.parametrize("style", STYLES)
async def test_of_an_old_order_that_is_over_the_order_itself_is_kept(style: str, orders: RunningOrders) -> None:
    over, going_on = order("over"), order("going-on")
    await confirm(orders, over, style)
    await orders.place(going_on, style)
    await let_pass(orders, TRAILS_DAYS + 1)
    young = order("young", 1)
    await confirm(orders, young, style)
    if style != CHOREOGRAPHED:
        await orders.rows("UPDATE sagas SET updated_at = now() WHERE saga_id = $1", young)
    assert await purge(orders) == 2  # and the key under which it was placed
    assert await remembered(orders) == {going_on, young}
    assert await orders.order(over) == "confirmed"
    assert {row[0] for row in await orders.rows("SELECT order_id FROM order_view")} == {going_on, over, young}


async def test_what_is_parked_is_kept_however_old_it_is(orders: RunningOrders) -> None:
    parked = order("parked")
    await orders.place(parked, TCC)
    await log(orders, parked, Parked("nobody knows"))
    await let_pass(orders, 10 * TRAILS_DAYS)
    assert await purge(orders) == 0
    assert await remembered(orders) == {parked}


async def test_who_slept_until_its_saga_was_forgotten_can_write_nothing_more(orders: RunningOrders) -> None:
    over = order("over")
    await confirm(orders, over, ORCHESTRATED)
    await let_pass(orders, TRAILS_DAYS + 1)
    await purge(orders)
    lines = [LogLine(seq, NOON, UndoDecided("charge", "timeout", "nobody answered")) for seq in (2, 3)]
    assert await PostgresSagaLog(orders.database, INPUTS).write([Tail(over, lines, runner=7)]) == {over}
    assert await remembered(orders) == set()


async def test_a_key_is_free_again_after_its_time_if_its_order_is_decided(orders: RunningOrders) -> None:
    first, going_on = order("first", KEYS_DAYS + 1), order("going-on", KEYS_DAYS + 1)
    for one in (first, going_on):
        await orders.place(one, TCC)
    await orders.confirm(first)
    await let_pass(orders, KEYS_DAYS - 1)
    assert await purge(orders) == 0
    assert (await orders.place(first, TCC)).status == "confirmed"  # answered as before
    await let_pass(orders, KEYS_DAYS + 1)
    assert await purge(orders) == 1
    assert await orders.rows("SELECT convert_from(result, 'UTF8') FROM barrier") == [(going_on,)]


async def test_an_order_is_over_when_nobody_goes_on_with_it(orders: RunningOrders) -> None:
    endings = OrderEndings(orders.database)
    for name in ("confirmed", "cancelling", "pending", "unlogged"):
        await orders.place(name, TCC)
    for name in ("confirmed", "cancelling", "unlogged"):
        await orders.confirm(name)
    for name in ("confirmed", "cancelling"):
        await log(orders, name, Ended("confirmed"))
    await orders.place("rejected", ORCHESTRATED)
    await orders.change(EndUnconfirmed("rejected", "card-declined", "", NOON))
    await log(orders, "rejected", Ended("undone"))
    await confirm(orders, "danced", CHOREOGRAPHED)
    await orders.place("dancing", CHOREOGRAPHED)
    await orders.cancel("cancelling")
    await purge(orders)
    asked = ["confirmed", "cancelling", "pending", "unlogged", "rejected", "danced", "dancing", "nobody's"]
    assert sorted(await endings.ended(asked)) == ["confirmed", "danced", "rejected"]
    await log(orders, "cancelling/cancel/3", Ended("done"))
    assert await endings.ended(["cancelling"]) == ["cancelling"]
