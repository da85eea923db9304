"""Tests of the retries and circuit breaker of the resilient HTTP client and of plain httpx, against a real server."""

import asyncio
import gzip
import socket
import ssl
import tracemalloc
import zlib
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import aclosing, suppress
from datetime import timedelta
from email.utils import format_datetime
from http.cookiejar import CookieJar
from pathlib import Path
from typing import Any

import httpx
import pytest
import pytest_asyncio
import trustme
from aiohttp import web
from prometheus_client import REGISTRY

from dockyard import Service
from dockyard.clock import SystemClock
from dockyard.errors import InDoubtError, UnavailableError
from dockyard.http.client_errors import HttpInDoubtError, HttpNotDeliveredError
from dockyard.request.metadata import RequestMetadata, use_request_metadata
from dockyard.resilience.call_policy import CallPolicy
from dockyard.resilience.circuit_breaker import BreakerConfig, CircuitBreaker
from dockyard.resilience.failure_classification import as_failure
from dockyard.resilience.http_client import ResilientHttpClient
from tests.support.fakes.manual_clock import ManualClock
from tests.support.socket_servers import closed_port
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until

ScriptedRequestHandler = Callable[[web.BaseRequest], Awaitable[web.StreamResponse]]

ATTEMPTS = 3
KEY = {"Idempotency-Key": "key-1"}
BREAKER = BreakerConfig(min_calls=2 * ATTEMPTS, open_seconds=100 * WAIT_TIMEOUT_SECONDS)
# The first attempt of the second failing call opens it.
TWO_CALLS_BREAKER = BreakerConfig(min_calls=2, open_seconds=BREAKER.open_seconds)


class InstantSleepClock(ManualClock):
    """Fake clock on which a sleep advances the time and returns at once."""

    async def sleep(self, seconds: float) -> None:
        self.advance(seconds)


def status(code: int, **options: Any) -> ScriptedRequestHandler:
    async def respond(request: web.BaseRequest) -> web.StreamResponse:
        return web.Response(status=code, **options)

    return respond


async def disconnect(request: web.BaseRequest) -> web.StreamResponse:
    assert request.transport is not None
    request.transport.abort()
    return web.Response()


async def hang(request: web.BaseRequest) -> web.StreamResponse:
    await asyncio.Event().wait()
    return web.Response()


def raw(data: bytes) -> ScriptedRequestHandler:
    async def respond(request: web.BaseRequest) -> web.StreamResponse:
        assert request.transport is not None
        request.transport.write(data)
        request.transport.close()
        return web.Response()

    return respond


truncate = raw(b"HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\nhalf")
garble = raw(b"not HTTP\r\n\r\n")


class ScriptedHttpServer:
    """Scripted HTTP test server that uses each handler of `script` once and then repeats the last one."""

    def __init__(self) -> None:
        self.url = ""
        self.script = [status(200)]
        self.bodies: list[bytes] = []
        self.requests: list[web.BaseRequest] = []
        self.connections: list[Any] = []
        self.clock = InstantSleepClock()
        self.breaker = CircuitBreaker("server", BREAKER, self.clock)

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        self.bodies.append(await request.read())
        self.requests.append(request)
        self.connections.append(request.transport)
        return await (self.script.pop(0) if len(self.script) > 1 else self.script[0])(request)

    def policy(self, max_calls: int = 16) -> CallPolicy:
        return CallPolicy("server", self.clock, breaker=self.breaker, max_calls=max_calls)

    def client(self, max_calls: int = 16, **options: Any) -> ResilientHttpClient:
        options = {
            "max_attempts": ATTEMPTS,
            "deadline_seconds": WAIT_TIMEOUT_SECONDS,
            "timeout": WAIT_TIMEOUT_SECONDS,
        } | options
        return ResilientHttpClient(self.url, self.policy(max_calls), **options)


@pytest_asyncio.fixture
async def server() -> AsyncIterator[ScriptedHttpServer]:
    server = ScriptedHttpServer()
    runner = web.ServerRunner(web.Server(server.handle, handler_cancellation=True))
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    server.url = f"http://127.0.0.1:{runner.addresses[0][1]}"
    yield server
    await runner.cleanup()


async def test_each_attempt_is_measured_and_a_rejection_is_not_a_failure(
    server: ScriptedHttpServer,
) -> None:
    def count(outcome: str) -> float:
        labels = {"peer": "server", "outcome": outcome}
        value = REGISTRY.get_sample_value("dockyard_http_client_duration_seconds_count", labels)
        assert value is not None
        return value

    server.script = [status(500), garble, status(402)]
    async with server.client() as client:
        ok, failed = count("ok"), count("failed")
        await client.get("/")
    assert (count("ok"), count("failed")) == (ok + 1, failed + 2)


async def test_raise_for_status_gives_retries_and_opens_the_breaker(
    server: ScriptedHttpServer,
) -> None:
    server.breaker = CircuitBreaker("server", TWO_CALLS_BREAKER, server.clock)
    server.script = [status(500, text="broken")]
    async with server.client() as client:
        for requests in (ATTEMPTS, ATTEMPTS + 1):
            with pytest.raises(httpx.HTTPStatusError) as failed:
                (await client.get("/")).raise_for_status()
            assert (failed.value.response.text, len(server.bodies)) == ("broken", requests)
        with pytest.raises(httpx.TransportError, match="circuit breaker for server is open"):
            await client.get("/")
        assert (server.breaker.state, len(server.bodies)) == ("open", ATTEMPTS + 1)

        server.script = [status(200)]
        server.clock.advance(BREAKER.open_seconds + 1)
        assert ((await client.get("/")).status_code, server.breaker.state) == (200, "closed")


@pytest.mark.parametrize("failure", [status(500), disconnect])
async def test_plain_httpx_inside_a_call_policy_gives_retries_and_opens_the_breaker(
    server: ScriptedHttpServer, failure: ScriptedRequestHandler
) -> None:
    server.breaker = CircuitBreaker("server", TWO_CALLS_BREAKER, server.clock)
    server.script, policy = [failure], server.policy()
    async with httpx.AsyncClient(trust_env=False, timeout=WAIT_TIMEOUT_SECONDS) as client:

        async def get() -> httpx.Response:
            return (await client.get(server.url)).raise_for_status()

        for error in (httpx.HTTPError, InDoubtError, UnavailableError):
            with pytest.raises(error):
                await policy.call(
                    get,
                    idempotent=True,
                    max_attempts=ATTEMPTS,
                    timeout_seconds=WAIT_TIMEOUT_SECONDS,
                )
    assert (server.breaker.state, len(server.bodies)) == ("open", ATTEMPTS + 1)


@pytest.mark.parametrize(
    "failure", [status(502), status(503), status(429), disconnect, truncate, garble]
)
async def test_a_request_with_an_idempotency_key_is_retried_after_a_failure(
    server: ScriptedHttpServer, failure: ScriptedRequestHandler
) -> None:
    server.script = [failure, status(201, text="created")]
    async with server.client() as client:
        assert (await client.post("/", content=b"body", headers=KEY)).text == "created"
    assert server.bodies == [b"body", b"body"]


@pytest.mark.parametrize("code", [500, 503])
async def test_a_post_without_a_key_is_sent_once(server: ScriptedHttpServer, code: int) -> None:
    server.script = [status(code)]
    async with server.client() as client:
        assert (await client.post("/")).status_code == code
    assert len(server.bodies) == 1


async def test_a_lost_response_is_in_doubt_and_not_retried_without_a_key(
    server: ScriptedHttpServer,
) -> None:
    server.script = [disconnect]
    async with server.client() as client:
        with pytest.raises(HttpInDoubtError):
            await client.post("/")
    assert len(server.bodies) == 1


async def test_a_refused_connection_is_unavailable(server: ScriptedHttpServer) -> None:
    with closed_port() as port:
        async with server.client() as client:
            with pytest.raises(HttpNotDeliveredError) as failed:
                await client.post(f"http://127.0.0.1:{port}")
    assert (failed.value.code, failed.value.request.method) == ("peer-unreachable", "POST")
    assert isinstance(failed.value, httpx.ConnectError) and "ConnectionRefusedError" in str(
        failed.value
    )


async def test_a_streamed_request_body_is_sent_once(server: ScriptedHttpServer) -> None:
    async def chunks() -> AsyncIterator[bytes]:
        yield b"body"

    server.script = [status(503)]
    async with server.client() as client:
        assert (await client.put("/", content=chunks())).status_code == 503
    assert server.bodies == [b"body"]


@pytest.mark.parametrize("code", [404, 429])
async def test_rejections_do_not_open_the_breaker(server: ScriptedHttpServer, code: int) -> None:
    server.script = [status(code)]
    async with server.client() as client:
        for _ in range(BREAKER.min_calls):
            assert (await client.get("/")).status_code == code
    assert server.breaker.state == "closed"


async def test_a_retry_waits_for_retry_after(server: ScriptedHttpServer) -> None:
    server.script = [status(503, headers={"Retry-After": "7"}), status(200)]
    async with server.client() as client:
        assert (await client.get("/")).status_code == 200
    assert server.clock.monotonic() == 7


async def test_there_is_no_retry_if_retry_after_is_past_the_deadline(
    server: ScriptedHttpServer,
) -> None:
    tomorrow = format_datetime(SystemClock().now() + timedelta(days=1), usegmt=True)
    server.script = [status(503, headers={"Retry-After": tomorrow}), status(200)]
    async with server.client() as client:
        assert (await client.get("/")).status_code == 503


async def test_a_server_that_hangs_leaves_the_request_in_doubt(server: ScriptedHttpServer) -> None:
    async def has_two_requests() -> bool:
        return len(server.requests) == 2

    server.script = [status(200), hang, status(200), hang]
    async with server.client() as client:
        await client.get("/")  # On an open connection, the next request is sent before any timeout.
        with pytest.raises(HttpInDoubtError, match="timed out") as failed:
            await client.post("/", timeout=httpx.Timeout(WAIT_TIMEOUT_SECONDS, read=0.05))
        assert isinstance(failed.value, httpx.ReadTimeout)
        await until(has_two_requests)
        await client.get("/")
        with (
            use_request_metadata(RequestMetadata(deadline=0.05)),
            pytest.raises(HttpInDoubtError, match="no response within"),
        ):
            await client.post("/")


@pytest.mark.parametrize("is_connected", [False, True])
async def test_a_process_that_was_paused_past_the_deadline_sends_nothing(
    server: ScriptedHttpServer, is_connected: bool
) -> None:
    async def paused_body() -> AsyncIterator[bytes]:
        server.clock.advance(WAIT_TIMEOUT_SECONDS)
        yield b"charge"

    async with server.client() as client:
        if not is_connected:
            asyncio.get_running_loop().call_soon(server.clock.advance, WAIT_TIMEOUT_SECONDS)
        with (
            use_request_metadata(RequestMetadata(deadline=WAIT_TIMEOUT_SECONDS)),
            pytest.raises(
                HttpInDoubtError if is_connected else HttpNotDeliveredError, match="timed out"
            ),
        ):
            await client.post("/", content=paused_body() if is_connected else None)

    assert server.bodies == []


async def test_a_compressed_response_is_decoded_once(server: ScriptedHttpServer) -> None:
    server.script = [status(200, body=gzip.compress(b"text"), headers={"Content-Encoding": "gzip"})]
    async with server.client() as client:
        assert (await client.get("/")).text == "text"


async def test_a_streamed_response_arrives_before_its_end_and_failures_release_the_connection(
    server: ScriptedHttpServer,
) -> None:
    async def events(request: web.BaseRequest) -> web.StreamResponse:
        response = web.StreamResponse()
        await response.prepare(request)
        await response.write(b"first\n")
        return await hang(request)

    server.script = [status(503, body=bytes(1024 * 1024)), events, status(200)]
    async with server.client(max_calls=1) as client:
        async with client.stream("GET", "/") as response:
            assert await anext(response.aiter_lines()) == "first"
        assert (await client.get("/")).status_code == 200


async def test_one_stale_connection_replaces_all_idle_ones(server: ScriptedHttpServer) -> None:
    connections = 2 * ATTEMPTS
    all_open = asyncio.Barrier(connections)

    async def wait_for_all(request: web.BaseRequest) -> web.StreamResponse:
        await all_open.wait()
        return web.Response()

    async def drop_stale(request: web.BaseRequest) -> web.StreamResponse:
        return await disconnect(request) if request.transport in stale else web.Response()

    async def stale_are_closed() -> bool:
        return all(connection.is_closing() for connection in stale)

    server.script = [wait_for_all]
    async with server.client() as client:
        await asyncio.gather(*(client.post("/") for _ in range(connections)))
        stale, server.script = set(server.connections), [drop_stale]
        assert (await client.post("/", headers=KEY)).status_code == 200
        await until(stale_are_closed)


async def test_a_request_in_flight_survives_the_replacement_of_the_connections(
    server: ScriptedHttpServer,
) -> None:
    received, replaced = asyncio.Event(), asyncio.Event()

    async def slow(request: web.BaseRequest) -> web.StreamResponse:
        received.set()
        await replaced.wait()
        return web.Response(text="slow")

    server.script = [slow, disconnect]
    async with server.client() as client, asyncio.TaskGroup() as group:
        in_flight = group.create_task(client.post("/"))
        await received.wait()
        with suppress(HttpInDoubtError):
            await client.post("/")
        replaced.set()
    assert in_flight.result().text == "slow"


async def test_an_open_breaker_fails_fast_and_keeps_the_last_response(
    server: ScriptedHttpServer,
) -> None:
    server.script = [status(500)]
    server.breaker = CircuitBreaker(
        "server", BreakerConfig(min_calls=1, open_seconds=5), server.clock
    )
    async with server.client() as client:
        assert (await client.get("/")).status_code == 500
        with pytest.raises(HttpNotDeliveredError, match="circuit breaker for server is open"):
            await client.get("/")
    assert len(server.bodies) == 1


@pytest.mark.parametrize(
    ("cookies", "first", "redirected", "next_call"),
    [
        (None, None, "session=ada", None),
        ({"a": "b"}, "a=b", "a=b; session=ada", "a=b"),
        (CookieJar(), None, "session=ada", "session=ada"),
    ],
)
async def test_a_cookie_lasts_only_for_the_redirects_of_its_call(
    server: ScriptedHttpServer,
    cookies: Any,
    first: str | None,
    redirected: str,
    next_call: str | None,
) -> None:
    server.script = [
        status(302, headers={"Set-Cookie": "session=ada", "Location": "/home"}),
        status(200),
    ]
    async with server.client(cookies=cookies, follow_redirects=True) as client:
        assert (await client.get("/")).history[0].cookies["session"] == "ada"
        await client.get("/")
    assert [request.headers.get("Cookie") for request in server.requests] == [
        first,
        redirected,
        next_call,
    ]


@pytest.mark.parametrize(
    "options",
    [
        {"base_url": "http://127.0.0.1"},
        {"proxy": "http://127.0.0.1", "transport": httpx.AsyncBaseTransport()},
        {"retries": 3},
    ],
    ids=lambda options: next(iter(options)),
)
def test_an_option_that_would_not_work_is_refused_at_the_declaration(
    options: dict[str, Any],
) -> None:
    with pytest.raises(ValueError, match=f"`{next(iter(options))}`"):
        Service("visas").http_client("consulate", **options)


async def test_a_request_through_a_proxy_is_retried(server: ScriptedHttpServer) -> None:
    server.script = [status(503), status(200), status(407)]
    async with server.client(
        proxy=server.url.replace("//", "//ada:secret@"), http2=False
    ) as client:
        assert (await client.get("http://bob:secret@127.0.0.2:1/a")).status_code == 200
        with pytest.raises(HttpNotDeliveredError, match="the proxy responded with 407"):
            await client.post("https://127.0.0.2:1/a")
    assert {request.headers["Proxy-Authorization"] for request in server.requests} == {
        "Basic YWRhOnNlY3JldA=="
    }
    assert server.requests[0].headers["Authorization"] == "Basic Ym9iOnNlY3JldA=="


async def test_trust_env_selects_whether_the_proxy_variables_apply(
    server: ScriptedHttpServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, value in (("http_proxy", server.url), ("no_proxy", "localhost")):
        monkeypatch.setenv(name, value)
    for trust_env in (True, False):
        async with ResilientHttpClient(
            "http://bank.invalid", server.policy(), trust_env=trust_env
        ) as client:
            await client.get(f"{server.url}/a")
    assert [request.raw_path for request in server.requests] == [f"{server.url}/a", "/a"]


async def test_the_tls_options_work_and_a_tls_error_is_named(
    server: ScriptedHttpServer, tmp_path: Path
) -> None:
    ca, tls = trustme.CA(), ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    ca.issue_cert("127.0.0.1").configure_cert(tls)
    ca.configure_trust(tls)
    tls.verify_mode = ssl.CERT_REQUIRED
    ca.cert_pem.write_to_path(ca_file := str(tmp_path / "ca.pem"))
    ca.issue_cert("client.test").private_key_and_cert_chain_pem.write_to_path(
        cert := str(tmp_path / "client.pem")
    )
    async with await asyncio.get_running_loop().create_server(
        web.Server(server.handle), "127.0.0.1", ssl=tls
    ) as site:
        server.url = f"https://127.0.0.1:{site.sockets[0].getsockname()[1]}"
        for verify in (ca_file, False, ssl.create_default_context(cafile=ca_file)):
            async with server.client(verify=verify, cert=cert) as client:
                assert (await client.get("/")).status_code == 200
        async with server.client() as client:
            with pytest.raises(HttpNotDeliveredError, match="certificate verify failed"):
                await client.get("/")


async def test_a_timeout_before_the_request_is_sent_is_not_in_doubt(
    server: ScriptedHttpServer,
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        async with server.client(timeout=0.05, max_attempts=1) as client:
            with pytest.raises(HttpNotDeliveredError, match="timed out") as failed:
                await client.post(f"https://127.0.0.1:{silent.getsockname()[1]}")
    assert isinstance(failed.value, httpx.ConnectTimeout)


async def test_a_failure_after_a_possible_effect_is_in_doubt(server: ScriptedHttpServer) -> None:
    with closed_port() as port:
        server.script = [
            status(303, headers={"Location": f"http://127.0.0.1:{port}"}),
            disconnect,
            status(503),
        ]
        async with server.client(follow_redirects=True, max_attempts=2) as client:
            with pytest.raises(HttpInDoubtError, match="cannot connect"):
                await client.post("/")
            with pytest.raises(httpx.HTTPStatusError) as failed:
                (await client.post("/", headers=KEY)).raise_for_status()
    assert isinstance(as_failure(failed.value), InDoubtError)


async def test_only_the_call_policy_repeats_a_request(server: ScriptedHttpServer) -> None:
    server.script = [status(307, headers={"Location": "/b"}), disconnect]
    async with server.client(follow_redirects=True) as client:
        with pytest.raises(HttpInDoubtError, match="the connection closed"):
            await client.put("/a", content=b"body")
    assert server.bodies == [b"body"] * (1 + ATTEMPTS)


async def test_unusual_response_headers_are_read(server: ScriptedHttpServer) -> None:
    server.script = [
        raw(
            b"HTTP/1.1 200 Cr\xe9\xe9\r\n"
            + b"A: b\r\n" * 200
            + b"Long: "
            + b"a" * 90_000
            + b"\r\n\r\n"
        )
    ]
    async with server.client() as client:
        assert len((await client.get("/")).headers["Long"]) == 90_000


ENCODERS: dict[str, Callable[[bytes], bytes]] = {
    "identity": bytes,
    "gzip": gzip.compress,
    "deflate": zlib.compress,
    "Deflate": lambda data: zlib.compress(data, wbits=-zlib.MAX_WBITS),
    "deflate, gzip": lambda data: gzip.compress(zlib.compress(data)),
}


@pytest.mark.parametrize("stream", [False, True])
@pytest.mark.parametrize("encoding", ENCODERS)
async def test_the_size_limit_applies_to_the_decoded_body(
    server: ScriptedHttpServer, encoding: str, stream: bool
) -> None:
    limit, bomb = 100_000, 100_001 if encoding == "identity" else 20_000_000
    headers = {"Content-Encoding": encoding}
    server.script = [
        status(200, body=ENCODERS[encoding](bytes(size)), headers=headers) for size in (limit, bomb)
    ]
    async with server.client(max_response_bytes=limit) as client:

        async def get() -> bytes:
            async with aclosing(
                await client.send(client.build_request("GET", "/"), stream=stream)
            ) as response:
                return await response.aread()

        assert await get() == bytes(limit)
        tracemalloc.start()
        try:
            with pytest.raises(HttpInDoubtError, match="larger than 100000 bytes"):
                await get()
            assert tracemalloc.get_traced_memory()[1] < 50 * limit
        finally:
            tracemalloc.stop()
    assert len(server.requests) == 2, "a retry would get the same response"


@pytest.mark.parametrize(
    ("encoding", "cause"), [("br", "not supported"), ("zstd", "not supported"), ("gzip", "gzip")]
)
async def test_a_body_that_cannot_be_decoded_is_named(
    server: ScriptedHttpServer, encoding: str, cause: str
) -> None:
    server.script = [status(200, body=b"not compressed", headers={"Content-Encoding": encoding})]
    async with server.client(headers={"Accept-Encoding": "gzip, br, zstd"}) as client:
        with pytest.raises(HttpInDoubtError, match=cause):
            await client.get("/")
    assert [request.headers["Accept-Encoding"] for request in server.requests] == ["gzip, deflate"]


@pytest.mark.real_timeouts
async def test_a_stream_with_a_malformed_chunk_does_not_hang(server: ScriptedHttpServer) -> None:
    async def begin(request: web.BaseRequest) -> web.StreamResponse:
        await web.StreamResponse().prepare(request)
        return await hang(request)

    server.script = [begin]
    timeout = httpx.Timeout(WAIT_TIMEOUT_SECONDS, read=0.5)
    async with server.client(timeout=timeout) as client, client.stream("GET", "/") as response:
        server.connections[-1].write(b"not a chunk\r\n")
        with pytest.raises(HttpInDoubtError):
            await asyncio.wait_for(response.aread(), WAIT_TIMEOUT_SECONDS)
