"""Tests of the payment service against a provider that replays a 500, or refuses a request after one."""

import asyncio
import json

import httpx
import pytest

from dockyard import InDoubtError, RejectedError
from payment.service import MIGRATIONS, service
from psp.faults import FaultIn, provider_fault
from shop.payment.v1.payment_pb2 import Charged
from tests.framework.with_shop.payment.api_harness import serve_payment
from tests.framework.with_shop.payment.api_requests import payment_body, post, provider_net_amounts
from tests.framework.with_shop.payment.provider_client import (
    authorise_payment,
    build_payment,
    open_provider,
)
from tests.support.jobs import run_jobs
from tests.support.running_service import parse_problem, rows
from tests.support.temp_databases import DatabaseFactory
from tests.support.tokens import bearer
from tests.support.waiting import until


def start_fault(error: str) -> None:
    provider_fault().start(FaultIn.model_validate({"seconds": 60, "error": error}))


async def list_states(psp: httpx.AsyncClient) -> list[tuple[str, int]]:
    return [
        (item["status"], item["refunded_minor"])
        for item in (await psp.get("/v1/charges")).json()["charges"]
    ]


async def test_a_charge_in_doubt_is_found_by_its_reference(psp: httpx.AsyncClient) -> None:
    async with open_provider(str(psp.base_url)) as provider:
        references = [
            await provider.charge(build_payment(f"{card}-{capture}"), card, capture=capture)
            for card in ("tok_stored_error", "tok_forbidden")
            for capture in (True, False)
        ]
    assert references == [
        item["charge_id"] for item in (await psp.get("/v1/charges")).json()["charges"]
    ]


async def test_a_charge_that_is_not_found_is_blocked_before_it_is_rejected(
    psp: httpx.AsyncClient,
) -> None:
    async with open_provider(str(psp.base_url)) as provider:
        with pytest.raises(InDoubtError):
            await provider.charge(build_payment(), "tok_stored_error:uncharged")
        for transaction_id, card in (
            ("t1", "tok_stored_error:uncharged"),
            ("t2", "tok_forbidden:uncharged"),
        ):
            with pytest.raises(RejectedError) as rejection:
                await provider.charge(build_payment(transaction_id), card, is_retry=True)
            assert rejection.value.code == "charge-blocked"
            with pytest.raises(RejectedError):  # The first request arrives late.
                await provider.charge(build_payment(transaction_id), "tok_ok")
    assert await provider_net_amounts(psp) == []


async def test_a_charge_that_arrives_between_the_lookup_and_the_void_counts(
    psp: httpx.AsyncClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with open_provider(str(psp.base_url)) as provider:
        void = provider.void

        async def arrive_first(payment: Charged) -> None:
            await provider.charge(payment, "tok_ok")
            await void(payment)

        monkeypatch.setattr(provider, "void", arrive_first)
        assert await provider.charge(build_payment(), "tok_forbidden:uncharged")
    assert await provider_net_amounts(psp) == [4900]


@pytest.mark.parametrize("error", ["stored-error", "stored-error-after"])
async def test_a_capture_void_or_refund_outlives_a_stored_error(
    psp: httpx.AsyncClient, error: str
) -> None:
    async with open_provider(str(psp.base_url)) as provider:
        captured, voided, refunded = [
            await authorise_payment(provider, name) for name in ("t1", "t2", "t3")
        ]
        await provider.capture(refunded)
        changes = (
            (provider.capture, captured),
            (provider.void, voided),
            (provider.refund, refunded),
        )
        start_fault(error)
        outcomes = await asyncio.gather(
            *(change(payment) for change, payment in changes), return_exceptions=True
        )
        assert [isinstance(outcome, InDoubtError) for outcome in outcomes] == [
            error == "stored-error"
        ] * 3
        provider_fault().end()
        for change, payment in changes:
            await change(payment)
    assert await list_states(psp) == [("captured", 0), ("voided", 0), ("captured", 4900)]


async def test_an_operator_resolves_a_charge_and_its_refund_follows(
    make_database: DatabaseFactory, psp: httpx.AsyncClient
) -> None:
    database, body = (
        await make_database("payment", MIGRATIONS),
        payment_body("tok_ok:secret", transaction_id="t1"),
    )
    transport = httpx.ASGITransport(service.admin_app)
    async with (
        serve_payment(database, str(psp.base_url), call_park_after_seconds=0) as payment,
        httpx.AsyncClient(
            transport=transport, base_url="http://admin", headers=bearer("bo", "operator")
        ) as admin,
        open_provider(str(psp.base_url)) as provider,
    ):
        reference = await provider.charge(
            build_payment(), "tok_ok"
        )  # As if the first attempt had taken effect.
        start_fault("unavailable")
        await post(payment, "/v1/payments", body)
        provider_fault().end()
        start_fault("forbidden")
        assert parse_problem(await post(payment, "/v1/payments", body))[1] == "provider-rejected"

        async def is_parked() -> bool:
            await run_jobs(service.registry.context)
            return parse_problem(await post(payment, "/v1/payments", body))[1] == "call-parked"

        await until(is_parked)
        assert parse_problem(await post(payment, "/v1/transactions/t1/refund"))[1] == "call-parked"
        assert (
            await rows(
                database,
                "SELECT FROM dockyard.external_calls WHERE position('secret' IN argument) > 0",
            )
            == []
        )
        provider_fault().end()

        (call,) = (await admin.get("/v1/messages")).json()["messages"]
        path, reason = (
            f"/v1/messages/{call['message_id']}/took-effect",
            {"justification": "a", "evidence": "b"},
        )
        result = {"provider_reference": reference, "account_id": "ada", "amount": body["amount"]}
        assert (await admin.post(path, json=reason | {"result": result})).status_code == 422
        refusal = (await admin.post(path, json=reason | {"result": {}})).json()["detail"]
        result = json.loads(refusal[refusal.index("{") : refusal.rindex("}") + 1]) | {
            "provider_reference": reference
        }
        assert (await admin.post(path, json=reason | {"result": result})).status_code == 200
        assert (await post(payment, "/v1/transactions/t1/refund")).status_code == 200
    assert await provider_net_amounts(psp) == [0]
    assert await rows(
        database, "SELECT count(*), sum(amount_minor) FROM postings WHERE account = 'merchant'"
    ) == [(2, 0)]
