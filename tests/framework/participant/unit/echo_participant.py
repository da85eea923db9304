"""A participant on a gRPC server whose commands can be slow, huge or invalid."""

import asyncio
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from typing import Any, cast

import grpc
import pytest

from dockyard.clock import SystemClock
from dockyard.errors import DockyardError, InDoubtError, RejectedError, UnavailableError
from dockyard.grpc.server import MAX_BATCH_REQUEST_BYTES
from dockyard.participant.action import Action
from dockyard.participant.servicer import PARTICIPANT_SERVICE, ParticipantServicer
from dockyard.request.metadata import Deadline
from dockyard.resilience.call_policy import CallPolicy
from dockyard.resilience.grpc_service_client import GrpcServiceClient
from dockyard.resilience.retry import RetryBudget
from dockyard.saga.declaration.definition import RemoteActivity
from dockyard.saga.steps.command_batches import create_command_batcher
from dockyard.saga.steps.invoker import ActivityAttempt
from dockyard.saga.steps.remote import RemoteParticipant
from dockyard.v1 import participant_pb2
from tests.support.socket_servers import serve_grpc
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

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


class NoHedging(RetryBudget):
    """An empty budget. A busy machine would otherwise hedge a command, which puts its rejection in doubt."""

    def try_withdraw(self) -> bool:
        return False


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
        policy = CallPolicy("hotels", budget=NoHedging(CLOCK))
        batcher = create_command_batcher(GrpcServiceClient("hotels", hotels.channel, policy), CLOCK)
        hotels.client = RemoteParticipant("trips", batcher)
        yield hotels
