"""Commands as the participants' batch RPCs carry them: their keys and manners, who shares a call, what comes back."""

import asyncio
from collections.abc import Iterator, Sequence
from copy import copy
from typing import Any

import pytest
from msgspec.structs import replace

from dockyard_contracts.inventory.v1 import inventory_pb2
from dockyard_contracts.kernel.v1 import kernel_pb2
from dockyard_contracts.participant.v1 import participant_pb2
from dockyard_contracts.payment.v1 import payment_pb2
from dockyard_contracts.shipping.v1 import shipping_pb2
from libs.edge.grpc_exchange import StreamLost
from libs.kernel.errors import DockyardError, InDoubt, Refused, Unavailable
from libs.kernel.money import Money
from libs.participant.barrier import ExecutionMode, Operation
from libs.resilience.call_policy import LATE_COMMAND_SECONDS, CallPolicy
from libs.resilience.deadline import Deadline
from libs.saga.calls import CommandContext
from libs.saga.definition import Command
from libs.saga.remote import RemoteParticipant
from services.order.adapters.participants import CONTRACTS
from services.order.domain import Address, Line
from services.order.saga import CANCELLATION, SAGAS, BookShipment, Cancellation, ChargeCard, Checkout, DeductStock
from tests.fakes.manual_clock import ManualClock
from tests.simulation.shop import settle
from tests.tracing import in_trace
from tests.waiting import HANGS_SECONDS

CHECKOUT = Checkout(
    "o1", "ada", (Line("lamp", 2),), Money(9800, "EUR"), Address("Ada", "Quay 1", "Hamburg", "20457", "DE"), "tok_ok"
)
BODIES: dict[str, Any] = {
    "inventory": DeductStock(CHECKOUT.lines),
    "payment": ChargeCard("ada", CHECKOUT.amount, "tok_ok"),
    "shipping": BookShipment(CHECKOUT.ship_to),
}
STEPS = {"inventory": "deduct-stock", "payment": "charge", "shipping": "book-shipment"}
LAMPS = kernel_pb2.Line(sku="lamp", quantity=2)
NOTHING: dict[str, Any] = {
    "inventory": inventory_pb2.Result(restocked=inventory_pb2.Restocked()),
    "payment": payment_pb2.Result(refunded=payment_pb2.Refunded()),
    "shipping": shipping_pb2.Result(cancelled=shipping_pb2.BookingCancelled()),
}


class Peer:
    """A participant behind its batch RPC: keeps what each call carried, and may be made to wait."""

    def __init__(self, name: str = "inventory", answer: Any = None) -> None:
        self.name = name
        self.calls: list[list[Any]] = []
        self.open = asyncio.Event()
        self.open.set()
        self.answer = answer or NOTHING[name]
        self.failure: DockyardError | None = None
        # Of the next calls, one each.
        self.failures: list[DockyardError] = []
        self.kept = ""
        self.seconds: list[float] = []
        self.clock = ManualClock()
        self.participant = RemoteParticipant(CallPolicy(name, self.clock), CONTRACTS[name], self._call, self.clock, 1)

    async def _call(self, commands: Sequence[Any], seconds: float) -> Sequence[Any]:
        self.calls.append([copy(command) for command in commands])
        self.seconds.append(seconds)
        if self.kept and not commands[0].context.wait_for_locks:
            return [self._locked(command) for command in commands]
        await self.open.wait()
        if self.failures:
            raise self.failures.pop(0)
        if self.failure is not None:
            raise self.failure
        return [self.answer] * len(commands)

    def _locked(self, command: Any) -> Any:
        """Somebody keeps a row from every order that has its name."""
        if self.kept not in command.context.transaction_id:
            return self.answer
        fault = participant_pb2.Fault(
            kind=participant_pb2.FAULT_KIND_UNAVAILABLE, code="database-busy", waits_for=self.kept
        )
        return type(self.answer)(fault=fault)

    def called(self) -> list[list[str]]:
        return [[one.context.transaction_id for one in call] for call in self.calls]

    async def execute(self, command: str, order_id: str = "o1", seconds: float = 5.0) -> dict[str, str] | DockyardError:
        context = replace(CONTEXT, deadline=Deadline.after(seconds, self.clock.monotonic()))
        try:
            return await self.participant.execute(told(self.name, command, order_id), context)
        except DockyardError as error:
            return error

    async def carried(self, command: Command) -> Any:
        await self.participant.execute(command, CONTEXT)
        ((message,),) = self.calls
        return message


def told(participant: str, words: str, order_id: str = "o1") -> Command:
    """A command in two words: the operation, and its mode."""
    operation, mode = words.split()
    effect, body = STEPS[participant], BODIES[participant]
    return Command(participant, effect, order_id, body, Operation(operation), ExecutionMode(mode))


CONTEXT = CommandContext("o1", "step", "do", 3, Deadline(5.0))


def commands_of_sagas() -> Iterator[tuple[str, str, Command]]:
    """Every command to another service that any saga may send, with the part it plays there."""
    for saga in SAGAS.values():
        body: Any = Cancellation("o1") if saga is CANCELLATION else CHECKOUT
        for step in saga.steps:
            for part, make in (("do", step.do), ("undo", step.undone_by)):
                command = make(body, {}) if make is not None else None
                if command is not None and command.participant != "order":
                    yield saga.name, part, command


@pytest.mark.parametrize(("saga", "part", "command"), list(commands_of_sagas()))
async def test_every_command_of_every_saga_reaches_the_same_effect(saga: str, part: str, command: Command) -> None:
    message = await Peer(command.participant).carried(command)
    context = message.context
    assert (context.transaction_id, context.step) == ("o1", STEPS[command.participant])
    assert context.attempt == 3
    asked = f"{participant_pb2.Operation.Name(context.operation)} {participant_pb2.ExecutionMode.Name(context.mode)}"
    assert asked in EXPECTED[saga][part], str(command)


async def test_a_command_takes_its_trace_along_and_what_came_beside_it() -> None:
    traceparent = f"00-{'a' * 32}-{'b' * 16}-01"
    with in_trace(traceparent, "rojo=1", "tenant=acme"):
        message = await Peer().carried(told("inventory", "undo immediate"))
    context = message.context
    assert (context.traceparent, context.tracestate, context.baggage) == (traceparent, "rojo=1", "tenant=acme")


EXPECTED = {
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
    ("participant", "commands", "carries"),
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
async def test_what_is_asked_is_the_same_in_every_manner(
    participant: str, commands: Sequence[str], carries: str
) -> None:
    asked = []
    for name in commands:
        message = await Peer(participant).carried(told(participant, name))
        assert message.WhichOneof("command") == carries
        asked.append(getattr(message, carries))
    assert all(one == asked[0] for one in asked)


async def test_commands_that_come_while_a_call_is_under_way_share_the_next() -> None:
    peer = Peer()
    peer.open.clear()
    async with asyncio.TaskGroup() as group:
        first = group.create_task(peer.execute("do immediate", "o1"))
        await turn()
        for order_id in ("o2", "o3", "o4"):
            group.create_task(peer.execute("do reserve", order_id))
        await turn()
        peer.open.set()
    assert first.result() == {"nothing": "was there"}
    assert [[one.context.transaction_id for one in call] for call in peer.calls] == [["o1"], ["o2", "o3", "o4"]]


async def test_what_is_prepared_goes_alone_and_nobody_waits_for_it() -> None:
    peer = Peer()
    peer.open.clear()
    async with asyncio.TaskGroup() as group:
        for order_id in ("o1", "o2"):
            group.create_task(peer.execute("do prepare", order_id))
        await turn()
        group.create_task(peer.execute("do immediate", "o3"))
        await turn()
        assert [[one.context.transaction_id for one in call] for call in peer.calls] == [["o1"], ["o2"], ["o3"]]
        peer.open.set()


@pytest.mark.parametrize(
    "ends", ["confirm reserve", "undo reserve", "undo immediate", "confirm prepare", "undo prepare"]
)
async def test_what_ends_an_effect_waits_for_nobody_who_takes_one(ends: str) -> None:
    peer = Peer()
    peer.open.clear()
    async with asyncio.TaskGroup() as group:
        for number, takes in enumerate(("do immediate", "do reserve", "do prepare")):
            group.create_task(peer.execute(takes, f"taking-{number}"))
        await turn()
        group.create_task(peer.execute(ends, "ending"))
        await turn()
        assert peer.called()[-1] == ["ending"]
        peer.open.set()


@pytest.mark.parametrize("decides", ["confirm prepare", "undo prepare"])
async def test_who_decides_on_what_is_prepared_waits_for_no_call(decides: str) -> None:
    peer = Peer()
    peer.open.clear()
    async with asyncio.TaskGroup() as group:
        for ends in ("confirm reserve", "undo reserve", "confirm prepare"):
            group.create_task(peer.execute(ends, ends))
            await turn()
        group.create_task(peer.execute(decides, "deciding"))
        await turn()
        assert peer.called()[-1] == ["deciding"]
        peer.open.set()


async def test_a_vote_is_given_while_there_is_time_for_it_to_arrive() -> None:
    peer = Peer()
    await peer.execute("do prepare", seconds=5.0)
    assert (peer.seconds, peer.calls[0][0].context.time_left_ms) == ([5.0], 4500)


async def test_who_finds_a_row_locked_waits_apart_with_those_who_want_the_same() -> None:
    peer = Peer()
    peer.kept = "lamp"
    peer.open.clear()
    async with asyncio.TaskGroup() as group:
        asked = [group.create_task(peer.execute("do immediate", name)) for name in ("lamp-1", "rope-1", "lamp-2")]
        async with asyncio.timeout(HANGS_SECONDS):
            while len(peer.calls) < 2:
                await turn()
        assert peer.called() == [["lamp-1", "rope-1", "lamp-2"], ["lamp-1", "lamp-2"]]
        assert [one.context.wait_for_locks for call in peer.calls for one in call] == [False] * 3 + [True] * 2
        assert asked[1].done()
        group.create_task(peer.execute("do immediate", "rope-2"))
        await turn()
        assert peer.called()[-1] == ["rope-2"]
        peer.open.set()
    assert [task.result() for task in asked] == [{"nothing": "was there"}] * 3


async def test_a_call_lasts_as_long_as_its_last_command_and_each_says_what_is_left_of_its_own_time() -> None:
    peer = Peer()
    async with asyncio.TaskGroup() as group:
        for name, seconds in (("o1", 1.0), ("o2", 4.0), ("o3", 2.0)):
            group.create_task(peer.execute("do immediate", name, seconds))
    assert peer.seconds == [4.0]
    assert [one.context.time_left_ms for one in peer.calls[0]] == [1000, 4000, 2000]


async def test_a_command_whose_time_is_over_when_its_turn_comes_is_not_sent() -> None:
    peer = Peer()
    peer.open.clear()
    async with asyncio.TaskGroup() as group:
        group.create_task(peer.execute("do immediate", "o1"))
        await turn()
        late, patient = (group.create_task(peer.execute("do immediate", *one)) for one in (("o2", 1.0), ("o3", 9.0)))
        await turn()
        peer.clock.advance(2.0)
        peer.open.set()
    error = late.result()
    assert isinstance(error, Unavailable) and error.code == "deadline-exceeded"
    assert (peer.called(), patient.result()) == ([["o1"], ["o3"]], {"nothing": "was there"})
    assert peer.calls[1][0].context.time_left_ms == 7000


@pytest.mark.parametrize(("first", "second"), [("confirm prepare", "undo prepare"), ("do prepare", "do prepare")])
async def test_two_commands_about_one_effect_never_overlap(first: str, second: str) -> None:
    peer = Peer()
    peer.open.clear()
    async with asyncio.TaskGroup() as group:
        group.create_task(peer.execute(first))
        await turn()
        group.create_task(peer.execute(second))
        await turn()
        assert len(peer.calls) == 1
        peer.open.set()
    assert len(peer.calls) == 2


async def test_prepares_that_wait_in_vain_keep_nothing_back_that_would_let_go_of_what_they_wait_for() -> None:
    peer = Peer()
    peer.failure = InDoubt("no answer within 5.0 s", code="timeout")
    for number in range(50):
        assert await peer.execute("do prepare", f"o{number}") is peer.failure
    assert len(peer.calls) == 50
    peer.failure = None
    assert await peer.execute("confirm prepare", "another") == {"nothing": "was there"}


async def test_a_participant_that_fails_everybody_is_left_alone_for_a_moment() -> None:
    peer = Peer()
    peer.failure = Unavailable("connection refused")
    for number in range(50):
        assert isinstance(await peer.execute("do immediate", f"o{number}"), Unavailable)
    assert len(peer.calls) < 50
    # Who releases something is refused by no breaker.
    calls = len(peer.calls)
    peer.failure = None
    assert await peer.execute("confirm prepare") == {"nothing": "was there"}
    assert len(peer.calls) == calls + 1


@pytest.mark.parametrize(
    ("participant", "answer", "kept"),
    [
        ("inventory", inventory_pb2.Result(stock_deducted=inventory_pb2.StockDeducted(lines=[LAMPS])), {}),
        ("inventory", inventory_pb2.Result(confirmed=inventory_pb2.DeductionConfirmed(lines=[LAMPS])), {}),
        (
            "inventory",
            inventory_pb2.Result(confirmed=inventory_pb2.DeductionConfirmed()),
            {"nothing": "was there"},
        ),
        ("payment", payment_pb2.Result(captured=payment_pb2.Captured(payment_id="pay_1")), {"payment_id": "pay_1"}),
        ("payment", payment_pb2.Result(captured=payment_pb2.Captured()), {"nothing": "was there"}),
        ("shipping", shipping_pb2.Result(confirmed=shipping_pb2.BookingConfirmed()), {"nothing": "was there"}),
        (
            "shipping",
            shipping_pb2.Result(confirmed=shipping_pb2.BookingConfirmed(shipment_id="shp_1")),
            {"shipment_id": "shp_1"},
        ),
    ],
)
async def test_the_log_keeps_what_an_answer_says(participant: str, answer: Any, kept: dict[str, str]) -> None:
    assert await Peer(participant, answer).execute("do immediate") == kept


FAULT = participant_pb2.Fault(kind=participant_pb2.FAULT_KIND_IN_DOUBT, code="timeout", message="no answer")


@pytest.mark.parametrize(
    ("answer", "error", "code"),
    [
        (inventory_pb2.Result(rejected=participant_pb2.Rejection(code="out-of-stock")), Refused, "out-of-stock"),
        (inventory_pb2.Result(fault=FAULT), InDoubt, "timeout"),
        (
            inventory_pb2.Result(
                fault=participant_pb2.Fault(kind=participant_pb2.FAULT_KIND_UNAVAILABLE, code="locked")
            ),
            Unavailable,
            "locked",
        ),
        (inventory_pb2.Result(), InDoubt, "empty-result"),
    ],
)
async def test_what_is_no_answer_says_whether_it_may_have_happened(
    answer: Any, error: type[DockyardError], code: str
) -> None:
    said = await Peer(answer=answer).execute("do prepare")
    assert isinstance(said, error)
    assert said.code == code


async def test_draining_ends_what_was_begun_and_takes_nothing_new() -> None:
    peer = Peer()
    peer.open.clear()
    async with asyncio.TaskGroup() as group:
        begun = [group.create_task(peer.execute(name, name)) for name in ("do prepare", "do immediate")]
        await turn()
        drained = group.create_task(peer.participant.drain())
        await turn()
        assert not drained.done()
        peer.open.set()
    assert [task.result() for task in begun] == [{"nothing": "was there"}] * 2
    for name in ("do prepare", "do immediate"):
        assert isinstance(await peer.execute(name), Unavailable)


async def test_commands_that_a_lost_connection_leaves_open_are_sent_again() -> None:
    peer = Peer()
    peer.failures = [StreamLost("the peer has left")]
    assert await peer.execute("do immediate") == {"nothing": "was there"}
    assert peer.called() == [["o1"], ["o1"]]


async def test_what_one_process_may_have_had_is_not_undone_by_another_that_did_nothing() -> None:
    peer = Peer()
    peer.failures = [StreamLost("the peer has left"), Unavailable("nobody is there")]
    assert type(await peer.execute("do immediate")) is StreamLost
    peer.answer = inventory_pb2.Result(fault=participant_pb2.Fault(kind=participant_pb2.FAULT_KIND_UNAVAILABLE))
    assert type(await peer.execute("do immediate")) is Unavailable
    peer.failures = [StreamLost("the peer has left")]
    assert type(await peer.execute("do immediate")) is StreamLost
    peer.open.clear()
    async with asyncio.TaskGroup() as group:
        asked = group.create_task(peer.execute("do immediate"))
        await settle()
        peer.clock.advance(LATE_COMMAND_SECONDS + 0.1)
        await settle()
        peer.open.set()
    assert type(asked.result()) is InDoubt


async def turn() -> None:
    """Lets everybody who can go on do so."""
    for _ in range(5):
        await asyncio.sleep(0)


async def test_a_late_command_is_asked_for_again_and_the_first_answer_counts() -> None:
    """The process that has the first call may stand still; another one gives the answer that both have."""
    for words in ("do immediate", "undo immediate"):
        peer = Peer()
        peer.open.clear()
        async with asyncio.TaskGroup() as group:
            asked = group.create_task(peer.execute(words))
            await settle()
            peer.clock.advance(LATE_COMMAND_SECONDS - 0.1)
            await settle()
            assert len(peer.calls) == 1
            peer.clock.advance(0.2)
            await settle()
            assert peer.called() == [["o1"], ["o1"]]
            peer.open.set()
        assert asked.result() == {"nothing": "was there"}


async def test_who_waits_for_a_row_to_prepare_it_is_asked_once() -> None:
    peer = Peer()
    peer.open.clear()
    async with asyncio.TaskGroup() as group:
        group.create_task(peer.execute("do prepare"))
        await settle()
        peer.clock.advance(3 * LATE_COMMAND_SECONDS)
        await settle()
        assert len(peer.calls) == 1
        peer.open.set()
