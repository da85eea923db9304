"""Tests that a route without constraints of its own refuses a value that PostgreSQL cannot store."""

from collections.abc import AsyncIterator
from typing import Any

import httpx
import pytest
from fastapi import Security
from pydantic import BaseModel
from sqlalchemy import text

from dockyard import IdempotencyKey, Service, Transaction, authenticate
from tests.support.running_service import run_service
from tests.support.temp_databases import DatabaseFactory

INSERT = text("INSERT INTO lamps VALUES (:name, :watts, :price, :details)")
VALID = {"name": "desk", "watts": 40, "price": 9.5, "details": "{}"}
UNSTORABLE = [
    {"name": "a\0"},
    {"name": "a" * 11},
    {"watts": 2**31},
    {"price": 1e9},
    {"details": '"\\u0000"'},
]


class Lamp(BaseModel):
    name: str
    watts: int
    price: float
    details: str


@pytest.fixture
async def client(make_database: DatabaseFactory) -> AsyncIterator[httpx.AsyncClient]:
    service: Service[Any] = Service("lamps")
    service.app.router.dependencies.append(Security(authenticate))

    @service.command()
    async def add_lamp(tx: Transaction, lamp: Lamp) -> None:
        await tx.session.execute(INSERT, lamp.model_dump())

    @service.app.post("/command")
    async def post_with_command(lamp: Lamp, key: IdempotencyKey) -> None:
        await add_lamp(lamp, key=key)

    @service.app.post("/transaction")
    async def post_with_transaction(lamp: Lamp) -> None:
        async with service.transaction() as tx:
            await tx.session.execute(INSERT, lamp.model_dump())

    @service.app.post("/bug")
    async def post_with_wrong_type(lamp: Lamp) -> None:
        async with service.transaction() as tx:
            await tx.session.execute(INSERT, lamp.model_dump() | {"watts": lamp.name})

    table = "CREATE TABLE lamps (name varchar(10), watts int, price numeric(6, 2), details jsonb)"
    async with run_service(service, await make_database("lamps", seed_sql=[table])) as running:
        yield running.http


@pytest.mark.parametrize("path", ["/command", "/transaction"])
async def test_a_value_that_the_database_refuses_gets_400(
    client: httpx.AsyncClient, path: str
) -> None:
    async def post(key: int, changes: Any) -> int:
        return (
            await client.post(path, json=VALID | changes, headers={"Idempotency-Key": str(key)})
        ).status_code

    assert [await post(key, changes) for key, changes in enumerate([{}, *UNSTORABLE])] == [
        200,
        400,
        400,
        400,
        400,
        400,
    ]


async def test_a_number_beyond_the_range_of_a_float_is_malformed(client: httpx.AsyncClient) -> None:
    body = b'{"name": "desk", "watts": 40, "price": 1e999, "details": "{}"}'
    response = await client.post(
        "/transaction", content=body, headers={"Content-Type": "application/json"}
    )
    assert (response.status_code, response.json()["code"]) == (400, "malformed-body")


async def test_a_routes_own_mistake_is_still_a_server_error(client: httpx.AsyncClient) -> None:
    assert (await client.post("/bug", json=VALID)).status_code == 500
