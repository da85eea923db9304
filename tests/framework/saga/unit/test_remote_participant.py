"""Tests of how saga commands are sent to participants: keys, execution modes, batching, hedging and results."""

import asyncio
from collections.abc import Sequence
from copy import copy
from dataclasses import dataclass
from typing import Any

import pytest
from msgspec.structs import replace

from dockyard import ExecutionMode
from dockyard.errors import DockyardError, InDoubtError, RejectedError, UnavailableError
from dockyard.grpc.multiplexer import StreamLostError
from dockyard.idempotency.barrier import Operation
from dockyard.participant.action import Action
from dockyard.request.metadata import Deadline
from dockyard.resilience.call_policy import COMMAND_HEDGE_DELAY_SECONDS, CallPolicy
from dockyard.saga.declaration.definition import RemoteActivity
from dockyard.saga.steps.command_batches import CommandBatcher
from dockyard.saga.steps.invoker import ActivityAttempt
from dockyard.saga.steps.remote import RemoteParticipant
from dockyard.v1 import participant_pb2
from tests.framework.guarantees.simulation.fake_participant import run_until_idle
from tests.support.fakes.manual_clock import ManualClock
from tests.support.tracing import in_trace
from tests.support.virtual_time import in_virtual_time
from tests.support.waiting import work_for


@dataclass(frozen=True)
class RoomRequest:
    rooms: int


@dataclass(frozen=True)
class Reservation:
    price: int
    rooms: list[int]
    refundable: bool


RESERVE_ROOM = Action("hotels", "reserve-room", request=RoomRequest, result=Reservation)
SUCCESS = participant_pb2.Result(
    result=RESERVE_ROOM.result_codec.encode(Reservation(240, [11, 12], refundable=False))
)
RESERVATION = {"price": 240, "rooms": [11, 12], "refundable": False}


class FakeParticipantServer:
    """A fake gRPC service that records and can block batches of saga commands, with a real client connected to it."""

    def __init__(self, response: participant_pb2.Result = SUCCESS) -> None:
        self.calls: list[list[Any]] = []
        self.gate = asyncio.Event()
        self.gate.set()
        self.response = response
        self.failure: DockyardError | None = None
        # Each of the next calls raises one of these errors.
        self.failures: list[DockyardError] = []
        self.timeouts: list[float] = []
        self.clock = ManualClock()
        self.participant = RemoteParticipant(
            "trips",
            CommandBatcher(
                CallPolicy("hotels", self.clock), self._call, self.clock, max_timeout_seconds=10.0
            ),
        )

    async def _call(self, commands: Sequence[Any], timeout_seconds: float) -> Sequence[Any]:
        self.calls.append([copy(command) for command in commands])
        self.timeouts.append(timeout_seconds)
        await self.gate.wait()
        if self.failures:
            raise self.failures.pop(0)
        if self.failure is not None:
            raise self.failure
        return [self.response] * len(commands)

    def batched_ids(self) -> list[list[str]]:
        return [[item.transaction_id for item in call] for call in self.calls]

    async def execute(
        self, spec: str, transaction_id: str = "t1", timeout_seconds: float = 5.0
    ) -> object:
        deadline = Deadline.after(timeout_seconds, self.clock.monotonic())
        attempt = replace(ATTEMPT, deadline=deadline, transaction_id=transaction_id)
        try:
            return await self.participant.execute(make_activity(spec), attempt)
        except DockyardError as error:
            return error

    async def send_and_capture(self, activity: RemoteActivity, request: bytes = b"") -> Any:
        await self.participant.execute(activity, replace(ATTEMPT, request=request))
        ((message,),) = self.calls
        return message


def make_activity(spec: str) -> RemoteActivity:
    """Build a sample activity from a string of the form "<operation> <execution mode>", such as "do reserve"."""
    operation, mode = spec.split()
    return RemoteActivity(RESERVE_ROOM, "second-room", Operation(operation), ExecutionMode(mode))


ATTEMPT = ActivityAttempt("t1", "step", "do", 3, Deadline(5.0), "t1")


@pytest.mark.parametrize(
    ("spec", "operation", "mode", "encoded_request"),
    [
        ("do immediate", "OPERATION_DO", "EXECUTION_MODE_UNSPECIFIED", b'{"rooms":2}'),
        ("do reserve", "OPERATION_DO", "EXECUTION_MODE_RESERVE", b'{"rooms":2}'),
        ("confirm reserve", "OPERATION_CONFIRM", "EXECUTION_MODE_RESERVE", b""),
        ("undo prepare", "OPERATION_UNDO", "EXECUTION_MODE_PREPARE", b""),
    ],
)
async def test_command_names_its_action_step_and_coordinator(
    spec: str, operation: str, mode: str, encoded_request: bytes
) -> None:
    message = await FakeParticipantServer().send_and_capture(make_activity(spec), encoded_request)
    assert (message.transaction_id, message.action, message.step) == (
        "t1",
        "reserve-room",
        "second-room",
    )
    assert (message.coordinator, message.attempt, message.request) == ("trips", 3, encoded_request)
    assert participant_pb2.Operation.Name(message.operation) == operation
    assert participant_pb2.ExecutionMode.Name(message.mode) == mode


async def test_command_propagates_traceparent_tracestate_and_baggage() -> None:
    traceparent = f"00-{'a' * 32}-{'b' * 16}-01"
    with in_trace(traceparent, "rojo=1", "tenant=acme"):
        message = await FakeParticipantServer().send_and_capture(make_activity("undo immediate"))
    assert (message.traceparent, message.tracestate, message.baggage) == (
        traceparent,
        "rojo=1",
        "tenant=acme",
    )


@in_virtual_time
async def test_commands_queued_during_a_call_share_the_next_batch() -> None:
    server = FakeParticipantServer()
    server.gate.clear()
    async with asyncio.TaskGroup() as group:
        first = group.create_task(server.execute("do immediate", "t1"))
        await yield_to_loop()
        for transaction_id in ("t2", "t3", "t4"):
            group.create_task(server.execute("do reserve", transaction_id))
        await yield_to_loop()
        server.gate.set()
    assert first.result() == RESERVATION
    assert [[item.transaction_id for item in call] for call in server.calls] == [
        ["t1"],
        ["t2", "t3", "t4"],
    ]


@in_virtual_time
async def test_prepares_are_sent_individually_and_block_no_batch() -> None:
    server = FakeParticipantServer()
    server.gate.clear()
    async with asyncio.TaskGroup() as group:
        for transaction_id in ("t1", "t2"):
            group.create_task(server.execute("do prepare", transaction_id))
        await yield_to_loop()
        group.create_task(server.execute("do immediate", "t3"))
        await yield_to_loop()
        assert [[item.transaction_id for item in call] for call in server.calls] == [
            ["t1"],
            ["t2"],
            ["t3"],
        ]
        server.gate.set()


@pytest.mark.parametrize(
    "completion",
    ["confirm reserve", "undo reserve", "undo immediate", "confirm prepare", "undo prepare"],
)
@in_virtual_time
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
@in_virtual_time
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
    assert (server.timeouts, server.calls[0][0].time_left_ms) == ([5.0], 4500)


async def test_batch_uses_the_longest_deadline_and_commands_keep_their_own() -> None:
    server = FakeParticipantServer()
    async with asyncio.TaskGroup() as group:
        for name, seconds in (("t1", 1.0), ("t2", 4.0), ("t3", 2.0)):
            group.create_task(server.execute("do immediate", name, seconds))
    assert server.timeouts == [4.0]
    assert [item.time_left_ms for item in server.calls[0]] == [1000, 4000, 2000]


async def test_call_timeout_has_an_upper_limit() -> None:
    server = FakeParticipantServer()
    await server.execute("do immediate", "t1", 1000.0)
    assert server.timeouts == [10.0]


@in_virtual_time
async def test_command_that_expires_in_the_queue_is_not_sent() -> None:
    server = FakeParticipantServer()
    server.gate.clear()
    async with asyncio.TaskGroup() as group:
        group.create_task(server.execute("do immediate", "t1"))
        await yield_to_loop()
        expired, unexpired = (
            group.create_task(server.execute("do immediate", *item))
            for item in (("t2", 1.0), ("t3", 9.0))
        )
        await yield_to_loop()
        server.clock.advance(2.0)
        server.gate.set()
    error = expired.result()
    assert isinstance(error, UnavailableError) and error.code == "deadline-exceeded"
    assert (server.batched_ids(), unexpired.result()) == ([["t1"], ["t3"]], RESERVATION)
    assert server.calls[1][0].time_left_ms == 7000


@pytest.mark.parametrize(
    ("first", "second"), [("confirm prepare", "undo prepare"), ("do prepare", "do prepare")]
)
@in_virtual_time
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
        assert await server.execute("do prepare", f"t{number}") is server.failure
    assert len(server.calls) == 50
    server.failure = None
    assert await server.execute("confirm prepare", "another") is None


async def test_retries_of_one_step_do_not_open_the_circuit_breaker() -> None:
    server = FakeParticipantServer()
    server.failure = InDoubtError("no response", code="grpc-deadline-exceeded")
    for _ in range(20):
        assert await server.execute("do immediate") is server.failure


async def test_circuit_breaker_opens_on_failures_but_lets_confirms_through() -> None:
    server = FakeParticipantServer()
    server.failure = UnavailableError("connection refused")
    for number in range(50):
        assert isinstance(await server.execute("do immediate", f"t{number}"), UnavailableError)
    assert len(server.calls) < 50
    # Commands that release locks or holds bypass the circuit breaker.
    calls = len(server.calls)
    server.failure = None
    assert await server.execute("confirm prepare") is None
    assert len(server.calls) == calls + 1


FAULT = participant_pb2.Fault(
    kind=participant_pb2.FAULT_KIND_IN_DOUBT, code="timeout", message="no response"
)


@pytest.mark.parametrize(
    ("response", "error", "code"),
    [
        (
            participant_pb2.Result(rejection=participant_pb2.Rejection(code="no-rooms")),
            RejectedError,
            "no-rooms",
        ),
        (participant_pb2.Result(fault=FAULT), InDoubtError, "timeout"),
        (
            participant_pb2.Result(
                fault=participant_pb2.Fault(
                    kind=participant_pb2.FAULT_KIND_UNAVAILABLE, code="locked"
                )
            ),
            UnavailableError,
            "locked",
        ),
        (participant_pb2.Result(), InDoubtError, "empty-result"),
        # The action took effect, so the saga must not treat it as rejected.
        (participant_pb2.Result(result=b'{"price": "free"}'), InDoubtError, "unknown-contract"),
        (participant_pb2.Result(result=b"{"), InDoubtError, "invalid-result"),
    ],
)
async def test_rejections_and_faults_map_to_errors(
    response: Any, error: type[DockyardError], code: str
) -> None:
    result = await FakeParticipantServer(response=response).execute("do prepare")
    assert isinstance(result, error)
    assert result.code == code


@in_virtual_time
async def test_drain_finishes_in_flight_commands_and_rejects_new_ones() -> None:
    server = FakeParticipantServer()
    server.gate.clear()
    async with asyncio.TaskGroup() as group:
        tasks = [
            group.create_task(server.execute(name, name)) for name in ("do prepare", "do immediate")
        ]
        await yield_to_loop()
        drained = group.create_task(server.participant.transport.drain())
        await yield_to_loop()
        assert not drained.done()
        server.gate.set()
    assert [task.result() for task in tasks] == [RESERVATION] * 2
    for name in ("do prepare", "do immediate"):
        assert isinstance(await server.execute(name), UnavailableError)


async def test_commands_are_resent_after_a_lost_stream() -> None:
    server = FakeParticipantServer()
    server.failures = [StreamLostError("the peer closed the stream")]
    assert await server.execute("do immediate") == RESERVATION
    assert server.batched_ids() == [["t1"], ["t1"]]


@in_virtual_time
async def test_in_doubt_command_stays_in_doubt_when_its_resend_fails() -> None:
    server = FakeParticipantServer()
    server.failures = [
        StreamLostError("the peer closed the stream"),
        UnavailableError("connection refused"),
    ]
    assert type(await server.execute("do immediate")) is StreamLostError
    server.response = participant_pb2.Result(
        fault=participant_pb2.Fault(kind=participant_pb2.FAULT_KIND_UNAVAILABLE)
    )
    assert type(await server.execute("do immediate")) is UnavailableError
    server.failures = [StreamLostError("the peer closed the stream")]
    assert type(await server.execute("do immediate")) is StreamLostError
    server.gate.clear()
    async with asyncio.TaskGroup() as group:
        task = group.create_task(server.execute("do immediate"))
        await run_until_idle()
        await work_for(COMMAND_HEDGE_DELAY_SECONDS + 0.1)
        await run_until_idle()
        server.gate.set()
    assert type(task.result()) is InDoubtError


async def execute_twice(server: FakeParticipantServer, spec: str, repetition: str) -> object:
    """Return the outcome of a command that is "resent" after a lost stream, or "hedged" because it is slow."""
    if repetition == "resent":
        server.failures = [StreamLostError("the peer closed the stream")]
    server.gate.clear()

    async with asyncio.TaskGroup() as group:
        task = group.create_task(server.execute(spec))
        await run_until_idle()
        await work_for(COMMAND_HEDGE_DELAY_SECONDS + 0.1 if repetition == "hedged" else 0)
        await run_until_idle()
        server.gate.set()

    return task.result()


@pytest.mark.parametrize("is_stored", [False, True])
@pytest.mark.parametrize("repetition", ["resent", "hedged"])
@in_virtual_time
async def test_rejection_of_a_repeated_call_is_final_only_if_it_is_stored(
    repetition: str, is_stored: bool
) -> None:
    server = FakeParticipantServer(
        participant_pb2.Result(rejection=participant_pb2.Rejection(stored=is_stored))
    )
    rejection = await server.execute("do immediate")
    assert isinstance(rejection, RejectedError) and rejection.is_stored == is_stored

    outcome = await execute_twice(server, "do immediate", repetition)
    assert isinstance(outcome, RejectedError if is_stored else InDoubtError)


@pytest.mark.parametrize("repetition", ["resent", "hedged"])
@pytest.mark.parametrize(
    "response",
    [
        participant_pb2.Result(rejection=participant_pb2.Rejection(message="the hotel is closed")),
        participant_pb2.Result(
            fault=participant_pb2.Fault(
                kind=participant_pb2.FAULT_KIND_UNAVAILABLE, message="the hotel is closed"
            )
        ),
    ],
    ids=["rejection", "unavailable"],
)
@in_virtual_time
async def test_a_repeated_call_keeps_the_participants_message(
    repetition: str, response: participant_pb2.Result
) -> None:
    error = await execute_twice(FakeParticipantServer(response), "undo immediate", repetition)

    assert isinstance(error, InDoubtError)
    assert "the hotel is closed" in error.message


async def test_handler_timeout_keeps_its_code_and_does_not_open_the_circuit_breaker() -> None:
    fault = participant_pb2.Fault(
        kind=participant_pb2.FAULT_KIND_UNAVAILABLE, code="handler-timeout"
    )
    server = FakeParticipantServer(participant_pb2.Result(fault=fault))
    for number in range(50):
        error = await server.execute("do immediate", f"t{number}")
        assert isinstance(error, UnavailableError) and error.code == "handler-timeout"
    server.failures = [StreamLostError("the peer closed the stream")]
    error = await server.execute("do immediate")
    assert isinstance(error, InDoubtError) and error.code == "handler-timeout"


async def yield_to_loop() -> None:
    """Yield to the event loop a few times, so that ready tasks can run."""
    for _ in range(5):
        await asyncio.sleep(0)


@in_virtual_time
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
            await work_for(COMMAND_HEDGE_DELAY_SECONDS - 0.1)
            await run_until_idle()
            assert len(server.calls) == 1
            await work_for(0.2)
            await run_until_idle()
            assert server.batched_ids() == [["t1"], ["t1"]]
            server.gate.set()
        assert task.result() == (RESERVATION if spec == "do immediate" else None)


@in_virtual_time
async def test_prepare_is_not_hedged() -> None:
    server = FakeParticipantServer()
    server.gate.clear()
    async with asyncio.TaskGroup() as group:
        group.create_task(server.execute("do prepare"))
        await run_until_idle()
        await work_for(3 * COMMAND_HEDGE_DELAY_SECONDS)
        await run_until_idle()
        assert len(server.calls) == 1
        server.gate.set()
