"""G13: a response does not start while the transaction of its request can still fail."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from typing import Annotated, Any

import httpx
import pytest
from fastapi import Depends, FastAPI, Request, Response, Security, WebSocket
from fastapi.middleware.gzip import GZipMiddleware
from fastapi.responses import StreamingResponse
from fastapi.routing import APIRoute
from fastapi.sse import EventSourceResponse
from sqlalchemy import select, text
from starlette.types import ASGIApp, Receive, Scope, Send
from websockets.asyncio.client import connect
from websockets.exceptions import InvalidStatus

from dockyard import Service, Transaction, UnavailableError, anonymous
from dockyard.auth import protect
from examples.how_to import fastapi_dependencies
from examples.how_to.fastapi_dependencies import Wallet
from tests.support.running_service import parse_problem, rows, run_service
from tests.support.socket_servers import serve_http
from tests.support.temp_databases import DatabaseFactory
from tests.support.timeouts import with_test_timeouts

OPEN = [Security(anonymous)]
DEPOSIT = text("UPDATE wallets SET balance = balance + 1")
BALANCE = "SELECT balance FROM wallets"
REMEDY = 'Depends(..., scope="function")'


@pytest.fixture
async def url(make_database: DatabaseFactory) -> str:
    return await make_database(
        "bank", seed_sql=["CREATE TABLE wallets AS SELECT 1 AS id, 0 AS balance"]
    )


def as_dependency(service: Service[Any]) -> Callable[[], AsyncIterator[Transaction]]:
    async def get_transaction() -> AsyncIterator[Transaction]:
        async with service.transaction() as tx:
            yield tx

    return get_transaction


async def pass_on(
    request: Request, call_next: Callable[[Request], Awaitable[Response]]
) -> Response:
    return await call_next(request)


class ShieldedRoute(APIRoute):
    """A route that runs with its dependencies in a task of its own."""

    def get_route_handler(self) -> Callable[[Request], Coroutine[Any, Any, Response]]:
        handle = super().get_route_handler()

        async def handle_in_a_task(request: Request) -> Response:
            return await asyncio.shield(handle(request))

        return handle_in_a_task


def add_deposit_routes(app: FastAPI, service: Service[Any]) -> None:
    """Add routes behind middleware that holds a response back, and sends it from another task."""
    get_transaction = as_dependency(service)
    app.add_middleware(GZipMiddleware)
    app.middleware("http")(pass_on)

    @app.post("/late", dependencies=OPEN)
    async def commit_late(tx: Annotated[Transaction, Depends(get_transaction)]) -> None:
        await tx.session.execute(DEPOSIT)

    @app.post("/late-stream", dependencies=OPEN)
    async def stream(tx: Annotated[Transaction, Depends(get_transaction)]) -> Response:
        await tx.session.execute(DEPOSIT)
        return StreamingResponse(iter(["done"]))

    @app.post("/in-time", dependencies=OPEN)
    async def commit_in_time(
        tx: Annotated[Transaction, Depends(get_transaction, scope="function")],
    ) -> None:
        await tx.session.execute(DEPOSIT)


def add_routes_and_mounts(app: FastAPI, service: Service[Any]) -> None:
    mounted, wrapped, shielded = (FastAPI(openapi_url=None) for _ in range(3))
    shielded.router.route_class = ShieldedRoute
    for target in (app, mounted, wrapped, shielded):
        add_deposit_routes(target, service)

    app.mount("/mounted", mounted)
    app.mount("/wrapped", protect(GZipMiddleware(wrapped), *OPEN))
    app.mount("/shielded", shielded)


@pytest.mark.parametrize("prefix", ["", "/mounted", "/wrapped", "/shielded"])
async def test_a_dependency_that_would_commit_after_the_response_is_refused(
    url: str, prefix: str, caplog: pytest.LogCaptureFixture
) -> None:
    service = Service("bank")
    add_routes_and_mounts(service.app, service)

    async with run_service(service, url), serve_http(service.app) as http:
        for path in ("/late", "/late-stream"):
            caplog.clear()
            assert (await http.post(prefix + path)).status_code == 500
            assert await rows(url, BALANCE) == [(0,)]
            assert REMEDY in caplog.text

        assert (await http.post(f"{prefix}/in-time")).status_code == 200
        assert await rows(url, BALANCE) == [(1,)]


@pytest.mark.parametrize("prefix", ["", "/mounted"])
async def test_an_application_with_an_embedded_service_has_the_same_rule(
    url: str, prefix: str
) -> None:
    service = Service("bank", embedded=True)
    app = FastAPI()
    add_routes_and_mounts(app, service)

    async with (
        service.lifespan(app, database_url=url, **with_test_timeouts()),
        httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://app") as http,
    ):
        with pytest.raises(RuntimeError, match='scope="function"'):
            await http.post(f"{prefix}/late")
        assert (await http.post(f"{prefix}/in-time")).status_code == 200

    assert await rows(url, BALANCE) == [(1,)]


async def test_middleware_cannot_keep_a_transaction_open_around_the_response(url: str) -> None:
    service = Service("bank")

    def with_transaction(app: ASGIApp) -> ASGIApp:
        async def call(scope: Scope, receive: Receive, send: Send) -> None:
            async with service.transaction() as tx:
                await tx.session.execute(DEPOSIT)
                await app(scope, receive, send)

        return call

    service.app.add_middleware(with_transaction)
    async with run_service(service, url) as running:
        assert (await running.http.get("/healthz")).status_code == 500

    assert await rows(url, BALANCE) == [(0,)]


async def test_a_websocket_needs_a_transaction_for_each_message(url: str) -> None:
    service = Service("bank")

    @service.app.websocket("/one", dependencies=[*OPEN, Depends(as_dependency(service))])
    async def use_one_transaction(websocket: WebSocket) -> None:
        await websocket.accept()

    @service.app.websocket("/each", dependencies=OPEN)
    async def use_a_transaction_for_each(websocket: WebSocket) -> None:
        await websocket.accept()
        async for message in websocket.iter_text():
            async with service.transaction() as tx:
                await tx.session.execute(DEPOSIT)
            await websocket.send_text(message)

    async with run_service(service, url), serve_http(service.app) as http:
        address = str(http.base_url.copy_with(scheme="ws"))
        with pytest.raises(InvalidStatus, match="500"):
            await connect(f"{address}/one")

        async with connect(f"{address}/each") as websocket:
            for balance in (1, 2):
                await websocket.send("deposit")
                await websocket.recv()
                assert await rows(url, BALANCE) == [(balance,)]


@pytest.mark.parametrize("response_class", [StreamingResponse, EventSourceResponse])
async def test_a_stream_can_read_and_have_a_transaction_for_each_message(
    url: str, response_class: type[Response]
) -> None:
    service = Service("bank")
    service.app.add_middleware(GZipMiddleware)

    @service.app.get("/deposits", dependencies=OPEN, response_class=response_class)
    async def deposit_twice() -> AsyncIterator[str]:
        for _ in range(2):
            async with service.transaction() as tx:
                await tx.session.execute(DEPOSIT)
                yield "deposited"

        async with service.session() as session:
            async for wallet in await session.stream_scalars(select(Wallet)):
                yield f"balance {wallet.balance}"

    async with run_service(service, url), serve_http(service.app) as http:
        assert "balance 2" in (await http.get("/deposits")).text


async def test_an_error_response_can_start_while_a_command_runs(url: str) -> None:
    service = Service("bank")
    has_begun = asyncio.Event()
    may_end = asyncio.Event()

    @service.command()
    async def deposit(tx: Transaction, request: None) -> None:
        await tx.session.execute(DEPOSIT)
        has_begun.set()
        await may_end.wait()

    @service.app.post("/deposits", dependencies=OPEN)
    async def give_up() -> None:
        tasks.create_task(deposit(None, key=None))
        await has_begun.wait()
        raise UnavailableError("the deposit is still running")

    async with run_service(service, url) as running, asyncio.TaskGroup() as tasks:
        response = await running.http.post("/deposits")
        may_end.set()

    assert response.status_code == 503
    assert await rows(url, BALANCE) == [(1,)]


async def test_a_conflict_in_a_dependency_gets_a_retryable_response(url: str) -> None:
    service = Service("bank")

    @service.app.post("/deposits", dependencies=OPEN)
    async def deposit(
        tx: Annotated[Transaction, Depends(as_dependency(service), scope="function")],
    ) -> None:
        wallet = await tx.session.get_one(Wallet, 1)
        await rows(url, DEPOSIT.text)
        wallet.balance += 100

    async with run_service(service, url) as running:
        response = await running.http.post("/deposits")

    assert parse_problem(response) == (503, "version-conflict")
    assert await rows(url, BALANCE) == [(1,)]


async def test_the_dependencies_of_the_guide_store_every_deposit(url: str) -> None:
    async with run_service(fastapi_dependencies.service, url) as running:
        deposits = (running.http.post("/wallets/1/deposits?amount=1") for _ in range(20))
        responses = await asyncio.gather(*deposits)

        assert sorted(response.json() for response in responses) == list(range(1, 21))
        assert (await running.http.get("/wallets/1/balance")).json() == 20
