"""Tests that an order's confirmation or rejection commits atomically with the final entries of its saga log."""

import math
from collections.abc import Sequence

import pytest

from dockyard.resilience.deadline import Deadline
from dockyard.runtime.clock import SystemClock
from dockyard.saga.definition import SagaCommand
from dockyard.saga.local_step_commit import LocalStepCommit
from dockyard.saga.log import LogAppendRequest, LogRecord
from dockyard.saga.log_entries import AnyLogEntry, Ended, PivotDecided, Started, StepDone, UndoDecided, UndoDone
from dockyard.saga.step_invoker import CommandContext
from order.coordination.local_commit import SagaFinalStepCommitter
from order.coordination.local_participant import LocalOrderParticipant
from order.domain import ORCHESTRATED
from tests.integration.order.harness import NOON, OrderHarness

CONFIRM_ENTRIES: tuple[AnyLogEntry, ...] = (
    Started(),
    PivotDecided("confirm-order"),
    StepDone("confirm-order", {}),
    Ended("completed"),
)


REJECT_ENTRIES: tuple[AnyLogEntry, ...] = (
    Started(),
    UndoDecided("charge", "card-declined", "insufficient funds"),
    UndoDone("place-order", {}),
    Ended("compensated"),
)


@pytest.fixture
def committer(orders: OrderHarness) -> SagaFinalStepCommitter:
    return SagaFinalStepCommitter(orders.uow_factory, LocalOrderParticipant(orders.command_batcher, SystemClock()))


def confirm_commit(
    order_id: str, entries: Sequence[AnyLogEntry] = CONFIRM_ENTRIES, traceparent: str = ""
) -> LocalStepCommit:
    records = [LogRecord(seq, NOON, entry) for seq, entry in enumerate(entries, 1)]
    context = CommandContext(order_id, "confirm-order", "do", 1, Deadline(math.inf))
    return LocalStepCommit(
        SagaCommand("order", "confirm-order", order_id), context, LogAppendRequest(order_id, records), traceparent
    )


def reject_commit(order_id: str) -> LocalStepCommit:
    records = [LogRecord(seq, NOON, entry) for seq, entry in enumerate(REJECT_ENTRIES, 1)]
    context = CommandContext(
        order_id, "place-order", "undo", 1, Deadline(math.inf), "card-declined", "insufficient funds"
    )
    return LocalStepCommit(SagaCommand("order", "reject-order", order_id), context, LogAppendRequest(order_id, records))


async def load_state(orders: OrderHarness, order_id: str) -> tuple[str, str, int]:
    """Return the order's status, its saga's status and the number of saga log entries."""
    ((status, entry_count),) = await orders.rows(
        "SELECT status, (SELECT count(*) FROM saga_log WHERE saga_log.saga_id = sagas.saga_id) FROM sagas"
        " WHERE saga_id = $1",
        order_id,
    )
    return await orders.status(order_id), status, entry_count


async def test_orders_are_confirmed_atomically_with_their_saga_logs(
    orders: OrderHarness, committer: SagaFinalStepCommitter
) -> None:
    for order_id in ("ord_1", "ord_2"):
        await orders.place(order_id, ORCHESTRATED)
    orders.commits.clear()
    assert await committer.commit([confirm_commit("ord_1"), confirm_commit("ord_2")], ()) == ["ord_1", "ord_2"]
    assert (
        await load_state(orders, "ord_1")
        == await load_state(orders, "ord_2")
        == ("confirmed", "ended", len(CONFIRM_ENTRIES))
    )
    (committed,) = orders.commits
    assert [order.position > 0 for order in committed.orders] == [True, True]


async def test_each_order_is_confirmed_in_its_own_trace(
    orders: OrderHarness, committer: SagaFinalStepCommitter
) -> None:
    traces = {f"ord_{number}": f"00-{number:032x}-{number:016x}-01" for number in (1, 2)}
    for order_id in traces:
        await orders.place(order_id, ORCHESTRATED)
    await committer.commit([confirm_commit(order_id, traceparent=trace) for order_id, trace in traces.items()], ())
    rows = await orders.rows("SELECT subject, traceparent FROM outbox WHERE type LIKE '%OrderConfirmed'")
    assert {row[0]: row[1] for row in rows} == traces


async def test_unconfirmable_order_gets_no_log_entries(orders: OrderHarness, committer: SagaFinalStepCommitter) -> None:
    for order_id in ("ord_1", "ord_2"):
        await orders.place(order_id, ORCHESTRATED)
    await orders.cancel("ord_1")
    assert await committer.commit([confirm_commit("ord_1"), confirm_commit("ord_2")], ()) == ["ord_2"]
    assert await load_state(orders, "ord_1") == ("pending", "running", 0)
    assert (await load_state(orders, "ord_2"))[:2] == ("confirmed", "ended")


async def test_log_conflict_rolls_back_the_confirmation(
    orders: OrderHarness, committer: SagaFinalStepCommitter
) -> None:
    await orders.place("ord_1", ORCHESTRATED)
    await orders.rows("""INSERT INTO saga_log VALUES ('ord_1', 2, now(), '{"type": "TakenOver"}')""")
    assert await committer.commit([confirm_commit("ord_1")], ()) is None
    assert await load_state(orders, "ord_1") == ("pending", "running", 1)


async def test_rejection_and_confirmation_share_one_commit(
    orders: OrderHarness, committer: SagaFinalStepCommitter
) -> None:
    for order_id in ("ord_1", "ord_2"):
        await orders.place(order_id, ORCHESTRATED)
    assert await committer.commit([reject_commit("ord_1"), confirm_commit("ord_2")], ()) == ["ord_1", "ord_2"]
    assert await load_state(orders, "ord_1") == ("rejected card-declined", "ended", len(REJECT_ENTRIES))
    assert await load_state(orders, "ord_2") == ("confirmed", "ended", len(CONFIRM_ENTRIES))


async def test_entries_of_other_sagas_join_the_commit(orders: OrderHarness, committer: SagaFinalStepCommitter) -> None:
    for order_id in ("ord_1", "ord_2"):
        await orders.place(order_id, ORCHESTRATED)
    other_append = LogAppendRequest(
        "ord_2", [LogRecord(seq, NOON, entry) for seq, entry in enumerate(REJECT_ENTRIES[:2], 1)]
    )
    assert await committer.commit([confirm_commit("ord_1")], [other_append]) == ["ord_1"]
    assert await load_state(orders, "ord_2") == ("pending", "compensating", 2)


async def test_fenced_append_of_another_saga_rolls_back_the_commit(
    orders: OrderHarness, committer: SagaFinalStepCommitter
) -> None:
    for order_id in ("ord_1", "ord_2"):
        await orders.place(order_id, ORCHESTRATED)
    fenced_append = LogAppendRequest("ord_2", [LogRecord(1, NOON, Started())], owner_token=7)
    assert await committer.commit([confirm_commit("ord_1")], [fenced_append]) is None
    assert await load_state(orders, "ord_1") == ("pending", "running", 0)
    assert await load_state(orders, "ord_2") == ("pending", "running", 0)
