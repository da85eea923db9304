"""Tests of listing, retrying and skipping dead letters on a service's admin port."""

from collections.abc import AsyncIterator
from typing import Any

import httpx
import pytest

from dockyard import Service
from tests.framework.messaging.harness import HOTELS_GROUP, MessagingHarness, ids, numbered_events
from tests.support.running_service import run_service
from tests.support.tokens import bearer

REASON = {"justification": "the bug is fixed"}
EVIDENCE = {**REASON, "evidence": "ticket 7"}
INSERT_DEAD_LETTERS = """
    INSERT INTO dockyard.jobs (kind, key, error, parked) SELECT 'event:some-group', 'o' || number, '?', true
      FROM generate_series(1, 10) AS number
"""


@pytest.fixture
async def admin(harness: MessagingHarness) -> AsyncIterator[httpx.AsyncClient]:
    """Provide an operator's client. The second of a trip's four events is a dead letter that blocks the last two."""
    harness.poison = {"e02"}
    await harness.send(*numbered_events(4))
    await harness.deliver(HOTELS_GROUP)
    harness.poison = set()
    async with run_service(Service("hotels"), harness.url) as running:
        yield running.admin_http


async def list_all(
    admin: httpx.AsyncClient, kind: str = "messages", **params: str
) -> list[dict[str, Any]]:
    """Read all `messages` or `actions`, in pages of two."""
    path, items = "/v1/messages/actions" if kind == "actions" else "/v1/messages", []
    while params.get("page_token") != "":
        page = (await admin.get(path, params={"page_size": 2, **params})).raise_for_status().json()
        items += page[kind]
        params["page_token"] = page["next_page_token"]
    return items


async def test_retrying_a_dead_letter_applies_it_and_unblocks_its_subject(
    admin: httpx.AsyncClient, harness: MessagingHarness
) -> None:
    letter, *deferred = await list_all(admin)
    assert [letter[name] for name in ("event_id", "handler", "subject")] == [
        "e02",
        HOTELS_GROUP,
        "trip_1",
    ]
    assert (letter["state"], letter["error"], letter["failures"]) == (
        "dead-lettered",
        "ValueError: cannot process e02",
        5,
    )
    assert [item["event_id"] for item in deferred] == ["e03", "e04"]
    for state, event_ids in (("deferred", ["e03", "e04"]), ("dead-lettered", ["e02"])):
        assert [item["event_id"] for item in await list_all(admin, state=state)] == event_ids

    action = (await admin.post(f"/v1/messages/{letter['message_id']}/retry", json=REASON)).json()
    await harness.deliver(HOTELS_GROUP)

    assert [action[name] for name in ("action_type", "operator", "subject", "evidence")] == [
        "retry",
        "ada",
        "trip_1",
        "",
    ]
    assert await harness.effects() == ids(numbered_events(4))
    assert await list_all(admin, "actions") == [action]


async def test_skipping_a_dead_letter_logs_it_without_its_payload_and_unblocks_its_subject(
    admin: httpx.AsyncClient, harness: MessagingHarness
) -> None:
    letter, deferred, _ = [item["message_id"] for item in await list_all(admin)]
    for path, body, status in (
        (f"{letter}/skip", REASON, 422),
        (f"{letter}/skip", {**REASON, "evidence": " "}, 422),
        (f"{letter}/retry", {"justification": " "}, 422),
        ("e1/retry", REASON, 422),
        (f"{2**63}/retry", REASON, 422),
        (f"{deferred}/skip", EVIDENCE, 404),
        ("999/retry", REASON, 404),
    ):
        assert (await admin.post(f"/v1/messages/{path}", json=body)).status_code == status, (
            path,
            body,
        )
    skip = f"/v1/messages/{letter}/skip"
    assert (
        await admin.post(skip, json=EVIDENCE, headers=bearer("rita", "operator:read"))
    ).status_code == 403

    action = (await admin.post(skip, json=EVIDENCE, headers=bearer("omar", "operator"))).json()
    await harness.deliver(HOTELS_GROUP)

    assert (action["action_type"], action["operator"], action["evidence"]) == (
        "skip",
        "omar",
        "ticket 7",
    )
    assert await harness.effects() == ["e01", "e03", "e04"]
    logged = await harness.rows(
        "SELECT message->>'event_id', message ?| '{data,error}' FROM dockyard.message_actions"
    )
    assert [tuple(row) for row in logged] == [("e02", False)]


async def test_ids_of_different_lengths_are_listed_in_order(
    admin: httpx.AsyncClient, harness: MessagingHarness
) -> None:
    await harness.rows(INSERT_DEAD_LETTERS)
    message_ids = [item["message_id"] for item in await list_all(admin, state="dead-lettered")]
    assert (len(message_ids), message_ids) == (11, sorted(message_ids, key=int))
    for message_id in message_ids:
        await admin.post(f"/v1/messages/{message_id}/skip", json=EVIDENCE)

    assert [action["message_id"] for action in await list_all(admin, "actions")] == message_ids[
        ::-1
    ]


async def test_a_dry_run_gives_the_actions_refusal_and_changes_nothing(
    admin: httpx.AsyncClient,
) -> None:
    async def read_states() -> list[tuple[str, str]]:
        return [(item["message_id"], item["state"]) for item in await list_all(admin)]

    before = await read_states()
    (letter, _), (deferred, _), _ = before

    for action in ("retry", "skip"):
        response = await admin.post(f"/v1/messages/{letter}/dry-run", json={"action": action})
        assert response.status_code == 200

    for message_id, action in (
        (deferred, "retry"),
        (deferred, "skip"),
        ("404", "retry"),
        (letter, "took-effect"),
        (letter, "no-effect"),
    ):
        checked = await admin.post(f"/v1/messages/{message_id}/dry-run", json={"action": action})
        refused = await admin.post(f"/v1/messages/{message_id}/{action}", json=EVIDENCE)
        assert (checked.status_code, checked.json()["detail"]) == (404, refused.json()["detail"])

    assert await read_states() == before
    assert await list_all(admin, "actions") == []
