"""Parked messages are seen and handled over both protocols, on every service, and what was given up is kept."""

from collections.abc import Mapping
from importlib import import_module

import asyncpg
import pytest
import pytest_asyncio

from dockyard_contracts.messages.v1 import messages_pb2, messages_pb2_grpc
from libs.edge.grpc_client import call
from libs.edge.messages import PARKED, WAITING, Reason
from libs.kernel.errors import Invalid, NotFound
from libs.messaging.operators import PostgresWaitingMessages
from tests.cards import PRIVATE_KEY, PUBLIC_KEY
from tests.conftest import MakeDatabase
from tests.integration.edge.serving import serve_admin
from tests.integration.messaging.post import STOCK, Post, ids, numbered
from tests.waiting import HANGS_SECONDS

ADA = Reason("ada", "the bug is mended")
PROVEN = Reason("ada", "nobody needs it", "ticket 7")


@pytest_asyncio.fixture
async def desk(post: Post) -> PostgresWaitingMessages:
    """The second of four events about one order is parked, the others wait behind it."""
    post.poison = {"e02"}
    await post.send(*numbered(4))
    await post.deliver(STOCK)
    post.poison = set()
    return PostgresWaitingMessages(post.database)


async def test_what_is_parked_and_what_waits_behind_it_is_listed_in_order(desk: PostgresWaitingMessages) -> None:
    first, *behind = await desk.page("", 10, "")
    assert (first.event_id, first.state, first.consumer_group, first.subject) == ("e02", PARKED, STOCK, "ord_1")
    assert (first.error, first.failures) == ("ValueError: cannot digest e02", 5)
    assert [one.event_id for one in behind] == ["e03", "e04"]
    assert [one.event_id for one in await desk.page(WAITING, 1, behind[0].message_id)] == ["e04"]
    assert [one.event_id for one in await desk.page(PARKED, 10, "")] == ["e02"]


async def test_one_that_is_retried_is_applied_and_the_others_follow(desk: PostgresWaitingMessages, post: Post) -> None:
    (parked,) = await desk.page(PARKED, 10, "")
    action = await desk.retry(parked.message_id, ADA)
    assert (action.action_type, action.operator, action.subject) == ("retry", "ada", "ord_1")
    await post.deliver(STOCK)
    assert await post.effects() == ids(numbered(4))
    assert await desk.actions(10, "") == [action]


async def test_one_that_is_skipped_is_kept_and_the_others_follow(desk: PostgresWaitingMessages, post: Post) -> None:
    (parked,) = await desk.page(PARKED, 10, "")
    action = await desk.skip(parked.message_id, PROVEN)
    await post.deliver(STOCK)
    assert await post.effects() == ["e01", "e03", "e04"]
    assert action.evidence == "ticket 7"
    assert [tuple(row) for row in await post.rows("SELECT message->>'event_id', data FROM message_actions")] == [
        ("e02", b"data")
    ]


async def test_only_what_is_parked_may_be_touched_and_only_with_a_reason(desk: PostgresWaitingMessages) -> None:
    (parked,) = await desk.page(PARKED, 10, "")
    (waiting, _) = await desk.page(WAITING, 10, "")
    for message_id in (waiting.message_id, "999"):
        with pytest.raises(NotFound):
            await desk.skip(message_id, PROVEN)
    with pytest.raises(Invalid, match="evidence"):
        await desk.skip(parked.message_id, ADA)
    with pytest.raises(Invalid, match="is not a message's id"):
        await desk.retry("e02", ADA)
    with pytest.raises(Invalid, match="justification"):
        Reason("ada", " ")
    assert await desk.actions(10, "") == []


PLANT = """
    INSERT INTO deferred_messages
           (consumer_group, stream, number, event_id, type, source, subject, time, traceparent, data, error, parked)
    SELECT 'some-group', 'orders:order:0', 1, 'e' || number, 'Test', '', 'o' || number, '', '', '', '?', true
      FROM generate_series(1, 3) AS number
"""
ELSEWHERE: Mapping[str, Mapping[str, str]] = {
    "order": {
        **dict.fromkeys(("inventory_address", "payment_address", "shipping_address"), "127.0.0.1:1"),
        "card_public_key": PUBLIC_KEY,
    },
    "payment": {"psp_url": "http://127.0.0.1:1", "card_private_keys": PRIVATE_KEY},
}


@pytest.mark.parametrize("service", ["order", "payment", "inventory", "shipping"])
async def test_every_service_has_its_desk_on_both_protocols(service: str, make_database: MakeDatabase) -> None:
    main = import_module(f"services.{service}.main")
    url = await make_database(service, main.MIGRATIONS)
    await _execute(url, PLANT)
    given = {"database_url": url, "http_port": 1, "admin_http_port": 1, **ELSEWHERE.get(service, {})}
    settings = getattr(main, f"{service.title()}Settings")(**given)
    async with main.PROCESS.build(settings) as entrances, serve_admin(entrances) as (http, channel):
        listed = (await http.get("/v1/messages", params={"state": PARKED, "page_size": 2})).json()
        assert [one["event_id"] for one in listed["messages"]] == ["e1", "e2"]
        stub = messages_pb2_grpc.MessageServiceStub(channel)
        rest = await call(
            stub.ListMessages, messages_pb2.ListMessagesRequest(state=PARKED, page_token=listed["next_page_token"]), 10
        )
        assert [one.event_id for one in rest.messages] == ["e3"]
        first, second, third = [*(one["message_id"] for one in listed["messages"]), rest.messages[0].message_id]
        operator = {"operator": "ada", "justification": "mended"}
        assert (await http.post(f"/v1/messages/{first}/skip", json=operator)).status_code == 422
        assert (await http.post(f"/v1/messages/{first}/skip", json={**operator, "evidence": "7"})).json()[
            "action_type"
        ] == "skip"
        assert (await http.post(f"/v1/messages/{second}/retry", json=operator)).json()["action_type"] == "retry"
        await call(
            stub.SkipMessage, messages_pb2.SkipMessageRequest(message_id=third, **operator, evidence="8"), HANGS_SECONDS
        )
        with pytest.raises(NotFound):
            await call(stub.RetryMessage, messages_pb2.RetryMessageRequest(message_id=third, **operator), HANGS_SECONDS)
        done = await call(stub.ListMessageActions, messages_pb2.ListMessageActionsRequest(), HANGS_SECONDS)
        assert [(one.action_type, one.evidence) for one in done.actions] == [
            ("skip", "8"),
            ("retry", ""),
            ("skip", "7"),
        ]
        assert [one["action_type"] for one in (await http.get("/v1/messages/actions")).json()["actions"]][1] == "retry"


async def _execute(url: str, statement: str) -> None:
    connection = await asyncpg.connect(url)
    await connection.execute(statement)
    await connection.close()
