"""Tests that the routes of an application, and of its mounts, can use the service that is embedded in it."""

from collections.abc import AsyncIterator
from typing import Annotated, Any

import httpx
import pytest
import pytest_asyncio
from fastapi import Depends, FastAPI, Header, Security
from pydantic import BaseModel

from dockyard import Caller, IdempotencyKey, Service, Transaction, authenticate, rate_limit
from dockyard.auth import access_rule, current_caller
from dockyard.errors import StartupError
from dockyard.request.metadata import RequestMetadata, use_request_metadata
from dockyard.resilience import admission_control
from tests.support.temp_databases import TempDatabaseManager
from tests.support.timeouts import with_test_timeouts
from tests.support.tokens import AUTH_SETTINGS, bearer

pytestmark = pytest.mark.asyncio(loop_scope="module")

service = Service("desk", embedded=True)
app, mounted = FastAPI(), FastAPI()
APPS = {"": app, "/mounted": mounted}


class Ticket(BaseModel):
    id: str
    owner: str


@access_rule
def signed_in(user: Annotated[str, Header()] = "") -> Caller:
    return Caller(user)


@service.command()
async def create_ticket(tx: Transaction, request: None) -> Ticket:
    return Ticket(id=tx.new_id("ticket"), owner=current_caller().subject)


async def post_ticket(key: IdempotencyKey) -> Ticket:
    return await create_ticket(None, key=key)


async def show_caller() -> str:
    return current_caller().subject


for target in APPS.values():
    target.post("/tickets", dependencies=[Security(signed_in)])(post_ticket)
    target.get("/limited", dependencies=[Depends(rate_limit("1/h")), Security(signed_in)])(
        show_caller
    )
    target.get("/me", dependencies=[Security(authenticate)])(show_caller)
    target.get("/open")(show_caller)
app.mount("/mounted", mounted)


def create_client(target: FastAPI) -> httpx.AsyncClient:
    return httpx.AsyncClient(transport=httpx.ASGITransport(target), base_url="http://app")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def http(administrator: TempDatabaseManager) -> AsyncIterator[httpx.AsyncClient]:
    name = await administrator.create_database("desk", None, ())
    # As under a server, the application has built its middleware before its lifespan begins.
    app.middleware_stack = app.build_middleware_stack()
    async with (
        service.lifespan(
            app,
            database_url=administrator.url_for(name),
            migrate=True,
            **with_test_timeouts(**AUTH_SETTINGS),
        ),
        create_client(app) as client,
    ):
        yield client
    await administrator.drop(name)


@pytest.mark.parametrize("prefix", APPS)
async def test_no_request_sees_an_earlier_caller(http: httpx.AsyncClient, prefix: str) -> None:
    assert (await http.get(f"{prefix}/me", headers=bearer("ada"))).json() == "ada"
    assert (await http.get(f"{prefix}/open")).json()["code"] == "unauthenticated"
    # On a kept connection, asyncio can start a request in a copy of the context in which the previous one was read.
    with use_request_metadata(RequestMetadata(caller=Caller("ada"))):
        assert (await http.get(f"{prefix}/open")).status_code == 401


@pytest.mark.parametrize("prefix", APPS)
async def test_keys_and_quotas_belong_to_their_caller(http: httpx.AsyncClient, prefix: str) -> None:
    users = [f"{name}{prefix}" for name in ("ada", "grace", "ada")]
    senders = [{"User": user, "Idempotency-Key": "1"} for user in users]
    tickets = [
        (await http.post(f"{prefix}/tickets", headers=headers)).json() for headers in senders
    ]
    assert [ticket["owner"] for ticket in tickets] == users
    assert tickets[0] == tickets[2]
    responses = [await http.get(f"{prefix}/limited", headers=headers) for headers in [*senders, {}]]
    assert [response.status_code for response in responses] == [200, 200, 429, 401]


@pytest.mark.parametrize("prefix", APPS)
async def test_an_override_is_the_caller(
    http: httpx.AsyncClient, prefix: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(APPS[prefix].dependency_overrides, authenticate, lambda: Caller("tester"))
    assert (await http.get(f"{prefix}/me")).json() == "tester"


@pytest.mark.parametrize("path", ["/me", "/limited"])
async def test_a_rule_outside_the_lifespan_names_the_remedy(
    http: httpx.AsyncClient, path: str
) -> None:
    async with create_client(mounted) as client:
        with pytest.raises(RuntimeError, match="lifespan of the outermost application"):
            await client.get(path, headers={"User": "ada"})


@pytest.mark.parametrize(
    ("rules", "problem"),
    [([], "would share their idempotency keys"), ([Security(authenticate)], "set AUTH_ISSUER")],
)
async def test_a_key_without_a_caller_or_an_issuer_stops_the_startup(
    rules: list[Any], problem: str
) -> None:
    other = FastAPI()
    other.post("/tickets", dependencies=rules)(post_ticket)
    with pytest.raises(StartupError, match=problem):
        async with service.lifespan(other, database_url="postgresql://localhost/desk"):
            pass


async def test_a_concurrency_limit_beside_that_of_the_service_stops_the_startup() -> None:
    other = FastAPI()
    admission_control(other, max_latency_seconds=15)

    with pytest.raises(StartupError, match=r"call `service\.admission_control"):
        async with service.lifespan(other, database_url="postgresql://localhost/desk"):
            pass
