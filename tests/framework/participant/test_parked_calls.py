"""Tests of calls to an outside system that keep failing: when they are parked, and how an operator repairs them."""

import asyncio
from collections.abc import AsyncIterator
from datetime import timedelta
from typing import Any

import httpx
import pytest

from dockyard import ExecutionMode, InDoubtError, RejectedError, UnavailableError
from dockyard.admin.audit_trail import read_trail
from dockyard.audit.builtin_invariants import COUNT_EXTERNAL_CALLS, SELECT_DEAD_LETTERS
from dockyard.idempotency.barrier import Operation
from dockyard.jobs.suspects import PARKED_LEVEL
from dockyard.participant.registered_actions import ParticipantRuntime
from dockyard.resilience import NotDeliveredError
from tests.framework.participant import reviews_replica
from tests.framework.participant.parked_calls import (
    ATTEMPTS,
    REFUSED,
    keep_failing,
    list_calls,
    repair,
    run_dry,
)
from tests.framework.participant.reviews import TIMEOUT, ReviewingConsulate
from tests.framework.participant.visas import TRIPS, Application, Consulate, TripCancelled
from tests.framework.participant.visas_replica import Replica, open_replica
from tests.support.event_delivery import deliver

DO, UNDO, CONFIRM = Operation.DO, Operation.UNDO, Operation.CONFIRM
IMMEDIATE, RESERVE, _ = ExecutionMode


async def age_keys(visas: Replica, hours: float) -> None:
    statement = """
        WITH jobs AS (UPDATE dockyard.jobs SET due_at = now())
        UPDATE dockyard.external_calls SET first_attempted_at = first_attempted_at - $1::interval
    """
    await visas.running.rows(statement, timedelta(hours=hours))


@pytest.fixture
async def visas(url: str) -> AsyncIterator[Replica]:
    async with open_replica(url, Consulate()) as replica:
        yield replica


async def test_a_refused_call_is_parked_and_visible_until_an_operator_retries_it(
    visas: Replica,
) -> None:
    await visas.lose_response()
    await keep_failing(
        visas, REFUSED, attempts=10, seconds=10
    )  # Enough failures, but not for long enough.
    assert await list_calls(visas.running) == []
    await keep_failing(visas, REFUSED, attempts=1)
    calls_made = len(visas.consulate.calls)
    assert [await visas.send(), await visas.send(UNDO)] == ["call-parked"] * 2
    await keep_failing(visas, REFUSED, attempts=1)
    assert len(visas.consulate.calls) == calls_made

    (call,) = await list_calls(visas.running, "")
    assert (call["subject"], call["type"], call["error"]) == ("t1", "apply execute", "403")
    assert await visas.running.rows(COUNT_EXTERNAL_CALLS.text) == [(0,)]
    assert [row[:2] for row in await visas.running.rows(SELECT_DEAD_LETTERS.text)] == [
        ("call:apply", "t1")
    ]
    runtime = visas.running.context.get(ParticipantRuntime)
    assert "outside call for apply parked" in [
        event.description for event in (await read_trail(runtime.context, "t1")).events
    ]
    assert (
        "is an outside call, which cannot be skipped"
        in (await repair(visas.running, "skip")).json()["detail"]
    )

    assert (await repair(visas.running, "retry")).json()["operator"] == "ada"
    await visas.apply.recover()
    assert (visas.consulate.statuses, await visas.leftovers()) == ({"withdrawn": 1}, [])
    events = (await read_trail(runtime.context, "t1")).events
    assert ("outside call for apply retried by ada", "ticket 7") in [
        (item.description, item.detail) for item in events
    ]


async def test_an_outage_does_not_park_a_call_although_another_has_succeeded_before(
    visas: Replica,
) -> None:
    await visas.send(trip="before")
    await visas.lose_response()
    for error in (InDoubtError("502"), UnavailableError("503"), httpx.ConnectError("refused")):
        await keep_failing(visas, error, seconds=3600)
    assert len(await list_calls(visas.running, "deferred")) == 1


@pytest.mark.parametrize(
    ("mode", "operation"),
    [(IMMEDIATE, DO), (IMMEDIATE, UNDO), (RESERVE, DO), (RESERVE, UNDO), (RESERVE, CONFIRM)],
)
async def test_a_call_with_an_expired_key_is_not_repeated(
    visas: Replica, mode: ExecutionMode, operation: Operation
) -> None:
    if operation is not DO:
        await visas.send(DO, mode)
    for hours in (23, 2):
        await visas.lose_response(operation, mode)
        await age_keys(visas, hours)
    visas.consulate.calls.clear()

    assert await visas.send(operation, mode) == "call-parked"
    # A dry run neither renews the key nor resolves the call.
    for action in ("retry", "took-effect", "no-effect"):
        (await run_dry(visas.running, action)).raise_for_status()

    (await repair(visas.running, "retry")).raise_for_status()
    await visas.apply.recover()
    (call,) = await list_calls(visas.running)
    assert ("older than its `key_lifetime`" in call["error"], visas.consulate.calls) == (True, [])

    assert (await repair(visas.running, "retry", evidence="not on the statement")).json()[
        "evidence"
    ]
    await visas.apply.recover()
    assert (len(visas.consulate.calls), await visas.send(operation, mode)) == (1, "done")


@pytest.mark.parametrize("is_declared", [True, False])
@pytest.mark.parametrize(
    ("mode", "operation"), [(IMMEDIATE, UNDO), (RESERVE, UNDO), (RESERVE, CONFIRM)]
)
async def test_an_unsent_compensation_or_confirm_is_repeated_without_a_key(
    url: str, mode: ExecutionMode, operation: Operation, is_declared: bool
) -> None:
    declared = {"key_lifetime": timedelta(0), "service_clients_only": is_declared}
    async with open_replica(url, Consulate(), declared=declared) as visas:
        for trip in ("unsent", "lost"):
            await visas.send(DO, mode, trip=trip)
            visas.consulate.errors_before.append(NotDeliveredError("cannot connect"))
            assert await visas.send(operation, mode, trip=trip) != "done"

        visas.consulate.errors_before.append(InDoubtError("the response was lost"))
        await visas.send(operation, mode, trip="lost")
        visas.consulate.errors_before.clear()

        outcomes = [await visas.send(operation, mode, trip=trip) for trip in ("unsent", "lost")]
        assert outcomes == ["done" if is_declared else "call-parked", "call-parked"]


@pytest.mark.parametrize("mode", [IMMEDIATE, RESERVE])
async def test_an_expired_key_is_not_used_to_undo_and_each_key_has_its_own_age(
    url: str, mode: ExecutionMode
) -> None:
    async with open_replica(url, Consulate(), declared={"cancel_in_doubt": True}) as visas:
        await visas.lose_response(DO, mode)
        await age_keys(visas, 48)
        assert (await visas.send(UNDO, mode), len(visas.consulate.calls)) == ("call-parked", 1)

        await age_keys(visas, 48)
        (await repair(visas.running, "took-effect", result={"number": "7"})).raise_for_status()
        visas.consulate.errors_before.append(InDoubtError("500"))
        assert await visas.send(UNDO, mode) == "in-doubt"

        await age_keys(visas, 48)
        await visas.apply.recover()
        (await repair(visas.running, "no-effect")).raise_for_status()
        assert (await visas.send(UNDO, mode), await visas.leftovers()) == ("done", [])


async def test_a_cancel_in_doubt_is_not_repeated_after_the_end_of_the_key_of_its_try(
    url: str,
) -> None:
    async with open_replica(url, Consulate(), declared={"cancel_in_doubt": True}) as visas:
        await visas.lose_response(DO, RESERVE)
        await age_keys(visas, 20)
        visas.consulate.errors_before.append(InDoubtError("500"))
        assert await visas.send(UNDO, RESERVE) == "in-doubt"
        await age_keys(visas, 10)
        assert await visas.send(UNDO, RESERVE) == "call-parked"


@pytest.mark.parametrize(
    ("lifetime", "hours", "outcome"),
    [(None, 9000, "done"), (timedelta(days=7), 48, "done"), (timedelta(0), 0, "call-parked")],
)
async def test_an_action_declares_its_key_lifetime(
    url: str, lifetime: object, hours: int, outcome: str
) -> None:
    async with open_replica(url, Consulate(), declared={"key_lifetime": lifetime}) as visas:
        await visas.lose_response()
        await age_keys(visas, hours)
        assert await visas.send() == outcome


async def test_the_deadline_of_a_repeated_call_is_not_after_the_end_of_its_key(url: str) -> None:
    async with open_replica(url, Consulate(), declared={"timeout_seconds": 7200}) as visas:
        await visas.lose_response()
        await age_keys(visas, 23)
        await visas.apply.recover()
        assert len(visas.consulate.calls) == 2
        assert visas.consulate.deadline <= visas.running.context.clock.monotonic() + 3600


async def test_a_call_that_fails_while_others_succeed_is_parked(visas: Replica) -> None:
    await visas.lose_response()
    for number in range(ATTEMPTS):
        assert await list_calls(visas.running) == []
        await visas.send(trip=f"other-{number}")
        await keep_failing(visas, InDoubtError("500"), attempts=1)
    assert len(await list_calls(visas.running)) == 1


async def test_a_request_that_cannot_be_decoded_is_parked(visas: Replica) -> None:
    await visas.lose_response()
    await visas.running.rows("UPDATE dockyard.external_calls SET argument = 'not JSON'")
    await keep_failing(visas, REFUSED)
    assert len(await list_calls(visas.running)) == 1


@pytest.mark.parametrize(
    ("action", "fields", "events"),
    [
        ("took-effect", {"result": {"number": "7"}}, ["7", "undone"]),
        ("no-effect", {}, ["call-had-no-effect", "undone"]),
    ],
)
async def test_a_choreography_continues_after_a_resolution(
    visas: Replica, action: str, fields: dict[str, Any], events: list[str]
) -> None:
    await visas.lose_choreographed_response()
    for event in (Application(), TripCancelled()):
        await deliver(visas.running.service, TRIPS, ("t1", event))
    await keep_failing(visas, ZeroDivisionError("secret"))
    assert "secret" not in str(await list_calls(visas.running))
    for result in (None, {"number": 7}, {"number": "\0"}, {"number": "unrecordable"}):
        assert (await repair(visas.running, "took-effect", result=result)).is_client_error
    entry = (await repair(visas.running, action, **fields)).json()
    await visas.apply.recover()
    assert (await visas.published(), await visas.leftovers()) == (events, [])
    assert (await visas.running.admin_http.get("/v1/messages/actions")).json()["actions"] == [entry]


async def test_a_try_that_took_effect_gets_its_hold(visas: Replica) -> None:
    await visas.lose_response(DO, RESERVE)
    await keep_failing(visas, REFUSED)
    (await repair(visas.running, "took-effect", result={"number": "7"})).raise_for_status()
    assert (await visas.send(CONFIRM, RESERVE), visas.consulate.statuses) == ("done", {"issued": 1})


@pytest.mark.parametrize(
    ("mode", "operation"), [(IMMEDIATE, UNDO), (RESERVE, UNDO), (RESERVE, CONFIRM)]
)
async def test_a_later_phase_ends_or_starts_again_with_a_new_key(
    visas: Replica, mode: ExecutionMode, operation: Operation
) -> None:
    for action, new_calls in (("took-effect", 0), ("no-effect", 1)):
        await visas.send(DO, mode, trip=action)
        visas.consulate.errors_before.append(InDoubtError("500"))
        await visas.send(operation, mode, trip=action)
        await keep_failing(visas, RejectedError("403"))
        old_keys = {call.idempotency_key for _, call in visas.consulate.calls}
        visas.consulate.calls.clear()
        (await repair(visas.running, action)).raise_for_status()
        await visas.apply.recover()
        assert (await visas.leftovers(), await visas.send(operation, mode, trip=action)) == (
            [],
            "done",
        )
        assert [call.idempotency_key in old_keys for _, call in visas.consulate.calls] == [
            False
        ] * new_calls


async def test_a_call_cannot_be_resolved_while_an_attempt_is_in_flight(url: str) -> None:
    slow = Consulate()
    slow.gate.clear()
    concurrent = open_replica(
        url, Consulate(), declared={"concurrent_attempts": True}, call_park_after_seconds=0
    )
    async with concurrent as visas, open_replica(url, slow) as other:
        in_flight = asyncio.gather(other.send())
        await other.wait_for_calls("apply")
        await visas.running.rows("UPDATE dockyard.jobs SET parked = true, error = 'refused'")
        assert (await repair(visas.running, "no-effect")).json()["code"] == "call-in-flight"
        assert (await run_dry(visas.running, "no-effect")).json()["code"] == "call-in-flight"
        slow.gate.set()
        assert list(await in_flight) == ["done"]
    assert (await visas.journal(), await visas.leftovers()) == (
        ["applying", "granted immediate"],
        [],
    )


async def test_a_pending_call_backs_off_and_is_not_parked_before_its_deadline(url: str) -> None:
    consulate = ReviewingConsulate()
    async with reviews_replica.open_replica(url, consulate) as visas:

        async def fail_after(duration: timedelta) -> int:
            consulate.errors["poll"] = REFUSED
            return await visas.count_calls_after(duration)

        await visas.send()
        calls = [await fail_after(timedelta(minutes=count)) for count in (10, 60, 4, 1, 5, 5, 5)]
        assert calls == [1, 1, 0, 1, 1, 1, 1]
        consulate.errors.clear()
        for _ in range(ATTEMPTS + 1):
            assert await visas.count_calls_after(TIMEOUT) == 1
        assert await list_calls(visas.running, "") == []
        for _ in range(ATTEMPTS):
            await fail_after(timedelta(hours=1))
        assert len(await list_calls(visas.running)) == 1


@pytest.mark.parametrize("decider", ["outside system", "operator"])
async def test_a_compensation_that_cannot_cancel_is_parked_until_the_action_is_decided(
    url: str, decider: str
) -> None:
    consulate = ReviewingConsulate()
    consulate.status_after_cancel = "reviewing"
    async with reviews_replica.open_replica(url, consulate, call_park_after_seconds=0) as visas:
        await visas.send()
        for _ in range(ATTEMPTS):
            assert await visas.send(UNDO) == "in-doubt"
            await visas.apply.recover()
            await visas.advance(timedelta(seconds=300))
        assert await visas.send(UNDO) == "call-parked"
        assert [call["type"] for call in await list_calls(visas.running)] == ["apply execute"]
        if decider == "operator":
            (await repair(visas.running, "took-effect", result={"number": "7"})).raise_for_status()
        else:
            consulate.statuses["t1"] = "issued"
            await visas.refresh()
        await visas.apply.recover()
        assert consulate.statuses == {"t1": "withdrawn"}
        assert await visas.leftovers() == []


async def test_the_failure_of_a_running_job_does_not_unpark_its_call(visas: Replica) -> None:
    await visas.lose_response()
    visas.consulate.gate.clear()
    visas.consulate.errors_after.append(InDoubtError("500"))
    attempt = asyncio.gather(visas.apply.recover())
    await visas.wait_for_calls("apply", "apply")
    await visas.running.rows("UPDATE dockyard.jobs SET parked = true, error = 'by a caller'")
    visas.consulate.gate.set()
    await attempt
    assert [call["error"] for call in await list_calls(visas.running)] == ["by a caller"]


async def test_the_coordinator_is_told_about_a_call_that_only_crashes_have_parked(
    visas: Replica,
) -> None:
    await visas.lose_response()
    await visas.running.rows("UPDATE dockyard.external_calls SET failed_at = NULL")
    await visas.running.rows("UPDATE dockyard.jobs SET open_attempts = $1", PARKED_LEVEL)
    await visas.apply.recover()
    (await repair(visas.running, "no-effect")).raise_for_status()
    assert await visas.running.rows("SELECT kind FROM dockyard.jobs") == [("wake:coordinator",)]
