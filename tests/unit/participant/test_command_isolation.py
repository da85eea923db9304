"""Tests that one slow, huge or invalid command on a gRPC stream does not change the outcome of the others."""

import asyncio
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from typing import Any, cast

import grpc
import pytest

from dockyard.clock import SystemClock
from dockyard.errors import (
    DockyardError,
    InDoubtError,
    RejectedError,
    UnavailableError,
    UnknownContractError,
)
from dockyard.grpc import multiplexer
from dockyard.grpc.server import MAX_BATCH_REQUEST_BYTES
from dockyard.grpc.streams import MAX_STREAMS
from dockyard.participant.action import Action
from dockyard.participant.grpc_commands import ActionDispatcher
from dockyard.participant.servicer import PARTICIPANT_SERVICE, ParticipantServicer
from dockyard.request.metadata import Deadline
from dockyard.resilience.grpc_service_client import GrpcServiceClient
from dockyard.saga.declaration.definition import RemoteActivity
from dockyard.saga.steps.command_batches import create_command_batcher
from dockyard.saga.steps.invoker import ActivityAttempt
from dockyard.saga.steps.remote import RemoteParticipant
from dockyard.v1 import participant_pb2
from tests.integration.edge.servers import serve_grpc
from tests.support.participant_commands import make_command, send_batch, summarise
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until

CLOCK = SystemClock()
HUGE = "x" * 5_000_000


@dataclass(frozen=True)
class Text:
    text: str


ECHO = Action("hotels", "echo", request=Text, result=Text)
# By transaction id: the error that the command raises, and the class and code that the coordinator gets.
ERRORS: dict[str, tuple[Callable[[], BaseException], type[DockyardError], str]] = {
    "huge-message": (lambda: RejectedError(HUGE), RejectedError, "rejected"),
    "huge-detail": (lambda: RejectedError("no", details={"why": HUGE}), RejectedError, "rejected"),
    "many-details": (
        lambda: RejectedError("no", details={str(number): "x" * 500 for number in range(10_000)}),
        RejectedError,
        "rejected",
    ),
    "number-detail": (
        lambda: RejectedError("no", details={"left": cast(str, 1)}),
        RejectedError,
        "rejected",
    ),
    "surrogate": (lambda: RejectedError("\ud800", code="a\0b"), RejectedError, r"a\0b"),
    "huge-fault": (lambda: UnavailableError(HUGE), UnavailableError, "unavailable"),
    "endless-delay": (
        lambda: UnavailableError("no", retry_after_seconds=float("inf")),
        UnavailableError,
        "unavailable",
    ),
    "cancelled": (asyncio.CancelledError, InDoubtError, "internal"),
}


class Hotels:
    """A participant that echoes requests, unless the transaction id says otherwise, and a coordinator's client."""

    channel: grpc.aio.Channel
    client: RemoteParticipant

    def __init__(self) -> None:
        self.release = asyncio.Event()
        self.finished: list[str] = []
        self.received: list[str] = []

    async def execute(self, command: participant_pb2.Command) -> bytes:
        name = command.transaction_id
        self.received.append(name)
        if name in ERRORS:
            raise ERRORS[name][0]()
        if name.startswith("slow"):
            await self.release.wait()
        self.finished.append(name)
        return ECHO.result_codec.encode(Text(HUGE)) if name == "huge-result" else command.request

    async def read_trail(self, transaction_id: str) -> participant_pb2.Trail:
        return participant_pb2.Trail()

    async def send(self, name: str, text: str = "ok") -> Any:
        deadline = Deadline.after(WAIT_TIMEOUT_SECONDS, CLOCK.monotonic())
        context = ActivityAttempt(
            name, ECHO.name, "do", 1, deadline, name, ECHO.request_codec.encode(Text(text))
        )
        try:
            result = await self.client.execute(RemoteActivity(ECHO, ECHO.name), context)
        except DockyardError as error:
            return error
        return result["text"]

    async def send_among_others(self, name: str, text: str = "ok") -> Any:
        before, outcome, after = await asyncio.gather(
            self.send("before"), self.send(name, text), self.send("after")
        )
        assert (before, after) == ("ok", "ok")
        return outcome


@pytest.fixture
async def hotels() -> AsyncIterator[Hotels]:
    hotels = Hotels()
    servicer = ParticipantServicer(hotels.execute, hotels.read_trail, CLOCK, 0.1)
    async with serve_grpc(
        PARTICIPANT_SERVICE, servicer.add_to, max_request_bytes=MAX_BATCH_REQUEST_BYTES
    ) as served:
        hotels.channel = served[1]
        batcher = create_command_batcher(GrpcServiceClient("hotels", hotels.channel), CLOCK)
        hotels.client = RemoteParticipant("trips", batcher)
        yield hotels


@pytest.mark.parametrize("name", ERRORS)
async def test_odd_error_fails_only_its_own_command(hotels: Hotels, name: str) -> None:
    error = await hotels.send_among_others(name)
    assert (type(error), error.code) == ERRORS[name][1:]


async def test_huge_request_is_rejected_before_it_is_sent(hotels: Hotels) -> None:
    error = await hotels.send_among_others("huge-request", HUGE)
    assert (type(error), error.code, error.is_stored) == (RejectedError, "payload-too-large", False)
    assert "the request of echo" in error.message
    assert "huge-request" not in hotels.received


async def test_huge_result_is_in_doubt_because_its_action_took_effect(hotels: Hotels) -> None:
    error = await hotels.send_among_others("huge-result")
    assert (type(error), error.code) == (InDoubtError, "payload-too-large")
    assert "the result of echo" in error.message


async def test_many_large_commands_are_split_across_messages(hotels: Hotels) -> None:
    texts = [f"{number} {'x' * 100_000}" for number in range(128)]
    outcomes = await asyncio.gather(
        *(hotels.send(f"t{number}", text) for number, text in enumerate(texts))
    )
    assert [outcome == text for outcome, text in zip(outcomes, texts, strict=True)] == [True] * len(
        texts
    )


async def test_slow_commands_do_not_exhaust_the_stream_limit(
    hotels: Hotels, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(multiplexer, "STREAM_LIFETIME_SECONDS", 0.0)
    slow, fast = [], []
    async with asyncio.TaskGroup() as group:
        for number in range(MAX_STREAMS + 2):
            slow.append(group.create_task(hotels.send(f"slow-{number}")))
            fast.append(await hotels.send(f"fast-{number}"))
        hotels.release.set()
    assert {*fast, *(task.result() for task in slow)} == {"ok"}


async def test_slow_command_of_a_unary_batch_keeps_running(hotels: Hotels) -> None:
    (result,) = await send_batch(hotels.channel, make_command(ECHO, Text("ok"), "slow"))
    assert summarise(result) == "fault request-in-progress"
    hotels.release.set()

    async def has_finished() -> bool:
        return hotels.finished == ["slow"]

    await until(has_finished)


async def test_missing_compensation_is_logged_once_per_action(
    caplog: pytest.LogCaptureFixture,
) -> None:
    class RuntimeWithoutCompensations:
        def get_action(self, name: str) -> Action[Text, Text]:
            return ECHO

        def require_public(self, name: str) -> None: ...

        def require_compensation(self, name: str) -> None:
            raise UnknownContractError(f"no compensation for {name}")

    dispatcher = ActionDispatcher(cast(Any, RuntimeWithoutCompensations()))
    for action in ("first", "first", "second"):
        with pytest.raises(UnknownContractError):
            await dispatcher.execute(
                participant_pb2.Command(
                    action=action, operation=participant_pb2.OPERATION_UNDO, needs_compensation=True
                )
            )
    logged = [(record.levelname, vars(record)["action"]) for record in caplog.records]
    assert logged == [("ERROR", "first"), ("ERROR", "second")]
