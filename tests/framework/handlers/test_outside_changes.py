"""G13: a transaction changes no other system through Dockyard's clients, and can still look things up."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Generator
from contextlib import AsyncExitStack
from functools import partial
from typing import Any

import grpc
import httpx
import pytest
from aiohttp import web
from grpc_health.v1.health_pb2 import HealthCheckRequest
from grpc_health.v1.health_pb2_grpc import HealthStub
from sqlalchemy import text

from dockyard import Service, Transaction
from dockyard.resilience import CircuitBreaker, ResilientTransport, read_only_calls
from tests.framework.handlers.handler_kinds import run_notes
from tests.support.running_service import run_service
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

__all__ = ["run_notes"]

Work = Callable[[], Awaitable[object]]
CHECK = HealthCheckRequest()

service = Service("notes")
bank = service.http_client("bank", timeout=WAIT_TIMEOUT_SECONDS)
ledger = service.grpc_client("ledger")


@service.command(timeout_seconds=WAIT_TIMEOUT_SECONDS)
async def in_command(tx: Transaction, work: Any) -> None:
    await tx.session.execute(text("INSERT INTO notes VALUES (:name)"), {"name": tx.new_id("note")})
    await work()


async def in_block(work: Work) -> None:
    async with service.transaction() as tx:
        await in_command.function(tx, work)


@pytest.fixture
async def received(run_notes: Any) -> AsyncIterator[list[str]]:
    """Run the service and its two peers, and yield the requests that the peers receive."""
    requests: list[str] = []

    async def respond(request: web.BaseRequest) -> web.Response:
        requests.append(request.method)
        return web.Response()

    async def check(*_: object) -> bytes:
        requests.append("gRPC")
        return b""

    async with AsyncExitStack() as stack:
        runner = web.ServerRunner(web.Server(respond))
        await runner.setup()
        stack.push_async_callback(runner.cleanup)
        await web.TCPSite(runner, "127.0.0.1", 0).start()

        methods: dict[str, Any] = dict.fromkeys(
            ("Check", "Watch"), grpc.unary_unary_rpc_method_handler(check)
        )
        server = grpc.aio.server(
            handlers=[grpc.method_handlers_generic_handler("grpc.health.v1.Health", methods)]
        )
        port = server.add_insecure_port("127.0.0.1:0")
        await server.start()
        stack.push_async_callback(server.stop, None)

        peers = {
            "bank": f"http://127.0.0.1:{runner.addresses[0][1]}",
            "ledger": f"127.0.0.1:{port}",
        }
        async with run_notes(service, peers=peers):
            yield requests


async def stream_a_post() -> None:
    async with bank().stream("POST", "/"):
        pass


async def post_with_plain_httpx() -> None:
    async with httpx.AsyncClient(transport=ResilientTransport("bank")) as client:
        await client.post(bank().base_url)


async def look_up(work: Work) -> None:
    with read_only_calls():
        await work()


async def post_after_a_lookup() -> None:
    await look_up(lambda: asyncio.sleep(0))
    await bank().post("/")


CHANGES: list[Work] = [
    lambda: bank().post("/", headers={"Idempotency-Key": "key"}),
    lambda: bank().put("/"),
    lambda: bank().patch("/"),
    lambda: bank().delete("/"),
    lambda: asyncio.gather(bank().post("/"), return_exceptions=True),
    stream_a_post,
    post_with_plain_httpx,
    post_after_a_lookup,
    lambda: ledger().send(ledger().stub(HealthStub).Check, CHECK, WAIT_TIMEOUT_SECONDS),
    lambda: ledger().stub(HealthStub).Check(CHECK),
    lambda: ledger().stub(HealthStub).Watch(CHECK).read(),
]


@pytest.mark.parametrize("run", [partial(in_command, key=None), in_block], ids=["command", "block"])
async def test_a_change_is_forbidden_before_it_is_sent(received: list[str], run: Any) -> None:
    for change in CHANGES:
        with pytest.raises(RuntimeError, match=r"inside a transaction.*external action"):
            await run(change)
        with pytest.raises(RuntimeError, match="inside a transaction"), read_only_calls():
            await run(change)

    assert received == []
    async with service.session() as session:
        assert await session.scalar(text("SELECT count(*) FROM notes")) == 0

    for change in CHANGES:  # The forbidden calls have not opened a breaker.
        await change()
    assert len(received) == len(CHANGES)


async def test_a_breaker_around_a_client_does_not_count_a_forbidden_call(
    received: list[str],
) -> None:
    post = partial(CircuitBreaker("payouts").call, lambda: bank().post("/"))
    for _ in range(50):
        with pytest.raises(RuntimeError, match="inside a transaction"):
            await in_block(post)

    await post()
    assert received == ["POST"]


async def test_a_declared_lookup_is_sent(received: list[str]) -> None:
    for call in CHANGES:
        await in_command(partial(look_up, call), key=None)

    assert len(received) == len(CHANGES)


async def test_reads_their_tokens_and_calls_after_the_commit_need_no_declaration(
    received: list[str],
) -> None:
    class TokenAuth(httpx.Auth):
        def auth_flow(self, request: httpx.Request) -> Generator[httpx.Request, httpx.Response]:
            yield bank().build_request("POST", "/token")
            yield request

    async with asyncio.TaskGroup() as group, service.transaction() as tx:
        await bank().get("/", auth=TokenAuth())
        await ledger().read(ledger().stub(HealthStub).Check, CHECK, WAIT_TIMEOUT_SECONDS)
        tx.after_commit(lambda: group.create_task(bank().put("/")))

    assert received == ["POST", "GET", "gRPC", "PUT"]


async def test_an_after_commit_callback_that_would_never_be_awaited_is_refused(
    hotels_url: str,
) -> None:
    service = Service("hotels")

    async def notify() -> None: ...

    async with run_service(service, hotels_url), service.transaction() as tx:
        with pytest.raises(TypeError, match="subscribe_external"):
            tx.after_commit(notify)
