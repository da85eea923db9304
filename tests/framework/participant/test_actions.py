"""Tests of `Service.action` against PostgreSQL: idempotency, compensation, TCC, two-phase commit and locks."""

import asyncio
from dataclasses import dataclass

import pytest

from dockyard import Action, ExecutionMode, InvalidRequestError, RejectedError, Service, Transaction
from dockyard.context.unit_of_work import open_unit
from dockyard.errors import (
    IdempotencyKeyReusedError,
    InDoubtError,
    StartupError,
    UnknownContractError,
)
from dockyard.idempotency.barrier import Operation
from dockyard.messaging.outbox import Publisher
from dockyard.participant.action_command import ActionCommand
from dockyard.participant.registered_actions import ParticipantRuntime
from tests.framework.participant.hotels import BLOCK, RESERVE, Reservation, Rooms, reserve
from tests.support.participant_commands import make_command, send_batch, summarise
from tests.support.running_service import RunningService, describe, run_service, together

DO, UNDO, CONFIRM = Operation.DO, Operation.UNDO, Operation.CONFIRM
IMMEDIATE, HOLD, PREPARE = ExecutionMode.IMMEDIATE, ExecutionMode.RESERVE, ExecutionMode.PREPARE


async def phases(hotels: RunningService) -> list[str]:
    return [phase for (phase,) in await hotels.rows("SELECT phase FROM journal ORDER BY number")]


async def free(hotels: RunningService) -> list[int]:
    return [count for (count,) in await hotels.rows("SELECT free FROM hotels ORDER BY name")]


@pytest.mark.parametrize("mode", ExecutionMode)
async def test_duplicate_gets_the_typed_result_and_a_different_request_is_refused(
    hotels: RunningService, mode: ExecutionMode
) -> None:
    results = [await hotels.execute(RESERVE, "t1", Rooms(count=3), mode=mode) for _ in range(2)]
    with pytest.raises(IdempotencyKeyReusedError):
        await hotels.execute(RESERVE, "t1", Rooms(count=4), mode=mode)
    await hotels.execute(RESERVE, "t1", None, CONFIRM, mode=mode)
    results.append(await hotels.execute(RESERVE, "t1", Rooms(count=3), mode=mode))

    assert results == [Reservation("alpha", 3, 7)] * 3
    assert await free(hotels) == [7, 10]


@pytest.mark.parametrize("mode", ExecutionMode)
async def test_rejection_is_final_and_has_nothing_to_undo(
    hotels: RunningService, mode: ExecutionMode
) -> None:
    for _ in range(2):
        with pytest.raises(RejectedError) as raised:
            await hotels.execute(RESERVE, "t1", Rooms(count=11), mode=mode)
        assert (raised.value.code, raised.value.details) == ("full", {"hotel": "alpha"})
        await hotels.rows("UPDATE hotels SET free = 100")

    assert await hotels.execute(RESERVE, "t1", None, UNDO, mode=mode) is None
    assert await phases(hotels) == []


@pytest.mark.parametrize("mode", ExecutionMode)
async def test_compensation_that_arrives_first_blocks_the_action(
    hotels: RunningService, mode: ExecutionMode
) -> None:
    assert await hotels.execute(RESERVE, "t1", None, UNDO, mode=mode) is None
    late = await together(hotels.execute(RESERVE, "t1", Rooms(), mode=mode))

    assert [describe(outcome) for outcome in late] == ["already-compensated"]
    assert await phases(hotels) == []


@pytest.mark.parametrize(
    ("mode", "operations", "expected"),
    [
        (IMMEDIATE, [UNDO], ["act", "compensate"]),
        (IMMEDIATE, [CONFIRM], ["act"]),
        (HOLD, [UNDO, CONFIRM], ["try", "cancel"]),
        (HOLD, [CONFIRM], ["try", "confirm"]),
        (HOLD, [CONFIRM, UNDO], ["try", "confirm", "compensate"]),
        (PREPARE, [UNDO], []),
        (PREPARE, [CONFIRM], ["act"]),
        (PREPARE, [CONFIRM, UNDO], ["act", "compensate"]),
    ],
)
async def test_each_completion_calls_the_right_handler_once(
    hotels: RunningService, mode: ExecutionMode, operations: list[Operation], expected: list[str]
) -> None:
    await hotels.execute(RESERVE, "t1", Rooms(count=2), mode=mode)
    for operation in operations * 2:
        await hotels.execute(RESERVE, "t1", None, operation, mode=mode)

    assert await phases(hotels) == expected
    assert await free(hotels) == [10 if UNDO in operations else 8, 10]
    assert await hotels.rows("SELECT step FROM dockyard.holds") == []
    assert (
        await hotels.rows("SELECT gid FROM pg_prepared_xacts WHERE database = current_database()")
        == []
    )


@pytest.mark.parametrize(("operation", "phase"), [(CONFIRM, "confirm"), (UNDO, "cancel")])
async def test_hold_can_still_end_after_its_handler_has_rejected(
    hotels: RunningService, operation: Operation, phase: str
) -> None:
    await hotels.execute(RESERVE, "t1", Rooms(), mode=HOLD)
    await hotels.rows("UPDATE hotels SET closed = true")
    with pytest.raises(InDoubtError, match="must not reject: the hotel is closed"):
        await hotels.execute(RESERVE, "t1", None, operation, mode=HOLD)

    await hotels.rows("UPDATE hotels SET closed = false")
    await hotels.execute(RESERVE, "t1", None, operation, mode=HOLD)

    assert await phases(hotels) == ["try", phase]
    assert await hotels.rows("SELECT FROM dockyard.holds") == []


async def test_confirm_without_an_action_is_rejected(hotels: RunningService) -> None:
    with pytest.raises(RejectedError) as raised:
        await hotels.execute(RESERVE, "t1", None, CONFIRM, mode=HOLD)

    assert raised.value.code == "hold-not-found"


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        (CONFIRM, UNDO, ["try", "confirm", "compensate"]),
        (UNDO, CONFIRM, ["try", "cancel"]),
        (UNDO, UNDO, ["try", "cancel"]),
    ],
)
async def test_completions_of_one_hold_on_two_replicas_run_one_after_the_other(
    hotels: RunningService, first: Operation, second: Operation, expected: list[str]
) -> None:
    await hotels.execute(RESERVE, "t1", Rooms(), mode=HOLD)
    async with asyncio.TaskGroup() as group, open_unit(hotels.context) as unit:
        command = ActionCommand(RESERVE, "t1", first, mode=HOLD)
        await hotels.context.get(ParticipantRuntime).execute_in_unit(unit, [command])
        group.create_task(hotels.execute(RESERVE, "t1", None, second, mode=HOLD))
        await hotels.wait_for_lock_waiter()

    assert await phases(hotels) == expected


async def test_failing_commands_leave_no_writes_and_do_not_fail_the_others(
    hotels: RunningService,
) -> None:
    requests = [
        Rooms(),
        Rooms(count=20),
        Rooms(fault="bug"),
        Rooms(fault="wrong-type"),
        Rooms(count=20, fault="unchecked"),
        Rooms("nowhere"),
        Rooms(count=2),
    ]
    outcomes = await together(
        *(hotels.execute(RESERVE, f"t{i}", request) for i, request in enumerate(requests))
    )

    errors = ["full", "ZeroDivisionError", "TypeError", "IntegrityError", "not-found"]
    assert [describe(outcome) for outcome in outcomes] == ["done", *errors, "done"]
    assert str(outcomes[3]) == "reserve must return Reservation, but returned Rooms"
    assert await hotels.rows("SELECT transaction_id FROM journal ORDER BY 1") == [("t0",), ("t6",)]
    assert await free(hotels) == [7, 10]
    assert await hotels.execute(RESERVE, "t2", Rooms()) == Reservation("alpha", 1, 6), (
        "a failure uses up no key"
    )
    assert await hotels.execute(RESERVE, "t5", Rooms()) == Reservation("alpha", 1, 5), (
        "nor does a refusal"
    )


@pytest.mark.parametrize("mode", [IMMEDIATE, HOLD, PREPARE])
async def test_two_steps_of_one_transaction_are_independent(
    hotels: RunningService, mode: ExecutionMode
) -> None:
    steps = {"outbound": Rooms("alpha", 1), "return": Rooms("beta", 2)}
    results = await together(
        *(hotels.execute(RESERVE, "t1", steps[step], step=step, mode=mode) for step in steps)
    )
    await hotels.execute(RESERVE, "t1", None, UNDO, step="outbound", mode=mode)
    await hotels.execute(RESERVE, "t1", None, CONFIRM, step="return", mode=mode)

    assert results == [Reservation("alpha", 1, 9), Reservation("beta", 2, 8)]
    assert await free(hotels) == [10, 8]


async def test_trail_shows_each_action_of_a_transaction_including_a_prepared_one(
    hotels: RunningService,
) -> None:
    await hotels.execute(BLOCK, "t/1", Rooms("beta"))
    await hotels.execute(RESERVE, "t/1", Rooms("alpha"), mode=PREPARE)

    trail = (await hotels.http.get("/v1/transactions/t/1/trail")).json()

    effects = [(effect["description"], effect["final"]) for effect in trail["active_effects"]]
    assert effects == [("block done", True), ("reserve prepared", False)]
    assert [(hold["description"], hold["until"]) for hold in trail["holds"]] == [
        ("rows locked by a prepared transaction", None)
    ]


async def test_id_that_is_too_long_to_prepare_can_still_be_rolled_back(
    hotels: RunningService,
) -> None:
    with pytest.raises(InvalidRequestError, match="at most 175 characters"):
        await hotels.execute(RESERVE, "t" * 176, Rooms(), mode=PREPARE)

    assert await hotels.execute(RESERVE, "t" * 176, None, UNDO, mode=PREPARE) is None
    assert await hotels.execute(RESERVE, "t" * 175, Rooms(), mode=PREPARE) == Reservation(
        "alpha", 1, 9
    )


async def test_own_api_shares_idempotency_with_coordinators_and_binds_keys(
    hotels: RunningService,
) -> None:
    reservation = await reserve(Rooms(), transaction_id="t1", key="k1")
    with pytest.raises(IdempotencyKeyReusedError):
        await reserve(Rooms(), transaction_id="t2", key="k1")
    await reserve(Rooms(), key="k2")

    assert await hotels.execute(RESERVE, "t1", Rooms()) == reservation
    assert await reserve.undo("t1", key="k1") == reservation
    assert await reserve.undo("key:k2") == Reservation("alpha", 1, 8)
    assert await free(hotels) == [10, 10]


async def call_directly(transaction_id: str) -> list[str]:
    """Perform and undo a reservation, as the service's own API would."""
    calls = (
        reserve(Rooms(), transaction_id=transaction_id, key="k1"),
        reserve.undo(transaction_id, key="k2"),
    )
    return [describe(outcome) for outcome in await together(*calls)]


async def test_own_api_cannot_change_a_sagas_transaction_before_or_after_its_action(
    hotels: RunningService,
) -> None:
    trip_id = hotels.context.ids.new("trip")

    assert await call_directly(trip_id) == ["coordinated-transaction"] * 2
    assert await hotels.execute(RESERVE, trip_id, Rooms(), coordinator="trips") == Reservation(
        "alpha", 1, 9
    )
    assert await call_directly(trip_id) == ["coordinated-transaction"] * 2
    assert await phases(hotels) == ["act"]

    await hotels.execute(RESERVE, trip_id, None, UNDO, coordinator="trips")
    assert await phases(hotels) == ["act", "compensate"]

    # The same applies to the records of a saga's local steps, and to any other id that has a coordinator.
    await hotels.execute(RESERVE, "t1", Rooms(), coordinator="trips")
    for transaction_id in (f"saga:{trip_id}/cancel", "t1"):
        assert await call_directly(transaction_id) == ["coordinated-transaction"] * 2
    assert await phases(hotels) == ["act", "compensate", "act"]


async def test_key_that_is_only_bound_to_a_transaction_has_nothing_to_undo(
    hotels: RunningService,
) -> None:
    await reserve(Rooms(), transaction_id="t1", key="k1")

    assert await reserve.undo("key:k1") is None
    assert await phases(hotels) == ["act"]


async def test_commit_of_a_prepared_transaction_wakes_the_outbox_relay(
    hotels: RunningService, monkeypatch: pytest.MonkeyPatch
) -> None:
    woken = asyncio.Event()
    monkeypatch.setattr(hotels.context.get(Publisher), "wake_relay", woken.set)
    await hotels.execute(RESERVE, "t1", Rooms(), mode=PREPARE)
    await hotels.execute(RESERVE, "t1", None, CONFIRM, mode=PREPARE)

    assert woken.is_set()


async def test_missing_handlers_are_named_in_the_error(hotels: RunningService) -> None:
    await hotels.execute(BLOCK, "t1", Rooms())
    with pytest.raises(UnknownContractError, match=r"declare it with @block\.compensate"):
        await hotels.execute(BLOCK, "t1", None, UNDO)
    with pytest.raises(UnknownContractError, match=r"declare it with @block\.try_"):
        await hotels.execute(BLOCK, "t2", Rooms(), mode=HOLD)


async def test_grpc_returns_the_encoded_result_and_names_an_unknown_action(
    hotels: RunningService,
) -> None:
    unknown = Action("hotels", "upgrade", request=Rooms)
    async with hotels.grpc("internal") as channel:
        done, refused = await send_batch(
            channel, make_command(RESERVE, Rooms(), "t1"), make_command(unknown, Rooms(), "t2")
        )

    assert RESERVE.result_codec.decode(done.result) == Reservation("alpha", 1, 9)
    assert summarise(refused) == "fault unknown-contract"
    assert refused.fault.message == "hotels has no action upgrade; its actions are: block, reserve"


async def test_wrong_declarations_fail_before_the_service_starts(hotels_url: str) -> None:
    async def handler(tx: Transaction, request: Rooms) -> None: ...

    service = Service("hotels")
    service.action(BLOCK)(handler).try_(handler)
    service.command(name="reserve")(handler)

    for declare in (
        service.action(BLOCK),
        service.command(name="block"),
        service.command(name="reserve"),
    ):
        with pytest.raises(ValueError, match="already has an action or command"):
            declare(handler)
    with pytest.raises(ValueError, match="an action of hotels, not of flights"):
        Service("flights").action(BLOCK)(handler)
    with pytest.raises(StartupError, match=r"add @handler\.confirm and @handler\.cancel"):
        async with run_service(service, hotels_url):
            pass


async def test_trail_names_the_step_and_shows_an_empty_compensation(hotels: RunningService) -> None:
    await hotels.execute(RESERVE, "t1", Rooms(), step="outbound")
    for step in ("outbound", "return"):
        await hotels.execute(RESERVE, "t1", None, UNDO, step=step)

    trail = (await hotels.http.get("/v1/transactions/t1/trail")).json()

    assert {event["description"] for event in trail["events"]} == {
        "outbound done",
        "outbound compensated",
        "nothing to undo for return",
    }


@pytest.mark.parametrize(
    ("commands", "expected"),
    [
        ([(DO, HOLD), (UNDO, IMMEDIATE)], ["reserve held", "reserve cancelled"]),
        (
            [(DO, HOLD), (CONFIRM, HOLD), (UNDO, HOLD)],
            ["reserve held", "reserve confirmed", "reserve compensated"],
        ),
        (
            [(DO, HOLD), (UNDO, HOLD), (CONFIRM, HOLD)],
            ["reserve held", "reserve cancelled", "nothing to confirm for reserve"],
        ),
        ([(UNDO, HOLD)], ["nothing to undo for reserve"]),
        ([(DO, PREPARE), (UNDO, PREPARE)], ["reserve rolled back, if it was prepared"]),
    ],
)
async def test_trail_names_what_a_command_did_whatever_it_asked_for(
    hotels: RunningService, commands: list[tuple[Operation, ExecutionMode]], expected: list[str]
) -> None:
    for operation, mode in commands:
        await hotels.execute(
            RESERVE, "t1", Rooms() if operation is DO else None, operation, mode=mode
        )

    trail = (await hotels.http.get("/v1/transactions/t1/trail")).json()

    assert [event["description"] for event in trail["events"]] == expected


async def test_action_without_a_needed_compensation_does_not_run(hotels: RunningService) -> None:
    commands = [
        make_command(action, Rooms(), "t1", needs_compensation=True) for action in (BLOCK, RESERVE)
    ]
    async with hotels.grpc("internal") as channel:
        blocked, reserved = await send_batch(channel, *commands)

    assert "@block.compensate, or pass `compensate=False`" in blocked.fault.message
    assert reserved.HasField("result")
    assert await phases(hotels) == ["act"]


@dataclass
class Booking:
    reference: str


def test_a_describe_function_that_fails_does_not_hide_the_result() -> None:
    action = Action(
        "hotels",
        "book",
        request=Booking,
        result=Booking,
        describe=lambda it: it.reference.split("-")[1],
    )

    assert action.describe_result(Booking("ritz-12")) == "12"
    assert action.describe_result(Booking("12")) == "reference: 12; `describe` raised IndexError"
