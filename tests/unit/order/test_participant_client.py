"""Tests of how saga commands are sent to participants: keys, execution modes, batching, hedging and results."""

import asyncio
from collections.abc import Iterator, Sequence
from copy import copy
from typing import Any

import pytest
from msgspec.structs import replace

from dockyard.errors import DockyardError, InDoubtError, RejectedError, UnavailableError
from dockyard.grpc.multiplexer import StreamLostError
from dockyard.participant.barrier import ExecutionMode, Operation
from dockyard.resilience.call_policy import COMMAND_HEDGE_DELAY_SECONDS, CallPolicy
from dockyard.resilience.deadline import Deadline
from dockyard.saga.definition import SagaCommand
from dockyard.saga.remote_participant import RemoteParticipant
from dockyard.saga.step_invoker import CommandContext
from dockyard.v1 import participant_pb2
from order.adapters.participant_contracts import CONTRACTS
from order.domain import Address, OrderLine
from order.saga import (
    CANCELLATION,
    SAGAS,
    BookShipment,
    CancellationSagaInput,
    ChargeCard,
    CheckoutSagaInput,
    DeductStock,
)
from shop.inventory.v1 import inventory_pb2
from shop.kernel.v1 import kernel_pb2
from shop.money import Money
from shop.payment.v1 import payment_pb2
from shop.shipping.v1 import shipping_pb2
from tests.fakes.manual_clock import ManualClock
from tests.simulation.fake_participant import run_until_idle
from tests.tracing import in_trace
from tests.waiting import WAIT_TIMEOUT_SECONDS

CHECKOUT = CheckoutSagaInput(
    "o1",
    "ada",
    (OrderLine("lamp", 2),),
    Money(9800, "EUR"),
    Address("Ada", "Quay 1", "Hamburg", "20457", "DE"),
    "tok_ok",
)
BODIES: dict[str, Any] = {
    "inventory": DeductStock(CHECKOUT.lines),
    "payment": ChargeCard("ada", CHECKOUT.amount, "tok_ok"),
    "shipping": BookShipment(CHECKOUT.ship_to),
}
STEPS = {"inventory": "deduct-stock", "payment": "charge", "shipping": "book-shipment"}
LAMPS = kernel_pb2.Line(sku="lamp", quantity=2)
EMPTY_RESULTS: dict[str, Any] = {
    "inventory": inventory_pb2.Result(restocked=inventory_pb2.Restocked()),
    "payment": payment_pb2.Result(refunded=payment_pb2.Refunded()),
    "shipping": shipping_pb2.Result(cancelled=shipping_pb2.BookingCancelled()),
}


class FakeParticipantServer:
    """A fake gRPC service that records and can block batches of saga commands, with a real client connected to it."""

    def __init__(self, name: str = "inventory", response: Any = None) -> None:
        self.name = name
        self.calls: list[list[Any]] = []
        self.gate = asyncio.Event()
        self.gate.set()
        self.response = response or EMPTY_RESULTS[name]
        self.failure: DockyardError | None = None
        # Each of the next calls raises one of these errors.
        self.failures: list[DockyardError] = []
        self.locked_row = ""
        self.timeouts: list[float] = []
        self.clock = ManualClock()
        self.participant = RemoteParticipant(CallPolicy(name, self.clock), CONTRACTS[name], self._call, self.clock, 1)

    async def _call(self, commands: Sequence[Any], timeout_seconds: float) -> Sequence[Any]:
        self.calls.append([copy(command) for command in commands])
        self.timeouts.append(timeout_seconds)
        if self.locked_row and not commands[0].context.wait_for_locks:
            return [self._respond_with_lock(command) for command in commands]
        await self.gate.wait()
        if self.failures:
            raise self.failures.pop(0)
        if self.failure is not None:
            raise self.failure
        return [self.response] * len(commands)

    def _respond_with_lock(self, command: Any) -> Any:
        """Return a fake lock error if a command's transaction id contains `locked_row`, else the normal response."""
        if self.locked_row not in command.context.transaction_id:
            return self.response
        fault = participant_pb2.Fault(
            kind=participant_pb2.FAULT_KIND_UNAVAILABLE, code="database-busy", waits_for=self.locked_row
        )
        return type(self.response)(fault=fault)

    def batched_ids(self) -> list[list[str]]:
        return [[item.context.transaction_id for item in call] for call in self.calls]

    async def execute(
        self, command: str, order_id: str = "o1", timeout_seconds: float = 5.0
    ) -> dict[str, str] | DockyardError:
        context = replace(CONTEXT, deadline=Deadline.after(timeout_seconds, self.clock.monotonic()))
        try:
            return await self.participant.execute(make_command(self.name, command, order_id), context)
        except DockyardError as error:
            return error

    async def send_and_capture(self, command: SagaCommand) -> Any:
        await self.participant.execute(command, CONTEXT)
        ((message,),) = self.calls
        return message


def make_command(participant: str, spec: str, order_id: str = "o1") -> SagaCommand:
    """Build a sample saga command from a string of the form "<operation> <execution mode>", such as "do reserve"."""
    operation, mode = spec.split()
    effect, body = STEPS[participant], BODIES[participant]
    return SagaCommand(participant, effect, order_id, body, Operation(operation), ExecutionMode(mode))


CONTEXT = CommandContext("o1", "step", "do", 3, Deadline(5.0))


def remote_saga_commands() -> Iterator[tuple[str, str, SagaCommand]]:
    """Yield (saga name, "do" or "undo", command) for every command that a saga can send to another service."""
    for saga in SAGAS.values():
        body: Any = CancellationSagaInput("o1") if saga is CANCELLATION else CHECKOUT
        for step in saga.steps:
            for direction, factory in (("do", step.do), ("undo", step.compensation)):
                command = factory(body, {}) if factory is not None else None
                if command is not None and command.participant != "order":
                    yield saga.name, direction, command


@pytest.mark.parametrize(("saga", "direction", "command"), list(remote_saga_commands()))
async def test_all_sagas_use_the_same_step_name_per_participant(
    saga: str, direction: str, command: SagaCommand
) -> None:
    message = await FakeParticipantServer(command.participant).send_and_capture(command)
    context = message.context
    assert (context.transaction_id, context.step) == ("o1", STEPS[command.participant])
    assert context.attempt == 3
    operation_and_mode = (
        f"{participant_pb2.Operation.Name(context.operation)} {participant_pb2.ExecutionMode.Name(context.mode)}"
    )
    assert operation_and_mode in EXPECTED_OPERATIONS[saga][direction], str(command)


async def test_command_propagates_traceparent_tracestate_and_baggage() -> None:
    traceparent = f"00-{'a' * 32}-{'b' * 16}-01"
    with in_trace(traceparent, "rojo=1", "tenant=acme"):
        message = await FakeParticipantServer().send_and_capture(make_command("inventory", "undo immediate"))
    context = message.context
    assert (context.traceparent, context.tracestate, context.baggage) == (traceparent, "rojo=1", "tenant=acme")


EXPECTED_OPERATIONS = {
    "checkout": {
        "do": {"OPERATION_DO EXECUTION_MODE_UNSPECIFIED"},
        "undo": {"OPERATION_UNDO EXECUTION_MODE_UNSPECIFIED"},
    },
    "cancellation": {"do": {"OPERATION_UNDO EXECUTION_MODE_UNSPECIFIED"}, "undo": set()},
    "checkout-tcc": {
        "do": {"OPERATION_DO EXECUTION_MODE_RESERVE", "OPERATION_CONFIRM EXECUTION_MODE_RESERVE"},
        "undo": {"OPERATION_UNDO EXECUTION_MODE_RESERVE"},
    },
    "checkout-twophase": {
        "do": {"OPERATION_DO EXECUTION_MODE_PREPARE", "OPERATION_CONFIRM EXECUTION_MODE_PREPARE"},
        "undo": {"OPERATION_UNDO EXECUTION_MODE_PREPARE"},
    },
}


@pytest.mark.parametrize(
    ("participant", "commands", "payload_field"),
    [
        ("inventory", ("do immediate", "do reserve", "do prepare"), "deduct_stock"),
        ("inventory", ("undo immediate", "undo reserve", "undo prepare"), "restock"),
        ("inventory", ("confirm reserve", "confirm prepare"), "confirm"),
        ("payment", ("do immediate", "do reserve", "do prepare"), "charge"),
        ("payment", ("undo immediate", "undo reserve", "undo prepare"), "refund"),
        ("payment", ("confirm reserve", "confirm prepare"), "capture"),
        ("shipping", ("do immediate", "do reserve", "do prepare"), "book"),
        ("shipping", ("undo immediate", "undo reserve", "undo prepare"), "cancel"),
        ("shipping", ("confirm reserve", "confirm prepare"), "confirm"),
    ],
)
async def test_payload_is_the_same_in_every_execution_mode(
    participant: str, commands: Sequence[str], payload_field: str
) -> None:
    payloads = []
    for name in commands:
        message = await FakeParticipantServer(participant).send_and_capture(make_command(participant, name))
        assert message.WhichOneof("command") == payload_field
        payloads.append(getattr(message, payload_field))
    assert all(item == payloads[0] for item in payloads)


async def test_commands_queued_during_a_call_share_the_next_batch() -> None:
    server = FakeParticipantServer()
    server.gate.clear()
    async with asyncio.TaskGroup() as group:
        first = group.create_task(server.execute("do immediate", "o1"))
        await yield_to_loop()
        for order_id in ("o2", "o3", "o4"):
            group.create_task(server.execute("do reserve", order_id))
        await yield_to_loop()
        server.gate.set()
    assert first.result() == {"result": "empty"}
    assert [[item.context.transaction_id for item in call] for call in server.calls] == [["o1"], ["o2", "o3", "o4"]]


async def test_prepares_are_sent_individually_and_block_no_batch() -> None:
    server = FakeParticipantServer()
    server.gate.clear()
    async with asyncio.TaskGroup() as group:
        for order_id in ("o1", "o2"):
            group.create_task(server.execute("do prepare", order_id))
        await yield_to_loop()
        group.create_task(server.execute("do immediate", "o3"))
        await yield_to_loop()
        assert [[item.context.transaction_id for item in call] for call in server.calls] == [["o1"], ["o2"], ["o3"]]
        server.gate.set()


@pytest.mark.parametrize(
    "completion", ["confirm reserve", "undo reserve", "undo immediate", "confirm prepare", "undo prepare"]
)
async def test_confirm_and_undo_do_not_queue_behind_actions(completion: str) -> None:
    server = FakeParticipantServer()
    server.gate.clear()
    async with asyncio.TaskGroup() as group:
        for number, action in enumerate(("do immediate", "do reserve", "do prepare")):
            group.create_task(server.execute(action, f"action-{number}"))
        await yield_to_loop()
        group.create_task(server.execute(completion, "completion"))
        await yield_to_loop()
        assert server.batched_ids()[-1] == ["completion"]
        server.gate.set()


@pytest.mark.parametrize("decision", ["confirm prepare", "undo prepare"])
async def test_two_phase_decision_does_not_wait_for_other_calls(decision: str) -> None:
    server = FakeParticipantServer()
    server.gate.clear()
    async with asyncio.TaskGroup() as group:
        for completion in ("confirm reserve", "undo reserve", "confirm prepare"):
            group.create_task(server.execute(completion, completion))
            await yield_to_loop()
        group.create_task(server.execute(decision, "deciding"))
        await yield_to_loop()
        assert server.batched_ids()[-1] == ["deciding"]
        server.gate.set()


async def test_prepare_deadline_leaves_time_for_the_vote_to_arrive() -> None:
    server = FakeParticipantServer()
    await server.execute("do prepare", timeout_seconds=5.0)
    assert (server.timeouts, server.calls[0][0].context.time_left_ms) == ([5.0], 4500)


async def test_commands_blocked_on_a_row_lock_move_to_a_separate_batch() -> None:
    server = FakeParticipantServer()
    server.locked_row = "lamp"
    server.gate.clear()
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(server.execute("do immediate", name)) for name in ("lamp-1", "rope-1", "lamp-2")]
        async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
            while len(server.calls) < 2:
                await yield_to_loop()
        assert server.batched_ids() == [["lamp-1", "rope-1", "lamp-2"], ["lamp-1", "lamp-2"]]
        assert [item.context.wait_for_locks for call in server.calls for item in call] == [False] * 3 + [True] * 2
        assert tasks[1].done()
        group.create_task(server.execute("do immediate", "rope-2"))
        await yield_to_loop()
        assert server.batched_ids()[-1] == ["rope-2"]
        server.gate.set()
    assert [task.result() for task in tasks] == [{"result": "empty"}] * 3


async def test_batch_uses_the_longest_deadline_and_commands_keep_their_own() -> None:
    server = FakeParticipantServer()
    async with asyncio.TaskGroup() as group:
        for name, seconds in (("o1", 1.0), ("o2", 4.0), ("o3", 2.0)):
            group.create_task(server.execute("do immediate", name, seconds))
    assert server.timeouts == [4.0]
    assert [item.context.time_left_ms for item in server.calls[0]] == [1000, 4000, 2000]


async def test_command_that_expires_in_the_queue_is_not_sent() -> None:
    server = FakeParticipantServer()
    server.gate.clear()
    async with asyncio.TaskGroup() as group:
        group.create_task(server.execute("do immediate", "o1"))
        await yield_to_loop()
        expired, unexpired = (
            group.create_task(server.execute("do immediate", *item)) for item in (("o2", 1.0), ("o3", 9.0))
        )
        await yield_to_loop()
        server.clock.advance(2.0)
        server.gate.set()
    error = expired.result()
    assert isinstance(error, UnavailableError) and error.code == "deadline-exceeded"
    assert (server.batched_ids(), unexpired.result()) == ([["o1"], ["o3"]], {"result": "empty"})
    assert server.calls[1][0].context.time_left_ms == 7000


@pytest.mark.parametrize(("first", "second"), [("confirm prepare", "undo prepare"), ("do prepare", "do prepare")])
async def test_commands_with_the_same_key_never_overlap(first: str, second: str) -> None:
    server = FakeParticipantServer()
    server.gate.clear()
    async with asyncio.TaskGroup() as group:
        group.create_task(server.execute(first))
        await yield_to_loop()
        group.create_task(server.execute(second))
        await yield_to_loop()
        assert len(server.calls) == 1
        server.gate.set()
    assert len(server.calls) == 2


async def test_prepare_timeouts_do_not_open_the_circuit_breaker() -> None:
    server = FakeParticipantServer()
    server.failure = InDoubtError("no response within 5.0 s", code="timeout")
    for number in range(50):
        assert await server.execute("do prepare", f"o{number}") is server.failure
    assert len(server.calls) == 50
    server.failure = None
    assert await server.execute("confirm prepare", "another") == {"result": "empty"}


async def test_circuit_breaker_opens_on_failures_but_lets_confirms_through() -> None:
    server = FakeParticipantServer()
    server.failure = UnavailableError("connection refused")
    for number in range(50):
        assert isinstance(await server.execute("do immediate", f"o{number}"), UnavailableError)
    assert len(server.calls) < 50
    # Commands that release locks or holds bypass the circuit breaker.
    calls = len(server.calls)
    server.failure = None
    assert await server.execute("confirm prepare") == {"result": "empty"}
    assert len(server.calls) == calls + 1


@pytest.mark.parametrize(
    ("participant", "response", "expected"),
    [
        ("inventory", inventory_pb2.Result(stock_deducted=inventory_pb2.StockDeducted(lines=[LAMPS])), {}),
        ("inventory", inventory_pb2.Result(confirmed=inventory_pb2.DeductionConfirmed(lines=[LAMPS])), {}),
        (
            "inventory",
            inventory_pb2.Result(confirmed=inventory_pb2.DeductionConfirmed()),
            {"result": "empty"},
        ),
        ("payment", payment_pb2.Result(captured=payment_pb2.Captured(payment_id="pay_1")), {"payment_id": "pay_1"}),
        ("payment", payment_pb2.Result(captured=payment_pb2.Captured()), {"result": "empty"}),
        ("shipping", shipping_pb2.Result(confirmed=shipping_pb2.BookingConfirmed()), {"result": "empty"}),
        (
            "shipping",
            shipping_pb2.Result(confirmed=shipping_pb2.BookingConfirmed(shipment_id="shp_1")),
            {"shipment_id": "shp_1"},
        ),
    ],
)
async def test_response_is_converted_to_a_step_result(
    participant: str, response: Any, expected: dict[str, str]
) -> None:
    assert await FakeParticipantServer(participant, response).execute("do immediate") == expected


FAULT = participant_pb2.Fault(kind=participant_pb2.FAULT_KIND_IN_DOUBT, code="timeout", message="no response")


@pytest.mark.parametrize(
    ("response", "error", "code"),
    [
        (inventory_pb2.Result(rejected=participant_pb2.Rejection(code="out-of-stock")), RejectedError, "out-of-stock"),
        (inventory_pb2.Result(fault=FAULT), InDoubtError, "timeout"),
        (
            inventory_pb2.Result(
                fault=participant_pb2.Fault(kind=participant_pb2.FAULT_KIND_UNAVAILABLE, code="locked")
            ),
            UnavailableError,
            "locked",
        ),
        (inventory_pb2.Result(), InDoubtError, "empty-result"),
    ],
)
async def test_rejections_and_faults_map_to_errors(response: Any, error: type[DockyardError], code: str) -> None:
    result = await FakeParticipantServer(response=response).execute("do prepare")
    assert isinstance(result, error)
    assert result.code == code


async def test_drain_finishes_in_flight_commands_and_rejects_new_ones() -> None:
    server = FakeParticipantServer()
    server.gate.clear()
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(server.execute(name, name)) for name in ("do prepare", "do immediate")]
        await yield_to_loop()
        drained = group.create_task(server.participant.drain())
        await yield_to_loop()
        assert not drained.done()
        server.gate.set()
    assert [task.result() for task in tasks] == [{"result": "empty"}] * 2
    for name in ("do prepare", "do immediate"):
        assert isinstance(await server.execute(name), UnavailableError)


async def test_commands_are_resent_after_a_lost_stream() -> None:
    server = FakeParticipantServer()
    server.failures = [StreamLostError("the peer closed the stream")]
    assert await server.execute("do immediate") == {"result": "empty"}
    assert server.batched_ids() == [["o1"], ["o1"]]


async def test_in_doubt_command_stays_in_doubt_when_its_resend_fails() -> None:
    server = FakeParticipantServer()
    server.failures = [StreamLostError("the peer closed the stream"), UnavailableError("connection refused")]
    assert type(await server.execute("do immediate")) is StreamLostError
    server.response = inventory_pb2.Result(fault=participant_pb2.Fault(kind=participant_pb2.FAULT_KIND_UNAVAILABLE))
    assert type(await server.execute("do immediate")) is UnavailableError
    server.failures = [StreamLostError("the peer closed the stream")]
    assert type(await server.execute("do immediate")) is StreamLostError
    server.gate.clear()
    async with asyncio.TaskGroup() as group:
        task = group.create_task(server.execute("do immediate"))
        await run_until_idle()
        server.clock.advance(COMMAND_HEDGE_DELAY_SECONDS + 0.1)
        await run_until_idle()
        server.gate.set()
    assert type(task.result()) is InDoubtError


async def yield_to_loop() -> None:
    """Yield to the event loop a few times, so that ready tasks can run."""
    for _ in range(5):
        await asyncio.sleep(0)


async def test_slow_command_is_hedged() -> None:
    """Check that a participant command without a response is sent a second time after the hedge delay.

    The replica that received the first call may be frozen. Another replica returns the same result.
    """
    for spec in ("do immediate", "undo immediate"):
        server = FakeParticipantServer()
        server.gate.clear()
        async with asyncio.TaskGroup() as group:
            task = group.create_task(server.execute(spec))
            await run_until_idle()
            server.clock.advance(COMMAND_HEDGE_DELAY_SECONDS - 0.1)
            await run_until_idle()
            assert len(server.calls) == 1
            server.clock.advance(0.2)
            await run_until_idle()
            assert server.batched_ids() == [["o1"], ["o1"]]
            server.gate.set()
        assert task.result() == {"result": "empty"}


async def test_prepare_is_not_hedged() -> None:
    server = FakeParticipantServer()
    server.gate.clear()
    async with asyncio.TaskGroup() as group:
        group.create_task(server.execute("do prepare"))
        await run_until_idle()
        server.clock.advance(3 * COMMAND_HEDGE_DELAY_SECONDS)
        await run_until_idle()
        assert len(server.calls) == 1
        server.gate.set()
