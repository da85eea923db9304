"""The plans that saga declarations compile to, and the errors for invalid declarations."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import timedelta
from functools import partial
from typing import Any, cast

import pydantic
import pytest

from dockyard import Action, ExternalCall, RetryPolicy, Saga, SagaRun, Service, Transaction
from dockyard.saga.declaration.builder import compile_saga
from dockyard.saga.declaration.definition import InvalidSagaDefinitionError, LocalActivity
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


async def load_trips(tx: Transaction, runs: Sequence[SagaRun[Trip]]) -> None: ...


def describe(saga: Saga[Trip]) -> str:
    """Return the plan's groups, with a star on each step that has a compensation."""
    groups = compile_saga(saga).plan.groups()
    return " ".join(
        "|".join(step.name + "*" * bool(step.compensation) for step in group) for group in groups
    )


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
    assert (
        describe(booking.as_tcc(parallel=True))
        == f"start* check-visa hold-room*|hold-seat*|hold-return* {confirms}"
    )
    assert describe(booking.as_two_phase()) == (
        "start* check-visa prepare-room* prepare-seat* prepare-return* decide-commit"
        " commit-room|commit-seat|commit-return"
    )


def test_requests_are_built_in_order_without_running_the_saga() -> None:
    booking = Saga("book-trip", input=Trip)
    room = booking.step(ROOM, request)
    booking.step(SEAT, lambda run: Trip(run.id))
    booking.pivot(confirm_trip)
    assert booking.build_requests("trip_1", Trip("X1")) == [
        (ROOM, Trip("X1")),
        (SEAT, Trip("trip_1")),
    ]

    booking.step(VISA, lambda run: Trip(str(run[room])))
    with pytest.raises(LookupError, match="reserve-room has no result"):
        booking.build_requests("trip_1", Trip())


def test_second_call_of_an_action_has_its_own_idempotency_key() -> None:
    booking = Saga("book-trip", input=Trip)
    booking.step(SEAT, request)
    booking.step(SEAT, request, name="return")

    assert [activity.key for activity in compile_saga(booking).remote_activities] == [
        "reserve-seat",
        "return",
    ]


def test_local_activities_have_the_options_of_their_function_and_their_saga() -> None:
    booking = Saga("book-trip", input=Trip, group_commit=True)
    booking.local(name="hold", timeout_seconds=1)(confirm_trip).compensate(revert)
    booking.pivot(timeout_seconds=2, retry=RetryPolicy(max_attempts=3))(confirm_trip)
    booking.local(name="notify")(confirm_trip)
    booking.on_failure(timeout_seconds=3)(confirm_trip)
    booking.on_abort(timeout_seconds=4)(confirm_trip)
    booking.prefetch(load_trips)

    compiled = compile_saga(booking)

    activities = [
        activity
        for step in compiled.plan.steps
        for activity in (step.do, step.undo)
        if isinstance(activity, LocalActivity)
    ]
    assert [
        (activity.key, activity.name, activity.timeout_seconds)
        for activity in activities
        if activity.handler
    ] == [
        ("start", "confirm_trip", 3),
        ("hold", "confirm_trip", 1),
        ("hold", "revert", 1),
        ("confirm-trip", "confirm_trip", 2),
        ("notify", "confirm_trip", None),
    ]
    assert all(activity.group_commit for activity in activities)
    assert all(activity.prefetch is load_trips for activity in activities if activity.handler)
    assert compiled.plan.step("confirm-trip").retry.max_attempts == 3
    assert compiled.declaration.on_abort_timeout_seconds == 4


async def test_decorated_functions_can_be_called_directly() -> None:
    booking = Saga("book-trip", input=Trip)

    @booking.local()
    async def hold(tx: Transaction, run: SagaRun[Trip]) -> Trip:
        return run.input

    @booking.external(compensate=False)
    async def insure(call: ExternalCall, run: SagaRun[Trip]) -> Trip:
        return run.input

    @hold.compensate
    async def release(tx: Transaction, run: SagaRun[Trip], result: Trip) -> None: ...

    hooks = [
        booking.pivot(confirm_trip),
        booking.on_failure(confirm_trip),
        booking.on_abort()(confirm_trip),
    ]
    assert hooks == [confirm_trip] * 3
    assert booking.prefetch(load_trips) is load_trips
    tx, run = (
        cast("Transaction", None),
        compile_saga(booking).plan.new_run("trip_1", {"passport": "X1"}, {}),
    )
    assert await hold(tx, run) == await insure(cast("ExternalCall", None), run) == Trip("X1")
    await release(tx, run, Trip())


def test_partial_function_and_callable_object_keep_their_result_type() -> None:
    async def quote(currency: str, call: ExternalCall, run: SagaRun[Trip]) -> Trip:
        return run.input

    class Quote:
        async def __call__(self, call: ExternalCall, run: SagaRun[Trip]) -> Trip:
            return run.input

    booking = Saga("book-trip", input=Trip)
    steps = [booking.external()(partial(quote, "EUR")), booking.external()(Quote())]

    assert [(step.name, step._step.result_codec.type) for step in steps] == [
        ("quote", Trip),
        ("Quote", Trip),
    ]


async def pay_trip(run: SagaRun[Trip]) -> None: ...


async def book_trip(call: ExternalCall, run: SagaRun[Trip]) -> None: ...


def test_external_step_without_a_call_is_refused_with_the_remedy() -> None:
    async def with_default(run: "SagaRun[Trip]", currency: str = "EUR") -> None: ...  # noqa: UP037

    async def swapped(run: Any, call: ExternalCall) -> None: ...

    saga: Any = Saga("book-trip", input=Trip)
    for function in (pay_trip, with_default, swapped):
        with pytest.raises(TypeError, match=r"\(call, run\)`"):
            saga.external()(function)


def test_external_steps_with_long_names_get_different_actions() -> None:
    saga = Saga("book a trip", input=Trip)
    for name in ("a" * 59, "a" * 58):
        saga.external(name=name, compensate=False)(book_trip)

    assert len({activity.action.name for activity in compile_saga(saga).remote_activities}) == 2
    assert saga.build_requests("trip_1", Trip()) == []
    with pytest.raises(InvalidSagaDefinitionError, match="pass a `name`"):
        saga.external(name="book trip")(book_trip)


@pytest.mark.parametrize(
    ("decorator", "parameters"),
    [
        (lambda saga: saga.pivot, "tx, run"),
        (lambda saga: saga.pivot(timeout_seconds=1), "tx, run"),
        (lambda saga: saga.on_failure, "tx, run"),
        (lambda saga: saga.on_abort, "tx, run"),
        (lambda saga: saga.prefetch, "tx, runs"),
        (lambda saga: saga.local(), "tx, run"),
        (lambda saga: saga.local()(confirm_trip).compensate, "tx, run, result"),
        (lambda saga: saga.external(), "call, run"),
        (lambda saga: saga.external()(book_trip).compensate, "call, run, result"),
        (lambda saga: saga.external()(book_trip).cancel_pending, "call, run"),
    ],
)
def test_wrong_function_is_refused_where_it_is_declared(
    decorator: Callable[..., Any], parameters: str
) -> None:
    def not_async(*arguments: object) -> None: ...

    async def no_parameters() -> None: ...

    for function in (not_async, no_parameters):
        with pytest.raises(TypeError, match=rf"async def {function.__name__}\({parameters}\)"):
            decorator(Saga("book-trip", input=Trip))(function)


@pytest.mark.parametrize("function", [pay_trip, Trip(), lambda: Trip()])  # noqa: PLW0108  (a function without `run`)
def test_request_must_be_a_plain_function_of_the_run(function: Any) -> None:
    with pytest.raises(TypeError, match="lambda run:"):
        Saga("book-trip", input=Trip).step(ROOM, function)


def test_sensitive_fields_have_the_names_under_which_they_are_stored() -> None:
    Saga("a", input=ResolveRequest, sensitive=["transaction_ids"])
    Saga("b", input=AliasedTrip, sensitive=["passportNumber"])
    with pytest.raises(InvalidSagaDefinitionError, match="'passport' is not one of passportNumber"):
        Saga("c", input=AliasedTrip, sensitive=["passport"])


HOUR = timedelta(hours=1)


def add_wait(saga: Saga[Trip]) -> object:
    return saga.wait("approval", signal=Trip, timeout=HOUR)


def test_tcc_may_wait_before_its_first_hold_and_after_its_pivot() -> None:
    booking = Saga("book-trip", input=Trip)
    add_wait(booking)
    booking.step(ROOM, request)
    booking.pivot(confirm_trip)
    booking.sleep("pause", HOUR)

    assert (
        describe(booking.as_tcc()) == "start approval hold-room* decide-confirm confirm-room pause"
    )


def pivot_in_parallel(saga: Saga[Trip]) -> None:
    with saga.parallel():
        saga.pivot(confirm_trip)


@pytest.mark.parametrize(
    ("declare", "message"),
    [
        (lambda saga: None, "has no steps"),
        (
            lambda saga: [saga.step(ROOM, request), saga.step(ROOM, request)],
            "two steps are named reserve-room",
        ),
        (
            lambda saga: [saga.pivot(confirm_trip), saga.step(ROOM, request, pivot=True)],
            "only one pivot",
        ),
        (pivot_in_parallel, "cannot be in a parallel block"),
        (lambda saga: saga.local()(confirm_trip), "cannot compensate confirm-trip"),
        (
            lambda saga: saga.local(compensate=False)(confirm_trip).compensate(revert),
            "would never run",
        ),
        (lambda saga: saga.local()(count_nights), "count_nights: int must be a Pydantic model"),
        (
            lambda saga: saga.on_abort(timeout_seconds=0)(confirm_trip),
            "on_abort: timeout_seconds must be",
        ),
        (
            lambda saga: saga.pivot(timeout_seconds=-1)(confirm_trip),
            "confirm-trip: timeout_seconds must be",
        ),
        (lambda saga: saga.undo(ROOM), "cannot be reversed"),
        (
            lambda saga: saga.step(ROOM, request, pivot=True, when=request),
            "cannot have a condition",
        ),
        (
            lambda saga: saga.for_each(ROOM, request, key=str, max_items=0),
            "max_items must be 1 to 1000",
        ),
        (
            lambda saga: saga.wait("approval", signal=Trip, timeout=60),
            "must wait for a positive timedelta",
        ),
        (lambda saga: saga.sleep("pause", timedelta.max), "must wait for a positive timedelta"),
        (lambda saga: [saga.pivot(confirm_trip), add_wait(saga)], "pass a `default`"),
        (
            lambda saga: [saga.step(ROOM, request), add_wait(saga), saga.as_two_phase()],
            "keeps rows locked",
        ),
        (
            lambda saga: [
                saga.step(ROOM, request),
                late := saga.as_two_phase(),
                add_wait(saga),
                compile_saga(late),
            ],
            "locked",
        ),
        (
            lambda saga: [saga.step(ROOM, request), add_wait(saga), saga.as_tcc()],
            "could outlast the hold",
        ),
        (
            lambda saga: [saga.step(ROOM, request), add_wait(saga), saga.as_tcc(hold_timeout=HOUR)],
            "could outlast",
        ),
        (
            lambda saga: [
                saga.step(ROOM, request),
                saga.sleep("pause", request),
                saga.as_tcc(hold_timeout=HOUR),
            ],
            "could outlast",
        ),
        (
            lambda saga: [saga.on_abort(confirm_trip), saga.on_abort(confirm_trip)],
            "already declared",
        ),
        (lambda saga: [saga.pivot(confirm_trip), compile_saga(saga.as_tcc())], "nothing to hold"),
        (
            lambda saga: [
                saga.step(ROOM, request),
                saga.step(SEAT, request, pivot=True),
                compile_saga(saga.as_tcc()),
            ],
            "needs a local pivot",
        ),
        (
            lambda saga: [saga.step(ROOM, request), compile_saga(saga), saga.pivot(confirm_trip)],
            "before `service.coord",
        ),
        (
            lambda saga: [saga.step(ROOM, request), Service("trips").coordinator(saga, saga)],
            "declared twice",
        ),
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


def test_a_parallel_block_may_have_an_action_between_other_steps_in_every_mode() -> None:
    saga = Saga("book-trip", input=Trip)
    with saga.parallel():
        saga.local(name="first", compensate=False)(confirm_trip)
        saga.step(ROOM, lambda run: run.input)
        saga.local(name="last", compensate=False)(confirm_trip)

    variants = saga.as_tcc(), saga.as_tcc(parallel=True), saga.as_two_phase()
    assert [max(map(len, compile_saga(variant).plan.groups())) for variant in variants] == [3, 3, 1]
