"""Tests of the operator's `dockyard tx` commands against a coordinator's admin API."""

import json
from collections.abc import AsyncIterator

import pytest_asyncio

from tests.framework.saga.transaction_cli import TransactionCliRunner
from tests.framework.saga.trips import FakeParticipant, Trips
from tests.support.earlier_admin_api import without_dry_runs
from tests.support.socket_servers import serve_http
from tests.support.tokens import ISSUER

AUDIT_ARGS = ("--reason", "the bank was down")


@pytest_asyncio.fixture
async def cli(trips: Trips) -> AsyncIterator[TransactionCliRunner]:
    async with serve_http(trips.service.admin_app) as client:
        yield TransactionCliRunner(
            str(client.base_url).rstrip("/"), ISSUER.issue("olga", ["operator"])
        )


async def test_operator_lists_and_resolves_parked_transactions(
    cli: TransactionCliRunner, trips: Trips, hotels: FakeParticipant
) -> None:
    t1, t2, t3 = [await trips.park_compensating(hotels) for _ in range(3)]
    assert (await cli.run("versions")).stdout.splitlines()[-1].split()[:4] == [
        "book-trip",
        "1",
        "3",
        "3",
    ]
    first = await cli.run_json("list", "--state", "parked", "--limit", "2")
    assert [item["transaction_id"] for item in first["transactions"]] == [t1, t2]
    last = await cli.run_json("list", "--state", "parked", "--after", first["next_page_token"])
    assert [item["transaction_id"] for item in last["transactions"]] == [t3]
    skipped = await cli.run_json("skip", t1, *AUDIT_ARGS, "--evidence", "bank statement 7")
    assert (skipped["action"]["step"], skipped["action"]["outcome"]) == ("reserve-room", "skipped")
    retried = await cli.run_json("retry", t2, *AUDIT_ARGS, "--idempotency-key", "k1")
    repeated = await cli.run_json("retry", t2, *AUDIT_ARGS, "--idempotency-key", "k1")
    assert repeated["action"] == retried["action"]
    detail = await cli.run_json("show", t1)
    assert [item["action_type"] for item in detail["actions"]] == ["skip"]
    result = await cli.run_json("actions", "--limit", "1")
    assert (result["actions"][0]["transaction_id"], bool(result["next_page_token"])) == (t2, True)


async def test_rejected_action_prints_the_service_error(
    cli: TransactionCliRunner, trips: Trips, hotels: FakeParticipant
) -> None:
    t1 = await trips.park_compensating(hotels)
    assert (await cli.run_failing(1, "close", t1, *AUDIT_ARGS)).startswith(
        "steps-outstanding: steps may be outstanding: compensation of reserve-room"
    )
    assert "already-compensating" in await cli.run_failing(1, "compensate", t1, *AUDIT_ARGS)
    assert "trip_404 not found" in await cli.run_failing(1, "show", "trip_404")
    assert "--reason" in await cli.run_failing(2, "retry", t1)
    assert "--evidence" in await cli.run_failing(2, "skip", t1, *AUDIT_ARGS)
    assert [item["action_type"] for item in (await trips.get("/actions"))["actions"]] == [
        "compensate",
        "compensate",
        "close",
        "close",
    ]


async def test_bulk_action_reports_an_outcome_per_transaction(
    cli: TransactionCliRunner, trips: Trips, hotels: FakeParticipant
) -> None:
    for number in range(12):
        await (trips.park_compensating(hotels) if number % 3 else trips.park_at(trips, "confirm"))
    releases = (
        "--where",
        "step=reserve-room",
        "--where",
        "reason=compensation of reserve-room",
        "--where",
        "kind=book-trip",
    )
    listed = await cli.run_json("retry", *AUDIT_ARGS, *releases, "--dry-run")
    assert ({item["outcome"] for item in listed["outcomes"]}, listed["done"]) == (
        {"would retry"},
        8,
    )
    assert (await trips.get("/actions"))["actions"] == []
    cut = await cli.run("retry", *AUDIT_ARGS, *releases, "--limit", "7", "--dry-run")
    assert "More than 7 match" in cut.stderr
    first = await cli.run_json(
        "retry", *AUDIT_ARGS, *releases, "--limit", "5", "--idempotency-key", "monday"
    )
    rest = await cli.run_json("retry", *AUDIT_ARGS, *releases, "--idempotency-key", "monday")
    assert (first["done"], rest["done"], rest["rejected"]) == (5, 3, 0)
    assert len((await trips.get("/actions"))["actions"]) == 8
    parked = ("--where", "status=parked", "--where", "age=0")
    checked = await cli.run_json("close", *AUDIT_ARGS, *parked, "--dry-run")
    forced = await cli.run_json("close", *AUDIT_ARGS, *parked, "--dry-run", "--force")
    assert (checked["done"], checked["rejected"], forced["done"]) == (0, 4, 4)
    closed = await cli.run("close", *AUDIT_ARGS, *parked, "--json")
    summary = json.loads(closed.stdout)
    assert (closed.returncode, summary["done"], summary["rejected"]) == (1, 0, 4)
    assert {item["error"].partition(":")[0] for item in summary["outcomes"]} == {
        "steps-outstanding"
    }
    unmatched = await cli.run_json("compensate", *AUDIT_ARGS, "--where", "kind=unknown")
    assert unmatched["outcomes"] == []


async def test_an_action_whose_response_is_lost_is_not_called_rejected(
    trips: Trips, hotels: FakeParticipant
) -> None:
    await trips.park_compensating(hotels)

    async def proxy(scope, receive, send):
        async def lose_response(message):
            await send(message | {"status": 504} if "status" in message else message)

        is_action = scope.get("method") == "POST"
        await trips.service.admin_app(scope, receive, lose_response if is_action else send)

    async with serve_http(proxy) as client:
        url = str(client.base_url).rstrip("/")
        cli = TransactionCliRunner(url, ISSUER.issue("olga", ["operator"]))
        retried = await cli.run("retry", *AUDIT_ARGS, "--where", "status=parked")

    assert "done 0, rejected 0, in doubt 1" in retried.stdout
    assert retried.returncode == 1


async def test_a_dry_run_that_the_coordinator_lacks_is_not_called_rejected(
    trips: Trips, hotels: FakeParticipant
) -> None:
    await trips.park_compensating(hotels)
    args = ("retry", *AUDIT_ARGS, "--where", "status=parked", "--dry-run")

    async with serve_http(without_dry_runs(trips.service.admin_app)) as client:
        url = str(client.base_url).rstrip("/")
        cli = TransactionCliRunner(url, ISSUER.issue("olga", ["operator"]))
        as_json = await cli.run(*args, "--json")
        as_table = await cli.run(*args)

    result = json.loads(as_json.stdout)
    assert (result["done"], result["rejected"]) == (0, 0)
    assert (result["not_checked"], as_json.returncode) == (1, 1)
    assert f"{url} runs an earlier release" in result["outcomes"][0]["error"]
    assert "would retry 0, rejected 0, not checked 1" in as_table.stdout
    assert (await trips.get("/actions"))["actions"] == []


async def test_refused_token_is_explained_but_not_printed(
    cli: TransactionCliRunner, trips: Trips, hotels: FakeParticipant
) -> None:
    t1 = await trips.park_compensating(hotels)
    read_only = ISSUER.issue("rita", ["operator:read"])
    assert (await TransactionCliRunner(cli.url, read_only).run_json("show", t1))["actions"] == []
    for token, expected in (
        ("", "(HTTP 401); to use another token, set DOCKYARD_TOKEN"),
        (
            ISSUER.issue("olga", ["operator"], lifetime_seconds=-3600),
            "(HTTP 401); the command sent the token in",
        ),
        (read_only, "(HTTP 403); the command sent the token in DOCKYARD_TOKEN"),
    ):
        message = await TransactionCliRunner(cli.url, token).run_failing(
            1, "retry", t1, *AUDIT_ARGS
        )
        assert expected in message and not (token and token in message)
    assert (await trips.get("/actions"))["actions"] == []


async def test_invalid_transaction_selection_is_a_usage_error(cli: TransactionCliRunner) -> None:
    for args in (
        ("t1", "--where", "step=reserve-room"),
        (),
        ("t1", "--dry-run"),
        ("--where", "colour=red"),
        ("--where", "age=old"),
    ):
        await cli.run_failing(2, "retry", *args, *AUDIT_ARGS)


async def test_default_output_is_a_table(
    cli: TransactionCliRunner, trips: Trips, hotels: FakeParticipant
) -> None:
    t1 = await trips.park_compensating(hotels)
    listed = (await cli.run("list")).stdout
    assert "compensation of reserve-room failed 2 times" in listed
    retried = (await cli.run("retry", t1, *AUDIT_ARGS)).stdout
    assert "the bank was down" in retried
    assert "resumed" in retried
    assert "reason or next step" in (await cli.run("show", t1)).stdout
    assert "olga" in (await cli.run("actions")).stdout


async def test_a_transaction_is_found_by_the_start_of_its_id_or_as_the_last_one(
    cli: TransactionCliRunner, trips: Trips
) -> None:
    async def show(*arguments: str) -> str:
        return str((await cli.run_json("show", *arguments))["transaction"]["transaction_id"])

    async def run(prefix: str) -> str:
        return await trips.run("completed", saga_id=trips.service.context.ids.new(prefix))

    # Ids with different prefixes do not sort by time.
    stay, first, second, cruise = [
        await run(prefix) for prefix in ("stay", "trip", "trip", "cruise")
    ]
    assert await show() == cruise
    await trips.run("completed", saga_id=f"{stay}/again")
    assert await show("s") == stay
    ambiguous = await cli.run("compensate", "tr", *AUDIT_ARGS)
    assert (ambiguous.returncode, ambiguous.stderr) == (
        2,
        f"tr is the start of several ids: {first}, {second}\n",
    )
    for newest_first in (False, True):
        page = await trips.get(state="all", id_prefix=first, newest_first=newest_first, page_size=1)
        assert (
            [item["transaction_id"] for item in page["transactions"]],
            page["next_page_token"],
        ) == ([first], "")
