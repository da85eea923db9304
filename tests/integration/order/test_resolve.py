"""What became of an order, asked by its participants: only what is committed is answered, and asking fixes it."""

import asyncio
import re
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any

import pytest

from dockyard.control_group import cancel_without_logging
from libs.participant.outcomes import Outcome
from libs.runtime.clock import SystemClock
from libs.saga.calls import CommandContext, Participant
from libs.saga.definition import Command
from libs.saga.executor import Executor
from libs.saga.postgres_log import PostgresSagaLog
from services.order.assembly import Runners
from services.order.coordination.coordinator import OrderCoordinator
from services.order.coordination.naive import NaiveRunner
from services.order.coordination.own_steps import OrderParticipant
from services.order.domain import CHOREOGRAPHED, COORDINATIONS, TCC, TWO_PHASE
from services.order.handlers import Confirm, EndUnconfirmed, Ship, change_orders
from services.order.saga import INPUTS, SAGAS
from tests.integration.order.running_orders import NOON, TRACE, RunningOrders
from tests.transactions import rolled_back
from tests.waiting import HANGS_SECONDS

HOLDING = (TCC, TWO_PHASE)
CONFIRM, CANCEL, UNDECIDED = Outcome.CONFIRM, Outcome.CANCEL, Outcome.UNDECIDED


async def resolve(orders: RunningOrders, *order_ids: str) -> list[Outcome]:
    return list(await orders.coordinator.resolve(order_ids))


async def test_decided_orders_are_answered_and_left_as_they_are(orders: RunningOrders) -> None:
    for order_id in ("confirmed", "shipped", "rejected", "cancelling"):
        await orders.place(order_id, TCC)
    for order_id in ("confirmed", "shipped", "cancelling"):
        await orders.confirm(order_id)
    await orders.change(Ship("shipped", "shp_1", NOON))
    await orders.change(EndUnconfirmed("rejected", "card-declined", "", NOON))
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


async def test_an_order_that_is_not_known_was_never_placed(orders: RunningOrders) -> None:
    assert await resolve(orders, "nobody's") == [CANCEL]


async def test_an_order_whose_history_cannot_be_read_here_keeps_no_answer_from_others(orders: RunningOrders) -> None:
    for order_id in ("strange", "confirmed"):
        await orders.place(order_id, TCC)
    await orders.confirm("confirmed")
    await orders.teleport("strange")
    assert await resolve(orders, "strange", "confirmed") == [UNDECIDED, CONFIRM]


@pytest.mark.parametrize("style", COORDINATIONS)
async def test_an_undecided_order_is_withdrawn_before_the_answer_and_never_confirmed(
    style: str, orders: RunningOrders
) -> None:
    await orders.place("o1", style)
    assert await resolve(orders, "o1") == [CANCEL]
    assert await orders.events("o1") == ["OrderPlaced", "CheckoutAborted"]
    assert await orders.confirm("o1") == "hold-expired"
    assert await orders.withdrawals() == (["o1 hold-expired"] if style == CHOREOGRAPHED else [])


async def test_a_cancellation_that_was_asked_for_is_a_decision(orders: RunningOrders) -> None:
    await orders.place("o1", TCC)
    await orders.cancel("o1")
    assert await resolve(orders, "o1") == [CANCEL]
    assert await orders.events("o1") == ["OrderPlaced", "CancelRequested"]


async def test_who_asks_again_or_twice_at_once_hears_the_same(orders: RunningOrders, replica: RunningOrders) -> None:
    for order_id in ("o1", "o2"):
        await orders.place(order_id, TCC)
    await orders.confirm("o2")
    asked = ("o1", "o2", "o1")
    answers = await asyncio.gather(resolve(orders, *asked), resolve(replica, *asked), resolve(orders, *asked))
    # A rival for the same withdrawal may leave one of them without an answer; never with another.
    assert {answer[1] for answer in answers} == {CONFIRM}
    assert {answer[0] for answer in answers} <= {CANCEL, UNDECIDED}
    assert await resolve(orders, *asked) == [CANCEL, CONFIRM, CANCEL]
    assert await orders.events("o1") == ["OrderPlaced", "CheckoutAborted"]


async def test_a_confirmation_under_way_is_waited_for(orders: RunningOrders, replica: RunningOrders) -> None:
    await orders.place("o1", TCC)
    async with asyncio.TaskGroup() as group, orders.database.transaction() as connection:
        await change_orders(orders.units.joining(connection), [Confirm("o1", NOON, TRACE)])
        asked = group.create_task(resolve(replica, "o1"))
        await orders.until_somebody_waits()
        assert not asked.done()
    assert asked.result() == [CONFIRM]
    assert await orders.events("o1") == ["OrderPlaced", "OrderConfirmed"]


async def test_a_confirmation_under_way_that_is_lost_leaves_the_order_to_the_asking(
    orders: RunningOrders, replica: RunningOrders
) -> None:
    await orders.place("o1", TCC)
    async with asyncio.TaskGroup() as group, rolled_back(orders.database) as connection:
        await change_orders(orders.units.joining(connection), [Confirm("o1", NOON, TRACE)])
        asked = group.create_task(resolve(replica, "o1"))
        await orders.until_somebody_waits()
    assert asked.result() == [CANCEL]
    assert await orders.confirm("o1") == "hold-expired"


async def test_who_changes_an_order_that_was_changed_meanwhile_is_told_to_try_again(
    orders: RunningOrders, replica: RunningOrders
) -> None:
    await orders.place("o1", TCC)
    async with asyncio.TaskGroup() as group, orders.database.transaction() as connection:
        await change_orders(orders.units.joining(connection), [Confirm("o1", NOON, TRACE)])
        late = group.create_task(replica.cancel("o1"))
        await orders.until_somebody_waits()
    assert late.result() == "version-conflict"
    assert await orders.cancel("o1") == "confirmed"
    assert await orders.events("o1") == ["OrderPlaced", "OrderConfirmed", "CancelRequested"]


async def test_whoever_is_faster_everybody_hears_one_outcome(orders: RunningOrders, replica: RunningOrders) -> None:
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
    answers = dict(zip(order_ids, await resolve(orders, *order_ids), strict=True))
    for order_id, answer in answers.items():
        confirmed = "OrderConfirmed" in await orders.events(order_id)
        assert answer is (CONFIRM if confirmed else CANCEL), order_id


async def test_what_cannot_be_written_down_is_not_decided(orders: RunningOrders) -> None:
    await orders.place("o1", TCC)
    await orders.changing.drain()
    assert await resolve(orders, "o1") == [UNDECIDED]
    assert await orders.events("o1") == ["OrderPlaced"]


async def test_without_the_decision_log_it_answers_and_forgets(orders: RunningOrders) -> None:
    coordinator = OrderCoordinator(orders.queries, orders.changing, SystemClock(), cancel_without_logging)
    await orders.place("o1", TCC)
    assert await coordinator.resolve(["o1"]) == [CANCEL]
    assert await orders.confirm("o1") == "confirmed"


# With the executor at work.


@dataclass
class Holder:
    """All participants: what they were told; somebody may do something first when a command comes."""

    first: Mapping[str, Callable[[], Awaitable[None]]]
    told: list[str] = field(default_factory=list)

    async def execute(self, command: Command, context: CommandContext) -> Any:
        self.told.append(str(command))
        if str(command) in self.first:
            await self.first[str(command)]()
        return {}


@dataclass
class Before:
    """The order's own part, and what happens before it does something."""

    participant: Participant
    first: Mapping[str, Callable[[], Awaitable[None]]]

    async def execute(self, command: Command, context: CommandContext) -> Any:
        if str(command) in self.first:
            await self.first[str(command)]()
        return await self.participant.execute(command, context)


@asynccontextmanager
async def coordinating(orders: RunningOrders, **first: Callable[[], Awaitable[None]]) -> AsyncIterator[Holder]:
    """Runs checkouts as the service does; `first` happens before these commands, with _ for what separates words."""
    named = {re.sub("_", " ", name, count=1).replace("_", "-"): what for name, what in first.items()}
    clock, holder = SystemClock(), Holder(named)
    own = OrderParticipant(orders.changing, clock)
    everybody: dict[str, Participant] = {
        "order": Before(own, named),
        "inventory": holder,
        "payment": holder,
        "shipping": holder,
    }
    executor = Executor(SAGAS, everybody, PostgresSagaLog(orders.database, INPUTS), orders.membership, clock)
    naive = NaiveRunner(everybody, orders.changing, clock, 1)
    orders.units.on_commit = Runners([], executor, naive).committed
    async with asyncio.TaskGroup() as group:
        running = group.create_task(executor.run())
        yield holder
        running.cancel()
    await executor.drain()


async def ended(orders: RunningOrders, order_id: str) -> str:
    """How its saga ended."""
    async with asyncio.timeout(HANGS_SECONDS):
        while True:
            found = await orders.rows("SELECT status, outcome FROM sagas WHERE saga_id = $1", order_id)
            if found and found[0][0] in {"ended", "parked"}:
                return f"{found[0][0]} {found[0][1]}".strip()
            await asyncio.sleep(0.02)


CONFIRMS, UNDOS = (
    {f"{operation} {effect}" for effect in ("deduct-stock", "charge", "book-shipment")}
    for operation in ("confirm", "undo")
)


@pytest.mark.parametrize("place", ["last try", "decision"])
@pytest.mark.parametrize("style", HOLDING)
async def test_asked_before_the_decision_the_running_checkout_goes_back(
    style: str, place: str, orders: RunningOrders
) -> None:
    answers: list[Outcome] = []

    async def ask() -> None:
        if not answers:
            answers.extend(await resolve(orders, "o1"))

    async with coordinating(
        orders, **{"do_book_shipment" if place == "last try" else "do_confirm_order": ask}
    ) as holder:
        await orders.place("o1", style)
        assert await ended(orders, "o1") == "ended undone"
    assert answers == [CANCEL]
    assert set(holder.told) & CONFIRMS == set()
    assert set(holder.told) >= UNDOS
    assert await orders.order("o1") == "rejected hold-expired"


@pytest.mark.parametrize("style", HOLDING)
async def test_asked_after_the_decision_the_answer_is_what_was_decided(style: str, orders: RunningOrders) -> None:
    answers: list[Outcome] = []

    async def ask() -> None:
        answers.extend(await resolve(orders, "o1"))

    async with coordinating(orders, confirm_charge=ask) as holder:
        await orders.place("o1", style)
        assert await ended(orders, "o1") == "ended completed"
    assert answers == [CONFIRM]
    assert set(holder.told) & UNDOS == set()


@pytest.mark.parametrize("style", HOLDING)
async def test_an_order_withdrawn_while_its_coordinator_was_away_is_taken_back_when_it_returns(
    style: str, orders: RunningOrders
) -> None:
    await orders.place("o1", style)
    assert await resolve(orders, "o1") == [CANCEL]
    async with coordinating(orders) as holder:
        assert await ended(orders, "o1") == "ended undone"
    assert set(holder.told) & CONFIRMS == set()
    assert await orders.order("o1") == "rejected hold-expired"
