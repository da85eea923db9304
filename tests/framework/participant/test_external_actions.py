"""Tests of actions that call an outside system which fails, responds slowly or loses responses."""

import asyncio
import math
from collections.abc import AsyncIterator
from functools import partial
from typing import Any

import pytest

from dockyard import (
    Action,
    ExecutionMode,
    ExternalCall,
    InDoubtError,
    NotFoundError,
    RejectedError,
    Service,
    UnavailableError,
)
from dockyard.admin.audit_trail import read_trail
from dockyard.context.unit_of_work import open_unit
from dockyard.errors import StartupError
from dockyard.idempotency.barrier import Operation
from dockyard.participant import ManualActionRequiredError
from dockyard.participant.action_command import ActionCommand
from dockyard.participant.external.recovery import MAX_CONCURRENT_CALLS
from dockyard.participant.registered_actions import ParticipantRuntime
from dockyard.participant.retention import start_transaction_purge
from dockyard.participant.termination import CoordinatorDirectory, CoordinatorOutcome
from tests.framework.participant.expired_holds import FixedCoordinator
from tests.framework.participant.old_keys import EndedExcept, age, old_ids
from tests.framework.participant.visas import (
    APPLY,
    TRIPS,
    Application,
    Consulate,
    TripCancelled,
    Visa,
)
from tests.framework.participant.visas_replica import (
    CONFIRM,
    DO,
    IMMEDIATE,
    PREPARE,
    RESERVE,
    UNDO,
    Replica,
    open_replica,
)
from tests.support.event_delivery import deliver
from tests.support.jobs import run_jobs
from tests.support.running_service import COUNT_LOCK_WAITERS, describe, run_service, together
from tests.support.waiting import until

every_mode = pytest.mark.parametrize("mode", ExecutionMode)
holding_modes = pytest.mark.parametrize("mode", [RESERVE, PREPARE])


@pytest.fixture
def consulate() -> Consulate:
    return Consulate()


@pytest.fixture
async def visas(url: str, consulate: Consulate) -> AsyncIterator[Replica]:
    async with open_replica(url, consulate) as replica:
        yield replica


async def test_an_action_needs_only_its_function(url: str) -> None:
    service: Service[Any] = Service("visas")

    @service.external_action(Action("visas", "notify", request=Application))
    async def notify(call: ExternalCall, application: Application) -> None:
        assert len(call.idempotency_key) == 32

    async with run_service(service, url) as running:
        await notify(Application(), key="k")
        for error in await together(
            notify.undo("key:k"), running.execute(notify.action, "t1", Application(), mode=RESERVE)
        ):
            assert (
                describe(error) == "unknown-contract"
                and "declare it with @notify." in error.message
            )
    notify.try_(notify.function)
    with pytest.raises(StartupError, match=r"@notify\.confirm and @notify\.cancel"):
        async with run_service(service, url):
            pass


async def test_own_api_cannot_undo_a_coordinators_call(
    visas: Replica, consulate: Consulate
) -> None:
    await visas.send()
    (outcome,) = await together(visas.apply.undo("t1"))
    assert (describe(outcome), consulate.call_names) == ("coordinated-transaction", ["apply"])


async def test_duplicates_share_one_call_that_outlives_its_caller(
    visas: Replica, consulate: Consulate
) -> None:
    consulate.gate.clear()
    async with asyncio.TaskGroup() as group:
        first = group.create_task(visas.send())
        await visas.wait_for_calls("apply")
        first.cancel()
    assert (await visas.journal(), await visas.leftovers()) == (["applying"], ["call"])
    apply = partial(visas.running.execute, APPLY, "t1", coordinator="trips", is_saga_step=True)
    duplicates = asyncio.gather(*(apply(Application(name)) for name in ("ada", "ada", "bob")))
    assert await visas.send(mode=RESERVE) == "idempotency-key-reused"
    consulate.gate.set()
    assert [*await duplicates, await apply(Application())] == [Visa("ada-t1")] * 4
    assert (consulate.call_names, await visas.journal()) == (
        ["apply"],
        ["applying", "granted immediate"],
    )
    assert await visas.leftovers() == []


@pytest.mark.sweep_except(
    "retry-immediate-operations0-issued-journal0",
    "retry-reserve-operations2-released-journal2",
    "retry-prepare-operations5-issued-journal5",
    "recovery-immediate-operations1-withdrawn-journal1",
    "recovery-reserve-operations3-issued-journal3",
    "recovery-prepare-operations4-released-journal4",
)
@pytest.mark.parametrize(
    ("mode", "operations", "status", "journal"),
    [
        (IMMEDIATE, [DO], "issued", ["granted immediate"]),
        (
            IMMEDIATE,
            [DO, UNDO],
            "withdrawn",
            ["granted immediate", "withdrawing", "withdrawn ada-t1"],
        ),
        *(
            case
            for mode in (RESERVE, PREPARE)
            for case in (
                (mode, [DO, UNDO], "released", [f"granted {mode}"]),
                (mode, [DO, CONFIRM], "issued", [f"granted {mode}", "issuing", "issued"]),
            )
        ),
    ],
)
@pytest.mark.parametrize("finisher", ["retry", "recovery"])
async def test_a_call_with_a_lost_response_is_repeated_and_recorded_once(
    visas: Replica,
    mode: ExecutionMode,
    operations: list[Operation],
    status: str,
    journal: list[str],
    finisher: str,
) -> None:
    for operation in operations:
        await visas.lose_response(operation, mode)
        if finisher == "recovery":
            await visas.apply.recover()
            assert "call" not in await visas.leftovers()
        assert [await visas.send(operation, mode) for _ in range(2)] == ["done"] * 2
    assert [call.is_retry for _, call in visas.consulate.calls] == [False, True] * len(operations)
    assert (visas.consulate.statuses, await visas.journal()) == (
        {status: 1},
        ["applying", *journal],
    )
    assert await visas.leftovers() == []


@every_mode
async def test_an_action_whose_record_is_lost_is_undone_after_the_repair(
    visas: Replica, mode: ExecutionMode
) -> None:
    async def undo() -> object:
        return await visas.running.execute(
            APPLY, "t1", None, UNDO, mode=mode, action_succeeded=True
        )

    for _ in range(2):
        with pytest.raises(InDoubtError, match="has no record"):
            await undo()
    assert await visas.send(DO, mode) == "done"
    assert await undo() is not None


@every_mode
async def test_a_rejection_is_final(
    visas: Replica, consulate: Consulate, mode: ExecutionMode
) -> None:
    for _ in range(2):
        with pytest.raises(RejectedError, match="was refused") as rejection:
            await visas.running.execute(APPLY, "t1", Application("refused"), mode=mode)
        assert (rejection.value.code, rejection.value.details) == (
            "visa-refused",
            {"name": "refused"},
        )
    assert [await visas.send(CONFIRM, mode), await visas.send(UNDO, mode)] == [
        "hold-not-found",
        "nothing",
    ]
    assert (len(consulate.calls), await visas.journal(), await visas.leftovers()) == (
        1,
        ["applying", "visa-refused"],
        [],
    )


@pytest.mark.parametrize(
    "error", [UnavailableError("down"), NotFoundError("gone"), ZeroDivisionError()]
)
async def test_every_error_after_the_intent_is_in_doubt(visas: Replica, error: Exception) -> None:
    visas.consulate.errors_before.append(error)
    with pytest.raises(InDoubtError):
        await visas.apply(Application(), transaction_id="t1")
    assert await visas.apply(Application(), transaction_id="t1") == Visa("ada-t1")


@pytest.mark.real_timeouts
async def test_a_function_that_hangs_is_cancelled(url: str, consulate: Consulate) -> None:
    async with open_replica(url, consulate, declared={"timeout_seconds": 0.01}) as visas:
        consulate.gate.clear()
        with pytest.raises(InDoubtError, match="apply timed out"):
            await visas.apply(Application(), transaction_id="t1")


async def test_the_call_gets_the_deadline_and_does_not_begin_after_it(
    url: str, consulate: Consulate
) -> None:
    async with open_replica(url, consulate, declared={"timeout_seconds": 120}) as visas:
        runtime, command = (
            visas.running.context.get(ParticipantRuntime),
            ActionCommand(APPLY, "t1", DO, Application()),
        )
        now = visas.running.context.clock.monotonic()
        with pytest.raises(UnavailableError):
            await runtime.execute(command, now)
        assert (consulate.calls, await visas.leftovers()) == ([], [])
        await runtime.execute(command, now + 60)
        assert math.isclose(consulate.deadline, now + 60)


async def test_a_failing_hook_affects_only_its_own_command(
    visas: Replica, consulate: Consulate
) -> None:
    names = ["ada", "invalid", "banned", "unrecordable", "bob"]
    requests = (visas.apply(Application(name), transaction_id=name) for name in names)
    assert [type(outcome).__name__ for outcome in await together(*requests)] == [
        "Visa",
        "InvalidRequestError",
        "RejectedError",
        "ManualActionRequiredError",
        "Visa",
    ]
    assert [len(await visas.journal(name)) for name in names] == [2, 0, 0, 1, 2]
    assert (len(consulate.calls), await visas.leftovers()) == (3, ["call"])
    retries = (
        visas.apply(Application(), transaction_id="invalid"),
        visas.apply(Application("banned"), transaction_id="banned"),
    )
    assert list(map(describe, await together(*retries))) == ["done", "banned"]


@every_mode
async def test_a_compensation_that_arrives_first_blocks_the_action(
    visas: Replica, mode: ExecutionMode
) -> None:
    assert [await visas.send(UNDO, mode), await visas.send(DO, mode)] == [
        "nothing",
        "already-compensated",
    ]
    assert (visas.consulate.calls, await visas.leftovers()) == ([], [])


@pytest.mark.parametrize(
    ("mode", "name", "operation", "outcome", "calls"),
    [
        (IMMEDIATE, "ada", UNDO, "done", ["apply", "apply", "withdraw"]),
        (IMMEDIATE, "refused", UNDO, "nothing", ["apply", "apply"]),
        (RESERVE, "ada", UNDO, "done", ["reserve", "reserve", "release"]),
        (RESERVE, "ada", CONFIRM, "done", ["reserve", "reserve", "issue"]),
        (PREPARE, "refused", CONFIRM, "hold-not-found", ["reserve", "reserve"]),
    ],
)
@pytest.mark.parametrize("finisher", ["caller", "recovery"])
async def test_an_action_in_doubt_is_resolved_first(
    visas: Replica,
    mode: ExecutionMode,
    name: str,
    operation: Operation,
    outcome: str,
    calls: list[str],
    finisher: str,
) -> None:
    await visas.lose_response(DO, mode, name=name)
    if finisher == "recovery":
        await visas.lose_response(operation, mode)
        await visas.apply.recover()
        calls = [calls[0], *calls]
        assert await visas.leftovers() == []
    assert await visas.send(operation, mode) == outcome
    assert (visas.consulate.call_names, await visas.leftovers()) == (calls, [])


@holding_modes
async def test_a_confirm_in_doubt_is_resolved_and_then_compensated(
    visas: Replica, mode: ExecutionMode
) -> None:
    await visas.send(DO, mode)
    await visas.lose_response(CONFIRM, mode)
    assert await visas.send(UNDO) == "done"
    assert (visas.consulate.call_names, await visas.leftovers()) == (
        ["reserve", "issue", "issue", "withdraw"],
        [],
    )


@holding_modes
async def test_nothing_is_confirmed_or_prepared_after_a_cancel(
    visas: Replica, mode: ExecutionMode
) -> None:
    await visas.send(DO, mode)
    await visas.lose_response(UNDO, mode)
    assert await visas.send(CONFIRM, mode) == "nothing"
    assert await visas.send(DO, mode) == ("done" if mode is RESERVE else "already-compensated")
    assert (visas.consulate.call_names, await visas.leftovers()) == (
        ["reserve", "release"],
        ["call"],
    )


async def test_a_confirm_does_not_start_once_a_compensation_waits(visas: Replica) -> None:
    await visas.lose_response(DO, RESERVE)
    await visas.lose_response(UNDO, RESERVE)
    assert [await visas.send(DO, RESERVE), await visas.send(CONFIRM, RESERVE)] == [
        "done",
        "nothing",
    ]
    await visas.apply.recover()
    assert visas.consulate.statuses == {"released": 1}


async def test_a_try_in_flight_can_be_cancelled_without_its_result(
    url: str, consulate: Consulate
) -> None:
    async with open_replica(url, consulate, declared={"cancel_in_doubt": True}) as visas:
        consulate.gate.clear()
        async with asyncio.TaskGroup() as group:
            reserving = group.create_task(visas.send(DO, RESERVE))
            await visas.wait_for_calls("reserve")
            cancelling = group.create_task(visas.send(UNDO, RESERVE))
            await visas.wait_for_calls("reserve", "block")
            consulate.gate.set()
        assert [await reserving, await cancelling] == ["already-compensated", "nothing"]
        assert (consulate.statuses, await visas.journal(), await visas.leftovers()) == (
            {"blocked": 1},
            ["applying"],
            [],
        )
        # An action is always resolved, because only a try can be cancelled.
        await visas.lose_response(trip="t2")
        assert [await visas.send(UNDO, trip="t2"), consulate.call_names[-1]] == ["done", "withdraw"]


TWO_LOCK_WAITERS = """
    SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND datname = current_database() HAVING count(*) = 2
"""


async def test_two_replicas_repeat_one_call_and_record_it_once(
    url: str, consulate: Consulate
) -> None:
    consulate.gate.clear()
    open_concurrent = partial(open_replica, url, consulate, declared={"concurrent_attempts": True})
    async with open_concurrent() as visas, open_concurrent() as other:
        sends = asyncio.gather(visas.send(), other.send())
        await visas.wait_for_calls("apply", "apply")
        # Both wait for the step, so the second has begun its statement before the first records the result.
        async with open_unit(visas.running.context) as unit:
            await unit.connection.run("SELECT FROM dockyard.barrier FOR UPDATE")
            consulate.gate.set()
            await until(lambda: visas.running.rows(TWO_LOCK_WAITERS))
        assert list(await sends) == ["done", "done"]
    assert (consulate.statuses, await visas.journal()) == (
        {"issued": 1},
        ["applying", "granted immediate"],
    )


@pytest.mark.parametrize("mode", [IMMEDIATE, RESERVE])
async def test_commands_that_race_on_two_replicas_leave_no_effect(
    visas: Replica, url: str, consulate: Consulate, mode: ExecutionMode
) -> None:
    trips = [f"t{number}" for number in range(30)]
    await asyncio.gather(*(visas.send(DO, mode, trip=trip) for trip in trips[:15]))
    async with open_replica(url, consulate) as other:
        commands = [(visas, DO), (visas, CONFIRM), (other, UNDO), (other, DO), (visas, UNDO)]
        await asyncio.gather(
            *(
                each.send(operation, mode, trip=trip)
                for each, operation in commands
                for trip in trips
            )
        )
    assert {await visas.send(UNDO, mode, trip=trip) for trip in trips} <= {"done", "nothing"}
    await visas.apply.recover()
    assert set(consulate.statuses) <= {"withdrawn", "released"} and await visas.leftovers() == []
    assert (
        await visas.running.rows(
            "SELECT FROM journal GROUP BY transaction_id, entry HAVING count(*) > 1"
        )
        == []
    )


async def test_a_confirm_waits_for_a_cancel_that_has_not_committed(visas: Replica) -> None:
    await visas.send(DO, RESERVE)
    runtime = visas.running.context.get(ParticipantRuntime)
    async with asyncio.TaskGroup() as group, open_unit(visas.running.context) as unit:
        await runtime.execute_in_unit(unit, [ActionCommand(APPLY, "t1", UNDO, mode=RESERVE)])
        confirming = group.create_task(visas.send(CONFIRM, RESERVE))
        await visas.running.wait_for_lock_waiter()
    assert (await confirming, visas.consulate.call_names) == ("nothing", ["reserve"])


async def test_a_rejected_compensation_stays_unfinished_and_backs_off(
    visas: Replica, consulate: Consulate
) -> None:
    await visas.send()
    consulate.errors_before.extend([RejectedError("unknown visa")] * 3)
    with pytest.raises(ManualActionRequiredError):
        await visas.running.execute(APPLY, "t1", None, UNDO, coordinator="trips")
    runtime = visas.running.context.get(ParticipantRuntime)
    assert len((await read_trail(runtime.context, "t1")).active_effects) == 1
    attempts = []
    for seconds in (0, 800, 100, 200, 300):
        await visas.advance(seconds)
        await visas.apply.recover()
        attempts.append(consulate.call_names.count("withdraw"))
    assert (attempts, consulate.statuses) == ([2, 3, 3, 4, 4], {"withdrawn": 1})
    assert (await read_trail(runtime.context, "t1")).active_effects == []


async def test_recovery_skips_recent_calls_and_continues_after_a_failing_one(
    url: str, consulate: Consulate
) -> None:
    count = MAX_CONCURRENT_CALLS + 3
    async with open_replica(url, consulate, recovery_min_age_seconds=600) as visas:
        consulate.errors_before.extend([InDoubtError("lost")] * count)
        await asyncio.gather(*(visas.send(trip=f"t{number}") for number in range(count)))
        await visas.apply.recover()
        assert consulate.statuses == {}
        await visas.advance(600)
        consulate.errors_before.append(ZeroDivisionError())
        await visas.apply.recover()
        assert (consulate.statuses, await visas.leftovers()) == ({"issued": count - 1}, ["call"])


async def test_a_committed_prepare_is_confirmed_without_the_coordinator(visas: Replica) -> None:
    assert [await visas.send(DO, PREPARE) for _ in range(2)] == ["done"] * 2
    assert (await visas.leftovers(), visas.consulate.statuses) == (
        ["hold", "prepared"],
        {"reserved": 1},
    )
    await visas.running.rows("COMMIT PREPARED 'dockyard/visas/t1 apply'")
    await visas.apply.recover()
    assert [await visas.send(DO, PREPARE), await visas.send(CONFIRM, PREPARE)] == ["done"] * 2
    assert (visas.consulate.call_names, await visas.leftovers()) == (["reserve", "issue"], [])


async def test_a_prepare_that_cannot_be_named_makes_no_hold(visas: Replica) -> None:
    assert (await visas.send(DO, PREPARE, trip="t" * 179), visas.consulate.calls) == (
        "invalid-request",
        [],
    )


@holding_modes
@pytest.mark.parametrize("is_interrupted", [False, True])
@pytest.mark.parametrize(
    ("outcome", "status"),
    [(CoordinatorOutcome.CONFIRM, "issued"), (CoordinatorOutcome.CANCEL, "released")],
)
async def test_an_expired_hold_is_resolved_through_the_coordinator(
    visas: Replica,
    mode: ExecutionMode,
    is_interrupted: bool,
    outcome: CoordinatorOutcome,
    status: str,
) -> None:
    if is_interrupted:
        await visas.lose_response(DO, mode)
        await visas.apply.recover()
    else:
        await visas.send(DO, mode)
    await visas.running.rows("UPDATE dockyard.holds SET expires_at = now() - interval '1 s'")
    runtime = visas.running.context.get(ParticipantRuntime)
    runtime.context.get(CoordinatorDirectory).add("trips", FixedCoordinator(outcome))
    await runtime.holds.sweep()
    await run_jobs(runtime.context, "hold:")
    assert (visas.consulate.statuses, await visas.leftovers()) == ({status: 1}, [])


async def test_a_purged_action_is_compensated_once_and_an_unfinished_one_is_not_purged(
    visas: Replica,
) -> None:
    ended, unfinished = old_ids(2)
    await visas.send(trip=ended)
    await visas.lose_response(trip=unfinished)
    visas.running.context.get(CoordinatorDirectory).add("trips", EndedExcept())

    async def purge() -> None:
        await age(visas.running)
        await visas.running.context.get(start_transaction_purge).run_once()

    await purge()
    assert [await visas.send(trip=ended), await visas.send(trip=unfinished)] == [
        "transaction-expired",
        "done",
    ]
    await visas.lose_response(UNDO, trip=ended)
    assert await visas.send(UNDO, trip=ended) == "done"
    await purge()
    assert await visas.send(UNDO, trip=ended) == "nothing"
    assert (await visas.journal(ended))[2:] == ["withdrawing", "withdrawn found"]


async def test_an_event_starts_a_call_after_its_commit(url: str, consulate: Consulate) -> None:
    async with open_replica(
        url, consulate, background_tasks=True, recovery_min_age_seconds=600
    ) as visas:
        await deliver(visas.running.service, TRIPS, ("t1", Application()))
        await until(visas.published)
        assert (await visas.published(), await visas.leftovers()) == (["ada-t1"], [])
    assert [call.is_retry for _, call in consulate.calls] == [False]


async def test_a_result_releases_a_compensation_that_commits_while_it_waits_for_the_step(
    visas: Replica,
) -> None:
    visas.consulate.gate.clear()
    async with asyncio.TaskGroup() as group:
        group.create_task(
            visas.running.execute(
                APPLY, "t1", Application(), is_choreographed=True, coordinator="trips"
            )
        )
        await visas.wait_for_calls("apply")
        async with open_unit(visas.running.context) as unit:
            await visas.apply.execute_in_unit(
                unit, [ActionCommand(APPLY, "t1", UNDO, coordinator="trips")]
            )
            # As a worker does that finds the action unfinished.
            await unit.connection.run("UPDATE dockyard.jobs SET due_at = now() + interval '1 hour'")
            visas.consulate.gate.set()
            await until(lambda: visas.running.rows(f"SELECT WHERE ({COUNT_LOCK_WAITERS}) > 0"))
    await visas.apply.recover()
    assert await visas.leftovers() == []


@pytest.mark.parametrize(("name", "first_event"), [("ada", "ada-t1"), ("refused", "visa-refused")])
async def test_recovery_publishes_each_result_event_once(
    visas: Replica, name: str, first_event: str
) -> None:
    await visas.lose_choreographed_response(name)
    for event in (Application(name), Application(name), TripCancelled()):
        await deliver(visas.running.service, TRIPS, ("t1", event))
    assert (await visas.published(), visas.consulate.call_names) == ([], ["apply"])
    await visas.apply.recover()
    assert (await visas.published(), await visas.leftovers()) == ([first_event, "undone"], [])


async def test_a_result_and_its_event_commit_together(visas: Replica) -> None:
    await deliver(visas.running.service, TRIPS, ("t1", Application()))
    await visas.running.rows("ALTER TABLE dockyard.outbox ADD CONSTRAINT no_events CHECK (false)")
    await visas.apply.recover()
    assert (await visas.journal(), await visas.leftovers()) == (["applying"], ["call", "event"])
    await visas.running.rows("ALTER TABLE dockyard.outbox DROP CONSTRAINT no_events")
    await visas.apply.recover()
    assert (await visas.published(), visas.consulate.statuses) == (["ada-t1"], {"issued": 1})
