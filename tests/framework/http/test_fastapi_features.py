"""Tests that FastAPI's documented features work in a service's application, through a real server."""

import asyncio
import re
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from typing import Annotated

import pytest
from fastapi import (
    APIRouter,
    BackgroundTasks,
    Depends,
    FastAPI,
    HTTPException,
    Request,
    Response,
    Security,
)
from fastapi.security import OAuth2PasswordBearer, SecurityScopes
from fastapi.sse import EventSourceResponse
from pydantic import BaseModel

from dockyard.errors import StartupError
from dockyard.http.app import create_app
from dockyard.http.json_bodies import RequestBody, StrictJsonRoute
from dockyard.http.problem_details import PROBLEM_MEDIA_TYPE
from dockyard.request.metadata import current_request
from tests.support.socket_servers import HTTP_OPTIONS, serve_http
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

SHOP = "https://shop.example"


class SampleRequestBody(RequestBody):
    watts: int


class SampleServerSentEvent(BaseModel):
    number: int


@pytest.fixture
def routes() -> APIRouter:
    routes = APIRouter(prefix="/v1", route_class=StrictJsonRoute)

    @routes.post("/lamps")
    async def create_lamp(lamp: SampleRequestBody) -> SampleRequestBody:
        return lamp

    return routes


def make_app(routes: APIRouter) -> FastAPI:
    return create_app("lamps", "Lamps.", routes)


async def test_security_checks_scopes_and_appears_in_the_openapi_document(
    routes: APIRouter,
) -> None:
    bearer = OAuth2PasswordBearer(tokenUrl="token")

    async def user(required: SecurityScopes, token: Annotated[str, Depends(bearer)]) -> str:
        if token not in required.scopes:
            raise HTTPException(403, "the token lacks the scope")
        return "ada"

    @routes.get("/me")
    async def show_user(name: Annotated[str, Security(user, scopes=["read"])]) -> str:
        return name

    async with serve_http(make_app(routes)) as client:
        anonymous = await client.get("/v1/me")
        assert (anonymous.status_code, anonymous.headers["www-authenticate"]) == (401, "Bearer")
        assert anonymous.headers["content-type"] == PROBLEM_MEDIA_TYPE
        assert (
            await client.get("/v1/me", headers={"Authorization": "Bearer write"})
        ).status_code == 403
        assert (
            await client.get("/v1/me", headers={"Authorization": "Bearer read"})
        ).json() == "ada"
        document = (await client.get("/openapi.json")).json()
    assert document["paths"]["/v1/me"]["get"]["security"] == [{"OAuth2PasswordBearer": ["read"]}]


async def test_middleware_reads_the_body_and_changes_the_response(routes: APIRouter) -> None:
    app = make_app(routes)

    @app.middleware("http")
    async def measure(
        request: Request, call_next: Callable[[Request], Awaitable[Response]]
    ) -> Response:
        size = len(await request.body())
        response = await call_next(request)
        response.headers["Request-Size"] = str(size)
        return response

    async with serve_http(app) as client:
        created = await client.post(
            "/v1/lamps", content=b'{"watts":7}', headers={"Content-Type": "application/json"}
        )
        missing = await client.get("/nowhere")
    assert (created.json(), created.headers["request-size"]) == ({"watts": 7}, "11")
    assert (missing.status_code, missing.headers["request-size"]) == (404, "0")


async def test_a_lifespan_runs_around_serving_and_provides_state(routes: APIRouter) -> None:
    events = []

    @asynccontextmanager
    async def lifespan(app: FastAPI) -> AsyncIterator[dict[str, str]]:
        events.append("startup")
        yield {"colour": "green"}
        events.append("shutdown")

    @routes.get("/colour")
    async def show_colour(request: Request) -> str:
        return str(request.state.colour)

    async with serve_http(create_app("lamps", "Lamps.", routes, lifespan=lifespan)) as client:
        assert events == ["startup"]
        assert (await client.get("/v1/colour")).json() == "green"
    assert events == ["startup", "shutdown"]


async def test_a_failing_lifespan_keeps_the_server_from_starting(routes: APIRouter) -> None:
    @asynccontextmanager
    async def lifespan(app: FastAPI) -> AsyncIterator[None]:
        yield app.state.missing

    with pytest.RaisesGroup(StartupError):
        async with serve_http(create_app("lamps", "Lamps.", routes, lifespan=lifespan)):
            pass


async def test_server_sent_events_arrive_one_by_one_and_end_when_the_client_disconnects(
    routes: APIRouter,
) -> None:
    ended = asyncio.Event()

    @routes.get("/ticks", response_class=EventSourceResponse)
    async def stream_ticks() -> AsyncIterator[SampleServerSentEvent]:
        try:
            yield SampleServerSentEvent(number=1)
            await asyncio.Event().wait()
        finally:
            ended.set()

    async with serve_http(make_app(routes)) as client:
        async with client.stream("GET", "/v1/ticks") as response:
            assert response.headers["content-type"].startswith("text/event-stream")
            chunks = response.aiter_text()
            assert await anext(chunks) == 'data: {"number":1}\n\n'
        await asyncio.wait_for(ended.wait(), WAIT_TIMEOUT_SECONDS)


async def test_is_disconnected_becomes_true_when_the_client_disconnects(routes: APIRouter) -> None:
    started, noticed = asyncio.Event(), asyncio.Event()

    @routes.post("/waits")
    async def wait(request: Request, lamp: SampleRequestBody) -> None:
        started.set()
        while not await request.is_disconnected():  # noqa: ASYNC110  (Starlette offers no event)
            await asyncio.sleep(0.001)
        noticed.set()

    async with (
        serve_http(make_app(routes)) as client,
        asyncio.TaskGroup() as group,
        asyncio.timeout(WAIT_TIMEOUT_SECONDS),
    ):
        waiting = group.create_task(client.post("/v1/waits", json={"watts": 7}))
        await started.wait()
        waiting.cancel()
        await noticed.wait()


async def test_a_background_task_is_not_treated_as_abandoned(routes: APIRouter) -> None:
    received = asyncio.Event()
    disconnect_flags: list[bool] = []

    async def follow_up() -> None:
        await received.wait()
        disconnect_flags.append(current_request().client.is_disconnected)

    @routes.post("/jobs")
    async def start_job(tasks: BackgroundTasks) -> None:
        tasks.add_task(follow_up)

    async with serve_http(make_app(routes)) as client:
        await client.post("/v1/jobs")
        received.set()
    assert disconnect_flags == [False]


async def test_every_link_has_the_root_path(routes: APIRouter) -> None:
    """Check that every link includes the root path when a reverse proxy strips the `/shop` prefix."""
    async with serve_http(make_app(routes), replace(HTTP_OPTIONS, root_path="/shop")) as client:
        links = [(await client.post("/v1/lamps", json={})).json()["type"]]
        for page in ("/", "/docs", "/problems", "/problems/not-found"):
            links += re.findall(
                r'(?:src|href)="([^"]+)"', (await client.get(page)).raise_for_status().text
            )
        assert "/shop/docs/docs.js" in links
        assert [link for link in links if not link.startswith("/shop/")] == []
        for link in {link for link in links if "/problems/" not in link} | {links[0]}:
            assert (await client.head(link.removeprefix("/shop"))).status_code == 200
        assert (await client.get("/openapi.json")).json()["servers"] == [{"url": "/shop"}]


@pytest.mark.parametrize(
    ("trusted", "expected"),
    [("127.0.0.0/8", ["203.0.113.7", "https"]), ("192.0.2.1", ["127.0.0.1", "http"])],
)
async def test_forwarded_headers_count_only_from_a_trusted_proxy(
    routes: APIRouter, trusted: str, expected: list[str]
) -> None:
    @routes.get("/client")
    async def show_client(request: Request) -> list[str]:
        assert request.client is not None
        return [request.client.host, request.url.scheme]

    async with serve_http(
        make_app(routes), replace(HTTP_OPTIONS, forwarded_allow_ips=trusted)
    ) as client:
        headers = {"X-Forwarded-For": "203.0.113.7", "X-Forwarded-Proto": "https"}
        assert (await client.get("/v1/client", headers=headers)).json() == expected


@pytest.mark.parametrize(
    ("origins", "allowed"), [([SHOP], SHOP), (["https://other.example"], None), ([], None)]
)
async def test_cors_allows_only_the_configured_origins(
    routes: APIRouter, origins: list[str], allowed: str | None
) -> None:
    preflight_headers = {
        "Access-Control-Request-Method": "POST",
        "Access-Control-Request-Headers": "idempotency-key",
    }
    async with serve_http(make_app(routes), replace(HTTP_OPTIONS, cors_origins=origins)) as client:
        preflight = await client.options("/v1/lamps", headers={"Origin": SHOP, **preflight_headers})
        invalid = await client.post("/v1/lamps", json={}, headers={"Origin": SHOP})
    assert preflight.headers.get("access-control-allow-origin") == allowed
    assert (invalid.status_code, invalid.headers.get("access-control-allow-origin")) == (
        422,
        allowed,
    )
