"""Sagas against a real participant whose rejection says nothing about an earlier attempt that took effect."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, nullcontext, suppress
from dataclasses import dataclass, field
from functools import partial

import httpx
import pytest

from dockyard import (
    Coordinator,
    InDoubtError,
    RejectedError,
    Saga,
    SagaRun,
    Service,
    ServiceSettings,
    Transaction,
)
from dockyard.admin.audit_trail import read_trail_message
from dockyard.idempotency.results import StoredResult
from dockyard.participant.grpc_commands import ActionDispatcher
from dockyard.participant.registered_actions import ParticipantRuntime
from dockyard.participant.servicer import PARTICIPANT_SERVICE, ParticipantServicer
from dockyard.saga.declaration.definition import Activity
from dockyard.saga.steps.invoker import ActivityAttempt
from dockyard.saga.steps.local import LocalStepRunner
from dockyard.v1 import participant_pb2
from tests.framework.participant.hotels import BLOCK, RESERVE, Rooms
from tests.framework.participant.hotels import service as hotels_service
from tests.framework.participant.hotels_fixtures import hotels_url
from tests.framework.saga.trips import TWO_ATTEMPTS, Trips, until_joined
from tests.support.running_service import RunningService, run_service
from tests.support.socket_servers import serve_grpc
from tests.support.tokens import bearer
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

__all__ = ["hotels_url"]

Command = participant_pb2.Command
# Changes a command as a new release of the coordinator or the participant would.
Change = Callable[[Command], None]
CHANGES: dict[str, Change] = {
    "idempotency-key-reused": lambda command: setattr(command, "coordinator", "renamed"),
    "invalid-request": lambda command: setattr(command, "request", b"{"),
}
# What an older participant cannot run yet.
NEWER: dict[str, Change] = {
    "action": lambda command: setattr(command, "action", "new"),
    "value": lambda command: setattr(command, "request", b'{"count": "two"}'),
    "compensation": lambda command: setattr(command, "action", BLOCK.name),
}
LOST = InDoubtError("the response was lost")


@dataclass
class Network:
    """The way to the hotels service. It loses the response to an action's first attempt, and changes its retries."""

    deliver: Callable[[Command], Awaitable[bytes]]
    change: Change = lambda command: None

    async def execute(self, command: Command) -> bytes:
        if command.operation != participant_pb2.OPERATION_DO:
            return await self.deliver(command)
        if command.attempt > 1:
            self.change(command)
            return await self.deliver(command)
        try:
            await self.deliver(command)
        except RejectedError:
            raise LOST from None
        raise LOST


@dataclass
class System:
    """A coordinator and the hotels service, each with its own database."""

    settings: ServiceSettings
    hotels: RunningService
    network: Network
    service: Service[ServiceSettings] = field(default_factory=lambda: Service("trips"))
    sagas: Coordinator = field(init=False)
    saga_id: str = ""

    @asynccontextmanager
    async def running(self, *sagas: Saga[Rooms]) -> AsyncIterator[None]:
        self.sagas = self.service.coordinator(*sagas)
        async with self.service.running(self.settings):
            await until_joined(self.service.registry.context)
            yield

    async def run(self, saga: Saga[Rooms], rooms: int = 1) -> str:
        """Start a saga, and return the state in which it stops."""
        async with self.service.transaction() as tx:
            self.saga_id = tx.new_id("trip")
            self.sagas.start(tx, saga, self.saga_id, Rooms(count=rooms))
        return await self.state()

    async def state(self) -> str:
        return (await self.sagas.wait(self.saga_id, WAIT_TIMEOUT_SECONDS)).state

    async def act(self, action: str) -> None:
        transport, headers = httpx.ASGITransport(self.service.admin_app), bearer("olga", "operator")
        async with httpx.AsyncClient(
            transport=transport, base_url="http://admin", headers=headers
        ) as admin:
            body = {"justification": "the release is broken"}
            body |= {"evidence": "the room is reserved"} if action == "skip" else {}
            path = f"/v1/transactions/{self.saga_id}/{action}"
            (
                await admin.post(path, json=body, headers={"Idempotency-Key": action})
            ).raise_for_status()

    async def free_rooms(self) -> int:
        ((free,),) = await self.hotels.rows("SELECT free FROM hotels WHERE name = 'alpha'")
        return int(free)


@pytest.fixture
async def system(settings: ServiceSettings, hotels_url: str) -> AsyncIterator[System]:
    async with run_service(hotels_service, hotels_url) as hotels:
        runtime = hotels.context.get(ParticipantRuntime)
        network = Network(ActionDispatcher(runtime).execute)
        servicer = ParticipantServicer(
            network.execute,
            partial(read_trail_message, hotels.context),
            hotels.context.clock,
            WAIT_TIMEOUT_SECONDS,
        )
        async with serve_grpc(PARTICIPANT_SERVICE, servicer.add_to) as (address, _):
            yield System(
                settings.model_copy(update={"peers": {"hotels": address}}), hotels, network
            )


def declare(*, pivot: bool = False, compensate: bool = True) -> Saga[Rooms]:
    saga = Saga(
        "book",
        input=Rooms,
        retry=TWO_ATTEMPTS,
        completion_retry=TWO_ATTEMPTS,
        outage_wait_seconds=0,
    )
    saga.step(
        RESERVE,
        lambda run: run.input,
        pivot=pivot,
        compensate=compensate,
        timeout_seconds=WAIT_TIMEOUT_SECONDS,
    )
    return saga


BOOK = declare()
PROTOCOLS = BOOK, BOOK.as_tcc(), BOOK.as_two_phase()


async def test_step_is_compensated_when_its_retry_is_rejected(system: System) -> None:
    async with system.running(*PROTOCOLS):
        for saga, change in [
            (BOOK, "invalid-request"),
            *((saga, "idempotency-key-reused") for saga in PROTOCOLS),
        ]:
            system.network.change = CHANGES[change]
            assert (await system.run(saga), await system.free_rooms()) == ("compensated", 10), (
                saga.name,
                change,
            )
            assert await system.hotels.rows("SELECT * FROM dockyard.holds") == []


@pytest.mark.parametrize(
    ("options", "action", "state"),
    [
        ({"pivot": True}, "retry", "completed"),
        ({"compensate": False}, "retry", "completed"),
        ({"compensate": False}, "skip", "completed"),
        ({"compensate": False}, "compensate", "compensated"),
    ],
)
async def test_step_without_a_compensation_waits_for_an_operator(
    system: System, options: dict[str, bool], action: str, state: str
) -> None:
    system.network.change = CHANGES["idempotency-key-reused"]
    async with system.running(saga := declare(**options)):
        assert await system.run(saga) == "parked"
        if action == "retry":
            system.network.change = lambda command: None
        await system.act(action)
        assert await system.state() == state
    assert await system.free_rooms() == 9


async def test_changed_retry_gets_the_first_result(
    system: System, caplog: pytest.LogCaptureFixture
) -> None:
    system.network.change = lambda command: setattr(command, "request", b'{"count": 2}')

    async with system.running(*PROTOCOLS):
        for booked, saga in enumerate(PROTOCOLS, 1):
            caplog.clear()
            assert (await system.run(saga), await system.free_rooms()) == (
                "completed",
                10 - booked,
            ), saga.name
            assert "the retry of a step has a different request" in caplog.text


async def test_step_waits_for_a_newer_participant(system: System) -> None:
    old_replicas = [*NEWER.values()] * (TWO_ATTEMPTS.max_attempts + 2)
    system.network.change = lambda command: old_replicas.pop()(command) if old_replicas else None

    async with system.running(BOOK):
        assert await system.run(BOOK) == "completed"

    assert (old_replicas, await system.free_rooms()) == ([], 9)


async def test_step_is_compensated_if_no_newer_participant_comes(
    system: System, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("dockyard.saga.steps.backoff.ROLLOUT_WAIT_SECONDS", 0)
    system.network.change = NEWER["action"]
    async with system.running(BOOK):
        assert await system.run(BOOK) == "compensated"
    assert await system.free_rooms() == 10


async def test_stored_rejection_of_the_pivot_fails_the_saga(system: System) -> None:
    async with system.running(saga := declare(pivot=True)):
        assert await system.run(saga, rooms=11) == "compensated"


async def test_timeline_shows_no_effect_for_a_stored_rejection(system: System) -> None:
    async with system.running(*PROTOCOLS):
        for saga in PROTOCOLS:
            assert await system.run(saga, rooms=11) == "compensated"
            timeline = await system.sagas.timeline(system.saga_id)

            step, texts = (
                timeline.steps[1],
                [entry.description for entry in timeline.entries if not entry.attempt],
            )
            assert (step.status, step.compensation, step.had_effect) == (
                "rejected",
                "done",
                False,
            ), saga.name
            of_step = [
                text.partition(":")[0] for text in texts if "reserve" in text or step.name in text
            ]
            assert of_step == ["reserve rejected", "nothing to undo for reserve"], saga.name

    assert await system.hotels.rows("SELECT * FROM journal") == []


async def test_result_that_cannot_be_decoded_is_not_a_rejection(system: System) -> None:
    await system.hotels.execute(RESERVE, "trip_1", Rooms())
    await system.hotels.rows(
        "UPDATE dockyard.barrier SET result = $1", StoredResult(b"{}").encode()
    )  # Another release's.
    with pytest.raises(InDoubtError, match="does not match its contract: invalid Reservation"):
        await system.hotels.execute(RESERVE, "trip_1", Rooms())


async def test_result_that_a_saga_could_not_store_or_decode_is_not_committed(
    system: System,
) -> None:
    for fault, message in (
        ("nul", "NUL character"),
        ("invalid-result", "the result of reserve cannot be stored"),
    ):
        with pytest.raises(TypeError, match=message):
            await system.hotels.execute(RESERVE, f"trip_{fault}", Rooms(fault=fault))

    assert await system.free_rooms() == 10


@pytest.mark.parametrize("action", ["retry", "compensate"])
async def test_rejection_of_a_local_pivot_is_final_after_an_attempt_in_doubt(
    trips: Trips, action: str
) -> None:
    trip_id = await trips.park_at(trips, "confirm")
    trips.errors["confirm"] = RejectedError("the trip is too expensive", code="over-budget")
    await trips.act(action, trip_id)
    assert (await trips.wait(trip_id)).state == "compensated"


async def test_compensation_of_a_rejected_local_step_can_be_repeated(
    system: System, monkeypatch: pytest.MonkeyPatch
) -> None:
    saga = Saga("book", input=Rooms, retry=TWO_ATTEMPTS, completion_retry=TWO_ATTEMPTS)
    execute, compensated = LocalStepRunner.execute, []

    async def lose_first_response(
        runner: LocalStepRunner, activity: Activity, attempt: ActivityAttempt
    ) -> object:
        with suppress(RejectedError) if attempt.number == 1 else nullcontext():
            result = await execute(runner, activity, attempt)
        if attempt.number == 1:
            raise LOST
        return result

    async def accept(tx: Transaction, run: SagaRun[Rooms]) -> None: ...

    async def reject(tx: Transaction, run: SagaRun[Rooms]) -> None:
        raise RejectedError("the trip is too expensive")

    for function in (accept, reject):

        @saga.local()(function).compensate
        async def compensate(
            tx: Transaction, run: SagaRun[Rooms], result: None, name: str = function.__name__
        ) -> None:
            compensated.append(name)

    monkeypatch.setattr(LocalStepRunner, "execute", lose_first_response)
    async with system.running(saga):
        assert await system.run(saga) == "compensated"
    assert compensated == ["accept"]
