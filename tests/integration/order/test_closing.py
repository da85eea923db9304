"""An order is confirmed, or rejected, in the commit that ends its saga's log, or neither happens."""

import math
from collections.abc import Sequence

import pytest

from libs.resilience.deadline import Deadline
from libs.runtime.clock import SystemClock
from libs.saga.calls import CommandContext
from libs.saga.closing import Closing
from libs.saga.definition import Command
from libs.saga.entries import AnyEntry, Ended, PivotDecided, Started, StepDone, UndoDecided, UndoDone
from libs.saga.log import LogLine, Tail
from services.order.coordination.closing import OrderCloser
from services.order.coordination.own_steps import OrderParticipant
from services.order.domain import ORCHESTRATED
from tests.integration.order.running_orders import NOON, RunningOrders

LAST: tuple[AnyEntry, ...] = (
    Started(),
    PivotDecided("confirm-order"),
    StepDone("confirm-order", {}),
    Ended("completed"),
)


BACK: tuple[AnyEntry, ...] = (
    Started(),
    UndoDecided("charge", "card-declined", "no money"),
    UndoDone("place-order", {}),
    Ended("undone"),
)


@pytest.fixture
def closer(orders: RunningOrders) -> OrderCloser:
    return OrderCloser(orders.units, OrderParticipant(orders.changing, SystemClock()))


def closing(order_id: str, entries: Sequence[AnyEntry] = LAST, traceparent: str = "") -> Closing:
    lines = [LogLine(seq, NOON, entry) for seq, entry in enumerate(entries, 1)]
    context = CommandContext(order_id, "confirm-order", "do", 1, Deadline(math.inf))
    return Closing(Command("order", "confirm-order", order_id), context, Tail(order_id, lines), traceparent)


def rejecting(order_id: str) -> Closing:
    lines = [LogLine(seq, NOON, entry) for seq, entry in enumerate(BACK, 1)]
    context = CommandContext(order_id, "place-order", "undo", 1, Deadline(math.inf), "card-declined", "no money")
    return Closing(Command("order", "reject-order", order_id), context, Tail(order_id, lines))


async def told(orders: RunningOrders, order_id: str) -> tuple[str, str, int]:
    """The order's status, its saga's, and how many lines that has."""
    ((status, lines),) = await orders.rows(
        "SELECT status, (SELECT count(*) FROM saga_log WHERE saga_log.saga_id = sagas.saga_id) FROM sagas"
        " WHERE saga_id = $1",
        order_id,
    )
    return await orders.order(order_id), status, lines


async def test_orders_are_confirmed_together_with_their_logs(orders: RunningOrders, closer: OrderCloser) -> None:
    for order_id in ("ord_1", "ord_2"):
        await orders.place(order_id, ORCHESTRATED)
    orders.told.clear()
    assert await closer.close([closing("ord_1"), closing("ord_2")], ()) == ["ord_1", "ord_2"]
    assert await told(orders, "ord_1") == await told(orders, "ord_2") == ("confirmed", "ended", len(LAST))
    (committed,) = orders.told
    assert [order.position > 0 for order in committed.orders] == [True, True]


async def test_each_order_is_confirmed_in_its_own_trace(orders: RunningOrders, closer: OrderCloser) -> None:
    traces = {f"ord_{number}": f"00-{number:032x}-{number:016x}-01" for number in (1, 2)}
    for order_id in traces:
        await orders.place(order_id, ORCHESTRATED)
    await closer.close([closing(order_id, traceparent=trace) for order_id, trace in traces.items()], ())
    told = await orders.rows("SELECT subject, traceparent FROM outbox WHERE type LIKE '%OrderConfirmed'")
    assert {row[0]: row[1] for row in told} == traces


async def test_an_order_that_cannot_be_confirmed_has_no_such_lines(orders: RunningOrders, closer: OrderCloser) -> None:
    for order_id in ("ord_1", "ord_2"):
        await orders.place(order_id, ORCHESTRATED)
    await orders.cancel("ord_1")
    assert await closer.close([closing("ord_1"), closing("ord_2")], ()) == ["ord_2"]
    assert await told(orders, "ord_1") == ("pending", "running", 0)
    assert (await told(orders, "ord_2"))[:2] == ("confirmed", "ended")


async def test_who_finds_anothers_line_in_its_saga_confirms_nothing(orders: RunningOrders, closer: OrderCloser) -> None:
    await orders.place("ord_1", ORCHESTRATED)
    await orders.rows("""INSERT INTO saga_log VALUES ('ord_1', 2, now(), '{"type": "TakenOver"}')""")
    assert await closer.close([closing("ord_1")], ()) is None
    assert await told(orders, "ord_1") == ("pending", "running", 1)


async def test_an_order_is_rejected_with_the_end_of_its_log_and_beside_one_that_is_confirmed(
    orders: RunningOrders, closer: OrderCloser
) -> None:
    for order_id in ("ord_1", "ord_2"):
        await orders.place(order_id, ORCHESTRATED)
    assert await closer.close([rejecting("ord_1"), closing("ord_2")], ()) == ["ord_1", "ord_2"]
    assert await told(orders, "ord_1") == ("rejected card-declined", "ended", len(BACK))
    assert await told(orders, "ord_2") == ("confirmed", "ended", len(LAST))


async def test_the_lines_of_others_go_along(orders: RunningOrders, closer: OrderCloser) -> None:
    for order_id in ("ord_1", "ord_2"):
        await orders.place(order_id, ORCHESTRATED)
    going_back = Tail("ord_2", [LogLine(seq, NOON, entry) for seq, entry in enumerate(BACK[:2], 1)])
    assert await closer.close([closing("ord_1")], [going_back]) == ["ord_1"]
    assert await told(orders, "ord_2") == ("pending", "compensating", 2)


async def test_nothing_is_kept_where_the_lines_of_others_may_not_be_written(
    orders: RunningOrders, closer: OrderCloser
) -> None:
    for order_id in ("ord_1", "ord_2"):
        await orders.place(order_id, ORCHESTRATED)
    anothers = Tail("ord_2", [LogLine(1, NOON, Started())], runner=7)
    assert await closer.close([closing("ord_1")], [anothers]) is None
    assert await told(orders, "ord_1") == ("pending", "running", 0)
    assert await told(orders, "ord_2") == ("pending", "running", 0)
