"""Tests that idempotency keys, page tokens and rate limits belong to one caller, whose identity does not leak."""

import asyncio
import re
from collections.abc import AsyncIterator
from dataclasses import dataclass
from typing import Annotated, Any

import httpx
import pytest
from fastapi import Depends, Request, Security

from dockyard import Action, Service, Transaction, anonymous, authenticate
from dockyard.http.idempotency_header import idempotency_key
from dockyard.http.page_tokens import decode_page_token, encode_page_token
from dockyard.request.metadata import current_request
from dockyard.resilience.admission_http import rate_limit
from tests.support.running_service import run_service
from tests.support.socket_servers import serve_http
from tests.support.temp_databases import DatabaseFactory
from tests.support.tokens import bearer

USERS = [Security(authenticate)]
ADA, GRACE = bearer("ada"), bearer("grace")
Key = Annotated[str, Depends(idempotency_key)]


@dataclass(frozen=True)
class Note:
    text: str


@dataclass(frozen=True)
class SavedNote:
    """A handler's result. `number` counts the handlers' runs, and `caller` is the one that the handler saw."""

    number: int
    caller: str | None


def get_caller_id() -> str | None:
    caller = current_request().caller
    return caller.id if caller else None


def add_write_routes(service: Service[Any]) -> None:
    notes: list[Note] = []

    async def save(tx: Transaction, note: Note) -> SavedNote:
        notes.append(note)
        return SavedNote(len(notes), get_caller_id())

    command = service.command(group_commit=True)(save)
    action = service.action(Action("notes", "save-note", request=Note, result=SavedNote))(save)

    @action.compensate
    async def delete(tx: Transaction, saved: SavedNote) -> None:
        pass

    @service.app.post("/command", dependencies=USERS)
    async def run_command(text: str, key: Key) -> SavedNote:
        return await command(Note(text), key=key)

    @service.app.post("/action", dependencies=USERS)
    async def run_action(text: str, key: Key) -> SavedNote:
        return await action(Note(text), key=key)

    @service.app.post("/named-action", dependencies=USERS)
    async def run_named_action(text: str, key: Key) -> SavedNote:
        return await action(Note(text), transaction_id=text, key=key)

    @service.app.post("/undo", dependencies=USERS)
    async def undo(key: Key) -> SavedNote | None:
        return await action.undo(action.transaction_id_for(key))


def add_read_routes(service: Service[Any]) -> None:
    @service.app.get("/pages", dependencies=USERS)
    async def get_page(token: str = "") -> str:
        return decode_page_token(token, "notes") or encode_page_token("note_7", "notes")

    @service.app.get("/user", dependencies=USERS)
    @service.app.get("/anyone", dependencies=[Security(anonymous)])
    @service.app.get("/limited", dependencies=[Depends(rate_limit("1/h")), Security(anonymous)])
    async def describe_request(request: Request) -> dict[str, Any]:
        return {"caller": get_caller_id(), "connection": request.client}


@pytest.fixture
async def client(make_database: DatabaseFactory) -> AsyncIterator[httpx.AsyncClient]:
    service, url = Service("notes"), await make_database("notes", seed_sql=["SELECT 1"])
    add_write_routes(service)
    add_read_routes(service)
    async with run_service(service, url), serve_http(service.app) as client:
        yield client


async def post(client: httpx.AsyncClient, path: str, user: dict[str, str], text: str = "a") -> Any:
    """Send a request that always has the same idempotency key, and return the response's body."""
    return (
        await client.post(path, params={"text": text}, headers={**user, "Idempotency-Key": "k1"})
    ).json()


@pytest.mark.parametrize("path", ["/command", "/action", "/named-action"])
async def test_callers_do_not_share_idempotency_keys(client: httpx.AsyncClient, path: str) -> None:
    assert (await post(client, path, ADA))["number"] == 1
    assert (await post(client, path, GRACE, "b"))["number"] == 2

    assert (await post(client, path, bearer("ada", "staff")))["number"] == 1, (
        "a new token is the same caller"
    )
    assert (await post(client, path, ADA, "c"))["code"] == "idempotency-key-reused"


async def test_key_finds_only_the_callers_own_action(client: httpx.AsyncClient) -> None:
    saved = await post(client, "/action", ADA)

    assert await post(client, "/undo", GRACE) is None
    assert await post(client, "/undo", ADA) == saved


async def test_page_token_of_another_caller_is_rejected(client: httpx.AsyncClient) -> None:
    params = {"token": (await client.get("/pages", headers=ADA)).json()}

    assert (await client.get("/pages", params=params, headers=bearer("ada"))).json() == "note_7"
    assert (await client.get("/pages", params=params, headers=GRACE)).status_code == 422


async def test_rate_limit_counts_per_user_or_else_per_address(client: httpx.AsyncClient) -> None:
    senders = [ADA, bearer("ada"), GRACE, {}, {}, {"authorization": "Bearer forged"}]

    statuses = [(await client.get("/limited", headers=headers)).status_code for headers in senders]

    assert statuses == [200, 429, 200, 200, 429, 429]


async def test_caller_does_not_leak_into_the_next_request_of_a_connection(
    client: httpx.AsyncClient,
) -> None:
    first = (await client.get("/user", headers=ADA)).json()

    assert first["caller"] == "user:ada"
    assert (await client.get("/user")).status_code == 401
    assert (await client.get("/anyone")).json() == {**first, "caller": None}
    assert (await client.get("/user", headers=GRACE)).json() == {**first, "caller": "user:grace"}


async def test_caller_does_not_leak_into_a_pipelined_request(client: httpx.AsyncClient) -> None:
    """The server starts a pipelined request from the task of the previous one, whose context it may inherit."""
    reader, writer = await asyncio.open_connection(client.base_url.host, client.base_url.port)
    head = "GET /user HTTP/1.1\r\nHost: example\r\n"
    writer.write(
        f"{head}Authorization: {ADA['authorization']}\r\n\r\n{head}Connection: close\r\n\r\n".encode()
    )
    responses = await reader.read()
    writer.close()

    assert re.findall(rb"HTTP/1.1 (\d+)", responses) == [b"200", b"401"]


@pytest.mark.parametrize("path", ["/command", "/action"])
async def test_a_handler_sees_only_its_own_caller(client: httpx.AsyncClient, path: str) -> None:
    responses = await asyncio.gather(*(post(client, path, headers) for headers in (ADA, GRACE)))

    assert [response["caller"] for response in responses] == ["user:ada", "user:grace"]
