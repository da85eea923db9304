"""Tests that the order service commits an order's outcome before it tells a participant to confirm or cancel."""

import asyncio
import re
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any

import pytest

from dockyard.participant.transaction_outcome import TransactionOutcome
from dockyard.runtime.clock import SystemClock
from dockyard.saga.definition import SagaCommand
from dockyard.saga.executor import SagaExecutor
from dockyard.saga.postgres_log import PostgresSagaLog
from dockyard.saga.step_invoker import CommandContext, SagaParticipant
from dockyard_cli.run_without_safeguards import cancel_without_logging
from order.coordination.decision_log import OrderDecisionLog
from order.coordination.local_participant import LocalOrderParticipant
from order.coordination.naive_checkout import NaiveCheckoutRunner
from order.domain import CHOREOGRAPHED, COORDINATIONS, TCC, TWO_PHASE
from order.handlers import CloseUnconfirmedOrder, ConfirmOrder, MarkOrderShipped, execute_commands
from order.saga import INPUT_TYPES, SAGAS
from order.wiring import CheckoutCoordinators
from tests.integration.order.harness import NOON, TRACEPARENT, OrderHarness
from tests.transaction_rollback import rolled_back
from tests.waiting import WAIT_TIMEOUT_SECONDS

HOLDING_COORDINATIONS = (TCC, TWO_PHASE)
CONFIRM, CANCEL, UNDECIDED = TransactionOutcome.CONFIRM, TransactionOutcome.CANCEL, TransactionOutcome.UNDECIDED


async def resolve(orders: OrderHarness, *order_ids: str) -> list[TransactionOutcome]:
    return list(await orders.decision_log.resolve(order_ids))


async def test_decided_orders_resolve_without_new_events(orders: OrderHarness) -> None:
    for order_id in ("confirmed", "shipped", "rejected", "cancelling"):
        await orders.place(order_id, TCC)
    for order_id in ("confirmed", "shipped", "cancelling"):
        await orders.confirm(order_id)
    await orders.execute(MarkOrderShipped("shipped", "shp_1", NOON))
    await orders.execute(CloseUnconfirmedOrder("rejected", "card-declined", "", NOON))
    await orders.cancel("cancelling")
    ((before,),) = await orders.rows("SELECT count(*) FROM events")
    assert await resolve(orders, "confirmed", "shipped", "rejected", "cancelling") == [
        CONFIRM,
        CONFIRM,
        CANCEL,
        CONFIRM,
    ]
    ((after,),) = await orders.rows("SELECT count(*) FROM events")
    assert before == after


async def test_unknown_order_is_presumed_aborted(orders: OrderHarness) -> None:
    assert await resolve(orders, "unknown") == [CANCEL]


async def test_unreadable_order_is_undecided_without_blocking_others(orders: OrderHarness) -> None:
    for order_id in ("unreadable", "confirmed"):
        await orders.place(order_id, TCC)
    await orders.confirm("confirmed")
    await orders.append_unknown_event("unreadable")
    assert await resolve(orders, "unreadable", "confirmed") == [UNDECIDED, CONFIRM]


@pytest.mark.parametrize("coordination", COORDINATIONS)
async def test_undecided_order_is_durably_aborted_before_the_response(coordination: str, orders: OrderHarness) -> None:
    await orders.place("o1", coordination)
    assert await resolve(orders, "o1") == [CANCEL]
    assert await orders.event_types("o1") == ["OrderPlaced", "CheckoutAborted"]
    assert await orders.confirm("o1") == "hold-expired"
    assert await orders.published_aborts() == (["o1 hold-expired"] if coordination == CHOREOGRAPHED else [])


async def test_cancel_request_counts_as_a_decision(orders: OrderHarness) -> None:
    await orders.place("o1", TCC)
    await orders.cancel("o1")
    assert await resolve(orders, "o1") == [CANCEL]
    assert await orders.event_types("o1") == ["OrderPlaced", "CancelRequested"]


async def test_repeated_and_concurrent_resolves_agree(orders: OrderHarness, replica: OrderHarness) -> None:
    for order_id in ("o1", "o2"):
        await orders.place(order_id, TCC)
    await orders.confirm("o2")
    order_ids = ("o1", "o2", "o1")
    outcomes = await asyncio.gather(
        resolve(orders, *order_ids), resolve(replica, *order_ids), resolve(orders, *order_ids)
    )
    # A call that loses the race to abort may return UNDECIDED, but never a different outcome.
    assert {outcome[1] for outcome in outcomes} == {CONFIRM}
    assert {outcome[0] for outcome in outcomes} <= {CANCEL, UNDECIDED}
    assert await resolve(orders, *order_ids) == [CANCEL, CONFIRM, CANCEL]
    assert await orders.event_types("o1") == ["OrderPlaced", "CheckoutAborted"]


async def test_resolve_waits_for_a_concurrent_confirmation(orders: OrderHarness, replica: OrderHarness) -> None:
    await orders.place("o1", TCC)
    async with asyncio.TaskGroup() as group, orders.database.transaction() as connection:
        await execute_commands(orders.uow_factory.join(connection), [ConfirmOrder("o1", NOON, TRACEPARENT)])
        resolve_task = group.create_task(resolve(replica, "o1"))
        await orders.wait_for_lock_waiter()
        assert not resolve_task.done()
    assert resolve_task.result() == [CONFIRM]
    assert await orders.event_types("o1") == ["OrderPlaced", "OrderConfirmed"]


async def test_resolve_aborts_when_a_concurrent_confirmation_rolls_back(
    orders: OrderHarness, replica: OrderHarness
) -> None:
    await orders.place("o1", TCC)
    async with asyncio.TaskGroup() as group, rolled_back(orders.database) as connection:
        await execute_commands(orders.uow_factory.join(connection), [ConfirmOrder("o1", NOON, TRACEPARENT)])
        resolve_task = group.create_task(resolve(replica, "o1"))
        await orders.wait_for_lock_waiter()
    assert resolve_task.result() == [CANCEL]
    assert await orders.confirm("o1") == "hold-expired"


async def test_concurrent_update_gets_a_version_conflict(orders: OrderHarness, replica: OrderHarness) -> None:
    await orders.place("o1", TCC)
    async with asyncio.TaskGroup() as group, orders.database.transaction() as connection:
        await execute_commands(orders.uow_factory.join(connection), [ConfirmOrder("o1", NOON, TRACEPARENT)])
        late = group.create_task(replica.cancel("o1"))
        await orders.wait_for_lock_waiter()
    assert late.result() == "version-conflict"
    assert await orders.cancel("o1") == "confirmed"
    assert await orders.event_types("o1") == ["OrderPlaced", "OrderConfirmed", "CancelRequested"]


async def test_resolve_racing_confirm_has_one_outcome(orders: OrderHarness, replica: OrderHarness) -> None:
    order_ids = [f"o{number}" for number in range(30)]
    for order_id in order_ids:
        await orders.place(order_id, TCC)
    early, late = order_ids[:15], order_ids[15:]
    await asyncio.gather(
        *(orders.confirm(order_id) for order_id in order_ids),
        resolve(orders, *early),
        resolve(replica, *late),
        resolve(replica, *early),
    )
    outcomes = dict(zip(order_ids, await resolve(orders, *order_ids), strict=True))
    for order_id, outcome in outcomes.items():
        confirmed = "OrderConfirmed" in await orders.event_types(order_id)
        assert outcome is (CONFIRM if confirmed else CANCEL), order_id


async def test_order_stays_undecided_if_the_abort_cannot_be_stored(orders: OrderHarness) -> None:
    await orders.place("o1", TCC)
    await orders.command_batcher.drain()
    assert await resolve(orders, "o1") == [UNDECIDED]
    assert await orders.event_types("o1") == ["OrderPlaced"]


async def test_without_the_decision_log_a_cancelled_order_can_be_confirmed(orders: OrderHarness) -> None:
    coordinator = OrderDecisionLog(orders.queries, orders.command_batcher, SystemClock(), cancel_without_logging)
    await orders.place("o1", TCC)
    assert await coordinator.resolve(["o1"]) == [CANCEL]
    assert await orders.confirm("o1") == "confirmed"


# With the saga executor running.


@dataclass
class RecordingParticipant:
    """Fake for inventory, payment and shipping that records each saga command, then runs the test's hook for it."""

    hooks: Mapping[str, Callable[[], Awaitable[None]]]
    calls: list[str] = field(default_factory=list)

    async def execute(self, command: SagaCommand, context: CommandContext) -> Any:
        self.calls.append(str(command))
        if str(command) in self.hooks:
            await self.hooks[str(command)]()
        return {}


@dataclass
class BeforeCommandHookParticipant:
    """Test wrapper for a saga participant that runs the test's hook for a command, if any, before executing it."""

    participant: SagaParticipant
    hooks: Mapping[str, Callable[[], Awaitable[None]]]

    async def execute(self, command: SagaCommand, context: CommandContext) -> Any:
        if str(command) in self.hooks:
            await self.hooks[str(command)]()
        return await self.participant.execute(command, context)


@asynccontextmanager
async def run_executor(
    orders: OrderHarness, **hooks: Callable[[], Awaitable[None]]
) -> AsyncIterator[RecordingParticipant]:
    """Run the saga executor with fake participants, and call the test's `hooks` before the commands that they name.

    For example, the hook `do_book_shipment` runs before the command "do book-shipment".
    """
    hooks_by_command = {re.sub("_", " ", name, count=1).replace("_", "-"): hook for name, hook in hooks.items()}
    clock, participant = SystemClock(), RecordingParticipant(hooks_by_command)
    local_participant = LocalOrderParticipant(orders.command_batcher, clock)
    participants: dict[str, SagaParticipant] = {
        "order": BeforeCommandHookParticipant(local_participant, hooks_by_command),
        "inventory": participant,
        "payment": participant,
        "shipping": participant,
    }
    executor = SagaExecutor(
        SAGAS, participants, PostgresSagaLog(orders.database, INPUT_TYPES), orders.membership, clock
    )
    naive = NaiveCheckoutRunner(participants, orders.command_batcher, clock, 1)
    orders.uow_factory.on_commit = CheckoutCoordinators([], executor, naive).on_commit
    async with asyncio.TaskGroup() as group:
        task = group.create_task(executor.run())
        yield participant
        task.cancel()
    await executor.drain()


async def wait_for_saga_outcome(orders: OrderHarness, order_id: str) -> str:
    """Wait until an order's saga has ended or is parked for an operator, and return its status and outcome."""
    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
        while True:
            rows = await orders.rows("SELECT status, outcome FROM sagas WHERE saga_id = $1", order_id)
            if rows and rows[0][0] in {"ended", "parked"}:
                return f"{rows[0][0]} {rows[0][1]}".strip()
            await asyncio.sleep(0.02)


CONFIRMS, UNDOS = (
    {f"{operation} {effect}" for effect in ("deduct-stock", "charge", "book-shipment")}
    for operation in ("confirm", "undo")
)


@pytest.mark.parametrize("stage", ["last-hold", "decision"])
@pytest.mark.parametrize("coordination", HOLDING_COORDINATIONS)
async def test_resolve_before_the_decision_compensates_the_checkout(
    coordination: str, stage: str, orders: OrderHarness
) -> None:
    outcomes: list[TransactionOutcome] = []

    async def resolve_order() -> None:
        if not outcomes:
            outcomes.extend(await resolve(orders, "o1"))

    async with run_executor(
        orders, **{"do_book_shipment" if stage == "last-hold" else "do_confirm_order": resolve_order}
    ) as participant:
        await orders.place("o1", coordination)
        assert await wait_for_saga_outcome(orders, "o1") == "ended compensated"
    assert outcomes == [CANCEL]
    assert set(participant.calls) & CONFIRMS == set()
    assert set(participant.calls) >= UNDOS
    assert await orders.status("o1") == "rejected hold-expired"


@pytest.mark.parametrize("coordination", HOLDING_COORDINATIONS)
async def test_resolve_after_the_decision_returns_it(coordination: str, orders: OrderHarness) -> None:
    outcomes: list[TransactionOutcome] = []

    async def resolve_order() -> None:
        outcomes.extend(await resolve(orders, "o1"))

    async with run_executor(orders, confirm_charge=resolve_order) as participant:
        await orders.place("o1", coordination)
        assert await wait_for_saga_outcome(orders, "o1") == "ended completed"
    assert outcomes == [CONFIRM]
    assert set(participant.calls) & UNDOS == set()


@pytest.mark.parametrize("coordination", HOLDING_COORDINATIONS)
async def test_order_aborted_during_a_coordinator_outage_is_compensated_later(
    coordination: str, orders: OrderHarness
) -> None:
    await orders.place("o1", coordination)
    assert await resolve(orders, "o1") == [CANCEL]
    async with run_executor(orders) as participant:
        assert await wait_for_saga_outcome(orders, "o1") == "ended compensated"
    assert set(participant.calls) & CONFIRMS == set()
    assert await orders.status("o1") == "rejected hold-expired"
