"""Tests of the admin API and the CLI for sagas with waits, conditions and items."""

import secrets
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any

import httpx
import pytest_asyncio

from dockyard import Saga, ServiceSettings
from dockyard.saga.coordinator.runtime import WAITING_SAGA_BACKLOG
from tests.framework.saga.loans import (
    APPROVED,
    THREE_DAYS,
    Application,
    Loans,
    Review,
    declare_approval,
    new_saga,
    one_night,
)
from tests.framework.saga.transaction_cli import TransactionCliRunner
from tests.framework.saga.trips import (
    BROKEN,
    RESERVE_ROOM,
    SEND_VOUCHER,
    FakeParticipant,
    RoomRequest,
)
from tests.support.socket_servers import serve_http
from tests.support.tokens import ISSUER, bearer

REASON = "approved by phone"


@dataclass
class Operator:
    loans: Loans
    http: httpx.AsyncClient
    cli: TransactionCliRunner

    async def get(self, path: str = "", **params: Any) -> Any:
        return (
            (await self.http.get(f"/v1/transactions{path}", params=params))
            .raise_for_status()
            .json()
        )

    async def list_ids(self, state: str) -> list[str]:
        return [item["transaction_id"] for item in (await self.get(state=state))["transactions"]]

    async def steps(self, loan_id: str) -> dict[str, str]:
        return {
            step["name"]: step["status"]
            for step in (await self.get(f"/{loan_id}/timeline"))["steps"]
        }

    async def act(self, action: str, loan_id: str, key: str = "", **fields: object) -> str:
        """Send an action, and return its outcome, or its error's code and message."""
        body, headers = (
            {"justification": REASON, **fields},
            {"Idempotency-Key": key or secrets.token_hex()},
        )
        result = (
            await self.http.post(f"/v1/transactions/{loan_id}/{action}", json=body, headers=headers)
        ).json()
        return (
            f"{result['code']}: {result['detail']}"
            if "code" in result
            else str(result["action"]["outcome"])
        )


@asynccontextmanager
async def operate(saga: Saga[Application], settings: ServiceSettings) -> AsyncIterator[Operator]:
    async with Loans(saga).running(settings) as loans, serve_http(loans.service.admin_app) as http:
        http.headers.update(bearer("olga", "operator"))
        cli = TransactionCliRunner(
            str(http.base_url).rstrip("/"), ISSUER.issue("olga", ["operator"])
        )
        yield Operator(loans, http, cli)


@pytest_asyncio.fixture
async def operator(settings: ServiceSettings) -> AsyncIterator[Operator]:
    async with operate(declare_approval()[0], settings) as operator:
        yield operator


async def test_waiting_sagas_are_listed_apart_with_their_real_deadline(
    operator: Operator, hotels: FakeParticipant
) -> None:
    loans = operator.loans
    waiting = await loans.start_waiting()
    hotels.errors |= dict.fromkeys(("do reserve-room", "undo reserve-room"), BROKEN)
    await loans.wait(parked := await loans.start())
    await loans.advance(timedelta(days=2))

    lists = [await operator.list_ids(state) for state in ("", "waiting", "unfinished", "all")]
    assert lists == [[parked], [waiting], [waiting, parked], [waiting, parked]]
    (deadline,) = await loans.query("SELECT wake_at FROM dockyard.sagas WHERE status = 'waiting'")
    summary, timeline = (
        (await operator.get(f"/{waiting}"))["transaction"],
        await operator.get(f"/{waiting}/timeline"),
    )
    wait = f"the signal for approval until {deadline.astimezone(UTC):%Y-%m-%d %H:%M:%S} UTC"
    assert (summary["waits_for"], timeline["waits_for"]) == (wait, wait)
    assert summary["signals"] == {"approval": "Review (is_approved)"}
    (step,) = (step for step in timeline["steps"] if step["status"] == "pending")
    assert (
        datetime.fromisoformat(step["until"])
        == datetime.fromisoformat(summary["wake_at"])
        == deadline
    )
    (version,) = (await operator.get("/versions"))["versions"]
    assert (version["unfinished"], version["parked"], version["waiting"]) == (2, 1, 1)


async def test_only_an_overdue_wake_up_is_lag(operator: Operator) -> None:
    await operator.loans.start_waiting()
    async with operator.loans.service.transaction() as tx:
        _, early, count, _ = (await tx.session.execute(WAITING_SAGA_BACKLOG)).one()
        await operator.loans.advance(THREE_DAYS + timedelta(hours=1), tx)
        _, overdue, _, _ = (await tx.session.execute(WAITING_SAGA_BACKLOG)).one()

    assert (early <= 0, count, round(overdue / 3600)) == (True, 1, 1)


async def test_signal_takes_effect_once_and_names_its_sender(operator: Operator) -> None:
    loans, approval = operator.loans, declare_approval()[1]
    loan_id = await loans.start_waiting()

    copies = await loans.race(*(operator.act("signal", loan_id, "k1", signal={}) for _ in range(3)))

    assert copies == ["accepted"] * 3
    assert (await loans.wait(loan_id))[approval] == APPROVED
    assert await loans.signal(loan_id, approval) == "duplicate"
    assert await operator.act("signal", loan_id, signal={"is_approved": True}) == "duplicate"
    assert (await operator.act("signal", loan_id, signal={"is_approved": False})).startswith(
        "signal-too-late"
    )
    assert (await operator.act("signal", loan_id, "k1", signal={"is_approved": False})).startswith(
        "idempotency-key"
    )
    entries = (await operator.get(f"/{loan_id}/timeline"))["entries"]
    details = [
        entry["detail"] for entry in entries if entry["description"] == "approval signalled by olga"
    ]
    assert details == [f"accepted; {REASON}", f"duplicate; {REASON}"]
    too_late = (await operator.get("/actions"))["actions"][1]
    assert (too_late["outcome"], too_late["evidence"]) == (
        "rejected: signal-too-late",
        '{"is_approved": false}',
    )


async def test_mistyped_signal_is_refused_and_the_saga_keeps_waiting(operator: Operator) -> None:
    loan_id = await operator.loans.start_waiting()
    expected = "invalid-request: the signal for approval must be Review (is_approved); "

    assert (
        await operator.act("signal", loan_id, signal={"approved": False})
        == f"{expected}unknown fields: approved"
    )
    assert "Expected `bool`, got `str`" in await operator.act(
        "signal", loan_id, signal={"is_approved": "no"}
    )
    assert (await operator.act("signal", loan_id, step="review", signal={})).endswith(
        "in saga loan: approval"
    )
    assert await operator.list_ids("waiting") == [loan_id]


async def test_operator_aborts_waiting_sagas_in_bulk_only_by_naming_that_status(
    operator: Operator, hotels: FakeParticipant
) -> None:
    loan_id, arguments = (
        await operator.loans.start_waiting(),
        ("compensate", "--reason", REASON, "--where"),
    )

    assert (await operator.cli.run_json(*arguments, "kind=loan"))["done"] == 0
    assert (await operator.cli.run_json(*arguments, "status=waiting"))["done"] == 1

    failure = (await operator.loans.wait(loan_id)).failure
    assert failure and failure.code == "compensated-by-operator"
    assert hotels.reached == ["do reserve-room", "undo reserve-room"]
    assert (await operator.steps(loan_id))["approval"] == "abandoned"


async def test_command_line_reports_each_outcome_of_a_signal(settings: ServiceSettings) -> None:
    saga = new_saga()
    for name in ("risk", "legal"):
        saga.wait(name, signal=Review, timeout=THREE_DAYS)
    saga.sleep("cool-off", timedelta(days=1))
    async with operate(saga, settings) as operator:
        cli, loan_id = operator.cli, await operator.loans.start_waiting()
        send = ("signal", loan_id, "--reason", REASON)

        listed = await cli.run("list")
        assert "except waiting sagas" in listed.stdout and "--state waiting" in listed.stderr
        assert "the signal for risk until" in (await cli.run("list", "--state", "waiting")).stdout
        assert "must be a JSON object" in (await cli.run(*send, "yes")).stderr
        assert "risk, legal" in (await cli.run(*send, "{}")).stderr
        signals = [
            ("legal", "{}"),
            ("risk", "{}"),
            ("risk", "{}"),
            ("risk", '{"is_approved": false}'),
        ]
        results = [await cli.run(*send, value, "--step", step) for step, value in signals]
        await operator.loans.wait(loan_id)

        assert [result.returncode for result in results] == [4, 0, 0, 1]
        for result, outcome in zip(
            results, ("kept", "accepted", "duplicate", "signal-too-late"), strict=True
        ):
            assert outcome in result.stdout + result.stderr
        assert "waiting for the end of cool-off at " in (await cli.run("show", loan_id)).stdout


async def test_steps_show_items_and_what_was_not_needed(settings: ServiceSettings) -> None:
    saga = new_saga()
    saga.for_each(
        RESERVE_ROOM,
        lambda run: map(RoomRequest, run.input.nights),
        key=lambda it: it.nights,
        max_items=5,
    )
    saga.wait(
        "approval", signal=Review, timeout=THREE_DAYS, when=lambda run: bool(run.input.nights)
    )
    saga.step(SEND_VOUCHER, one_night)
    async with operate(saga, settings) as operator:
        loan_ids = [
            await operator.loans.start(Application(nights=nights)) for nights in ((2, 5), ())
        ]
        for loan_id in loan_ids:
            await operator.loans.wait(loan_id)
        with_items, without = [await operator.steps(loan_id) for loan_id in loan_ids]
        late = await operator.act("signal", loan_ids[1], signal={})

    items = {"reserve-room:2": "done", "reserve-room:5": "done"}
    assert with_items.items() >= {**items, "approval": "pending", "send-voucher": "waiting"}.items()
    assert (
        without.items()
        >= {"reserve-room": "not-needed", "approval": "not-needed", "send-voucher": "done"}.items()
    )
    assert late.startswith("signal-too-late")
