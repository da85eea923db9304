"""`dockyard tx` as people and programs run it, against a real order service's entrance."""

import asyncio
import json
import subprocess
from collections.abc import AsyncIterator
from typing import Any

import pytest_asyncio

from tests import forked_module
from tests.conftest import MakeDatabase
from tests.integration.local.test_commands import environ
from tests.integration.order.operated import AT_THE_PIVOT, AT_THE_REFUND, OperatedOrders, open_operated, serving_rest
from tests.integration.order.running_orders import MIGRATIONS

COMMAND_SECONDS = 60
SAID = ("--operator", "olga", "--reason", "the bank was down")


class Console:
    """A command line beside the service."""

    def __init__(self, operated: OperatedOrders, url: str) -> None:
        self.operated = operated
        self._environ = environ(DOCKYARD_ADMIN_URL=url, COLUMNS="200")

    async def run(self, *arguments: str) -> "subprocess.CompletedProcess[str]":
        return await asyncio.to_thread(
            forked_module.run, "dockyard", "tx", *arguments, environ=self._environ, seconds=COMMAND_SECONDS
        )

    async def answer(self, *arguments: str) -> dict[str, Any]:
        done = await self.run(*arguments, "--json")
        assert done.returncode == 0, done.stderr
        value: dict[str, Any] = json.loads(done.stdout)
        return value

    async def complaint(self, code: int, *arguments: str) -> str:
        """What is said to people; programs are told the same, with the same exit code."""
        done = await self.run(*arguments)
        assert (done.returncode, done.stdout) == (code, ""), done.stderr
        asked = await self.run(*arguments, "--json")
        assert (asked.returncode, asked.stdout) == (code, ""), asked.stderr
        assert json.loads(asked.stderr)["error"]["detail"] in done.stderr
        return done.stderr.strip()


@pytest_asyncio.fixture
async def console(make_database: MakeDatabase) -> AsyncIterator[Console]:
    async with open_operated(await make_database("tx", MIGRATIONS)) as operated, serving_rest(operated) as client:
        yield Console(operated, str(client.base_url).rstrip("/"))


async def test_an_operator_finds_what_is_parked_and_helps_it(console: Console) -> None:
    for order_id in ("o1", "o2", "o3"):
        await console.operated.park(order_id, *AT_THE_REFUND)
    first = await console.answer("list", "--state", "parked", "--limit", "2")
    assert [one["transaction_id"] for one in first["transactions"]] == ["o1", "o2"]
    last = await console.answer("list", "--state", "parked", "--after", first["next_page_token"])
    assert [one["transaction_id"] for one in last["transactions"]] == ["o3"]
    skipped = await console.answer("skip", "o1", *SAID, "--evidence", "bank statement 7")
    assert (skipped["action"]["step"], skipped["transaction"]["status"]) == ("charge", "compensating")
    retried = await console.answer("retry", "o2", *SAID, "--idempotency-key", "k1")
    again = await console.answer("retry", "o2", *SAID, "--idempotency-key", "k1")
    assert again["action"] == retried["action"]
    shown = await console.answer("show", "o1")
    assert [one["action_type"] for one in shown["actions"]] == ["skip"]
    done = await console.answer("actions", "--limit", "1")
    assert (done["actions"][0]["transaction_id"], bool(done["next_page_token"])) == ("o2", True)


async def test_what_is_refused_is_said_in_the_services_own_words(console: Console) -> None:
    await console.operated.park("o1", *AT_THE_REFUND)
    assert (await console.complaint(1, "close", "o1", *SAID)).startswith(
        "steps-outstanding: this may still be owed: undo of charge, undo of deduct-stock"
    )
    assert "already-compensating" in await console.complaint(1, "compensate", "o1", *SAID)
    assert "not-found" in await console.complaint(1, "show", "o404")
    assert "--reason" in await console.complaint(2, "retry", "o1", "--operator", "olga")
    assert "--evidence" in await console.complaint(2, "skip", "o1", *SAID)
    assert [one.action_type for one in await console.operated.actions()] == [
        "compensate",
        "compensate",
        "close",
        "close",
    ]


async def test_many_are_helped_at_once_and_each_has_its_own_outcome(console: Console) -> None:
    for number in range(12):
        await console.operated.park(f"o{number:02}", *(AT_THE_REFUND if number % 3 else AT_THE_PIVOT))
    refunds = ("--where", "step=charge", "--where", "reason=undo of charge", "--where", "coordination=orchestrated")
    listed = await console.answer("retry", *SAID, *refunds, "--dry-run")
    assert ({one["outcome"] for one in listed["outcomes"]}, listed["done"]) == ({"would retry"}, 8)
    assert await console.operated.actions() == []
    first = await console.answer("retry", *SAID, *refunds, "--limit", "5", "--idempotency-key", "monday")
    rest = await console.answer("retry", *SAID, *refunds, "--idempotency-key", "monday")
    assert (first["done"], rest["done"], rest["rejected"]) == (5, 3, 0)
    assert len(await console.operated.actions()) == 8
    ended = await console.run("close", *SAID, "--where", "status=parked", "--where", "age=1", "--json")
    refused = json.loads(ended.stdout)
    assert (ended.returncode, refused["done"], refused["rejected"]) == (1, 0, 4)
    assert {one["error"].partition(":")[0] for one in refused["outcomes"]} == {"steps-outstanding"}
    nobody = await console.answer("compensate", *SAID, "--where", "customer=nobody")
    assert nobody["outcomes"] == []


async def test_which_transactions_is_said_in_one_way(console: Console) -> None:
    for wrong in (
        ("o1", "--where", "step=charge"),
        (),
        ("o1", "--dry-run"),
        ("--where", "colour=red"),
        ("--where", "age=old"),
    ):
        await console.complaint(2, "retry", *wrong, *SAID)


async def test_people_are_shown_tables(console: Console) -> None:
    await console.operated.park("o1", *AT_THE_REFUND)
    listed = (await console.run("list")).stdout
    assert "undo of charge failed 60 times" in listed
    assert "charge, deduct-stock" in listed
    retried = (await console.run("retry", "o1", *SAID)).stdout
    assert "the bank was down" in retried
    assert "resumed" in retried
    assert "waits for" in (await console.run("show", "o1")).stdout
    assert "olga" in (await console.run("actions")).stdout
