"""Tests of the timeouts, the deadline, the bulkhead and `Retry-After` of both HTTP clients, in virtual time."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import suppress
from datetime import timedelta
from functools import partial
from pathlib import Path
from typing import Any

import httpx
import pytest
import tenacity
from aiohttp import web

from dockyard import InDoubtError, UnavailableError
from dockyard.clock import SystemClock
from dockyard.request.metadata import RequestMetadata, use_request_metadata
from dockyard.resilience import (
    BreakerConfig,
    CircuitBreaker,
    ResilientTransport,
    retry_after_seconds,
)
from dockyard.resilience.call_policy import CallPolicy
from dockyard.resilience.http_client import ResilientHttpClient
from dockyard.resilience.retry import MAX_BALANCE
from tests.framework.guarantees.simulation import simulated_api as apis
from tests.framework.guarantees.simulation.simulated_api import URL, now
from tests.support.virtual_time import LoopClock
from tests.support.waiting import work_for

ClientFactory = Callable[..., httpx.AsyncClient]


@pytest.fixture(params=["transport", "service"])
def open_client(
    request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> ClientFactory:
    """Return a factory of clients that have one slot, and whose breaker opens at the first failure."""
    monkeypatch.setenv("no_proxy", "*")
    monkeypatch.setenv("SSL_CERT_FILE", "")  # Loading certificates takes longer than a test.
    monkeypatch.setenv("SSL_CERT_DIR", str(tmp_path))

    def create(min_calls: int = 1, **options: Any) -> httpx.AsyncClient:
        breaker = CircuitBreaker("api", BreakerConfig(min_calls=min_calls), LoopClock())
        policy = CallPolicy("api", LoopClock(), breaker=breaker, max_calls=1)
        if request.param == "service":
            return ResilientHttpClient(URL, policy, **options)
        return httpx.AsyncClient(base_url=URL, transport=ResilientTransport(policy, **options))

    return create


def test_a_refused_retry_keeps_the_timeout_before_it(open_client: ClientFactory) -> None:
    with pytest.raises(httpx.ReadTimeout, match="no complete response") as raised:
        apis.Hanging().serve(open_client, lambda client: client.get("/a"))

    assert raised.value.request.url.path == "/a"
    assert isinstance(raised.value, InDoubtError)


def test_a_slow_download_is_cut_only_by_a_deadline(open_client: ClientFactory) -> None:
    response = apis.Streaming().serve(open_client, lambda client: client.get("/"))
    assert response.content == b"line\n" * 30

    with pytest.raises(httpx.ReadTimeout):
        apis.Streaming().serve(
            partial(open_client, deadline_seconds=30), lambda client: client.get("/")
        )


@pytest.mark.parametrize("api", [apis.Hanging, apis.StallingAfterHeaders])
def test_the_deadline_of_a_request_ends_a_call_without_timeouts(
    open_client: ClientFactory, api: type[apis.Healthy]
) -> None:
    with (
        use_request_metadata(RequestMetadata(deadline=30)),
        pytest.raises(httpx.ReadTimeout) as raised,
    ):
        api().serve(open_client, lambda client: client.post("/", timeout=None))

    assert isinstance(raised.value, InDoubtError)


def test_a_slow_upload_is_not_cut(open_client: ClientFactory) -> None:
    async def produce() -> AsyncIterator[bytes]:
        for _ in range(10):
            await work_for(20)
            yield bytes(20_000)

    response = apis.Healthy().serve(open_client, lambda client: client.put("/", content=produce()))

    assert response.content == bytes(200_000)


def test_a_large_body_arrives_whole(open_client: ClientFactory) -> None:
    body = b"0123456789" * 50_000

    response = apis.Healthy().serve(open_client, lambda client: client.put("/", content=body))

    assert response.content == body


def test_a_stalled_upload_is_a_write_timeout(open_client: ClientFactory) -> None:
    with pytest.raises(httpx.WriteTimeout) as raised:
        apis.Hanging().serve(open_client, lambda client: client.post("/", content=bytes(5_000_000)))

    assert isinstance(raised.value, InDoubtError)


def test_a_stream_holds_its_slot_and_the_pool_timeout_bounds_the_wait(
    open_client: ClientFactory,
) -> None:
    async def call_during_stream(client: httpx.AsyncClient) -> None:
        async with client.stream("GET", "/"):
            with pytest.raises(httpx.PoolTimeout, match="became free") as raised:
                await client.get("/", timeout=httpx.Timeout(5, pool=2))

        assert isinstance(raised.value, UnavailableError)
        assert now() == pytest.approx(2, abs=0.1)
        assert (await client.get("/")).is_success

    apis.Streaming().serve(open_client, call_during_stream)


def test_an_early_close_or_a_cancellation_frees_the_slot_and_is_no_failure(
    open_client: ClientFactory,
) -> None:
    async def give_up_twice(client: httpx.AsyncClient) -> httpx.Response:
        async with client.stream("GET", "/") as response:
            await anext(response.aiter_lines())
        with suppress(TimeoutError):
            await asyncio.wait_for(client.get("/"), 10)
        return await client.get("/")

    assert apis.Streaming().serve(open_client, give_up_twice).is_success


def test_a_stalled_stream_frees_its_slot_and_opens_the_breaker(open_client: ClientFactory) -> None:
    async def read_without_closing(client: httpx.AsyncClient) -> httpx.Response:
        response = await client.send(client.build_request("GET", "/"), stream=True)
        with pytest.raises(httpx.ReadTimeout):
            await response.aread()
        with pytest.raises(UnavailableError, match="is open"):
            await client.get("/")

        await work_for(2)
        return await client.get("/")

    assert (
        apis.StallingAfterHeaders(recovers_at=1).serve(open_client, read_without_closing).is_success
    )


@pytest.mark.parametrize(
    ("delay", "timeout", "status"),
    [(9, 0.1, 200), (60, 5, 429), (60, 30, 200), (60, None, 200), (86400, None, 429)],
)
def test_the_longest_wait_for_retry_after_follows_the_timeout(
    open_client: ClientFactory, delay: int, timeout: float | None, status: int
) -> None:
    class Throttled(apis.Healthy):
        async def respond(self, request: web.BaseRequest) -> web.StreamResponse:
            return web.Response(status=429, headers={"Retry-After": str(delay)})

    response = Throttled(recovers_at=delay).serve(
        open_client, lambda client: client.get("/", timeout=timeout)
    )

    assert response.status_code == status


def get_with_backoff(
    open_client: ClientFactory, api: apis.Healthy, **options: Any
) -> tuple[int, int]:
    """Make one call, and return its status and its duration in whole seconds."""

    async def get(client: httpx.AsyncClient) -> tuple[int, int]:
        response = await client.get("/")
        return response.status_code, round(now())

    return api.serve(partial(open_client, min_calls=5, **options), get)


def test_no_hidden_limit_cuts_a_long_backoff_short(open_client: ClientFactory) -> None:
    api = apis.Unavailable(recovers_at=4000)
    backoff = tenacity.wait_exponential(multiplier=600)

    assert get_with_backoff(open_client, api, backoff=backoff) == (200, 600 + 1200 + 2400)


def test_a_backoff_that_would_end_after_the_deadline_is_not_begun(
    open_client: ClientFactory,
) -> None:
    options = {"backoff": tenacity.wait_fixed(20), "deadline_seconds": 30}

    assert get_with_backoff(open_client, apis.Unavailable(), **options) == (503, 20)


@pytest.mark.parametrize(
    ("retry_after", "outcome"), [(1, (200, 120)), (65, (200, 130)), (600, (429, 0))]
)
def test_retry_after_can_lengthen_a_backoff_within_its_own_limit(
    open_client: ClientFactory, retry_after: int, outcome: tuple[int, int]
) -> None:
    class Throttled(apis.Healthy):
        async def respond(self, request: web.BaseRequest) -> web.StreamResponse:
            return web.Response(status=429, headers={"Retry-After": str(retry_after)})

    api = Throttled(recovers_at=100)

    assert get_with_backoff(open_client, api, backoff=tenacity.wait_fixed(60)) == outcome


def test_the_retry_budget_limits_retries_without_a_backoff(open_client: ClientFactory) -> None:
    api = apis.Unavailable()

    get_with_backoff(open_client, api, backoff=tenacity.wait_none(), max_attempts=100)

    assert api.attempts == 1 + MAX_BALANCE


def parse_retry_after(value: str) -> float | None:
    return retry_after_seconds(httpx.Response(429, headers={"Retry-After": value}))


@pytest.mark.parametrize(
    ("value", "seconds"),
    [("0", 0), ("2.0", 2), (".5", 0.5), (" 2\t", 2), ("1, 2", 2), ("1e999", 2**31)],
)
def test_retry_after_as_a_number(value: str, seconds: float) -> None:
    assert parse_retry_after(value) == seconds


@pytest.mark.parametrize(
    "form", ["%a, %d %b %Y %H:%M:%S GMT", "%A, %d-%b-%y %H:%M:%S GMT", " %a %b %e %H:%M:%S %Y "]
)
def test_retry_after_as_a_date(form: str) -> None:
    date = SystemClock().now() + timedelta(hours=1)
    assert parse_retry_after(date.strftime(form)) == pytest.approx(3600, abs=600)


@pytest.mark.parametrize("value", ["", " ", "-1", "nan", "inf", "soon", "Sun Nov  6 08:49:37 1994"])
def test_an_invalid_or_past_retry_after_is_ignored(value: str) -> None:
    assert parse_retry_after(value) is None
