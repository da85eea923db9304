"""Tests that an identical HTTP request is a retry, whatever the release's code builds from it."""

from collections.abc import AsyncIterator
from dataclasses import dataclass

import pytest
from fastapi import Security

from dockyard import Action, IdempotencyKey, Service, Transaction, authenticate
from tests.support.running_service import RunningService, run_service
from tests.support.temp_databases import DatabaseFactory


@dataclass(frozen=True)
class Purchase:
    cents: int


DEBIT = Action("sales", "debit", request=Purchase, result=Purchase)
service = Service("sales")
# What each release adds to the client's request.
fees = [0]


@service.command()
async def sell(tx: Transaction, purchase: Purchase) -> Purchase:
    return purchase


@service.action(DEBIT)
async def debit(tx: Transaction, purchase: Purchase) -> Purchase:
    return purchase


@service.app.post("/{kind}", dependencies=[Security(authenticate)])
async def post(kind: str, body: Purchase, key: IdempotencyKey) -> Purchase:
    purchase = Purchase(body.cents + fees[0])
    if kind == "twice":
        await sell(Purchase(0), key=key)
    if kind == "action":
        return await debit(purchase, key=key)
    if kind == "named-action":
        return await debit(purchase, transaction_id="t1", key=key)
    return await sell(purchase, key=key)


@pytest.fixture
async def sales(make_database: DatabaseFactory) -> AsyncIterator[RunningService]:
    fees[0] = 0
    async with run_service(service, await make_database("sales", seed_sql=["SELECT"])) as running:
        yield running


async def send(sales: RunningService, kind: str, body: str) -> object:
    headers = {"Idempotency-Key": "k", "Content-Type": "application/json"}
    response = (await sales.http.post(f"/{kind}", content=body, headers=headers)).json()
    return response.get("code") or response["cents"]


@pytest.mark.parametrize("kind", ["command", "action", "named-action"])
async def test_retry_is_recognised_by_its_meaning_or_by_its_bytes(
    sales: RunningService, kind: str
) -> None:
    assert await send(sales, kind, '{"cents":9}') == 9
    assert await send(sales, kind, '{ "cents": 9 }') == 9
    fees[0] = 1
    assert await send(sales, kind, '{"cents":9}') == 9
    assert await send(sales, kind, '{"cents":10}') == "idempotency-key-reused"


async def test_route_cannot_use_one_key_for_two_requests(sales: RunningService) -> None:
    assert await send(sales, "twice", '{"cents":9}') == "idempotency-key-reused"
