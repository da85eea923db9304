"""Tests of what both HTTP clients conclude about one attempt, on httpx's own transports and on mocks."""

import asyncio
import socket
import ssl
import traceback
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from typing import Any

import h2.config
import h2.connection
import h2.events
import httpx
import pytest
import respx
import trustme

from dockyard.errors import InDoubtError, UnavailableError
from dockyard.request.metadata import RequestMetadata, use_request_metadata
from dockyard.request.sent_requests import track_requests
from dockyard.resilience import ResilientTransport
from dockyard.resilience.call_policy import CallPolicy
from dockyard.resilience.http_client import ResilientHttpClient
from tests.support.fakes.manual_clock import ManualClock
from tests.support.socket_servers import closed_port
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until

OpenClient = Callable[..., httpx.AsyncClient]
ConnectionHandler = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]

URL = "http://127.0.0.1:1"
OK = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"


@pytest.fixture
def clock() -> ManualClock:
    return ManualClock()


@pytest.fixture(params=["transport", "service"])
def open_client(request: pytest.FixtureRequest, clock: ManualClock) -> OpenClient:
    """Return a factory of clients that make one attempt, through the given transport or else their default."""

    def create(url: str, transport: httpx.AsyncBaseTransport | None = None) -> httpx.AsyncClient:
        policy = CallPolicy("api", clock)
        if request.param == "service":
            return ResilientHttpClient(
                url, policy, max_attempts=1, transport=transport, timeout=WAIT_TIMEOUT_SECONDS
            )

        resilient = ResilientTransport(policy, transport, max_attempts=1)
        return httpx.AsyncClient(base_url=url, transport=resilient, timeout=WAIT_TIMEOUT_SECONDS)

    return create


@asynccontextmanager
async def serve(handle: ConnectionHandler, tls: ssl.SSLContext | None = None) -> AsyncIterator[str]:
    """Run a TCP server, and yield its URL."""
    tasks = []

    async def run(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        tasks.append(asyncio.current_task())
        try:
            with suppress(OSError, asyncio.IncompleteReadError, asyncio.CancelledError):
                await handle(reader, writer)
        finally:
            writer.transport.abort()

    async with await asyncio.start_server(run, "127.0.0.1", 0, ssl=tls) as server:
        try:
            yield f"{'https' if tls else 'http'}://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        finally:
            for task in filter(None, tasks):
                task.cancel()
                await task


async def assert_sent(call: Awaitable[httpx.Response], *, is_sent: bool) -> None:
    """Assert that a call fails, and that both its error and an enclosing outside call say whether it was sent."""
    with (
        track_requests() as requests,
        pytest.raises(InDoubtError if is_sent else UnavailableError),
    ):
        await call
    assert bool(requests.tasks) is is_sent


@pytest.mark.parametrize(
    ("error", "is_sent"),
    [(httpx.ConnectError, False), (httpx.ReadTimeout, True), (httpx.WriteError, True)],
)
async def test_respx_sees_the_request_and_only_a_failure_to_connect_leaves_it_unsent(
    open_client: OpenClient, respx_mock: respx.MockRouter, error: type[Exception], is_sent: bool
) -> None:
    route = respx_mock.post(f"{URL}/charges")
    route.side_effect = [httpx.Response(201, text="mock"), error]

    async with open_client(URL) as client:
        assert (await client.post("/charges", json={})).text == "mock"
        await assert_sent(client.post("/charges"), is_sent=is_sent)


async def test_a_request_that_is_cancelled_in_a_mock_counts_as_sent(
    open_client: OpenClient,
) -> None:
    async def hang(request: httpx.Request) -> httpx.Response:
        await asyncio.Event().wait()
        raise AssertionError

    async with open_client(URL, httpx.MockTransport(hang)) as client:
        with use_request_metadata(RequestMetadata(deadline=0.05)):
            await assert_sent(client.post("/"), is_sent=True)


async def test_a_request_that_is_cancelled_while_it_connects_is_unsent(
    open_client: OpenClient,
) -> None:
    is_in_handshake = asyncio.Event()

    async def ignore_handshake(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read(1)
        is_in_handshake.set()
        await reader.read()

    async with (
        serve(ignore_handshake) as url,
        open_client(url.replace("http:", "https:")) as client,
        asyncio.TaskGroup() as group,
    ):
        with track_requests() as requests:
            task = group.create_task(client.post("/"))
        await is_in_handshake.wait()
        assert requests.tasks

        task.cancel()

    assert not requests.tasks


async def test_a_failure_to_connect_after_a_write_does_not_hide_that_write(
    open_client: OpenClient,
) -> None:
    class FailingOver(httpx.AsyncHTTPTransport):
        async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
            with suppress(httpx.TransportError):
                return await super().handle_async_request(request)
            with closed_port() as port:
                request.url = request.url.copy_with(port=port)
                return await super().handle_async_request(request)

    async def disconnect(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read(1)

    async with serve(disconnect) as url, open_client(url, FailingOver()) as client:
        await assert_sent(client.post("/"), is_sent=True)


@pytest.mark.parametrize(
    ("paused_at", "is_sent"), [("send_request_headers", False), ("send_request_body", True)]
)
async def test_a_process_that_is_paused_on_an_open_connection_writes_nothing_more(
    open_client: OpenClient, clock: ManualClock, paused_at: str, is_sent: bool
) -> None:
    received = asyncio.Future[bytes]()

    async def record(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(OK)
        received.set_result(await reader.read())

    async def pause(event: str, info: dict[str, Any]) -> None:
        if event == f"http11.{paused_at}.started":
            clock.advance(WAIT_TIMEOUT_SECONDS)

    async with serve(record) as url, open_client(url) as client:
        await client.get("/")
        with use_request_metadata(RequestMetadata(deadline=WAIT_TIMEOUT_SECONDS)):
            call = client.post("/", content=b"charge", extensions={"trace": pause})
            await assert_sent(call, is_sent=is_sent)
        data = await received

    assert b"charge" not in data
    assert bool(data) is is_sent


async def test_no_other_task_runs_between_the_check_of_the_deadline_and_the_write(
    open_client: OpenClient,
) -> None:
    loop = asyncio.get_running_loop()
    received = asyncio.Future[bytes]()

    def read_at_once() -> None:
        connection, _ = listener.accept()
        with connection, suppress(TimeoutError):
            connection.settimeout(WAIT_TIMEOUT_SECONDS)
            received.set_result(connection.recv(4))

    async def block_loop_next(event: str, info: dict[str, Any]) -> None:
        if event == "http11.send_request_headers.started":
            loop.call_soon(read_at_once)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        async with open_client(f"http://127.0.0.1:{listener.getsockname()[1]}") as client:
            call = client.post("/", extensions={"trace": block_loop_next})
            await assert_sent(call, is_sent=True)

    assert received.result() == b"POST"


async def test_a_large_body_is_cut_off_at_the_deadline(
    open_client: OpenClient, clock: ManualClock
) -> None:
    class PausingTransport(httpx.AsyncBaseTransport):
        async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
            assert isinstance(request.stream, httpx.AsyncByteStream)
            async for _ in request.stream:
                clock.advance(WAIT_TIMEOUT_SECONDS)
            return httpx.Response(200)

    async with open_client(URL, PausingTransport()) as client:
        with use_request_metadata(RequestMetadata(deadline=WAIT_TIMEOUT_SECONDS)):
            await assert_sent(client.post("/", content=bytes(1_000_000)), is_sent=True)


async def test_a_request_is_unsent_if_a_proxy_drops_its_tunnel(open_client: OpenClient) -> None:
    async def drop(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")

    async with (
        serve(drop) as proxy,
        open_client("https://127.0.0.1:1", httpx.AsyncHTTPTransport(proxy=proxy)) as client,
    ):
        await assert_sent(client.post("/"), is_sent=False)


async def test_an_outage_behind_the_transport_is_no_proof(open_client: OpenClient) -> None:
    def fail_after_an_effect(request: httpx.Request) -> httpx.Response:
        raise UnavailableError("the API's own database is down")

    async with open_client(URL, httpx.MockTransport(fail_after_an_effect)) as client:
        await assert_sent(client.post("/"), is_sent=True)


async def test_the_error_for_an_invalid_header_does_not_quote_it(open_client: OpenClient) -> None:
    headers = {"Authorization": "Bearer hunter2\n"}

    async with serve(KeepAliveServer().handle) as url, open_client(url) as client:
        with pytest.raises(httpx.LocalProtocolError) as raised:
            await client.get("/", headers=headers)

    assert "hunter2" not in "".join(traceback.format_exception(raised.value))


async def test_a_mount_without_a_transport_bypasses_the_proxy() -> None:
    server = KeepAliveServer()
    server.may_respond.set()
    options: dict[str, Any] = {"proxy": URL, "mounts": {"all://127.0.0.1": None}, "timeout": None}

    async with (
        serve(server.handle) as url,
        ResilientHttpClient(url, CallPolicy("api"), **options) as client,
    ):
        assert (await client.get("/")).is_success


async def test_a_paused_upload_is_not_completed(
    open_client: OpenClient, clock: ManualClock
) -> None:
    received = asyncio.Future[bytes]()

    async def record(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        received.set_result(await reader.read())

    async def produce() -> AsyncIterator[bytes]:
        yield b"part"
        clock.advance(WAIT_TIMEOUT_SECONDS)

    async with serve(record) as url, open_client(url) as client:
        with use_request_metadata(RequestMetadata(deadline=WAIT_TIMEOUT_SECONDS)):
            await assert_sent(client.post("/", content=produce()), is_sent=True)

        assert (await received).endswith(b"part\r\n")


async def test_a_tls_error_after_the_handshake_is_in_doubt(open_client: OpenClient) -> None:
    ca = trustme.CA()
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    ca.issue_cert("127.0.0.1").configure_cert(tls)
    verify = ssl.create_default_context(cadata=ca.cert_pem.bytes().decode())

    async def corrupt(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        raw_socket: socket.socket = writer.get_extra_info("socket").dup()
        with raw_socket:
            raw_socket.sendall(b"this is not a TLS record")
        await reader.read()

    async with (
        serve(corrupt, tls) as url,
        open_client(url, httpx.AsyncHTTPTransport(verify=verify)) as client,
    ):
        await assert_sent(client.post("/"), is_sent=True)


async def test_http2_works_and_a_lost_response_is_in_doubt() -> None:
    async def respond_once(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        connection = h2.connection.H2Connection(h2.config.H2Configuration(client_side=False))
        connection.initiate_connection()
        while data := await reader.read(65_536):
            for event in connection.receive_data(data):
                if isinstance(event, h2.events.StreamEnded):
                    if event.stream_id > 1:
                        return
                    connection.send_headers(event.stream_id, [(":status", "200")], end_stream=True)
            writer.write(connection.data_to_send())

    async with (
        serve(respond_once) as url,
        ResilientHttpClient(url, CallPolicy("api"), http1=False, http2=True) as client,
    ):
        assert (await client.post("/")).http_version == "HTTP/2"
        await assert_sent(client.post("/"), is_sent=True)


async def test_a_transport_and_a_mount_send_the_attempts_of_a_service_client() -> None:
    def fail_once(text: str) -> httpx.MockTransport:
        responses = [httpx.Response(503), httpx.Response(200, text=text)]
        return httpx.MockTransport(lambda request: responses.pop(0))

    mounts = {"http://mounted": fail_once("mount")}
    async with ResilientHttpClient(
        URL, CallPolicy("api"), transport=fail_once("transport"), mounts=mounts
    ) as client:
        assert (await client.get("/")).text == "transport"
        assert (await client.get("http://mounted/")).text == "mount"


class KeepAliveServer:
    """A server that counts its connections, and responds to each request once `may_respond` is set."""

    def __init__(self) -> None:
        self.opened = 0
        self.closed = 0
        self.may_respond = asyncio.Event()

    async def handle(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.opened += 1
        try:
            while await reader.readuntil(b"\r\n\r\n"):
                await self.may_respond.wait()
                writer.write(OK)
        finally:
            self.closed += 1

    async def wait_for(self, *, opened: int, closed: int) -> None:
        async def has_counts() -> bool:
            return (self.opened, self.closed) == (opened, closed)

        await until(has_counts)


async def test_a_service_client_honours_the_limits_of_httpx() -> None:
    server = KeepAliveServer()
    limits = httpx.Limits(max_connections=3, max_keepalive_connections=1, keepalive_expiry=None)

    async with (
        serve(server.handle) as url,
        ResilientHttpClient(url, CallPolicy("api"), limits=limits, timeout=None) as client,
    ):
        calls = asyncio.gather(*(client.get("/") for _ in range(3)))
        await server.wait_for(opened=3, closed=0)
        with pytest.raises(httpx.PoolTimeout):
            await client.get("/", timeout=httpx.Timeout(None, pool=0.01))

        server.may_respond.set()
        await calls
        await server.wait_for(opened=3, closed=2)

        await client.get("/")
        assert server.opened == 3


async def test_an_expired_connection_is_closed() -> None:
    server = KeepAliveServer()
    server.may_respond.set()
    limits = httpx.Limits(keepalive_expiry=0)

    async with (
        serve(server.handle) as url,
        ResilientHttpClient(url, CallPolicy("api"), limits=limits, timeout=None) as client,
    ):
        await client.get("/")
        await server.wait_for(opened=1, closed=1)


async def test_requests_that_are_cancelled_at_any_point_leave_their_connection_free() -> None:
    server = KeepAliveServer()
    server.may_respond.set()
    limits = httpx.Limits(max_connections=1)

    async with (
        serve(server.handle) as url,
        ResilientHttpClient(url, CallPolicy("api"), limits=limits) as client,
    ):
        await client.get("/", timeout=WAIT_TIMEOUT_SECONDS)
        for turns in range(40):
            async with asyncio.TaskGroup() as group:
                task = group.create_task(client.get("/"))
                for _ in range(turns):
                    await asyncio.sleep(0)
                task.cancel()

            assert (await client.get("/", timeout=WAIT_TIMEOUT_SECONDS)).is_success
