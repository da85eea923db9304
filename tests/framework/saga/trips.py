"""A small coordinator whose steps a test can fail or pause, and a scripted participant for it."""

import asyncio
import secrets
from collections import defaultdict
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from datetime import date
from typing import Any, Literal, Self

import grpc
import httpx
from sqlalchemy import text

from dockyard import (
    ExternalCall,
    InDoubtError,
    RetryPolicy,
    Saga,
    SagaRun,
    SagaStatus,
    Service,
    ServiceSettings,
    Transaction,
)
from dockyard.admin.audit_trail import (
    ActiveEffect,
    AuditTrail,
    HoldInterval,
    TrailEvent,
    trail_to_proto,
)
from dockyard.clock import SystemClock
from dockyard.context.framework_context import FrameworkContext
from dockyard.participant.action import Action
from dockyard.participant.servicer import PARTICIPANT_SERVICE, ParticipantServicer
from dockyard.saga.coordinator.outcome_service import OutcomeService
from dockyard.v1 import participant_pb2
from tests.support.running_service import RunningService
from tests.support.socket_servers import serve_grpc
from tests.support.tokens import bearer
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until

EFFECTS_DDL = "CREATE TABLE effects (number serial, trip_id text, effect text)"
INSERT_EFFECT = text("INSERT INTO effects (trip_id, effect) VALUES (:trip_id, :effect)")
SELECT_EFFECTS = text("SELECT effect FROM effects WHERE trip_id = :trip_id ORDER BY number")
TWO_ATTEMPTS = RetryPolicy(max_attempts=2, first_delay_seconds=0, max_delay_seconds=0.01)


@dataclass(frozen=True)
class TripRequest:
    nights: int = 2
    passport: str = "P-123"


@dataclass(frozen=True)
class RoomRequest:
    nights: int


@dataclass(frozen=True)
class Reservation:
    price: int
    arrival: date


@dataclass(frozen=True)
class Points:
    amount: int


RESERVE_ROOM = Action(
    "hotels", "reserve-room", request=RoomRequest, result=Reservation, resource="room"
)
SEND_VOUCHER = Action("hotels", "send-voucher", request=RoomRequest)
BROKEN = InDoubtError("the server failed", code="internal")
ARRIVAL = date(2030, 5, 17)


@dataclass
class Script:
    """What happens at named points: each raises its error, and waits while it is paused."""

    errors: dict[str, Exception] = field(default_factory=dict)
    reached: list[str] = field(default_factory=list)
    _paused: dict[str, asyncio.Event] = field(default_factory=dict)

    def pause(self, point: str) -> asyncio.Event:
        """Block the point until the returned event is set."""
        return self._paused.setdefault(point, asyncio.Event())

    async def reach(self, point: str) -> None:
        self.reached.append(point)
        if point in self._paused:
            await self._paused[point].wait()
        if point in self.errors:
            raise self.errors[point]

    async def until_reached(self, point: str, times: int = 1) -> None:
        async def is_reached() -> bool:
            return self.reached.count(point) >= times

        await until(is_reached)

    def release_all(self) -> None:
        for event in self._paused.values():
            event.set()


class FakeParticipant(Script):
    """The hotels service. Its points are named like `do reserve-room`, and its effects make up its audit trail."""

    def __init__(self) -> None:
        super().__init__()
        self.address = ""
        self.commands: list[participant_pb2.Command] = []
        # By transaction and step: whether the effect is final.
        self.effects: defaultdict[str, dict[str, bool]] = defaultdict(dict)

    async def execute(self, command: participant_pb2.Command) -> bytes:
        operation = (
            participant_pb2.Operation.Name(command.operation).removeprefix("OPERATION_").lower()
        )
        self.commands.append(command)
        await self.reach(f"{operation} {command.step}")
        effects = self.effects[command.transaction_id]
        if operation == "undo":
            effects.pop(command.step, None)
        else:
            effects[command.step] = operation == "confirm" or not command.mode
        if (operation, command.action) != ("do", RESERVE_ROOM.name):
            return b""
        nights = RESERVE_ROOM.request_codec.decode(command.request).nights
        return RESERVE_ROOM.result_codec.encode(Reservation(100 * nights, ARRIVAL))

    async def read_trail(self, transaction_id: str) -> participant_pb2.Trail:
        await self.reach("trail")
        now, effects = SystemClock().now(), self.effects[transaction_id]
        trail = AuditTrail(
            transaction_id,
            [TrailEvent(now, f"{step} applied", step) for step in effects],
            [HoldInterval("room", now, None) for is_final in effects.values() if not is_final],
            [ActiveEffect(f"{step} applied", step, is_final) for step, is_final in effects.items()],
        )
        return trail_to_proto(trail)


@asynccontextmanager
async def serve_participant() -> AsyncIterator[FakeParticipant]:
    participant = FakeParticipant()
    servicer = ParticipantServicer(
        participant.execute, participant.read_trail, SystemClock(), WAIT_TIMEOUT_SECONDS
    )
    async with serve_grpc(PARTICIPANT_SERVICE, servicer.add_to) as (participant.address, _):
        try:
            yield participant
        finally:
            participant.release_all()


async def until_joined(context: FrameworkContext) -> None:
    """Wait until a coordinator has its lease. A saga that starts earlier has to wait for a poll."""

    async def has_joined() -> bool:
        return bool(context.membership.token)

    await until(has_joined)


class Trips(Script):
    """One replica of the coordinator. Each local function writes an effect, then reaches the point of that name."""

    def __init__(self) -> None:
        super().__init__()
        self.booking = self._declare_booking()
        self.tcc, self.two_phase = self.booking.as_tcc(), self.booking.as_two_phase()
        self.cancellation = self._declare_cancellation()
        self.prepaid = self._declare_prepaid()
        self._serve(self.booking, self.tcc, self.two_phase, self.cancellation, self.prepaid)

    def _serve(self, *sagas: Saga[TripRequest]) -> None:
        """Create the service that runs the sagas, and an operator's client for it."""
        self.service = Service("trips")
        self.sagas = self.service.coordinator(*sagas)
        self.admin = httpx.AsyncClient(
            transport=httpx.ASGITransport(self.service.admin_app),
            base_url="http://admin",
            headers=bearer("olga", "operator"),
        )

    def _new_saga(self, name: str) -> Saga[TripRequest]:
        saga = Saga(
            name,
            input=TripRequest,
            sensitive=["passport"],
            retry=TWO_ATTEMPTS,
            completion_retry=TWO_ATTEMPTS,
            outage_wait_seconds=0,
        )

        @saga.on_failure
        async def fail(tx: Transaction, run: SagaRun[TripRequest]) -> None:
            await self._write(tx, "fail", run.failure.code)

        @saga.on_abort
        async def abort(tx: Transaction, run: SagaRun[TripRequest]) -> None:
            await self._write(tx, "abort", run.failure.code)

        return saga

    def _declare_booking(self) -> Saga[TripRequest]:
        booking = self._new_saga("book-trip")

        @booking.local(timeout_seconds=WAIT_TIMEOUT_SECONDS)
        async def award(tx: Transaction, run: SagaRun[TripRequest]) -> Points:
            await self._write(tx, "award")
            return Points(10 * run.input.nights)

        @award.compensate
        async def revoke(tx: Transaction, run: SagaRun[TripRequest], points: Points) -> None:
            await self._write(tx, "revoke", points.amount)

        self.room = room = booking.step(
            RESERVE_ROOM, _room_request, timeout_seconds=WAIT_TIMEOUT_SECONDS
        )

        @booking.pivot
        async def confirm(tx: Transaction, run: SagaRun[TripRequest]) -> None:
            await self._write(
                tx, "confirm", run[room].price, run[room].arrival.year, run[award].amount
            )

        booking.step(SEND_VOUCHER, _room_request, timeout_seconds=WAIT_TIMEOUT_SECONDS)
        return booking

    def _declare_cancellation(self) -> Saga[TripRequest]:
        cancellation = self._new_saga("cancel-trip")
        cancellation.undo(RESERVE_ROOM, pivot=True, timeout_seconds=WAIT_TIMEOUT_SECONDS)
        cancellation.undo(SEND_VOUCHER, timeout_seconds=WAIT_TIMEOUT_SECONDS)

        @cancellation.local(timeout_seconds=WAIT_TIMEOUT_SECONDS)
        async def mark_cancelled(tx: Transaction, run: SagaRun[TripRequest]) -> None:
            await self._write(tx, "mark-cancelled")

        return cancellation

    def _declare_prepaid(self) -> Saga[TripRequest]:
        """Declare a saga whose pivot is in another system."""
        prepaid = self._new_saga("prepaid-trip")
        prepaid.step(RESERVE_ROOM, _room_request, timeout_seconds=WAIT_TIMEOUT_SECONDS)

        @prepaid.external(pivot=True, timeout_seconds=WAIT_TIMEOUT_SECONDS)
        async def pay(call: ExternalCall, run: SagaRun[TripRequest]) -> None:
            await self.reach("pay")

        return prepaid

    async def _write(self, tx: Transaction, point: str, *details: object) -> None:
        await tx.connection.execute(
            INSERT_EFFECT, {"trip_id": tx.id, "effect": " ".join(map(str, (point, *details)))}
        )
        await self.reach(point)

    @asynccontextmanager
    async def running(self, settings: ServiceSettings, **options: Any) -> AsyncIterator[Self]:
        async with self.service.running(settings, **options), self.admin:
            if options.get("background_tasks", True):
                await until_joined(self.service.registry.context)
            try:
                yield self
            finally:
                self.release_all()

    async def start(
        self, saga: Saga[TripRequest] | None = None, saga_id: str = "", nights: int = 2
    ) -> str:
        async with self.service.transaction() as tx:
            saga_id = saga_id or tx.new_id("trip")
            self.sagas.start(tx, saga or self.booking, saga_id, TripRequest(nights))
        return saga_id

    async def wait(self, saga_id: str) -> SagaStatus:
        return await self.sagas.wait(saga_id, WAIT_TIMEOUT_SECONDS)

    async def run(
        self, state: str, saga: Saga[TripRequest] | None = None, saga_id: str = ""
    ) -> str:
        """Start a saga, check the state in which it stops, and return its id."""
        saga_id = await self.start(saga, saga_id)
        assert (await self.wait(saga_id)).state == state
        return saga_id

    async def abort(self, saga_id: str) -> bool:
        async with self.service.transaction() as tx:
            return await self.sagas.abort(tx, saga_id, "changed-mind", "the traveller cancelled")

    async def act(self, action: str, saga_id: str, key: str = "", **fields: object) -> str:
        """Send an operator's action, and return its outcome or its error code."""
        body = {"justification": "the hotel was down", **fields}
        headers = {"Idempotency-Key": key or secrets.token_hex()}
        response = (
            await self.admin.post(
                f"/v1/transactions/{saga_id}/{action}", json=body, headers=headers
            )
        ).json()
        return str(response.get("code") or response["action"]["outcome"])

    async def get(self, path: str = "", **params: Any) -> Any:
        """Read from the admin API."""
        return (
            (await self.admin.get(f"/v1/transactions{path}", params=params))
            .raise_for_status()
            .json()
        )

    async def park_compensating(self, hotels: FakeParticipant) -> str:
        """Park a booking whose room may be reserved and cannot be released."""
        hotels.errors |= dict.fromkeys(("do reserve-room", "undo reserve-room"), BROKEN)
        trip_id = await self.run("parked")
        hotels.errors.clear()
        return trip_id

    async def park_at(
        self, script: Script, point: str, saga: Saga[TripRequest] | None = None, saga_id: str = ""
    ) -> str:
        """Park a saga by failing one point, which works again afterwards."""
        script.errors[point] = BROKEN
        saga_id = await self.run("parked", saga, saga_id)
        del script.errors[point]
        return saga_id

    @property
    def outcomes(self) -> OutcomeService:
        return self.sagas._running().outcomes

    @asynccontextmanager
    async def grpc(
        self, listener: Literal["public", "internal"]
    ) -> AsyncIterator[grpc.aio.Channel]:
        running = RunningService(
            self.service, self.service.registry.context, "", self.admin, self.admin
        )
        async with running.grpc(listener) as channel:
            yield channel

    async def effects(self, trip_id: str) -> list[str]:
        async with self.service.context.database.read() as connection:
            return list((await connection.execute(SELECT_EFFECTS, {"trip_id": trip_id})).column())

    async def query(self, sql: str) -> list[Any]:
        """Run SQL in its own transaction, and return the first column."""
        async with self.service.context.database.transaction() as connection:
            result = await connection.session.execute(text(sql))
            return list(result.scalars()) if getattr(result, "returns_rows", True) else []

    async def until_lock_is_awaited(self) -> None:
        waiting = "SELECT 1 FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"
        await until(lambda: self.query(waiting))


def _room_request(run: SagaRun[TripRequest]) -> RoomRequest:
    return RoomRequest(run.input.nights)
