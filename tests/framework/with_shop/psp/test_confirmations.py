"""Tests of the simulated payment provider's 3-D Secure: the confirmation page, cancellation and webhooks."""

import asyncio
import re
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from urllib.parse import urljoin

import httpx
import pytest
import pytest_asyncio
from fastapi import FastAPI, Request, Response
from standardwebhooks import Webhook

from psp import webhooks
from tests.framework.with_shop.psp.api_harness import MIGRATIONS, WEBHOOK_SECRET, serve_psp
from tests.framework.with_shop.psp.api_requests import authorise, charge, list_charges, reverse
from tests.support.socket_servers import serve_http
from tests.support.temp_databases import DatabaseFactory
from tests.support.waiting import until


@dataclass
class Merchant:
    """A receiver of webhooks, which records the type and id of each and fails the first `failures` of them."""

    url: str = ""
    failures: int = 0
    received: list[tuple[str, str]] = field(default_factory=list)

    async def receive(self, request: Request) -> Response:
        body = Webhook(WEBHOOK_SECRET).verify(await request.body(), dict(request.headers))
        self.received.append((body["type"], request.headers["webhook-id"]))
        return Response(status_code=503 if len(self.received) <= self.failures else 204)

    async def wait_for(self, count: int) -> list[str]:
        async def has_received() -> bool:
            return len(self.received) >= count

        await until(has_received)
        return [webhook_type for webhook_type, _ in self.received]


@pytest_asyncio.fixture
async def merchant() -> AsyncIterator[Merchant]:
    merchant, app = Merchant(), FastAPI()
    app.post(webhooks.WEBHOOK_PATH)(merchant.receive)
    async with serve_http(app) as client:
        merchant.url = str(client.base_url)
        yield merchant


@pytest_asyncio.fixture
async def psp(
    make_database: DatabaseFactory, merchant: Merchant
) -> AsyncIterator[httpx.AsyncClient]:
    database = await make_database("psp", MIGRATIONS)
    async with serve_psp(database, merchant_url=merchant.url, late_webhook_seconds=0.1) as client:
        yield client


async def request_page(psp: httpx.AsyncClient, key: str, card: str = "tok_3ds") -> str:
    response = await charge(psp, key, card)
    assert response.status_code == 202
    return httpx.URL(response.json()["confirmation_url"]).path


async def get_status(psp: httpx.AsyncClient, key: str) -> str:
    (listed,) = await list_charges(psp, key=key)
    return str((await psp.get(f"/v1/charges/{listed['charge_id']}")).json()["status"])


@pytest.mark.parametrize(("button", "status"), [("Confirm", "captured"), ("Decline", "declined")])
async def test_the_first_decision_on_the_page_counts(
    psp: httpx.AsyncClient, merchant: Merchant, button: str, status: str
) -> None:
    path = await request_page(psp, "first")
    async with httpx.AsyncClient(
        base_url=psp.base_url, follow_redirects=True, trust_env=False
    ) as browser:
        page = await browser.get(path)
        actions = {
            name: urljoin(path, url)
            for url, name in re.findall(r'formaction="(.+)">(\w+)', page.text)
        }
        assert "49.00 EUR" in page.text and await get_status(psp, "first") == "unconfirmed"

        for action in (actions[button], *actions.values()):
            page = await browser.post(action)

        assert (page.status_code, page.url.path) == (200, path) and "<form" not in page.text
        assert (await browser.post(f"{path[:-1]}/confirm")).status_code == 404
    assert await get_status(psp, "first") == status
    assert (await reverse(psp, "first")).json()["code"] == f"charge-{status}"
    assert await request_page(psp, "first") == path
    assert await merchant.wait_for(1) == [f"charge.{status}"]


async def test_a_cancellation_and_a_confirmation_have_one_winner(psp: httpx.AsyncClient) -> None:
    for key in map(str, range(10)):
        path = await request_page(psp, key)

        void, _ = await asyncio.gather(reverse(psp, key), psp.post(f"{path}/confirm"))
        await psp.post(f"{path}/confirm")

        assert (void.status_code, await get_status(psp, key)) in {
            (201, "voided"),
            (409, "captured"),
        }


async def test_the_customer_of_the_race_card_confirms_just_before_the_cancellation(
    psp: httpx.AsyncClient,
) -> None:
    await request_page(psp, "first", "tok_3ds:race")

    assert (await reverse(psp, "first", amount=1)).status_code == 422
    assert await get_status(psp, "first") == "unconfirmed"
    assert (await reverse(psp, "first")).json()["code"] == "charge-captured"


async def test_a_request_that_cannot_wait_is_declined(psp: httpx.AsyncClient) -> None:
    responses = [
        await authorise(psp, "a", "tok_3ds"),
        await charge(psp, "b", "tok_3ds", may_ask_customer=False),
    ]

    assert {(item.status_code, item.json()["code"]) for item in responses} == {
        (402, "confirmation-required")
    }
    assert await list_charges(psp) == []


async def test_the_key_of_an_unconfirmed_charge_is_not_approved_for_another_request(
    psp: httpx.AsyncClient,
) -> None:
    await request_page(psp, "first")

    responses = [
        await charge(psp, "first", "tok_ok"),
        await charge(psp, "first", "tok_3ds", amount=1),
    ]

    assert {response.json()["code"] for response in responses} == {"idempotency-key-reused"}


@pytest.mark.parametrize(
    ("option", "types", "distinct_ids"),
    [
        ("late", ["captured"], 1),
        ("twice", ["captured", "captured"], 1),
        ("reordered", ["captured", "unconfirmed"], 2),
    ],
)
async def test_the_card_selects_the_webhooks(
    psp: httpx.AsyncClient, merchant: Merchant, option: str, types: list[str], distinct_ids: int
) -> None:
    for key, card in (("silent", "tok_3ds:never"), ("first", f"tok_3ds:{option}")):
        await psp.post(f"{await request_page(psp, key, card)}/confirm")

    assert sorted(await merchant.wait_for(len(types))) == [f"charge.{name}" for name in types]
    (listed,) = await list_charges(psp, key="first")
    assert (
        len(
            {webhook_id for _, webhook_id in merchant.received if listed["charge_id"] in webhook_id}
        )
        == distinct_ids
    )


async def test_an_early_webhook_arrives_before_the_response(
    psp: httpx.AsyncClient, merchant: Merchant
) -> None:
    await request_page(psp, "first", "tok_3ds:early")

    assert [webhook_type for webhook_type, _ in merchant.received] == ["charge.captured"]


async def test_a_failed_webhook_is_sent_again_with_its_id(
    psp: httpx.AsyncClient, merchant: Merchant
) -> None:
    merchant.failures = 1

    await psp.post(f"{await request_page(psp, 'first')}/confirm")

    await merchant.wait_for(2)
    assert len(set(merchant.received)) == 1
