"""Tests of the participant's side of actions that an outside system accepts and decides later."""

import asyncio
from collections.abc import AsyncIterator
from datetime import timedelta
from typing import Any

import pytest

from dockyard import (
    Action,
    ExecutionMode,
    InDoubtError,
    PendingError,
    RejectedError,
    Service,
    Transaction,
)
from dockyard.errors import StartupError
from dockyard.idempotency.barrier import Operation
from dockyard.idempotency.key_purge import ActionKeyPurge
from dockyard.testing.deadlines import advance_deadlines
from dockyard.v1 import participant_pb2
from tests.framework.participant.old_keys import age
from tests.framework.participant.reviews import TIMEOUT, ReviewingConsulate
from tests.framework.participant.reviews_replica import UNDO, Replica, open_replica
from tests.framework.participant.visas import APPLY, TRIPS, Application, TripCancelled
from tests.support.event_delivery import deliver
from tests.support.participant_commands import make_command, send_batch, summarise
from tests.support.running_service import run_service, together
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until


@pytest.fixture
def consulate() -> ReviewingConsulate:
    return ReviewingConsulate()


@pytest.fixture
async def visas(url: str, consulate: ReviewingConsulate) -> AsyncIterator[Replica]:
    async with open_replica(url, consulate) as replica:
        yield replica


async def test_the_first_answer_fixes_the_deadline(
    visas: Replica, consulate: ReviewingConsulate
) -> None:
    command = make_command(APPLY, Application(), "t1", coordinator="trips")
    faults = []
    async with visas.running.grpc("internal") as channel:
        for _ in range(3):
            faults += [result.fault for result in await send_batch(channel, command)]
            await visas.advance(timedelta(days=2))
    assert {(fault.kind, fault.code, fault.pending.details["desk"]) for fault in faults} == {
        (participant_pb2.FAULT_KIND_IN_DOUBT, "pending", "7")
    }
    assert [round(fault.pending.time_left_ms / 86_400_000) for fault in faults] == [3, 1, 0]
    assert (faults[-1].pending.time_left_ms, await visas.journal()) == (0, ["under review"])


async def test_polls_use_the_first_answer_and_outlive_the_key(
    visas: Replica, consulate: ReviewingConsulate
) -> None:
    await visas.send()
    consulate.answer = {"timeout": TIMEOUT, "reference": "another"}
    await visas.count_calls_after(timedelta(days=2))
    await visas.refresh()
    await visas.apply.recover()
    assert (await visas.execute()).details == {"desk": "7"}
    assert (await visas.send(UNDO), consulate.statuses) == ("nothing", {"t1": "dropped"})
    assert [(name, call.reference) for name, call in consulate.calls] == [
        ("apply", ""),
        *((name, "t1") for name in ("poll", "poll", "poll", "drop", "poll")),
    ]


async def test_a_refresh_before_a_replayed_first_answer_is_not_lost(visas: Replica) -> None:
    visas.consulate.errors["apply"] = InDoubtError("lost")
    await visas.send()
    await visas.refresh()
    assert await visas.send() == "pending"
    assert [await visas.count_calls_after(timedelta(0)) for _ in range(2)] == [1, 0]


@pytest.mark.parametrize("missing", ["poll", "reference"])
async def test_an_answer_that_cannot_be_polled_is_parked(
    url: str, consulate: ReviewingConsulate, missing: str
) -> None:
    service: Service[Any] = Service("visas")
    apply = service.external_action(APPLY)(consulate.apply)
    if missing == "reference":
        apply.poll(consulate.poll)
        consulate.answer["reference"] = ""
    async with run_service(service, url) as running:
        for problem in ("as `reference`, and read its state in @apply.poll", "is parked"):
            with pytest.raises(InDoubtError, match=problem):
                await running.execute(APPLY, "t1", Application())
    assert consulate.call_names == ["apply"]


async def test_a_cancellation_without_a_poll_is_refused_at_startup(
    url: str, consulate: ReviewingConsulate
) -> None:
    service: Service[Any] = Service("visas")
    service.external_action(APPLY)(consulate.apply).cancel_pending(consulate.drop)
    with pytest.raises(StartupError, match=r"declare @apply\.poll"):
        async with run_service(service, url):
            pass


async def test_an_answer_from_before_the_deadline_does_not_time_out(visas: Replica) -> None:
    await visas.send()
    visas.consulate.gate.clear()
    in_flight = asyncio.gather(visas.execute())
    await visas.wait_for_calls(2)
    await visas.advance(TIMEOUT)
    visas.consulate.gate.set()
    assert (await in_flight)[0].timeout > timedelta(0)
    assert (await visas.execute()).timeout == timedelta(0)


async def test_a_pending_call_is_idle_between_its_polls(
    visas: Replica, caplog: pytest.LogCaptureFixture
) -> None:
    await visas.send()
    caplog.clear()
    assert (await visas.count_calls_after(timedelta(minutes=5)), await visas.backlog()) == (0, 0)
    await visas.advance(timedelta(minutes=5))
    assert await visas.backlog() == 1
    assert (await visas.count_calls_after(timedelta(0)), await visas.backlog()) == (1, 0)
    assert (await visas.trail(), caplog.messages) == (["apply pending"], [])


async def test_polls_back_off_and_include_the_deadline(visas: Replica) -> None:
    visas.consulate.answer = {"timeout": timedelta(hours=5)}
    await visas.send()
    minutes = [120, 50, 10, 110, 10, 50, 10]
    assert [await visas.count_calls_after(timedelta(minutes=count)) for count in minutes] == [
        1,
        0,
        1,
        1,
        1,
        0,
        1,
    ]


@pytest.mark.parametrize(("status", "outcome"), [("issued", "done"), ("refused", "refused")])
async def test_a_refresh_finishes_the_call_and_wakes_the_coordinator(
    visas: Replica, status: str, outcome: str
) -> None:
    await visas.send()
    visas.consulate.statuses["t1"] = status
    await together(visas.refresh("t2"), visas.refresh("t1", "other-step"), visas.refresh("\0"))
    assert await visas.count_calls_after(timedelta(0)) == 0
    assert await together(*(visas.refresh() for _ in range(3))) == [None] * 3
    assert await visas.count_calls_after(timedelta(0)) == 1
    await visas.refresh()
    assert (await visas.count_calls_after(TIMEOUT), await visas.send()) == (0, outcome)
    assert (await visas.journal(), visas.coordinator.woken) == (["under review", status], ["t1"])
    assert (await visas.leftovers(), (await visas.trail())[:-1]) == ([], ["apply pending"])


@pytest.mark.parametrize("earlier_answers", [0, 1])
async def test_a_refresh_during_a_call_is_not_lost(visas: Replica, earlier_answers: int) -> None:
    for _ in range(earlier_answers):
        await visas.send()
    visas.consulate.gate.clear()
    in_flight = asyncio.gather(visas.send())
    await visas.wait_for_calls(earlier_answers + 1)
    visas.consulate.statuses["t1"] = "issued"
    await visas.refresh()
    visas.consulate.gate.set()
    assert (await in_flight)[0] == "pending"
    await visas.apply.recover()
    assert visas.coordinator.woken == ["t1"]


@pytest.mark.real_timeouts
async def test_one_replica_polls_at_a_time_until_its_lease_expires(
    visas: Replica, url: str
) -> None:
    await visas.send()
    await visas.refresh()
    visas.consulate.gate.clear()
    stuck = asyncio.gather(visas.apply.recover())
    await visas.wait_for_calls(2)
    other_consulate = ReviewingConsulate()
    other_consulate.statuses["t1"] = "issued"
    async with open_replica(url, other_consulate) as other:
        await other.refresh()
        assert await other.count_calls_after(timedelta(0)) == 0
        assert await other.count_calls_after(timedelta(minutes=2)) == 1
    visas.consulate.gate.set()
    await stuck
    assert (await visas.journal(), await visas.leftovers()) == (["under review", "issued"], [])


async def test_the_retention_period_starts_with_the_result(visas: Replica) -> None:
    purge = visas.running.context.get(ActionKeyPurge)
    purge.actions.add(APPLY.name)
    await together(visas.apply(Application(), key="k"))
    await age(visas.running)
    visas.consulate.statuses["key:k"] = "issued"
    await visas.count_calls_after(timedelta(hours=1))
    assert sum([count async for count in purge.steps()]) == 0
    await age(visas.running)
    assert sum([count async for count in purge.steps()]) == 1


async def test_background_tasks_react_to_a_refresh(url: str, consulate: ReviewingConsulate) -> None:
    async with open_replica(
        url, consulate, background_tasks=True, recovery_min_age_seconds=600
    ) as visas:
        await visas.send()
        consulate.statuses["t1"] = "issued"
        await visas.refresh()

        async def is_woken() -> bool:
            return visas.coordinator.woken == ["t1"]

        await until(is_woken)


async def test_advancing_a_system_polls_at_the_start_the_deadline_and_the_end(
    url: str, consulate: ReviewingConsulate
) -> None:
    async with open_replica(
        url, consulate, background_tasks=True, recovery_min_age_seconds=600
    ) as visas:
        await visas.send()

        await advance_deadlines({"visas": url}, 2 * TIMEOUT, WAIT_TIMEOUT_SECONDS)

        assert len(consulate.calls) == 1 + 3
        assert (await visas.execute()).timeout == timedelta(0)


@pytest.mark.parametrize(("outage", "woken"), [(timedelta(days=1), ["t1"]), (TIMEOUT, [])])
async def test_the_coordinator_is_told_again_until_the_deadline(
    visas: Replica, outage: timedelta, woken: list[str]
) -> None:
    await visas.send()
    visas.consulate.statuses["t1"], visas.coordinator.is_down = "issued", True
    await visas.count_calls_after(timedelta(hours=1))
    assert await visas.leftovers() == ["wake"]
    await visas.count_calls_after(outage)
    visas.coordinator.is_down = False
    await visas.count_calls_after(timedelta(minutes=1))
    assert (visas.coordinator.woken, await visas.leftovers()) == (woken, [])


@pytest.mark.parametrize("error", [None, RejectedError("too late"), InDoubtError("lost")])
@pytest.mark.parametrize(
    ("status", "outcome", "final"),
    [("dropped", "nothing", "dropped"), ("issued", "done", "withdrawn")],
)
async def test_a_compensation_cancels_first_and_reverses_what_was_too_late(
    visas: Replica,
    consulate: ReviewingConsulate,
    status: str,
    outcome: str,
    final: str,
    error: Exception | None,
) -> None:
    await visas.send()
    consulate.status_after_cancel, consulate.errors = status, {"drop": error} if error else {}
    assert (await visas.send(UNDO), consulate.statuses) == (outcome, {"t1": final})
    assert await visas.journal() == ["under review", status]
    assert len({call.idempotency_key for _, call in consulate.calls}) == len(
        set(consulate.call_names) - {"poll"}
    )


async def test_an_action_that_turns_out_to_be_pending_is_cancelled(visas: Replica) -> None:
    visas.consulate.errors["apply"] = InDoubtError("lost")
    assert (await visas.send(), await visas.send(UNDO)) == ("in-doubt", "nothing")
    assert visas.consulate.call_names == ["apply", "apply", "drop", "poll"]


async def test_a_compensation_is_in_doubt_while_the_action_stays_pending(visas: Replica) -> None:
    await visas.send()
    visas.consulate.status_after_cancel = "reviewing"
    assert (await visas.send(UNDO), await visas.backlog()) == ("in-doubt", 1)
    visas.consulate.status_after_cancel = "dropped"
    await visas.apply.recover()
    assert (await visas.leftovers(), await visas.send(UNDO)) == ([], "nothing")
    assert [call.is_retry for name, call in visas.consulate.calls if name == "drop"] == [
        False,
        True,
    ]


async def test_a_confirm_does_not_cancel_a_pending_action(visas: Replica) -> None:
    await visas.send()
    assert (await visas.send(Operation.CONFIRM), visas.consulate.statuses) == (
        "in-doubt",
        {"t1": "reviewing"},
    )


@pytest.mark.parametrize(
    ("status", "events"), [("issued", ["7", "ada"]), ("reviewing", ["7", "dropped", "undone"])]
)
async def test_a_choreography_reports_pending_once(
    visas: Replica, status: str, events: list[str]
) -> None:
    for _ in range(2):
        await deliver(visas.running.service, TRIPS, ("t1", Application()))
        await visas.count_calls_after(timedelta(hours=1))
    visas.consulate.statuses["t1"] = status
    if status == "reviewing":
        await deliver(visas.running.service, TRIPS, ("t1", TripCancelled()))
    await visas.count_calls_after(timedelta(hours=1))
    assert (await visas.published(), await visas.leftovers(), visas.coordinator.woken) == (
        events,
        [],
        [],
    )


@pytest.mark.parametrize(
    ("answer", "remedy"),
    [
        ({"timeout": timedelta(0)}, "timeout is zero"),
        *(
            ({"reference": reference}, "must be strings")
            for reference in (7, None, "\0", "x" * 5000)
        ),
        *(
            ({"details": details}, "must be strings")
            for details in (
                {"desk": 7},
                {7: "desk"},
                {"desk": "\0"},
                {"desk": "\ud800"},
                {"a": "x" * 3000, "b": "x" * 3000},
            )
        ),
    ],
)
async def test_an_invalid_answer_leaves_the_call_in_doubt(
    visas: Replica, answer: dict[str, Any], remedy: str
) -> None:
    visas.consulate.answer |= answer
    error = await visas.execute()
    assert (error.code, remedy in error.message, await visas.journal()) == ("in-doubt", True, [])


@pytest.mark.parametrize("seconds", [float("nan"), float("inf"), -1, 0])
async def test_an_odd_poll_interval_is_harmless(visas: Replica, seconds: float) -> None:
    visas.consulate.answer["retry_after_seconds"] = seconds
    assert (await visas.send(), await visas.count_calls_after(TIMEOUT)) == ("pending", 1)


async def test_without_a_cancellation_the_result_is_compensated(
    url: str, consulate: ReviewingConsulate
) -> None:
    async with open_replica(url, consulate, can_cancel=False) as visas:
        assert await visas.send() == "pending"
        error = await visas.execute(UNDO)
        assert (error.code, "apply.cancel_pending" in error.message) == ("in-doubt", True)
        consulate.statuses["t1"], consulate.errors["withdraw"] = (
            "issued",
            PendingError("later", timeout=TIMEOUT),
        )
        error = await visas.execute(UNDO)
        assert (error.code, "compensate function cannot be pending" in error.message) == (
            "in-doubt",
            True,
        )
        assert await visas.send(UNDO) == "done"


async def test_a_try_may_not_be_pending(visas: Replica) -> None:
    visas.apply.try_(visas.consulate.apply)
    error = await visas.execute(mode=ExecutionMode.RESERVE)
    assert (error.code, "try function cannot be pending" in error.message) == ("in-doubt", True)


async def test_a_handler_in_a_transaction_may_not_be_pending(
    url: str, caplog: pytest.LogCaptureFixture
) -> None:
    service: Service[Any] = Service("visas")
    stamp = Action("visas", "stamp", request=Application)

    @service.action(stamp)
    async def handle(tx: Transaction, application: Application) -> None:
        raise PendingError("later", timeout=TIMEOUT)

    async with run_service(service, url) as running, running.grpc("internal") as channel:
        (result,) = await send_batch(channel, make_command(stamp, Application(), "t1"))
    assert (summarise(result), result.fault.HasField("pending")) == ("fault internal", False)
    assert "only the function of a `service.external_action` can" in caplog.text
