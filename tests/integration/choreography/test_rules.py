"""Tests of how a service applies its choreography rules to delivered events."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextvars import Context
from dataclasses import dataclass, replace
from typing import Any

import pytest
import pytest_asyncio
from pydantic import BaseModel, PositiveInt
from sqlalchemy import text

from dockyard import Action, ExternalCall, RejectedError, Service, ServiceSettings, Topic, Transaction, UnavailableError
from dockyard.choreography import ActionRule, CompensationRule, Publish
from dockyard.choreography.declarations import Rule
from dockyard.choreography.reactions import CompensationRejectedError
from dockyard.context.unit_of_work import open_unit
from dockyard.errors import IdempotencyKeyReusedError, InvalidRequestError, StartupError
from dockyard.handlers.executor import HandlerOptions
from dockyard.idempotency.barrier import BarrierKey, Operation
from dockyard.participant.action_command import ActionCommand, Pending, outcome_listeners
from dockyard.participant.action_handler import ActionHandler
from dockyard.participant.registered_actions import ParticipantRuntime
from dockyard.telemetry.tracing import parse_trace_id
from tests.conftest import DatabaseFactory
from tests.event_delivery import deliver, read_outbox
from tests.running_service import COUNT_LOCK_WAITERS, rows
from tests.tokens import AUTH_SETTINGS
from tests.waiting import until


class RoomRequest(BaseModel):
    rooms: PositiveInt


@dataclass
class Reservation:
    price: int


@dataclass
class TripRequested:
    rooms: int = 1
    needs_hotel: bool = True


@dataclass
class TripAborted:
    pass


@dataclass
class Outcome:
    summary: str


TRIPS = Topic("trips", events=[TripRequested, TripAborted], publishers=["trips"], subscribers=["hotels"])
OUTCOMES = Topic("outcomes", events=[Outcome], publishers=["hotels"], subscribers=[])
RESERVE_ROOM = Action("hotels", "reserve-room", request=RoomRequest, result=Reservation)
EXPIRY_SECONDS = 30

RULES: list[Rule] = [
    ActionRule(
        TRIPS,
        TripRequested,
        RESERVE_ROOM,
        when=lambda event: event.needs_hotel,
        request=lambda event: RoomRequest(rooms=event.rooms),
        expires_after=lambda event: EXPIRY_SECONDS,
        on_success=Publish(OUTCOMES, Outcome, lambda tx, event, room: Outcome(f"reserved for {room.price}")),
        on_rejection=Publish(OUTCOMES, Outcome, lambda tx, event, error: Outcome(error.code)),
    ),
    CompensationRule(
        TRIPS,
        TripAborted,
        RESERVE_ROOM,
        on_success=Publish(OUTCOMES, Outcome, lambda tx, event, room: Outcome(f"freed {room and room.price}")),
    ),
]


class Hotels:
    """A participant that records its committed effects. Its handlers raise `errors[transaction id]` if that is set."""

    def __init__(self, rules: Sequence[Rule] = RULES) -> None:
        self.service = Service[ServiceSettings]("hotels")
        self.effects: list[str] = []
        self.errors: dict[str, Exception] = {}
        self.service.choreography(rules, coordinator="trips")

        @self.service.action(RESERVE_ROOM)
        async def reserve(tx: Transaction, request: RoomRequest) -> Reservation:
            self._apply(tx, "reserve")
            return Reservation(100 * request.rooms)

        @reserve.compensate
        async def free(tx: Transaction, result: Reservation) -> None:
            self._apply(tx, "free")

    def _apply(self, tx: Transaction, effect: str) -> None:
        tx.after_commit(lambda: self.effects.append(f"{effect} {tx.id}"))
        if tx.id in self.errors:
            raise self.errors[tx.id]

    async def deliver(self, *events: tuple[str, object], **options: Any) -> None:
        await deliver(self.service, TRIPS, *events, **options)

    async def outcomes(self) -> list[str]:
        return [f"{key} {event.summary}" for key, event in await read_outbox(self.service, OUTCOMES)]

    async def scalar(self, query: str) -> Any:
        async with self.service.session() as session:
            return await session.scalar(text(query))


@pytest_asyncio.fixture
async def settings(make_database: DatabaseFactory) -> ServiceSettings:
    url = await make_database("hotels", seed_sql=["SELECT 1"])
    return ServiceSettings(database_url=url, http_port=1, admin_http_port=1, **AUTH_SETTINGS)


@pytest_asyncio.fixture
async def hotels(settings: ServiceSettings) -> AsyncIterator[Hotels]:
    hotels = Hotels()
    async with hotels.service.running(settings, background_tasks=False):
        yield hotels


async def test_each_event_of_a_batch_gets_its_own_outcome(hotels: Hotels) -> None:
    hotels.errors["b"] = RejectedError("no rooms", code="sold-out")
    await hotels.deliver(
        ("a", TripRequested(2)),
        ("b", TripRequested()),
        ("c", TripRequested(rooms=0)),
        ("d", TripRequested(needs_hotel=False)),
    )
    assert hotels.effects == ["reserve a"]
    assert sorted(await hotels.outcomes()) == ["a reserved for 200", "b sold-out", "c invalid-request"]


async def test_duplicates_repeat_the_outcome_but_not_the_effect(hotels: Hotels) -> None:
    await hotels.deliver(("a", TripRequested()), ("a", TripRequested()), ("a", TripAborted()))
    await hotels.deliver(("a", TripAborted()))
    assert hotels.effects == ["reserve a", "free a"]
    assert await hotels.outcomes() == ["a reserved for 100"] * 2 + ["a freed 100"] * 2


async def test_a_compensation_that_arrives_first_wins(hotels: Hotels) -> None:
    await hotels.deliver(("a", TripAborted()), ("a", TripRequested()))
    assert hotels.effects == []
    assert await hotels.outcomes() == ["a freed None", "a already-compensated"]


async def test_an_invalid_duplicate_of_an_applied_action_publishes_no_rejection(hotels: Hotels) -> None:
    await hotels.deliver(("a", TripRequested()))
    with pytest.raises(IdempotencyKeyReusedError):
        await hotels.deliver(("a", TripRequested(rooms=0)))
    assert await hotels.outcomes() == ["a reserved for 100"]


async def test_an_action_that_was_reported_as_invalid_never_runs_later(hotels: Hotels) -> None:
    hotels.errors["a"] = InvalidRequestError("this release knows no such room")
    await hotels.deliver(("a", TripRequested()), ("b", TripRequested(rooms=0)), ("b", TripRequested(rooms=0)))
    hotels.errors.clear()
    await hotels.deliver(("a", TripRequested()))
    with pytest.raises(IdempotencyKeyReusedError):
        await hotels.deliver(("b", TripRequested()))
    assert hotels.effects == []
    assert sorted(await hotels.outcomes()) == ["a invalid-request"] * 2 + ["b invalid-request"] * 2


async def test_a_late_event_starts_no_action_but_still_compensates(hotels: Hotels) -> None:
    await hotels.deliver(("a", TripRequested()), age_seconds=EXPIRY_SECONDS - 1)
    await hotels.deliver(("a", TripAborted()), ("b", TripRequested()), age_seconds=EXPIRY_SECONDS)
    assert hotels.effects == ["reserve a", "free a"]
    assert await hotels.outcomes() == ["a reserved for 100", "a freed 100"]


async def test_a_temporary_failure_is_retried_instead_of_published(hotels: Hotels) -> None:
    hotels.errors["a"] = UnavailableError("the room is locked")
    with pytest.raises(UnavailableError):
        await hotels.deliver(("a", TripRequested()))
    hotels.errors.clear()
    await hotels.deliver(("a", TripRequested()))
    assert await hotels.outcomes() == ["a reserved for 100"]


async def test_a_rejected_compensation_fails_its_event_and_can_be_retried(hotels: Hotels) -> None:
    await hotels.deliver(("a", TripRequested()))
    hotels.errors["a"] = RejectedError("the guest has arrived", code="checked-in")
    with pytest.raises(CompensationRejectedError, match="the guest has arrived"):
        await hotels.deliver(("a", TripAborted()))
    hotels.errors.clear()
    await hotels.deliver(("a", TripAborted()))
    assert await hotels.outcomes() == ["a reserved for 100", "a freed 100"]


async def test_an_event_older_than_the_retention_period_is_ignored(hotels: Hotels) -> None:
    await hotels.scalar("INSERT INTO dockyard.barrier_purge_watermark VALUES ('trip_0', 'trip_2') RETURNING after")
    await hotels.deliver(("trip_1", TripRequested()), ("trip_1", TripRequested()))
    await hotels.deliver(("trip_1", TripAborted()))
    assert (hotels.effects, await hotels.outcomes()) == ([], [])


async def test_the_outcome_continues_the_trace_and_the_record_names_the_coordinator(hotels: Hotels) -> None:
    await hotels.deliver(("a", TripRequested()), traceparent=f"00-{'a' * 32}-{'1' * 16}-01")
    assert parse_trace_id(await hotels.scalar("SELECT traceparent FROM dockyard.outbox")) == "a" * 32
    assert await hotels.scalar("SELECT coordinator FROM dockyard.barrier") == "trips"


async def test_a_rule_accepts_its_trigger_only_from_its_publisher(settings: ServiceSettings) -> None:
    def declare(publishers: Any) -> tuple[Topic, list[Rule]]:
        topic = Topic("trips", events=TRIPS.events, publishers=publishers, subscribers=["hotels"])
        return topic, [replace(rule, topic=topic) for rule in RULES]

    with pytest.raises(ValueError, match="could forge each other's events"):
        Hotels(declare(["trips", "flights"])[1])
    with pytest.raises(ValueError, match="no service may publish TripAborted"):
        declare({"trips": [TripRequested]})
    topic, rules = declare({"trips": [TripRequested], "flights": [TripAborted], "hotels": []})
    hotels = Hotels(rules)
    hotels.service.publishes(topic)
    async with hotels.service.running(settings, background_tasks=False):
        await deliver(hotels.service, topic, ("a", TripRequested()), ("a", TripAborted()), publisher="trips")
        await deliver(hotels.service, topic, ("b", TripRequested()), publisher="flights")
        assert (hotels.effects, await hotels.outcomes()) == (["reserve a"], ["a reserved for 100"])
        with pytest.raises(ValueError, match="'hotels' cannot publish TripAborted"):
            async with hotels.service.transaction() as tx:
                tx.publish(topic, TripAborted(), key="a")


def saga_step(transaction_id: str) -> ActionCommand:
    request = RoomRequest(rooms=1)
    return ActionCommand(RESERVE_ROOM, transaction_id, request=request, coordinator="trips", is_saga_step=True)


async def test_no_event_repeats_or_compensates_the_step_of_a_saga(hotels: Hotels) -> None:
    runtime = hotels.service.registry.context.get(ParticipantRuntime)
    await runtime.execute(saga_step("saga"))
    await hotels.deliver(*((key, event) for key in ("saga", "own") for event in (TripRequested(), TripAborted())))
    assert hotels.effects == ["reserve saga", "reserve own", "free own"]
    assert await hotels.outcomes() == ["own reserved for 100", "own freed 100"]


async def test_no_event_compensates_a_saga_step_that_commits_meanwhile(
    hotels: Hotels, settings: ServiceSettings
) -> None:
    context = hotels.service.registry.context

    async def abort() -> None:
        with pytest.raises(UnavailableError, match="has just run the step"):
            await hotels.deliver(("saga", TripAborted()))

    async with asyncio.TaskGroup() as group, open_unit(context) as unit:
        await context.get(ParticipantRuntime).execute_in_unit(unit, [saga_step("saga")])
        group.create_task(abort(), context=Context())
        await until(lambda: rows(settings.database_url, f"SELECT WHERE ({COUNT_LOCK_WAITERS}) > 0"))
    await hotels.deliver(("saga", TripAborted()))
    assert (hotels.effects, await hotels.outcomes()) == (["reserve saga"], [])


async def test_a_rule_without_an_implementation_stops_the_startup(settings: ServiceSettings) -> None:
    service = Service[ServiceSettings]("hotels")
    service.choreography(RULES)
    with pytest.raises(StartupError, match="reserve-room"):
        async with service.running(settings):
            pass


def test_rules_must_be_the_services_own_and_unambiguous() -> None:
    with pytest.raises(ValueError, match="flights cannot run"):
        Service[ServiceSettings]("flights").choreography(RULES)
    with pytest.raises(ValueError, match="two rules on TripAborted"):
        Service[ServiceSettings]("hotels").choreography([*RULES, RULES[1]])


async def never_called(tx: object, request: RoomRequest) -> Reservation:
    raise NotImplementedError


async def test_a_rule_publishes_the_result_of_an_outside_call_without_hooks(settings: ServiceSettings) -> None:
    service = Service[ServiceSettings]("hotels")

    @service.external_action(RESERVE_ROOM)
    async def reserve(call: ExternalCall, request: RoomRequest) -> Reservation:
        return Reservation(100)

    service.choreography(RULES[:1], coordinator="trips")  # It starts after the action.
    async with service.running(settings.model_copy(update={"recovery_min_age_seconds": 0}), background_tasks=False):
        await deliver(service, TRIPS, ("a", TripRequested()))
        await reserve.recover()
        assert await read_outbox(service, OUTCOMES) == [("a", Outcome("reserved for 100"))]


class AlwaysPending(ActionHandler[RoomRequest, Reservation]):
    """An action whose outcomes the test supplies later, as an outside system would."""

    async def execute_in_unit(self, unit: object, commands: Sequence[object]) -> list[Pending]:
        return [Pending() for _ in commands]


async def test_a_pending_outcome_is_published_once_after_a_restart(settings: ServiceSettings) -> None:
    service = Service[ServiceSettings]("hotels")
    service.registry.add_action(
        AlwaysPending(lambda: service.registry.context, RESERVE_ROOM, never_called, None, HandlerOptions())
    )
    service.choreography(RULES)
    async with service.running(settings, background_tasks=False):
        await deliver(service, TRIPS, ("a", TripRequested()), ("a", TripRequested()), ("b", TripRequested()))
        assert await read_outbox(service, OUTCOMES) == []
    outcomes = {"a": Reservation(70), "b": RejectedError("no rooms", code="sold-out"), "orchestrated": Reservation(1)}
    recorded = [(BarrierKey(key, RESERVE_ROOM.name, Operation.DO), outcome) for key, outcome in outcomes.items()]
    async with service.running(settings, background_tasks=False):
        for _ in range(2):
            async with open_unit(service.registry.context) as unit:
                for listener in unit.context.get(outcome_listeners):
                    await listener(unit, recorded)
        assert await read_outbox(service, OUTCOMES) == [("a", Outcome("reserved for 70")), ("b", Outcome("sold-out"))]
