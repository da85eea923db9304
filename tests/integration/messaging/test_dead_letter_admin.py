"""Tests of listing, retrying and skipping dead letters."""

import asyncpg
import pytest
import pytest_asyncio

from dockyard.errors import NotFoundError
from dockyard.messaging.dead_letter_admin import DeadLetterAdmin
from dockyard.messaging.dead_letter_types import DEAD_LETTERED, DEFERRED, OperatorAuditInfo
from tests.integration.edge.servers import serve_http
from tests.integration.messaging.conftest import ServiceFactory
from tests.integration.messaging.harness import HOTELS_GROUP, MessagingHarness, ids, numbered_events
from tests.tokens import bearer

WITHOUT_EVIDENCE = OperatorAuditInfo("ada", "the bug is fixed")
WITH_EVIDENCE = OperatorAuditInfo("ada", "the event is obsolete", "ticket 7")


@pytest_asyncio.fixture
async def admin(harness: MessagingHarness) -> DeadLetterAdmin:
    """Provide a dead letter admin where the second of a trip's four events is a dead letter blocking the last two."""
    harness.poison = {"e02"}
    await harness.send(*numbered_events(4))
    await harness.deliver(HOTELS_GROUP)
    harness.poison = set()
    return DeadLetterAdmin(harness.database)


async def test_dead_letters_and_deferred_messages_are_listed_in_order(admin: DeadLetterAdmin) -> None:
    first, *deferred = await admin.list_messages("", 10, "")
    assert (first.event_id, first.state, first.consumer_group, first.subject) == (
        "e02",
        DEAD_LETTERED,
        HOTELS_GROUP,
        "trip_1",
    )
    assert (first.error, first.failures) == ("ValueError: cannot process e02", 5)
    assert [item.event_id for item in deferred] == ["e03", "e04"]
    assert [item.event_id for item in await admin.list_messages(DEFERRED, 1, deferred[0].message_id)] == ["e04"]
    assert [item.event_id for item in await admin.list_messages(DEAD_LETTERED, 10, "")] == ["e02"]


async def test_retrying_a_dead_letter_applies_it_and_unblocks_its_subject(
    admin: DeadLetterAdmin, harness: MessagingHarness
) -> None:
    (dead_letter,) = await admin.list_messages(DEAD_LETTERED, 10, "")
    action = await admin.retry(dead_letter.message_id, WITHOUT_EVIDENCE)
    assert (action.action_type, action.operator, action.subject) == ("retry", "ada", "trip_1")
    await harness.deliver(HOTELS_GROUP)
    assert await harness.effects() == ids(numbered_events(4))
    assert await admin.list_actions(10, "") == [action]


async def test_skipping_a_dead_letter_logs_it_without_its_payload_and_unblocks_its_subject(
    admin: DeadLetterAdmin, harness: MessagingHarness
) -> None:
    (dead_letter,) = await admin.list_messages(DEAD_LETTERED, 10, "")
    action = await admin.skip(dead_letter.message_id, WITH_EVIDENCE)
    await harness.deliver(HOTELS_GROUP)
    assert await harness.effects() == ["e01", "e03", "e04"]
    assert action.evidence == "ticket 7"
    assert [tuple(row) for row in await harness.rows("SELECT message->>'event_id', data FROM message_actions")] == [
        ("e02", b"")
    ]


async def test_actions_require_a_dead_letter(admin: DeadLetterAdmin) -> None:
    (deferred, _) = await admin.list_messages(DEFERRED, 10, "")
    for message_id in (deferred.message_id, "999"):
        with pytest.raises(NotFoundError):
            await admin.skip(message_id, WITH_EVIDENCE)
    assert await admin.list_actions(10, "") == []


INSERT_DEAD_LETTERS = """
    INSERT INTO deferred_messages
           (consumer_group, stream, number, event_id, type, source, subject, time, traceparent, data, error, parked)
    SELECT 'some-group', 'trips:trips:0', 1, 'e' || number, 'Test', '', 'o' || number, '', '', '', '?', true
      FROM generate_series(1, 3) AS number
"""


async def test_a_service_serves_dead_letters_on_its_admin_port(new_service: ServiceFactory) -> None:
    service, settings = await new_service("hotels")
    await _execute(settings.database_url, INSERT_DEAD_LETTERS)
    async with service.process.build(settings) as components, serve_http(components.admin_app) as http:
        http.headers.update(bearer("ada", "operator"))
        omar, reader = bearer("omar", "operator"), bearer("rita", "operator:read")
        query: dict[str, str | int] = {"state": DEAD_LETTERED, "page_size": 2}
        listed = (await http.get("/v1/messages", params=query)).json()
        rest = (await http.get("/v1/messages", params=query | {"page_token": listed["next_page_token"]})).json()
        assert [[item["event_id"] for item in page["messages"]] for page in (listed, rest)] == [["e1", "e2"], ["e3"]]
        first, second, third = [f"/v1/messages/{item['message_id']}" for item in listed["messages"] + rest["messages"]]
        reason = {"justification": "fixed"}

        for path, body in (
            (f"{first}/skip", reason),
            (f"{first}/skip", {**reason, "evidence": " "}),
            (f"{first}/retry", {"justification": " "}),
            ("/v1/messages/e1/retry", reason),
            (f"/v1/messages/{2**63}/retry", reason),
        ):
            assert (await http.post(path, json=body)).status_code == 422, (path, body)
        assert (await http.post(f"{second}/retry", json=reason, headers=reader)).status_code == 403

        assert (await http.post(f"{first}/skip", json={**reason, "evidence": "7"})).json()["action_type"] == "skip"
        assert (await http.post(f"{second}/retry", json=reason)).json()["action_type"] == "retry"
        assert (await http.post(f"{third}/skip", json={**reason, "evidence": "8"}, headers=omar)).is_success
        assert (await http.post(f"{third}/retry", json=reason)).status_code == 404
        actions = (await http.get("/v1/messages/actions", headers=reader)).json()["actions"]
        assert [(item["action_type"], item["operator"], item["evidence"]) for item in actions] == [
            ("skip", "omar", "8"),
            ("retry", "ada", ""),
            ("skip", "ada", "7"),
        ]


async def _execute(url: str, statement: str) -> None:
    connection = await asyncpg.connect(url)
    await connection.execute(statement)
    await connection.close()
