"""The plans that saga declarations compile to, and the errors for invalid declarations."""

from collections.abc import Callable
from dataclasses import dataclass

import pydantic
import pytest

from dockyard import Action, Saga, SagaRun, Service, Transaction
from dockyard.saga import InvalidSagaDefinitionError
from dockyard.v1.coordination_pb2 import ResolveRequest


@dataclass
class Trip:
    passport: str = ""


class AliasedTrip(pydantic.BaseModel):
    passport: str = pydantic.Field(alias="passportNumber")


ROOM = Action("hotels", "reserve-room", request=Trip, resource="room")
SEAT = Action("flights", "reserve-seat", request=Trip, resource="seat")
VISA = Action("visas", "check-visa", request=Trip)


def request(run: SagaRun[Trip]) -> Trip:
    return run.input


async def confirm_trip(tx: Transaction, run: SagaRun[Trip]) -> None: ...


async def count_nights(tx: Transaction, run: SagaRun[Trip]) -> int:
    return 1


async def revert(tx: Transaction, run: SagaRun[Trip], result: None) -> None: ...


def describe(saga: Saga[Trip]) -> str:
    """Return the plan's groups, with a star on each step that has a compensation."""
    groups = saga.compile().plan.groups()
    return " ".join("|".join(step.name + "*" * bool(step.compensation) for step in group) for group in groups)


def test_one_declaration_compiles_to_all_three_protocols() -> None:
    booking = Saga("book-trip", input=Trip)
    booking.step(VISA, request, compensate=False)
    with booking.parallel():
        booking.step(ROOM, request)
        booking.step(SEAT, request)
    booking.step(SEAT, request, name="return")
    tcc = booking.as_tcc()
    booking.pivot(confirm_trip)
    booking.on_failure(confirm_trip)
    confirms = "decide-confirm confirm-room|confirm-seat|confirm-return"

    assert describe(booking) == "start* check-visa reserve-room*|reserve-seat* return* confirm-trip"
    assert describe(tcc) == f"start* check-visa hold-room*|hold-seat* hold-return* {confirms}"
    assert describe(booking.as_tcc(parallel=True)) == f"start* check-visa hold-room*|hold-seat*|hold-return* {confirms}"
    assert describe(booking.as_two_phase()) == (
        "start* check-visa prepare-room* prepare-seat* prepare-return* decide-commit"
        " commit-room|commit-seat|commit-return"
    )


def test_requests_are_built_in_order_without_running_the_saga() -> None:
    booking = Saga("book-trip", input=Trip)
    room = booking.step(ROOM, request)
    booking.step(SEAT, lambda run: Trip(run.id))
    booking.pivot(confirm_trip)
    assert booking.build_requests("trip_1", Trip("X1")) == [(ROOM, Trip("X1")), (SEAT, Trip("trip_1"))]

    booking.step(VISA, lambda run: Trip(str(run[room])))
    with pytest.raises(LookupError, match="reserve-room has no result"):
        booking.build_requests("trip_1", Trip())


def test_second_call_of_an_action_has_its_own_idempotency_key() -> None:
    booking = Saga("book-trip", input=Trip)
    booking.step(SEAT, request)
    booking.step(SEAT, request, name="return")

    commands = [call("trip_1/again", {}, {}) for call in booking.compile().remote_calls]

    assert [(command.transaction_id, command.name) for command in commands] == [
        ("trip_1", "reserve-seat"),
        ("trip_1", "return"),
    ]


def test_sensitive_fields_have_the_names_under_which_they_are_stored() -> None:
    Saga("a", input=ResolveRequest, sensitive=["transaction_ids"])
    Saga("b", input=AliasedTrip, sensitive=["passportNumber"])
    with pytest.raises(InvalidSagaDefinitionError, match="'passport' is not one of passportNumber"):
        Saga("c", input=AliasedTrip, sensitive=["passport"])


def pivot_in_parallel(saga: Saga[Trip]) -> None:
    with saga.parallel():
        saga.pivot(confirm_trip)


@pytest.mark.parametrize(
    ("declare", "message"),
    [
        (lambda saga: None, "has no steps"),
        (lambda saga: [saga.step(ROOM, request), saga.step(ROOM, request)], "two steps are named reserve-room"),
        (lambda saga: [saga.pivot(confirm_trip), saga.step(ROOM, request, pivot=True)], "only one pivot"),
        (pivot_in_parallel, "cannot be in a parallel block"),
        (lambda saga: saga.local()(confirm_trip), "cannot compensate confirm-trip"),
        (lambda saga: saga.local(compensate=False)(confirm_trip).compensate(revert), "would never run"),
        (lambda saga: saga.local()(count_nights), "count_nights must return None, a Pydantic model"),
        (lambda saga: saga.undo(ROOM), "cannot be reversed"),
        (lambda saga: [saga.on_abort(confirm_trip), saga.on_abort(confirm_trip)], "already declared"),
        (lambda saga: [saga.pivot(confirm_trip), saga.as_tcc().compile()], "nothing to hold"),
        (
            lambda saga: [saga.step(ROOM, request), saga.step(SEAT, request, pivot=True), saga.as_tcc().compile()],
            "needs a local pivot",
        ),
        (lambda saga: [saga.step(ROOM, request), saga.compile(), saga.pivot(confirm_trip)], "before `service.coord"),
        (lambda saga: [saga.step(ROOM, request), Service("trips").coordinator(saga, saga)], "declared twice"),
    ],
)
def test_invalid_declaration_is_rejected_before_the_service_starts(
    declare: Callable[[Saga[Trip]], object], message: str
) -> None:
    saga = Saga("book-trip", input=Trip)

    def declare_and_register() -> None:
        declare(saga)
        Service("trips").coordinator(saga)

    with pytest.raises(InvalidSagaDefinitionError, match=message):
        declare_and_register()
