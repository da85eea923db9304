"""The admin API: lists, timelines, and operators' actions with their evidence and audit log."""

import asyncio
from typing import Any
from urllib.parse import quote

import pytest
from sqlalchemy import literal, select

from dockyard import RejectedError, UnavailableError
from dockyard.telemetry.tracing import restore_context, use_context
from tests.framework.saga.trips import BROKEN, FakeParticipant, Trips
from tests.support.tokens import bearer

CONFIRMED = ["award", "confirm 200 2030 20"]
TRACE_ID = "0af7651916cd43dd8448eb211c80319c"
SELECT_STORED_STATE = """
    SELECT concat_ws(' ', status, decision, count(*)) FROM dockyard.sagas JOIN dockyard.saga_log USING (saga_id)
     GROUP BY saga_id, status, decision ORDER BY saga_id
"""


async def audit_log(trips: Trips) -> list[str]:
    return [
        f"{item['action_type']} {item['outcome']}"
        for item in (await trips.get("/actions"))["actions"]
    ]


async def test_unfinished_sagas_are_listed_filtered_and_paged(
    trips: Trips, hotels: FakeParticipant
) -> None:
    finished = await trips.run("completed")
    parked = [await trips.park_compensating(hotels), await trips.park_at(hotels, "do send-voucher")]
    reserving = hotels.pause("do reserve-room")
    running = await trips.start()

    first = await trips.get(page_size=2)
    last = await trips.get(page_size=2, page_token=first["next_page_token"])

    listed = first["transactions"] + last["transactions"]
    assert ([item["transaction_id"] for item in listed], last["next_page_token"]) == (
        [*parked, running],
        "",
    )
    assert [
        (item["kind"], item["phase"], item["step"], item["skippable"]) for item in listed[:2]
    ] == [
        ("book-trip", "parked-compensating", "reserve-room", ["reserve-room"]),
        ("book-trip", "parked-committing", "send-voucher", ["send-voucher"]),
    ]
    assert [
        item["transaction_id"] for item in (await trips.get(state="running"))["transactions"]
    ] == [running]
    assert (await trips.get(f"/{finished}"))["transaction"]["reason"] == "completed"
    assert (await trips.admin.get("/v1/transactions", params={"state": "ended"})).status_code == 422
    reserving.set()


async def test_ended_sagas_are_listed_newest_first_with_their_failure(
    trips: Trips, hotels: FakeParticipant
) -> None:
    completed, tcc = await trips.run("completed"), await trips.run("completed", trips.tcc)
    parked = await trips.park_at(hotels, "do send-voucher")
    hotels.errors["do reserve-room"] = RejectedError("no room is free", code="sold-out")
    failed = await trips.run("compensated")

    async def listed(**query: str) -> list[tuple[str, str]]:
        page = await trips.get(newest_first=True, **query)
        return [(item["transaction_id"], item["failure"]) for item in page["transactions"]]

    assert await listed(state="compensated") == [(failed, "sold-out: no room is free")]
    assert await listed(state="completed") == [(tcc, ""), (completed, "")]
    assert await listed(state="all", kind="book-trip-tcc") == [(tcc, "")]
    token = (await trips.get(state="all", newest_first=True, page_size=1))["next_page_token"]
    assert [key for key, _ in await listed(state="all", page_token=token)] == [
        parked,
        tcc,
        completed,
    ]
    assert (
        await trips.admin.get("/v1/transactions", params={"state": "all", "page_token": token})
    ).status_code == 422


async def test_timeline_reports_the_progress_of_each_step(
    trips: Trips, hotels: FakeParticipant
) -> None:
    async def progress(saga_id: str) -> dict[str, tuple[str, str | None]]:
        steps = (await trips.get(f"/{saga_id}/timeline"))["steps"][1:]
        return {
            f"{step['service']} {step['name']}": (step["status"], step["compensation"])
            for step in steps
        }

    trip_id = await trips.park_compensating(hotels)
    assert await progress(trip_id) == {
        "trips award": ("done", "waiting"),
        "hotels reserve-room": ("failed", "failed"),
        "trips confirm": ("not-run", None),
        "hotels send-voucher": ("not-run", None),
    }
    stuck = (await trips.get(f"/{trip_id}/timeline"))["steps"][2]
    assert stuck["problem"] == f"hotels reports an error, {stuck['attempts']} attempts"
    await trips.act("retry", trip_id)
    await trips.wait(trip_id)
    assert (await trips.get(f"/{trip_id}"))["transaction"]["state"] == "compensated"
    assert [*(await progress(trip_id)).values()][:2] == [("done", "done"), ("failed", "done")]

    booked = await trips.run("completed")
    cancellation = await trips.park_at(
        hotels, "undo send-voucher", trips.cancellation, f"{booked}/cancel"
    )
    assert set((await progress(booked)).values()) == {("done", None)}
    assert (await progress(cancellation))["hotels undo-send-voucher"] == ("failed", None)


async def test_parked_reason_is_available_to_the_services_own_queries(
    trips: Trips, hotels: FakeParticipant
) -> None:
    booked, other = await trips.run("completed"), await trips.run("completed")
    await trips.park_at(hotels, "undo send-voucher", trips.cancellation, f"{booked}/cancel")

    async with trips.service.session() as session:
        reasons = [
            await session.scalar(select(trips.sagas.parked_reason(literal(key))))
            for key in (booked, other)
        ]

    assert reasons == ["step undo-send-voucher failed 2 times: the server failed", None]


async def test_saga_of_an_undeclared_version_or_with_an_unreadable_log_is_unavailable(
    trips: Trips, hotels: FakeParticipant
) -> None:
    trip_id = await trips.park_compensating(hotels)
    await trips.query("UPDATE dockyard.sagas SET version = 2")

    (listed,) = (await trips.get())["transactions"]
    assert (listed["transaction_id"], listed["status"], listed["version"]) == (trip_id, "parked", 2)
    assert (
        listed["waits_for"]
        == "a replica that declares version 2 of book-trip with its original steps"
    )
    assert await trips.act("retry", trip_id) == "history-unreadable"

    await trips.query("UPDATE dockyard.sagas SET version = 1")
    await trips.query("UPDATE dockyard.saga_log SET entry = '{}'")
    assert (await trips.get())["transactions"] == []
    assert await trips.act("retry", trip_id) == "history-unreadable"


async def test_retry_resumes_a_parked_saga_once_per_key(
    trips: Trips, hotels: FakeParticipant
) -> None:
    trip_id = await trips.park_at(hotels, "do send-voucher")

    assert (
        await asyncio.gather(*(trips.act("retry", trip_id, "k1") for _ in range(3)))
        == ["resumed"] * 3
    )

    assert (await trips.wait(trip_id)).state == "completed"
    assert (
        await trips.act("retry", trip_id, "k1", justification="another") == "idempotency-key-reused"
    )
    assert [await trips.act("retry", trip_id, "k2") for _ in range(2)] == ["already-ended"] * 2
    assert await audit_log(trips) == [
        "retry rejected: already-ended",
        "retry rejected: idempotency-key-reused",
        "retry resumed",
    ]


async def test_audit_log_names_the_tokens_subject_and_operators_do_not_share_keys(
    trips: Trips, hotels: FakeParticipant
) -> None:
    first, second = [await trips.park_at(hotels, "do send-voucher") for _ in range(2)]
    assert await trips.act("retry", first, "k1") == "resumed"

    trips.admin.headers.update(bearer("rita", "operator:read"))
    assert await trips.act("retry", second, "k1") == "insufficient-scope"
    trips.admin.headers.update(bearer("omar", "operator"))
    assert await trips.act("retry", second, "k1", operator="olga") == "invalid-request"
    assert await trips.act("retry", second, "k1") == "resumed"

    trips.admin.headers.update(bearer("rita", "operator:read"))
    actions = (await trips.get("/actions"))["actions"]
    assert [(item["transaction_id"], item["operator"]) for item in actions] == [
        (second, "omar"),
        (first, "olga"),
    ]


async def test_only_one_of_concurrent_retries_succeeds(
    trips: Trips, hotels: FakeParticipant
) -> None:
    trip_id = await trips.park_at(hotels, "do send-voucher")
    sending = hotels.pause("do send-voucher")

    outcomes = await asyncio.gather(*(trips.act("retry", trip_id) for _ in range(4)))

    assert outcomes.count("resumed") == 1
    assert set(outcomes) <= {"resumed", "concurrent-update", "not-parked"}
    sending.set()


async def test_invalid_request_is_not_audited(trips: Trips) -> None:
    assert await trips.act("retry", "trip_404", justification=" ") == "invalid-request"
    assert await trips.act("skip", "trip_404") == "invalid-request"
    assert (
        await trips.act("skip", "trip_404", evidence="ticket 7", step="no step")
        == "invalid-request"
    )
    assert await trips.act("close", "trip_404", evidence=" ") == "invalid-request"
    assert await trips.act("retry", "trip 404") == "invalid-request"
    assert await trips.act("retry", "trip_404") == "not-found"

    assert await audit_log(trips) == ["retry rejected: not-found"]


async def test_skip_needs_evidence_that_the_participant_confirms(
    trips: Trips, hotels: FakeParticipant
) -> None:
    trip_id = await trips.park_compensating(hotels)
    hotels.effects[trip_id]["reserve-room"] = True
    assert await trips.act("skip", trip_id, evidence="released by hand") == "evidence-contradicted"
    hotels.effects.clear()
    hotels.errors["trail"] = RejectedError("the trail cannot be read")
    assert await trips.act("skip", trip_id, evidence="released by hand") == "evidence-contradicted"
    hotels.errors.clear()
    hotels.reached.clear()

    assert (
        await trips.act("skip", trip_id, evidence="released by hand", step="award")
        == "not-skippable"
    )
    assert await trips.act("skip", trip_id, evidence="released by hand") == "skipped"

    assert (await trips.wait(trip_id)).state == "compensated"
    assert "undo reserve-room" not in hotels.reached
    details = [entry["detail"] for entry in (await trips.get(f"/{trip_id}/timeline"))["entries"]]
    assert "the hotel was down; evidence: released by hand" in details
    steps = {step["name"]: step for step in (await trips.get(f"/{trip_id}/timeline"))["steps"]}
    assert (steps["reserve-room"]["compensation"], steps["reserve-room"]["had_effect"]) == (
        "skipped",
        None,
    )


async def test_hold_is_not_evidence_of_a_confirm_unless_the_skip_is_forced(
    trips: Trips, hotels: FakeParticipant
) -> None:
    trip_id = await trips.park_at(hotels, "confirm reserve-room", trips.tcc)

    assert await trips.act("skip", trip_id, evidence="confirmed by hand") == "evidence-contradicted"
    assert await trips.act("skip", trip_id, evidence="confirmed by hand", force=True) == "skipped"

    assert (await trips.wait(trip_id)).state == "completed"
    steps = (await trips.get(f"/{trip_id}/timeline"))["steps"]
    assert [step["name"] for step in steps if step["status"] == "skipped"] == ["confirm-room"]
    action = (await trips.get(f"/{trip_id}"))["actions"][0]
    assert (action["step"], action["forced"], action["records"]) == (
        "confirm-room",
        True,
        "hotels has reserve-room applied",
    )


async def test_stuck_pivot_cannot_be_skipped_or_closed_but_can_be_compensated(
    trips: Trips, hotels: FakeParticipant
) -> None:
    trip_id = await trips.park_at(trips, "confirm")

    assert await trips.act("skip", trip_id, evidence="ticket 7") == "pivot-not-skippable"
    assert await trips.act("close", trip_id) == "steps-outstanding"
    assert await trips.act("compensate", trip_id) == "aborted"

    assert (await trips.wait(trip_id)).state == "compensated"
    code = "compensated-by-operator"
    assert await trips.effects(trip_id) == ["award", f"abort {code}", "revoke 20", f"fail {code}"]
    assert hotels.effects[trip_id] == {}


async def test_running_saga_can_only_be_compensated(trips: Trips, hotels: FakeParticipant) -> None:
    reserving = hotels.pause("do reserve-room")
    trip_id = await trips.start()

    assert [await trips.act(action, trip_id) for action in ("retry", "close")] == ["not-parked"] * 2
    assert await trips.act("compensate", trip_id) == "aborted"

    reserving.set()
    assert (await trips.wait(trip_id)).state == "compensated"


async def test_compensate_is_rejected_after_the_pivot_and_while_compensating(
    trips: Trips, hotels: FakeParticipant
) -> None:
    assert (
        await trips.act("compensate", await trips.park_at(hotels, "do send-voucher"))
        == "pivot-reached"
    )
    assert (
        await trips.act("compensate", await trips.park_compensating(hotels))
        == "already-compensating"
    )


async def test_dry_run_gives_the_actions_refusal_and_changes_nothing(
    trips: Trips, hotels: FakeParticipant
) -> None:
    async def dry_run(action: str, saga_id: str, *, force: bool = False) -> str:
        body = {"action": action, "force": force}
        response = await trips.admin.post(f"/v1/transactions/{saga_id}/dry-run", json=body)
        return "allowed" if response.is_success else str(response.json()["code"])

    stuck_pivot = await trips.park_at(trips, "confirm")
    after_pivot = await trips.park_at(hotels, "confirm reserve-room", trips.tcc)
    ended = await trips.run("completed")
    refusals = {
        ("compensate", after_pivot): "pivot-reached",
        ("skip", after_pivot): "evidence-contradicted",
        ("skip", stuck_pivot): "pivot-not-skippable",
        ("close", stuck_pivot): "steps-outstanding",
        ("signal", stuck_pivot): "unknown-wait",
        ("retry", ended): "already-ended",
        ("retry", "unknown"): "not-found",
    }
    before = await trips.query(SELECT_STORED_STATE)

    assert {case: await dry_run(*case) for case in refusals} == refusals
    for action in ("retry", "compensate", "close"):
        assert await dry_run(action, stuck_pivot, force=True) == "allowed"

    assert await trips.query(SELECT_STORED_STATE) == before
    assert await trips.effects(stuck_pivot) == ["award"]
    assert await audit_log(trips) == []
    fields: dict[str, dict[str, Any]] = {"skip": {"evidence": "ticket 7"}, "signal": {"signal": {}}}
    for (action, saga_id), code in refusals.items():
        assert await trips.act(action, saga_id, **fields.get(action, {})) == code


@pytest.mark.parametrize("suffix", ["dry-run", "timeline", "retry", "close", "progress", "a/skip"])
async def test_a_saga_id_may_end_in_the_name_of_a_route(trips: Trips, suffix: str) -> None:
    trip_id = await trips.run("completed")
    saga_id = await trips.park_at(trips, "confirm", saga_id=f"{trip_id}/{suffix}")
    escaped = quote(saga_id, safe="")
    path = f"/v1/transactions/{escaped}"

    assert (await trips.get(f"/{escaped}"))["transaction"]["transaction_id"] == saga_id
    assert (await trips.get(f"/{escaped}/timeline"))["transaction_id"] == trip_id
    assert (await trips.admin.post(f"{path}/dry-run", json={"action": "retry"})).is_success
    assert (await trips.admin.post(path, json={"justification": "no action"})).status_code == 405

    assert await trips.act("retry", escaped) == "resumed"
    assert (await trips.wait(saga_id)).state == "completed"


async def test_a_transaction_id_is_unescaped_once(trips: Trips) -> None:
    for path in ("a%252Fb", "a%252Fb/timeline"):
        response = await trips.admin.get(f"/v1/transactions/{path}")

        assert response.json()["detail"] == "transaction a%2Fb not found"


async def test_forced_close_sends_no_command_but_runs_the_local_compensations(
    trips: Trips, hotels: FakeParticipant
) -> None:
    trip_id = await trips.park_at(trips, "confirm")

    assert await trips.act("close", trip_id, force=True) == "closed-rejected"

    assert (await trips.wait(trip_id)).state == "forced"
    assert await trips.effects(trip_id) == ["award", "revoke 20", "fail force-closed"]
    assert hotels.effects[trip_id] == {"reserve-room": True}
    assert await trips.query("SELECT input FROM dockyard.sagas") == [{"nights": 2}]


async def test_close_runs_the_remaining_local_step_or_is_rejected(
    trips: Trips, hotels: FakeParticipant
) -> None:
    trip_id = await trips.run("completed")
    saga_id = await trips.park_at(trips, "mark-cancelled", trips.cancellation, f"{trip_id}/cancel")
    assert await trips.act("skip", saga_id, evidence="ticket 7") == "local-step-not-skippable"
    trips.errors["mark-cancelled"] = BROKEN
    assert await trips.act("close", saga_id) == "steps-outstanding"
    trips.errors.clear()
    hotels.effects[trip_id]["send-voucher"] = True
    assert await trips.act("close", saga_id) == "evidence-contradicted"
    hotels.effects.clear()

    assert await trips.act("close", saga_id) == "closed-completed"

    assert await trips.effects(trip_id) == [*CONFIRMED, "mark-cancelled"]


async def test_closing_a_rejected_cancellation_expects_the_booking_to_remain(
    trips: Trips, hotels: FakeParticipant
) -> None:
    trip_id = await trips.run("completed")
    hotels.errors["undo reserve-room"] = RejectedError("the guest has arrived", code="checked-in")
    saga_id = await trips.park_at(trips, "fail", trips.cancellation, f"{trip_id}/cancel")

    assert await trips.act("close", saga_id) == "closed-rejected"

    assert await trips.effects(trip_id) == [*CONFIRMED, "fail checked-in"]


async def test_timeline_merges_the_sagas_of_a_transaction_with_the_participants_trails(
    trips: Trips, hotels: FakeParticipant
) -> None:
    with use_context(restore_context(f"00-{TRACE_ID}-b7ad6b7169203331-01")):
        trip_id = await trips.run("completed", trips.tcc)
    saga_id = await trips.park_at(
        hotels, "undo send-voucher", trips.cancellation, f"{trip_id}/cancel"
    )

    timeline = await trips.sagas.timeline(trip_id)

    assert (timeline.trace_id, timeline.kind, timeline.state) == (TRACE_ID, "cancel-trip", "parked")
    assert timeline.waits_for.startswith("an operator: step undo-send-voucher failed")
    expected = [
        ("trips", "award done"),
        ("hotels", "hold-room done"),
        ("hotels", "undo-reserve-room done"),
        ("hotels", "send-voucher applied"),
    ]
    entries = [(entry.service, entry.description) for entry in timeline.entries]
    assert [entry for entry in entries if entry in expected] == expected
    assert (await trips.get(f"/{saga_id}/timeline"))["transaction_id"] == trip_id
    assert (await trips.admin.get("/v1/transactions/trip_404/timeline")).status_code == 404

    hotels.errors["trail"] = UnavailableError("the hotel is down")
    last = (await trips.sagas.timeline(trip_id)).entries[-1]
    assert (last.service, last.kind) == ("hotels", "unavailable")


async def test_audit_log_has_rejected_actions_and_is_paged(
    trips: Trips, hotels: FakeParticipant
) -> None:
    trip_id = await trips.park_at(hotels, "confirm reserve-room", trips.tcc)
    (listed,) = (await trips.get(state="parked"))["transactions"]
    timeline = await trips.get(f"/{trip_id}/timeline")

    await trips.act("compensate", trip_id)
    await trips.act("close", trip_id)
    await trips.act("skip", trip_id, evidence="ticket 7")
    await trips.act("retry", trip_id)
    first = await trips.get("/actions", page_size=3)
    second = await trips.get("/actions", page_size=3, page_token=first["next_page_token"])

    assert (listed["kind"], listed["skippable"][0]) == ("book-trip-tcc", "confirm-room")
    assert (timeline["state"], timeline["holds"][0]["until"]) == ("parked", None)
    assert [[action["outcome"] for action in page["actions"]] for page in (first, second)] == [
        ["resumed", "rejected: evidence-contradicted", "rejected: steps-outstanding"],
        ["rejected: pivot-reached"],
    ]
    assert (await trips.get(f"/{trip_id}"))["actions"] == [*first["actions"], *second["actions"]]


@pytest.mark.sweep
@pytest.mark.real_timeouts
async def test_a_local_step_that_hangs_does_not_prevent_a_forced_close(
    trips: Trips, hotels: FakeParticipant
) -> None:
    trip_id = await trips.park_compensating(hotels)
    trips.pause("fail")

    assert await trips.act("close", trip_id, force=True) == "closed-rejected"

    assert await trips.effects(trip_id) == ["award", "revoke 20"]
