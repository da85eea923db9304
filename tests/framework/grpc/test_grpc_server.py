"""Tests of the shared gRPC server and client on a real socket: errors, limits, reflection and tracing."""

import asyncio
import json
import logging
import socket
from collections.abc import AsyncIterator, Callable
from contextlib import suppress
from typing import Any, cast

import grpc
import pytest
import pytest_asyncio
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from grpc_health.v1 import health_pb2, health_pb2_grpc
from grpc_reflection.v1alpha import reflection_pb2
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from opentelemetry.trace import SpanKind, StatusCode

from dockyard import Caller
from dockyard.clock import SystemClock
from dockyard.errors import (
    DockyardError,
    GrpcRefusalError,
    InDoubtError,
    InvalidRequestError,
    OverloadedError,
    RejectedError,
    UnavailableError,
)
from dockyard.grpc import client as grpc_client
from dockyard.grpc import server
from dockyard.grpc.client import call_unary, create_channel
from dockyard.grpc.errors import from_rpc_error
from dockyard.grpc.server import MAX_MESSAGE_BYTES, MAX_REQUEST_BYTES, create_server
from dockyard.grpc.streams import MAX_STREAMS
from dockyard.network.sockets import (
    MAX_CONNECTION_AGE_SECONDS,
    GrpcServerConnectionOptions,
    choose_connection_age,
    stop_listening,
)
from dockyard.resilience.grpc_service_client import GrpcServiceClient
from dockyard.telemetry import metrics, names
from dockyard.telemetry.tracing import current_traceparent, save_context
from dockyard.testing.fault_proxy import FaultProxy
from dockyard.timeouts import FixedTimeouts
from shop.inventory.v1 import inventory_pb2, inventory_pb2_grpc
from tests.support.socket_servers import (
    HTTP2_SETTINGS_FRAME,
    closed_port,
    serve_grpc,
    unresponsive_grpc_server,
)
from tests.support.tokens import allow_all
from tests.support.tracing import in_trace
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until

SERVICE = inventory_pb2.DESCRIPTOR.services_by_name["InventoryService"].full_name
METHOD = f"{SERVICE}/GetProduct"
TRACEPARENT = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
SECRET = "the password is hunter2"
# The HTTP/2 client connection preface (RFC 9113 §3.4). A SETTINGS frame must follow it.
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"

Request = inventory_pb2.GetProductRequest
Response = inventory_pb2.GetProductResponse

BUSY_SECONDS = 0.5
ERRORS: dict[str, Exception] = {
    "sold-out": RejectedError("out of stock", code="sold-out", details={"sku": "lamp"}),
    "busy": OverloadedError("too many requests", retry_after_seconds=BUSY_SECONDS),
    "malformed": InvalidRequestError("sku must have 1 to 64 characters"),
    "huge-message": InvalidRequestError("€" * 1_000_000),
    "bug": ValueError(SECRET),
    "internal-error": DockyardError(SECRET),
}


class FakeInventoryServicer:
    """Fake inventory server whose `GetProduct` method raises, hangs or responds, depending on the SKU.

    By default, the product name in the response is the traceparent that the handler saw.
    """

    def __init__(self, name: str = "") -> None:
        self.name = name
        self.started = asyncio.Event()
        self.cancelled = asyncio.Event()
        self.call_count = 0

    async def get_product(self, request: Request, context: object) -> Response:
        self.call_count += 1
        if request.sku in ERRORS:
            raise ERRORS[request.sku]
        if request.sku == "abort":
            await cast("Any", context).abort(grpc.StatusCode.DATA_LOSS)
        if request.sku == "never":
            self.started.set()
            try:
                await asyncio.Event().wait()
            finally:
                self.cancelled.set()
        if request.sku == "too-large":
            return Response(product=inventory_pb2.Product(name="x" * (MAX_MESSAGE_BYTES + 1)))
        if request.sku == "server-name":
            return Response(product=inventory_pb2.Product(name=self.name))
        if request.sku == "extras":
            extras = "\n".join(save_context().get(name, "") for name in ("tracestate", "baggage"))
            return Response(product=inventory_pb2.Product(name=extras))
        return Response(product=inventory_pb2.Product(sku=request.sku, name=current_traceparent()))

    def add_to(self, server: grpc.aio.Server) -> None:
        handler = grpc.unary_unary_rpc_method_handler(
            self.get_product,
            request_deserializer=Request.FromString,
            response_serializer=Response.SerializeToString,
        )
        server.add_generic_rpc_handlers(
            [grpc.method_handlers_generic_handler(SERVICE, {"GetProduct": handler})]
        )


def logged_errors(caplog: pytest.LogCaptureFixture) -> list[logging.LogRecord]:
    """Return the logged errors, except those of gRPC's poller, which may concern an earlier test's event loop."""
    errors = [record for record in caplog.records if record.levelno >= logging.ERROR]
    return [record for record in errors if "PollerCompletionQueue" not in record.getMessage()]


@pytest_asyncio.fixture
async def inventory() -> FakeInventoryServicer:
    return FakeInventoryServicer()


@pytest_asyncio.fixture
async def peer(inventory: FakeInventoryServicer) -> AsyncIterator[grpc.aio.Channel]:
    async with serve_grpc(SERVICE, inventory.add_to) as (_, opened):
        yield opened


def get_product(peer: grpc.aio.Channel) -> Callable[..., Any]:
    return inventory_pb2_grpc.InventoryServiceStub(peer).GetProduct


async def fetch_product(peer: grpc.aio.Channel, sku: str, seconds: float = 10) -> Response:
    client = GrpcServiceClient("inventory", peer)
    stub = client.stub(inventory_pb2_grpc.InventoryServiceStub)
    response: Response = await client.send(stub.GetProduct, Request(sku=sku), seconds)
    return response


@pytest.mark.parametrize("sku", ["sold-out", "busy", "malformed"])
async def test_server_error_is_reraised_by_the_client(peer: grpc.aio.Channel, sku: str) -> None:
    sent = ERRORS[sku]
    assert isinstance(sent, DockyardError)
    with pytest.raises(type(sent)) as raised:
        await fetch_product(peer, sku)
    received = raised.value
    assert type(received) is type(sent)
    assert (received.code, received.message, received.details) == (
        sent.code,
        sent.message,
        dict(sent.details),
    )
    assert received.retry_after_seconds == sent.retry_after_seconds


async def test_builtin_grpc_retries_honour_the_pushback_delay(
    inventory: FakeInventoryServicer,
) -> None:
    policy = {
        "maxAttempts": 2,
        "initialBackoff": "0.001s",
        "maxBackoff": "0.001s",
        "backoffMultiplier": 1,
        "retryableStatusCodes": ["RESOURCE_EXHAUSTED"],
    }
    config = json.dumps({"methodConfig": [{"name": [{}], "retryPolicy": policy}]})
    async with (
        serve_grpc(SERVICE, inventory.add_to) as (address, _),
        grpc.aio.insecure_channel(address, [("grpc.service_config", config)]) as plain_channel,
    ):
        started_at = SystemClock().monotonic()
        with pytest.raises(grpc.aio.AioRpcError):
            await get_product(plain_channel)(Request(sku="busy"), timeout=WAIT_TIMEOUT_SECONDS)
        assert inventory.call_count == 2
        assert SystemClock().monotonic() - started_at >= BUSY_SECONDS


async def test_error_with_a_huge_message_reaches_the_client(peer: grpc.aio.Channel) -> None:
    """Check that an error with a huge message reaches the gRPC client.

    The call is repeated, because gRPC drops headers over 8 KiB at random and only those over 16 KiB always.
    """
    for _ in range(20):
        with pytest.raises(InvalidRequestError):
            await fetch_product(peer, "huge-message")


@pytest.mark.parametrize("sku", ["bug", "internal-error"])
async def test_internal_error_is_masked_and_logged_once(
    peer: grpc.aio.Channel, caplog: pytest.LogCaptureFixture, sku: str
) -> None:
    with in_trace(TRACEPARENT), pytest.raises(grpc.aio.AioRpcError) as raised:
        await get_product(peer)(Request(sku=sku), metadata=(("traceparent", TRACEPARENT),))
    error = raised.value
    assert error.code() is grpc.StatusCode.INTERNAL
    assert "hunter2" not in repr(error) and "hunter2" not in str(error.trailing_metadata())
    restored = from_rpc_error(error)
    assert type(restored) is InDoubtError and restored.details == {"trace_id": TRACEPARENT[3:35]}
    errors = logged_errors(caplog)
    assert [record.getMessage() for record in errors] == ["gRPC call failed"]
    assert errors[0].exc_info and SECRET in str(errors[0].exc_info[1])


async def test_timed_out_call_is_in_doubt(
    peer: grpc.aio.Channel, inventory: FakeInventoryServicer
) -> None:
    # On a busy machine, the deadline may expire before the call reaches the server.
    while not inventory.started.is_set():
        with pytest.raises(InDoubtError) as raised:
            await fetch_product(peer, "never", seconds=0.05)
        assert raised.value.code == "grpc-deadline-exceeded"
    await asyncio.wait_for(inventory.cancelled.wait(), WAIT_TIMEOUT_SECONDS)


async def test_call_is_in_doubt_when_the_server_dies(inventory: FakeInventoryServicer) -> None:
    server, _ = create_server([SERVICE], inventory.add_to, allow_all)
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    async with create_channel(f"127.0.0.1:{port}") as peer, asyncio.TaskGroup() as group:
        pending = group.create_task(result_or_error(fetch_product(peer, "never")))
        await inventory.started.wait()
        await server.stop(0)
        assert type(await pending) is InDoubtError


async def result_or_error(pending: Any) -> object:
    try:
        return await pending
    except DockyardError as error:
        return error


async def test_unreachable_server_is_unavailable() -> None:
    with closed_port() as port:
        async with create_channel(f"127.0.0.1:{port}") as peer:
            with pytest.raises(UnavailableError) as raised:
                await fetch_product(peer, "lamp")
    assert raised.value.code == "peer-unreachable"


async def test_channel_reconnects_after_a_server_restart(inventory: FakeInventoryServicer) -> None:
    first, _ = create_server([SERVICE], inventory.add_to, allow_all)
    port = first.add_insecure_port("127.0.0.1:0")
    await first.start()
    async with create_channel(f"127.0.0.1:{port}") as peer:
        await fetch_product(peer, "lamp")
        await first.stop(0)
        assert isinstance(await result_or_error(fetch_product(peer, "lamp")), DockyardError)
        second, _ = create_server([SERVICE], inventory.add_to, allow_all)
        assert second.add_insecure_port(f"127.0.0.1:{port}") == port
        await second.start()
        await get_product(peer)(
            Request(sku="lamp"), wait_for_ready=True, timeout=WAIT_TIMEOUT_SECONDS
        )
        await second.stop(0)


async def test_a_new_channel_does_not_inherit_the_backoff_of_another(
    inventory: FakeInventoryServicer,
) -> None:
    with closed_port() as port:
        earlier = create_channel(f"127.0.0.1:{port}")
        assert isinstance(await result_or_error(fetch_product(earlier, "lamp")), UnavailableError)
    restarted, _ = create_server([SERVICE], inventory.add_to, allow_all)
    restarted.add_insecure_port(f"127.0.0.1:{port}")
    await restarted.start()
    async with earlier, create_channel(f"127.0.0.1:{port}") as peer:
        assert (await fetch_product(peer, "lamp")).product.sku == "lamp"
    await restarted.stop(0)


async def test_a_handshake_may_take_longer_than_the_reconnect_backoff(
    inventory: FakeInventoryServicer,
) -> None:
    timeouts = FixedTimeouts(connect_seconds=WAIT_TIMEOUT_SECONDS)
    async with serve_grpc(SERVICE, inventory.add_to) as (address, _):
        proxy = FaultProxy(("127.0.0.1", int(address.rpartition(":")[2])))
        await proxy.open()
        await proxy.freeze()
        try:
            async with (
                create_channel(f"127.0.0.1:{proxy.port}", timeouts=timeouts) as peer,
                asyncio.TaskGroup() as group,
            ):
                call = group.create_task(fetch_product(peer, "lamp", seconds=WAIT_TIMEOUT_SECONDS))
                await asyncio.wait([call], timeout=2 * grpc_client.MAX_RECONNECT_BACKOFF_MS / 1000)
                assert not call.done()
                await proxy.open()
            assert call.result().product.sku == "lamp"
        finally:
            await proxy.cut()


async def test_calls_are_balanced_across_replicas(inventory: FakeInventoryServicer) -> None:
    other = FakeInventoryServicer()
    async with (
        serve_grpc(SERVICE, inventory.add_to) as (first, _),
        serve_grpc(SERVICE, other.add_to) as (second, _),
        create_channel(f"ipv4:{first},{second}") as peer,
        asyncio.timeout(WAIT_TIMEOUT_SECONDS),
    ):
        while not (inventory.call_count and other.call_count):
            await fetch_product(peer, "lamp")


async def test_port_handover_loses_no_call(inventory: FakeInventoryServicer) -> None:
    other, connections = (
        FakeInventoryServicer("other"),
        GrpcServerConnectionOptions(choose_connection_age(2.0), reuse_port=True),
    )
    async with serve_grpc(SERVICE, inventory.add_to, connections) as (address, _):
        peers = [
            grpc.aio.insecure_channel(address, [("grpc.use_local_subchannel_pool", 1)])
            for _ in range(5)
        ]
        await asyncio.gather(*(fetch_product(peer, "lamp") for peer in peers))
        # Stop listening before the successor starts: within one process, `stop_listening` cannot distinguish two
        # listeners on the same port.
        stop_listening(int(address.rpartition(":")[2]))
        successor, _set_serving = create_server([SERVICE], other.add_to, allow_all, connections)
        successor.add_insecure_port(address)
        await successor.start()
        async with asyncio.timeout(WAIT_TIMEOUT_SECONDS), asyncio.TaskGroup() as group:
            for peer in peers:
                group.create_task(wait_until_served_by(other, peer))
        before = inventory.call_count
        await asyncio.gather(*(fetch_product(peer, "lamp") for peer in peers))
        assert inventory.call_count == before, "a client is still connected to the old server"
        await asyncio.gather(*(peer.close() for peer in peers))
        await successor.stop(0)


async def wait_until_served_by(expected: FakeInventoryServicer, peer: grpc.aio.Channel) -> None:
    """Repeat a gRPC call until the `expected` fake server responds. Any failed call fails the test."""
    while (await fetch_product(peer, "server-name")).product.name != expected.name:
        pass


async def test_keepalive_detects_an_unresponsive_server(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "PEER_KEEPALIVE_MS", 100)
    timeouts = FixedTimeouts(client_ping_seconds=0.1)
    async with (
        unresponsive_grpc_server() as (port, connections),
        create_channel(f"127.0.0.1:{port}", timeouts=timeouts) as peer,
    ):
        with pytest.raises(InDoubtError) as raised:
            await fetch_product(peer, "lamp", seconds=30)
        async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
            await wait_until_closed(connections[0])
    assert raised.value.code == "grpc-unavailable"


@pytest.mark.real_timeouts
async def test_an_idle_channel_detects_a_frozen_server(
    inventory: FakeInventoryServicer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(server, "PEER_KEEPALIVE_MS", 100)
    timeouts = FixedTimeouts(client_ping_seconds=1)
    async with serve_grpc(SERVICE, inventory.add_to) as (address, _):
        proxy = FaultProxy(("127.0.0.1", int(address.rpartition(":")[2])))
        await proxy.open()
        try:
            async with create_channel(f"127.0.0.1:{proxy.port}", timeouts=timeouts) as peer:
                client = GrpcServiceClient("inventory", peer)
                assert await client.is_responding(WAIT_TIMEOUT_SECONDS)
                await proxy.freeze()
                assert not await client.is_responding(0.05)
                async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
                    await peer.wait_for_state_change(grpc.ChannelConnectivity.READY)
        finally:
            await proxy.cut()


async def wait_until_closed(connection: socket.socket) -> None:
    """Wait until the peer closes the connection."""
    with suppress(ConnectionError):
        while await asyncio.get_running_loop().sock_recv(connection, 65536):
            pass


async def test_two_servers_do_not_share_a_port(inventory: FakeInventoryServicer) -> None:
    async with serve_grpc(SERVICE, inventory.add_to) as (address, _):
        second, _set_serving = create_server([SERVICE], inventory.add_to, allow_all)
        with pytest.raises(RuntimeError, match="Failed to bind"):
            second.add_insecure_port(address)


async def test_client_cancellation_cancels_the_handler(
    peer: grpc.aio.Channel, inventory: FakeInventoryServicer, caplog: pytest.LogCaptureFixture
) -> None:
    async with asyncio.TaskGroup() as group:
        pending = group.create_task(fetch_product(peer, "never"))
        await inventory.started.wait()
        pending.cancel()
    assert pending.cancelled()
    await asyncio.wait_for(inventory.cancelled.wait(), WAIT_TIMEOUT_SECONDS)
    assert logged_errors(caplog) == []


async def test_request_and_response_sizes_are_limited(peer: grpc.aio.Channel) -> None:
    with pytest.raises(InDoubtError) as raised:
        await fetch_product(peer, "x" * (MAX_REQUEST_BYTES + 1))
    assert raised.value.code == "grpc-resource-exhausted"
    with pytest.raises(InDoubtError):
        await fetch_product(peer, "too-large")
    with pytest.raises(InvalidRequestError):  # within the size limit, so it reaches validation
        await fetch_product(peer, "x" * (MAX_REQUEST_BYTES // 3))


async def test_unknown_method_is_a_refusal(peer: grpc.aio.Channel) -> None:
    await fetch_product(peer, "lamp")
    unknown: Any = peer.unary_unary(
        f"/{SERVICE}/Burn", request_serializer=Request.SerializeToString
    )
    with pytest.raises(GrpcRefusalError) as raised:
        await call_unary(unknown, Request(), WAIT_TIMEOUT_SECONDS)
    assert raised.value.code == "grpc-unimplemented"


async def test_stub_method_returns_unimplemented_without_logging_an_error(
    peer: grpc.aio.Channel, caplog: pytest.LogCaptureFixture
) -> None:
    """Check that a gRPC method with only a generated stub, such as the health `List`, returns UNIMPLEMENTED."""
    await fetch_product(peer, "lamp")
    unimplemented: Any = peer.unary_unary(
        "/grpc.health.v1.Health/List", request_serializer=Request.SerializeToString
    )
    with pytest.raises(grpc.aio.AioRpcError) as raised:
        await unimplemented(Request())
    assert raised.value.code() is grpc.StatusCode.UNIMPLEMENTED
    assert logged_errors(caplog) == []


# Connection and concurrency limits.


async def send_and_read_until_closed(address: str, data: bytes) -> bytes:
    """Send bytes to a server and return all that it sends until it closes the connection."""
    reader, writer = await asyncio.open_connection(*address.split(":"))
    writer.write(data)
    try:
        async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
            return await reader.read()
    finally:
        writer.close()


async def test_idle_connection_is_closed(
    inventory: FakeInventoryServicer, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with serve_grpc(SERVICE, inventory.add_to, GrpcServerConnectionOptions(0.1)) as (
        address,
        _,
    ):
        await send_and_read_until_closed(address, PREFACE + HTTP2_SETTINGS_FRAME)
    monkeypatch.setattr(server, "HANDSHAKE_TIMEOUT_MS", 100)
    async with serve_grpc(SERVICE, inventory.add_to) as (address, _):
        await send_and_read_until_closed(address, b"")


async def test_max_connection_age_does_not_fail_calls(inventory: FakeInventoryServicer) -> None:
    async with (
        serve_grpc(SERVICE, inventory.add_to, GrpcServerConnectionOptions(0.05)) as (address, peer),
        asyncio.TaskGroup() as group,
    ):
        other = group.create_task(
            send_and_read_until_closed(address, PREFACE + HTTP2_SETTINGS_FRAME)
        )
        while not other.done():
            await asyncio.gather(*(fetch_product(peer, "lamp") for _ in range(10)))


async def test_connections_over_the_limit_are_rejected(
    inventory: FakeInventoryServicer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(server, "MAX_CONNECTIONS", 1)
    async with serve_grpc(SERVICE, inventory.add_to) as (address, peer):
        await fetch_product(peer, "lamp")
        assert await send_and_read_until_closed(address, b"") == b""


async def test_calls_over_the_concurrency_limit_queue_at_the_client(
    inventory: FakeInventoryServicer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(server, "MAX_CONCURRENT_STREAMS", 1)
    async with serve_grpc(SERVICE, inventory.add_to) as (_, peer), asyncio.TaskGroup() as group:
        first = group.create_task(
            result_or_error(fetch_product(peer, "never", seconds=WAIT_TIMEOUT_SECONDS))
        )
        await inventory.started.wait()
        with pytest.raises(InDoubtError):
            await fetch_product(peer, "lamp", seconds=0.5)
        assert not first.done()
        first.cancel()


# Reflection and health checks.


@pytest.mark.parametrize("version", ["v1", "v1alpha"])
async def test_reflection_lists_services_and_descriptors(
    peer: grpc.aio.Channel, version: str
) -> None:
    reflect_call: Any = peer.stream_stream(
        f"/grpc.reflection.{version}.ServerReflection/ServerReflectionInfo",
        request_serializer=reflection_pb2.ServerReflectionRequest.SerializeToString,
        response_deserializer=reflection_pb2.ServerReflectionResponse.FromString,
    )
    listing = [
        item
        async for item in reflect_call(
            iter([reflection_pb2.ServerReflectionRequest(list_services="")])
        )
    ]
    listed = [
        service.name for response in listing for service in response.list_services_response.service
    ]
    reflections = {f"grpc.reflection.{item}.ServerReflection" for item in ("v1", "v1alpha")}
    assert set(listed) == {SERVICE, "grpc.health.v1.Health", *reflections}
    requests = [
        reflection_pb2.ServerReflectionRequest(file_containing_symbol=name) for name in listed
    ]
    descriptors = [
        FileDescriptorProto.FromString(response.file_descriptor_response.file_descriptor_proto[0])
        async for response in reflect_call(iter(requests))
    ]
    assert [f"{item.package}.{item.service[0].name}" for item in descriptors] == listed


async def test_health_check_reports_status_and_is_not_traced(
    inventory: FakeInventoryServicer, spans: InMemorySpanExporter
) -> None:
    server, set_serving = create_server([SERVICE], inventory.add_to, allow_all)
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    async with create_channel(f"127.0.0.1:{port}") as peer:
        health: Any = health_pb2_grpc.HealthStub(peer)

        async def status(name: str) -> int:
            response = await health.Check(health_pb2.HealthCheckRequest(service=name))
            return int(response.status)

        await set_serving(True)
        assert [await status(name) for name in ("", SERVICE)] == [
            health_pb2.HealthCheckResponse.SERVING
        ] * 2
        await set_serving(False)
        assert [await status(name) for name in ("", SERVICE)] == [
            health_pb2.HealthCheckResponse.NOT_SERVING
        ] * 2
    await server.stop(0)
    assert spans.get_finished_spans() == ()


# Traces and metrics.


async def test_trace_id_is_propagated_without_a_collector(peer: grpc.aio.Channel) -> None:
    with in_trace(TRACEPARENT):
        assert (await fetch_product(peer, "lamp")).product.name[:35] == TRACEPARENT[:35]
    new_traceparent = (await fetch_product(peer, "lamp")).product.name
    assert (
        len(new_traceparent) == 55
        and new_traceparent != (await fetch_product(peer, "lamp")).product.name
    )


async def test_tracestate_and_large_baggage_are_propagated(peer: grpc.aio.Channel) -> None:
    """Check that tracestate and large baggage reach the gRPC handler.

    The call is repeated, because gRPC would reject more than 8 KiB of metadata only at random.
    """
    baggage = ",".join(f"k{number}=".ljust(127, "v") for number in range(64))
    for _ in range(20):
        with in_trace(TRACEPARENT, "rojo=1", baggage):
            assert (await fetch_product(peer, "extras")).product.name == f"rojo=1\n{baggage}"


async def test_repeated_trace_metadata_is_joined_and_malformed_is_ignored(
    peer: grpc.aio.Channel,
) -> None:
    trace = ("traceparent", TRACEPARENT)
    for sent, seen in (
        (
            (
                trace,
                ("tracestate", "a=1"),
                ("baggage", "x=1"),
                ("tracestate", "b=2"),
                ("baggage", "y=2"),
            ),
            "a=1,b=2\nx=1,y=2",
        ),
        ((trace, ("tracestate", "?"), ("baggage", "?")), "\n"),
    ):
        response = await get_product(peer)(Request(sku="extras"), metadata=sent)
        assert response.product.name == seen


async def test_server_span_is_a_child_of_the_client_span(
    peer: grpc.aio.Channel, spans: InMemorySpanExporter
) -> None:
    with in_trace(TRACEPARENT):
        seen = (await fetch_product(peer, "lamp")).product.name
    server_span, client_span = sorted(
        spans.get_finished_spans(), key=lambda item: item.kind is SpanKind.CLIENT
    )
    assert (server_span.name, client_span.name) == (METHOD, METHOD)
    assert (server_span.kind, client_span.kind) == (SpanKind.SERVER, SpanKind.CLIENT)
    assert (
        server_span.parent is not None and server_span.parent.span_id == client_span.context.span_id
    )
    assert (
        client_span.parent is not None
        and f"{client_span.parent.span_id:016x}" == TRACEPARENT[36:52]
    )
    assert (
        server_span.context.trace_id == client_span.context.trace_id == int(TRACEPARENT[3:35], 16)
    )
    assert seen.split("-")[2] == f"{server_span.context.span_id:016x}"
    assert server_span.attributes == {
        names.RPC_SYSTEM: "grpc",
        names.RPC_METHOD: METHOD,
        names.RPC_STATUS: "OK",
    }


async def test_a_read_that_times_out_is_a_failed_span(
    peer: grpc.aio.Channel, spans: InMemorySpanExporter
) -> None:
    with pytest.raises(InDoubtError):
        await GrpcServiceClient("inventory", peer).read(
            get_product(peer), Request(sku="never"), 0.05
        )

    statuses = {
        span.status.status_code
        for span in spans.get_finished_spans()
        if span.kind is SpanKind.CLIENT
    }
    assert statuses == {StatusCode.ERROR}


@pytest.mark.parametrize(
    ("sku", "status"),
    [("sold-out", StatusCode.UNSET), ("bug", StatusCode.ERROR), ("abort", StatusCode.ERROR)],
)
async def test_only_server_errors_fail_the_server_span(
    peer: grpc.aio.Channel, spans: InMemorySpanExporter, sku: str, status: StatusCode
) -> None:
    with pytest.raises(DockyardError):
        await fetch_product(peer, sku)

    async def span_ended() -> bool:
        return len(spans.get_finished_spans()) == 2

    await until(span_ended)
    server_span, client_span = sorted(
        spans.get_finished_spans(), key=lambda item: item.kind is SpanKind.CLIENT
    )
    assert (server_span.status.status_code, client_span.status.status_code) == (
        status,
        StatusCode.ERROR,
    )

    served = server_span.attributes or {}
    assert client_span.attributes == {**served, names.ERROR_TYPE: served[names.RPC_STATUS]}


async def test_call_counters_exist_before_the_first_call(peer: grpc.aio.Channel) -> None:
    """Check that the gRPC call counters exist before the first call.

    Their values are not checked, because other tests in this process may have incremented them.
    """
    for method in inventory_pb2.DESCRIPTOR.services_by_name["InventoryService"].methods:
        for code in ("OK", "INTERNAL", "UNAVAILABLE"):
            labels = {"method": f"{SERVICE}/{method.name}", "code": code}
            assert (
                metrics.REGISTRY.get_sample_value(f"{names.METRIC_GRPC_CALLS}_total", labels)
                is not None
            ), labels


async def test_calls_are_counted_by_method_and_code(peer: grpc.aio.Channel) -> None:
    def call_count(code: str) -> float:
        labels = {"method": METHOD, "code": code}
        return metrics.REGISTRY.get_sample_value(f"{names.METRIC_GRPC_CALLS}_total", labels) or 0.0

    codes = ("OK", "FAILED_PRECONDITION", "RESOURCE_EXHAUSTED", "INTERNAL")
    before = [call_count(code) for code in codes]
    for sku in ("lamp", "rope", "sold-out", "busy", "bug"):
        await result_or_error(fetch_product(peer, sku))
    assert [call_count(code) - previous for code, previous in zip(codes, before, strict=True)] == [
        2,
        1,
        1,
        1,
    ]


def watch(channel: grpc.aio.Channel) -> Any:
    health: Any = health_pb2_grpc.HealthStub(channel)
    return health.Watch(health_pb2.HealthCheckRequest(service=SERVICE))


async def test_streams_are_limited_per_connection(inventory: FakeInventoryServicer) -> None:
    # Force a separate connection. By default, gRPC channels share one.
    options = [("grpc.use_local_subchannel_pool", 1)]
    async with (
        serve_grpc(SERVICE, inventory.add_to) as (address, peer),
        grpc.aio.insecure_channel(address, options) as other,
        asyncio.timeout(WAIT_TIMEOUT_SECONDS),
    ):
        streams = [watch(peer) for _ in range(MAX_STREAMS)]
        assert {(await item.read()).status for item in streams} == {
            health_pb2.HealthCheckResponse.SERVING
        }
        with pytest.raises(grpc.aio.AioRpcError) as raised:
            await watch(peer).read()
        assert raised.value.code() is grpc.StatusCode.RESOURCE_EXHAUSTED
        assert (await watch(other).read()).status == health_pb2.HealthCheckResponse.SERVING
        assert (await fetch_product(peer, "lamp")).product.sku == "lamp"
        streams[0].cancel()
        # The server sees the cancellation shortly afterwards, long before the connection reaches its maximum age.
        await until(lambda: can_open_stream(peer), MAX_CONNECTION_AGE_SECONDS / 3)


async def test_users_of_one_connection_have_separate_stream_limits(
    inventory: FakeInventoryServicer,
) -> None:
    async def authorise(_method: str, context: Any) -> Caller:
        return Caller(dict(context.invocation_metadata())["user"])

    async def stream(request: Any, context: Any) -> None:
        if request.service == "broken":
            raise RuntimeError("a secret")
        await context.write(b"open")
        await asyncio.Event().wait()

    def add_servicers(server: grpc.aio.Server) -> None:
        inventory.add_to(server)
        handler: Any = grpc.unary_stream_rpc_method_handler(
            stream, health_pb2.HealthCheckRequest.FromString
        )
        server.add_generic_rpc_handlers(
            [grpc.method_handlers_generic_handler("test.Streams", {"Open": handler})]
        )

    async with serve_grpc(SERVICE, add_servicers, authorise=authorise) as (_, peer):
        method: Any = peer.unary_stream(
            "/test.Streams/Open", health_pb2.HealthCheckRequest.SerializeToString
        )
        users = ["ada"] * MAX_STREAMS + ["grace"]
        calls = [
            method(health_pb2.HealthCheckRequest(), metadata=[("user", user)]) for user in users
        ]
        assert {await call.read() for call in calls} == {b"open"}

        broken = method(
            health_pb2.HealthCheckRequest(service="broken"), metadata=[("user", "grace")]
        )
        assert await broken.code() is grpc.StatusCode.INTERNAL
        assert "secret" not in await broken.details()


async def can_open_stream(peer: grpc.aio.Channel) -> bool:
    with suppress(grpc.aio.AioRpcError):
        await watch(peer).read()
        return True
    return False


@pytest.mark.parametrize("cause", ["shutdown", "timeout"])
async def test_a_stream_that_is_interrupted_in_its_first_write_gets_its_status(cause: str) -> None:
    servers: list[grpc.aio.Server] = []
    writing = asyncio.Event()

    async def watch(request: Request, context: Any) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(0 if cause == "timeout" else None):
                writing.set()
                await context.write(b"first")
                await asyncio.Event().wait()

    def add_to(server: grpc.aio.Server) -> None:
        handlers: Any = {
            "GetProduct": grpc.unary_stream_rpc_method_handler(watch, Request.FromString)
        }
        server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(SERVICE, handlers)])
        servers.append(server)

    async with serve_grpc(SERVICE, add_to) as (_, peer):
        call = cast(Any, peer.unary_stream(f"/{METHOD}"))(b"", timeout=WAIT_TIMEOUT_SECONDS)
        await writing.wait()
        if cause == "shutdown":
            await servers[0].stop(0.001)

        with suppress(grpc.aio.AioRpcError):
            assert [message async for message in call] in ([], [b"first"])
        assert (await call.code() is grpc.StatusCode.OK) == (cause == "timeout")
