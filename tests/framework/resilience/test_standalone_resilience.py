"""Tests of the retry, the circuit breaker and the rate limit on plain httpx and FastAPI."""

from typing import Any

import httpx
import pytest
import redis
from fastapi import Depends, FastAPI, Request, Response
from fastapi.middleware.gzip import GZipMiddleware

from dockyard import InDoubtError, UnavailableError, rate_limit
from dockyard.http.app import create_app
from dockyard.resilience import BreakerConfig, ResilientTransport
from dockyard_cli.local.ports import free_port
from tests.support.socket_servers import serve_http
from tests.support.waiting import WAIT_TIMEOUT_SECONDS


def open_client(url: object, inner: Any = None, **options: Any) -> httpx.AsyncClient:
    transport = ResilientTransport("bank", inner, **options)
    return httpx.AsyncClient(base_url=str(url), transport=transport, timeout=WAIT_TIMEOUT_SECONDS)


async def test_retries_release_their_connection_and_open_the_breaker() -> None:
    bank, methods = FastAPI(), list[str]()
    bank.add_middleware(GZipMiddleware, minimum_size=1)

    @bank.api_route("/", methods=["GET", "POST"])
    async def fail(request: Request) -> Response:
        methods.append(request.method)
        return Response("busy", 503)

    one_connection = httpx.AsyncHTTPTransport(limits=httpx.Limits(max_connections=1))
    breaker = BreakerConfig(min_calls=3, open_seconds=3600)
    async with (
        serve_http(bank) as server,
        open_client(server.base_url, one_connection, breaker=breaker) as client,
    ):
        for response in (await client.post("/"), await client.get("/"), await client.post("/")):
            assert (response.status_code, response.text) == (503, "busy") and response.elapsed
        with pytest.raises(httpx.TransportError, match="is open"):
            await client.get("/")
    assert methods == ["POST", *["GET"] * 4, "POST"]


async def test_a_refused_connection_had_no_effect() -> None:
    async with open_client(f"http://127.0.0.1:{free_port()}") as client:
        with pytest.raises(httpx.ConnectError) as raised:
            await client.post("/")
    assert isinstance(raised.value, UnavailableError)


@pytest.mark.parametrize(("key", "attempts"), [("", 2), ("order-1", 4)])
async def test_a_request_that_may_have_arrived_stays_in_doubt(key: str, attempts: int) -> None:
    requests = list[httpx.Request]()

    def fail(request: httpx.Request) -> httpx.Response:
        requests.append(request)
        raise httpx.ReadTimeout("late") if len(requests) == 2 else httpx.ConnectError("refused")

    async with open_client("http://bank", httpx.MockTransport(fail)) as client:
        with pytest.raises(InDoubtError) as raised:
            await client.post("/", headers={"Idempotency-Key": key})
    assert len(requests) == attempts and not isinstance(raised.value, httpx.ConnectError)


async def test_a_redirected_post_stays_in_doubt() -> None:
    def redirect(request: httpx.Request) -> httpx.Response:
        if request.method == "GET":
            raise httpx.ConnectError("refused")
        return httpx.Response(303, headers={"Location": "/receipt"})

    async with open_client("http://bank", httpx.MockTransport(redirect)) as client:
        with pytest.raises(InDoubtError) as raised:
            await client.post("/", follow_redirects=True)
    assert not isinstance(raised.value, httpx.ConnectError)


async def get_statuses(app: FastAPI, *users: str) -> list[int]:
    async with httpx.AsyncClient(
        transport=httpx.ASGITransport(app), base_url="http://bank"
    ) as client:
        return [(await client.get("/", params={"user": user})).status_code for user in users]


@pytest.mark.parametrize("is_service", [False, True])
async def test_a_request_that_one_limit_refuses_uses_nothing_of_another(is_service: bool) -> None:
    app = create_app("bank", "", FastAPI().router) if is_service else FastAPI()
    app.router.routes.clear()
    limits = [
        *(rate_limit("2/24h", key=lambda: "all") for _ in range(2)),
        rate_limit("1/24h", key=lambda user: user),
    ]
    app.get("/", dependencies=[Depends(limit) for limit in limits])(lambda: None)
    assert await get_statuses(app, "mallory", "mallory", "mallory", "ada", "grace") == [
        200,
        429,
        429,
        200,
        429,
    ]


async def test_applications_share_a_quota_through_their_redis_clients(clean_redis: str) -> None:
    async with (
        redis.asyncio.from_url(clean_redis) as first,
        redis.asyncio.from_url(clean_redis) as second,
    ):
        apps = (FastAPI(), FastAPI())
        for app, client in zip(apps, (first, second), strict=True):
            app.get(
                "/",
                dependencies=[Depends(rate_limit("1/24h", key=lambda user: user, redis=client))],
            )(lambda: None)

        assert [await get_statuses(app, "ada") for app in apps] == [[200], [429]]

    with pytest.raises(TypeError, match="asyncio"):
        rate_limit("1/s", redis=redis.Redis())  # type: ignore[arg-type]
