"""`dockyard dead-letters` as an operator runs it."""

import asyncio
import json
from typing import Any

import asyncpg

from dockyard.local.platform import Platform
from tests.e2e.test_demo import dockyard

PARK = """
    INSERT INTO deferred_messages
           (consumer_group, stream, number, event_id, type, source, subject, time, traceparent, data, error, parked)
    VALUES ('nobody', 'orders:order:0', 1, 'evt_1', 'OrderConfirmed', '', 'ord_1', '', '', '', $1, true)
"""
SAID = ("--operator", "olga", "--reason", "nobody is there")


async def _park(url: str) -> None:
    connection = await asyncpg.connect(url)
    await connection.execute(PARK, "it cannot be digested")
    await connection.close()


def messages(platform: Platform, *arguments: str) -> dict[str, Any]:
    done = dockyard(platform, "dead-letters", *arguments)
    assert done.returncode == 0, done.stderr
    return dict(json.loads(done.stdout))


def test_an_operator_finds_a_parked_message_and_skips_it_with_a_proof(platform: Platform) -> None:
    asyncio.run(_park(platform.database_urls["shipping"]))
    (parked,) = messages(platform, "list", "--state", "dead-lettered")["messages"]
    assert (parked["service"], parked["subject"], parked["error"]) == ("shipping", "ord_1", "it cannot be digested")
    skipped = messages(platform, "skip", "shipping", parked["message_id"], *SAID, "--evidence", "the order is a test's")
    assert (skipped["action_type"], skipped["operator"]) == ("skip", "olga")
    assert messages(platform, "list")["messages"] == []
    assert messages(platform, "actions", "shipping")["actions"] == [skipped]


def test_what_is_not_there_is_said_in_a_sentence(platform: Platform) -> None:
    gone = dockyard(platform, "dead-letters", "retry", "order", "99", *SAID)
    told = json.loads(gone.stderr)["error"]
    assert (gone.returncode, told["code"], told["detail"]) == (1, "not-found", "no message 99 is parked")
    unknown = dockyard(platform, "dead-letters", "retry", "psp", "99", *SAID)
    assert (unknown.returncode, "psp applies no messages" in unknown.stderr) == (2, True)
