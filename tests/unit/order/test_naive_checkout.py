"""Tests of the naive checkout, which calls the participants in sequence without retries or compensation."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from datetime import UTC, datetime
from typing import Any

import pytest

from dockyard.errors import DockyardError, InDoubtError, RejectedError, UnavailableError
from dockyard.runtime.batching import Batcher
from dockyard.saga.definition import SagaCommand
from dockyard.saga.step_invoker import CommandContext
from order.coordination.naive_checkout import QUEUE_SIZE_FACTOR, NaiveCheckoutRunner
from order.domain import NAIVE, Address, Order, OrderStatus, PricedLine
from order.handlers import CloseUnconfirmedOrder, ConfirmOrder, OrderCommand, OrderWriteResult
from shop.money import Money
from tests.fakes.manual_clock import ManualClock

NOON = datetime(2026, 1, 31, 12, tzinfo=UTC)
ADDRESS = Address("Ada", "Quay 1", "Hamburg", "20457", "DE")
LAMPS = PricedLine("lamp", 2, Money(4900, "EUR"))


def make_order(order_id: str = "ord_1") -> Order:
    return Order(
        order_id, "ada", OrderStatus.PENDING, "", NAIVE, (LAMPS,), Money(9800, "EUR"), ADDRESS, NOON, NOON, version=1
    )


class FakeParticipants:
    """A fake of inventory, payment and shipping that records commands, waits for `gate`, and raises preset errors."""

    def __init__(self, **errors: DockyardError) -> None:
        self.errors = errors
        self.calls: list[tuple[str, str]] = []
        self.contexts: list[CommandContext] = []
        self.gate = asyncio.Event()
        self.gate.set()
        self.in_flight = 0
        self.peak_in_flight = 0

    async def execute(self, command: SagaCommand, context: CommandContext) -> Any:
        self.calls.append((context.saga_id, command.name))
        self.contexts.append(context)
        self.in_flight += 1
        self.peak_in_flight = max(self.in_flight, self.peak_in_flight)
        try:
            await self.gate.wait()
        finally:
            self.in_flight -= 1
        if command.participant in self.errors:
            raise self.errors[command.participant]
        return {}


class FakeOrderStore:
    """A fake order store that records its commands and can reject `ConfirmOrder`."""

    def __init__(self, rejection: RejectedError | None = None) -> None:
        self.commands: list[OrderCommand] = []
        self.rejection = rejection
        self.command_batcher: Batcher[OrderCommand, OrderWriteResult] = Batcher("test", self._execute)

    async def _execute(self, commands: Sequence[OrderCommand]) -> Sequence[OrderWriteResult | DockyardError]:
        self.commands += commands
        return [
            self.rejection
            if self.rejection and isinstance(command, ConfirmOrder)
            else OrderWriteResult(make_order(command.order_id))
            for command in commands
        ]


@asynccontextmanager
async def open_runner(
    participants: FakeParticipants, store: FakeOrderStore, in_flight_max: int = 10
) -> AsyncIterator[NaiveCheckoutRunner]:
    runner = NaiveCheckoutRunner(
        dict.fromkeys(("inventory", "payment", "shipping"), participants),
        store.command_batcher,
        ManualClock(NOON),
        in_flight_max,
    )
    yield runner
    await runner.drain()
    await store.command_batcher.drain()


async def run_checkout(participants: FakeParticipants, store: FakeOrderStore) -> None:
    async with open_runner(participants, store) as runner:
        runner.start([make_order()])


async def test_participants_are_called_in_sequence_then_the_order_is_confirmed() -> None:
    participants, store = FakeParticipants(), FakeOrderStore()
    await run_checkout(participants, store)
    assert participants.calls == [("ord_1", "deduct-stock"), ("ord_1", "charge"), ("ord_1", "book-shipment")]
    assert store.commands == [ConfirmOrder("ord_1", NOON)]
    assert {(context.operation, context.attempt) for context in participants.contexts} == {("do", 1)}
    assert all(context.deadline.at > 0 for context in participants.contexts)


async def test_rejection_rejects_the_order_without_compensation() -> None:
    participants, store = (
        FakeParticipants(shipping=RejectedError("not served", code="zone-not-served")),
        FakeOrderStore(),
    )
    await run_checkout(participants, store)
    assert [name for _, name in participants.calls] == ["deduct-stock", "charge", "book-shipment"]
    assert store.commands == [CloseUnconfirmedOrder("ord_1", "zone-not-served", "not served", NOON)]


async def test_no_participant_is_called_after_a_rejection() -> None:
    participants, store = FakeParticipants(inventory=RejectedError("none left", code="out-of-stock")), FakeOrderStore()
    await run_checkout(participants, store)
    assert [name for _, name in participants.calls] == ["deduct-stock"]


@pytest.mark.parametrize("error", [UnavailableError("down"), InDoubtError("no response")])
async def test_error_is_not_retried_and_the_order_stays_pending(error: DockyardError) -> None:
    participants, store = FakeParticipants(payment=error), FakeOrderStore()
    await run_checkout(participants, store)
    assert [name for _, name in participants.calls] == ["deduct-stock", "charge"]
    assert store.commands == []


async def test_cancelled_order_is_closed_without_compensation() -> None:
    participants, store = (
        FakeParticipants(),
        FakeOrderStore(RejectedError("the customer has cancelled", code="cancel-requested")),
    )
    await run_checkout(participants, store)
    assert len(participants.calls) == 3
    assert [type(command) for command in store.commands] == [ConfirmOrder, CloseUnconfirmedOrder]


async def test_concurrency_and_queue_length_are_bounded() -> None:
    participants, store = FakeParticipants(), FakeOrderStore()
    participants.gate.clear()
    capacity = 2 + QUEUE_SIZE_FACTOR * 2
    async with open_runner(participants, store, in_flight_max=2) as runner:
        for number in range(2):
            runner.start([make_order(f"ord_{number}")])
            await asyncio.sleep(0)
        runner.start([make_order(f"ord_{number}") for number in range(2, capacity + 5)])
        await asyncio.sleep(0)
        participants.gate.set()
    assert participants.peak_in_flight == 2
    assert len(store.commands) == capacity


async def test_drain_finishes_queued_orders_and_drops_later_ones() -> None:
    participants, store = FakeParticipants(), FakeOrderStore()
    async with open_runner(participants, store) as runner:
        runner.start([make_order("ord_1")])
        await runner.drain()
        runner.start([make_order("ord_2")])
    assert [command.order_id for command in store.commands] == ["ord_1"]
