"""What every service's callers see over gRPC, on a real socket."""

import asyncio
import json
import logging
import socket
from collections.abc import AsyncIterator, Callable
from contextlib import suppress
from typing import Any

import grpc
import pytest
import pytest_asyncio
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from grpc_health.v1 import health_pb2, health_pb2_grpc
from grpc_reflection.v1alpha import reflection_pb2
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from opentelemetry.trace import SpanKind, StatusCode

from dockyard_contracts.inventory.v1 import inventory_pb2, inventory_pb2_grpc
from libs.edge import grpc as server
from libs.edge.grpc import MESSAGE_BYTES_MAX, REQUEST_BYTES_MAX, create_server
from libs.edge.grpc_client import call, channel
from libs.edge.grpc_errors import call_error
from libs.edge.grpc_streams import STREAMS_MAX
from libs.edge.listening import stop_listening
from libs.kernel.errors import DockyardError, InDoubt, Invalid, Overloaded, Refused, Unavailable
from libs.runtime.clock import SystemClock
from libs.runtime.connections import SECONDS_MAX, Connections
from libs.telemetry import metrics, names
from libs.telemetry.tracing import current_traceparent, save_context
from tests.integration.edge.serving import SETTINGS, closed_port, serve_grpc, standing_still
from tests.tracing import in_trace
from tests.waiting import HANGS_SECONDS, until

SERVICE = inventory_pb2.DESCRIPTOR.services_by_name["InventoryService"].full_name
METHOD = f"{SERVICE}/GetProduct"
TRACEPARENT = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
SECRET = "the password is hunter2"
# How a client of HTTP/2 begins (RFC 9113 §3.4); a server begins with the second alone.
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"

Request = inventory_pb2.GetProductRequest
Response = inventory_pb2.GetProductResponse

BUSY_SECONDS = 0.5
ERRORS: dict[str, Exception] = {
    "sold-out": Refused("none left", code="sold-out", details={"sku": "lamp"}),
    "busy": Overloaded("too much", retry_after_seconds=BUSY_SECONDS),
    "malformed": Invalid("a sku has 1 to 64 letters"),
    "endless": Invalid("€" * 1_000_000),
    "bug": ValueError(SECRET),
    "own-bug": DockyardError(SECRET),
}


class Warehouse:
    """Knows one method: answers with the trace that it sees, or with the error that the sku names."""

    def __init__(self, name: str = "") -> None:
        self.name = name
        self.asked = asyncio.Event()
        self.left = asyncio.Event()
        self.answered = 0

    async def get_product(self, request: Request, context: object) -> Response:
        self.answered += 1
        if request.sku in ERRORS:
            raise ERRORS[request.sku]
        if request.sku == "never":
            self.asked.set()
            try:
                await asyncio.Event().wait()
            finally:
                self.left.set()
        if request.sku == "too-large":
            return Response(product=inventory_pb2.Product(name="x" * (MESSAGE_BYTES_MAX + 1)))
        if request.sku == "whose":
            return Response(product=inventory_pb2.Product(name=self.name))
        if request.sku == "extras":
            extras = "\n".join(save_context().get(name, "") for name in ("tracestate", "baggage"))
            return Response(product=inventory_pb2.Product(name=extras))
        return Response(product=inventory_pb2.Product(sku=request.sku, name=current_traceparent()))

    def add_to(self, server: grpc.aio.Server) -> None:
        handler = grpc.unary_unary_rpc_method_handler(
            self.get_product, request_deserializer=Request.FromString, response_serializer=Response.SerializeToString
        )
        server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(SERVICE, {"GetProduct": handler})])


def errors_of(caplog: pytest.LogCaptureFixture) -> list[logging.LogRecord]:
    """What was logged as an error, but for gRPC's poller, which may still speak of the loop of a test before."""
    errors = [record for record in caplog.records if record.levelno >= logging.ERROR]
    return [record for record in errors if "PollerCompletionQueue" not in record.getMessage()]


@pytest_asyncio.fixture
async def warehouse() -> Warehouse:
    return Warehouse()


@pytest_asyncio.fixture
async def peer(warehouse: Warehouse) -> AsyncIterator[grpc.aio.Channel]:
    async with serve_grpc(SERVICE, warehouse.add_to) as (_, opened):
        yield opened


def get_product(peer: grpc.aio.Channel) -> Callable[..., Any]:
    return inventory_pb2_grpc.InventoryServiceStub(peer).GetProduct


async def ask(peer: grpc.aio.Channel, sku: str, seconds: float = 10) -> Response:
    answer: Response = await call(get_product(peer), Request(sku=sku), seconds)
    return answer


async def test_it_serves(peer: grpc.aio.Channel) -> None:
    assert (await ask(peer, "lamp")).product.sku == "lamp"


@pytest.mark.parametrize("sku", ["sold-out", "busy", "malformed"])
async def test_the_error_that_a_peer_raises_is_raised_here(peer: grpc.aio.Channel, sku: str) -> None:
    sent = ERRORS[sku]
    assert isinstance(sent, DockyardError)
    with pytest.raises(type(sent)) as raised:
        await ask(peer, sku)
    got = raised.value
    assert type(got) is type(sent)
    assert (got.code, got.message, got.details) == (sent.code, sent.message, dict(sent.details))
    assert got.retry_after_seconds == sent.retry_after_seconds


async def test_a_client_that_retries_by_itself_does_not_come_back_earlier_than_it_was_told(
    warehouse: Warehouse,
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
        serve_grpc(SERVICE, warehouse.add_to) as (address, _),
        grpc.aio.insecure_channel(address, [("grpc.service_config", config)]) as foreign,
    ):
        began = SystemClock().monotonic()
        with pytest.raises(grpc.aio.AioRpcError):
            await get_product(foreign)(Request(sku="busy"), timeout=HANGS_SECONDS)
        assert warehouse.answered == 2
        assert SystemClock().monotonic() - began >= BUSY_SECONDS


async def test_an_error_that_says_too_much_arrives_all_the_same(peer: grpc.aio.Channel) -> None:
    """Headers of more than 8 KiB are dropped by chance, those of more than 16 always: often enough to be sure."""
    for _ in range(20):
        with pytest.raises(Invalid):
            await ask(peer, "endless")


@pytest.mark.parametrize("sku", ["bug", "own-bug"])
async def test_a_bug_is_told_as_no_more_than_that_and_logged_once(
    peer: grpc.aio.Channel, caplog: pytest.LogCaptureFixture, sku: str
) -> None:
    with in_trace(TRACEPARENT), pytest.raises(grpc.aio.AioRpcError) as raised:
        await get_product(peer)(Request(sku=sku), metadata=(("traceparent", TRACEPARENT),))
    error = raised.value
    assert error.code() is grpc.StatusCode.INTERNAL
    assert "hunter2" not in repr(error) and "hunter2" not in str(error.trailing_metadata())
    restored = call_error(error)
    assert type(restored) is InDoubt and restored.details == {"trace_id": TRACEPARENT[3:35]}
    errors = errors_of(caplog)
    assert [record.getMessage() for record in errors] == ["call failed"]
    assert errors[0].exc_info is not None and SECRET in str(errors[0].exc_info[1])


async def test_an_answer_that_does_not_come_is_in_doubt(peer: grpc.aio.Channel, warehouse: Warehouse) -> None:
    # On a busy machine the time may be over before the peer is asked.
    while not warehouse.asked.is_set():
        with pytest.raises(InDoubt) as raised:
            await ask(peer, "never", seconds=0.05)
        assert raised.value.code == "grpc-deadline-exceeded"
    await asyncio.wait_for(warehouse.left.wait(), HANGS_SECONDS)


async def test_a_peer_that_dies_under_a_call_leaves_it_in_doubt(warehouse: Warehouse) -> None:
    server, _ = create_server([SERVICE], warehouse.add_to)
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    async with channel(f"127.0.0.1:{port}") as peer, asyncio.TaskGroup() as group:
        asked = group.create_task(outcome(ask(peer, "never")))
        await warehouse.asked.wait()
        await server.stop(0)
        assert type(await asked) is InDoubt


async def outcome(asking: Any) -> object:
    try:
        return await asking
    except DockyardError as error:
        return error


async def test_a_peer_that_is_not_there_was_not_asked() -> None:
    with closed_port() as port:
        async with channel(f"127.0.0.1:{port}") as peer:
            with pytest.raises(Unavailable) as raised:
                await ask(peer, "lamp")
    assert raised.value.code == "peer-unreachable"


async def test_a_channel_comes_back_with_its_peer(warehouse: Warehouse) -> None:
    first, _ = create_server([SERVICE], warehouse.add_to)
    port = first.add_insecure_port("127.0.0.1:0")
    await first.start()
    async with channel(f"127.0.0.1:{port}") as peer:
        await ask(peer, "lamp")
        await first.stop(0)
        assert isinstance(await outcome(ask(peer, "lamp")), DockyardError)
        second, _ = create_server([SERVICE], warehouse.add_to)
        assert second.add_insecure_port(f"127.0.0.1:{port}") == port
        await second.start()
        await get_product(peer)(Request(sku="lamp"), wait_for_ready=True, timeout=HANGS_SECONDS)
        await second.stop(0)


async def test_processes_with_one_name_take_turns(warehouse: Warehouse) -> None:
    other = Warehouse()
    async with (
        serve_grpc(SERVICE, warehouse.add_to) as (first, _),
        serve_grpc(SERVICE, other.add_to) as (second, _),
        channel(f"ipv4:{first},{second}") as peer,
        asyncio.timeout(HANGS_SECONDS),
    ):
        while not (warehouse.answered and other.answered):
            await ask(peer, "lamp")


async def test_who_leaves_its_port_to_another_loses_no_call(warehouse: Warehouse) -> None:
    other, connections = Warehouse("other"), Connections.of(2.0, shares_port=True)
    async with serve_grpc(SERVICE, warehouse.add_to, connections) as (address, _):
        peers = [grpc.aio.insecure_channel(address, [("grpc.use_local_subchannel_pool", 1)]) for _ in range(5)]
        await asyncio.gather(*(ask(peer, "lamp") for peer in peers))
        # The next one begins to listen at once: this process cannot tell two listeners on one port from each other.
        stop_listening(int(address.rpartition(":")[2]))
        next_one, _serving = create_server([SERVICE], other.add_to, connections)
        next_one.add_insecure_port(address)
        await next_one.start()
        async with asyncio.timeout(HANGS_SECONDS), asyncio.TaskGroup() as group:
            for peer in peers:
                group.create_task(until_answered_by(other, peer))
        before = warehouse.answered
        await asyncio.gather(*(ask(peer, "lamp") for peer in peers))
        assert warehouse.answered == before, "nobody is left who would be cut off"
        await asyncio.gather(*(peer.close() for peer in peers))
        await next_one.stop(0)


async def until_answered_by(wanted: Warehouse, peer: grpc.aio.Channel) -> None:
    """Asks one question after the other, and no answer is an error."""
    while (await ask(peer, "whose")).product.name != wanted.name:
        pass


async def test_a_peer_that_says_nothing_any_more_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "PEER_KEEPALIVE_MS", 100)
    monkeypatch.setattr(server, "PEER_KEEPALIVE_TIMEOUT_MS", 100)
    async with standing_still() as (port, connections), channel(f"127.0.0.1:{port}") as peer:
        with pytest.raises(InDoubt) as raised:
            await ask(peer, "lamp", seconds=30)
        async with asyncio.timeout(HANGS_SECONDS):
            await ended(connections[0])
    assert raised.value.code == "grpc-unavailable"


async def ended(connection: socket.socket) -> None:
    """Returns when the other side has given the connection up."""
    with suppress(ConnectionError):
        while await asyncio.get_running_loop().sock_recv(connection, 65536):
            pass


async def test_two_servers_do_not_share_a_port(warehouse: Warehouse) -> None:
    async with serve_grpc(SERVICE, warehouse.add_to) as (address, _):
        second, _serving = create_server([SERVICE], warehouse.add_to)
        with pytest.raises(RuntimeError, match="Failed to bind"):
            second.add_insecure_port(address)


async def test_a_caller_that_leaves_takes_its_call_along(
    peer: grpc.aio.Channel, warehouse: Warehouse, caplog: pytest.LogCaptureFixture
) -> None:
    async with asyncio.TaskGroup() as group:
        asking = group.create_task(ask(peer, "never"))
        await warehouse.asked.wait()
        asking.cancel()
    assert asking.cancelled()
    await asyncio.wait_for(warehouse.left.wait(), HANGS_SECONDS)
    assert errors_of(caplog) == []


async def test_messages_have_a_limit_both_ways(peer: grpc.aio.Channel) -> None:
    with pytest.raises(InDoubt) as raised:
        await ask(peer, "x" * (REQUEST_BYTES_MAX + 1))
    assert raised.value.code == "grpc-resource-exhausted"
    with pytest.raises(InDoubt):
        await ask(peer, "too-large")
    with pytest.raises(Invalid):  # it arrives, and is read
        await ask(peer, "x" * (REQUEST_BYTES_MAX // 3))


async def test_a_method_that_a_peer_does_not_have_is_our_mistake(peer: grpc.aio.Channel) -> None:
    await ask(peer, "lamp")
    unknown: Any = peer.unary_unary(f"/{SERVICE}/Burn", request_serializer=Request.SerializeToString)
    with pytest.raises(Invalid) as raised:
        await call(unknown, Request(), HANGS_SECONDS)
    assert raised.value.code == "grpc-unimplemented"


async def test_a_method_of_a_contract_that_nobody_wrote_is_unimplemented_and_no_failure_of_ours(
    peer: grpc.aio.Channel, caplog: pytest.LogCaptureFixture
) -> None:
    """As the health service's List is, whose package only has its stub."""
    await ask(peer, "lamp")
    unwritten: Any = peer.unary_unary("/grpc.health.v1.Health/List", request_serializer=Request.SerializeToString)
    with pytest.raises(grpc.aio.AioRpcError) as raised:
        await unwritten(Request())
    assert raised.value.code() is grpc.StatusCode.UNIMPLEMENTED
    assert errors_of(caplog) == []


# What callers may keep busy.


async def said_until_closed(address: str, said: bytes) -> bytes:
    """What a server answers to these bytes until it ends the connection."""
    reader, writer = await asyncio.open_connection(*address.split(":"))
    writer.write(said)
    try:
        async with asyncio.timeout(HANGS_SECONDS):
            return await reader.read()
    finally:
        writer.close()


async def test_a_connection_that_nothing_is_done_with_ends(
    warehouse: Warehouse, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with serve_grpc(SERVICE, warehouse.add_to, Connections(0.1)) as (address, _):
        await said_until_closed(address, PREFACE + SETTINGS)
    monkeypatch.setattr(server, "HANDSHAKE_MS_MAX", 100)
    async with serve_grpc(SERVICE, warehouse.add_to) as (address, _):
        await said_until_closed(address, b"")


async def test_no_call_notices_that_its_connection_has_had_its_time(warehouse: Warehouse) -> None:
    async with (
        serve_grpc(SERVICE, warehouse.add_to, Connections(0.05)) as (address, peer),
        asyncio.TaskGroup() as group,
    ):
        other = group.create_task(said_until_closed(address, PREFACE + SETTINGS))
        while not other.done():
            await asyncio.gather(*(ask(peer, "lamp") for _ in range(10)))


async def test_more_connections_than_there_may_be_are_refused(
    warehouse: Warehouse, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(server, "CONNECTIONS_MAX", 1)
    async with serve_grpc(SERVICE, warehouse.add_to) as (address, peer):
        await ask(peer, "lamp")
        assert await said_until_closed(address, b"") == b""


async def test_more_calls_than_a_connection_may_have_wait_at_their_caller(
    warehouse: Warehouse, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(server, "CALLS_MAX", 1)
    async with serve_grpc(SERVICE, warehouse.add_to) as (_, peer), asyncio.TaskGroup() as group:
        first = group.create_task(outcome(ask(peer, "never", seconds=HANGS_SECONDS)))
        await warehouse.asked.wait()
        with pytest.raises(InDoubt):
            await ask(peer, "lamp", seconds=0.5)
        assert not first.done()
        first.cancel()


# What tools ask.


@pytest.mark.parametrize("version", ["v1", "v1alpha"])
async def test_it_says_what_it_serves_and_by_which_contracts(peer: grpc.aio.Channel, version: str) -> None:
    ask: Any = peer.stream_stream(
        f"/grpc.reflection.{version}.ServerReflection/ServerReflectionInfo",
        request_serializer=reflection_pb2.ServerReflectionRequest.SerializeToString,
        response_deserializer=reflection_pb2.ServerReflectionResponse.FromString,
    )
    listing = [one async for one in ask(iter([reflection_pb2.ServerReflectionRequest(list_services="")]))]
    listed = [service.name for answer in listing for service in answer.list_services_response.service]
    reflections = {f"grpc.reflection.{one}.ServerReflection" for one in ("v1", "v1alpha")}
    assert set(listed) == {SERVICE, "grpc.health.v1.Health", *reflections}
    wanted = [reflection_pb2.ServerReflectionRequest(file_containing_symbol=name) for name in listed]
    contracts = [
        FileDescriptorProto.FromString(answer.file_descriptor_response.file_descriptor_proto[0])
        async for answer in ask(iter(wanted))
    ]
    assert [f"{one.package}.{one.service[0].name}" for one in contracts] == listed


async def test_it_says_whether_it_serves_and_that_makes_no_traces(
    warehouse: Warehouse, spans: InMemorySpanExporter
) -> None:
    server, serving = create_server([SERVICE], warehouse.add_to)
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    async with channel(f"127.0.0.1:{port}") as peer:
        health: Any = health_pb2_grpc.HealthStub(peer)

        async def status(name: str) -> int:
            answer = await health.Check(health_pb2.HealthCheckRequest(service=name))
            return int(answer.status)

        await serving(True)
        assert [await status(name) for name in ("", SERVICE)] == [health_pb2.HealthCheckResponse.SERVING] * 2
        await serving(False)
        assert [await status(name) for name in ("", SERVICE)] == [health_pb2.HealthCheckResponse.NOT_SERVING] * 2
    await server.stop(0)
    assert spans.get_finished_spans() == ()


# Traces and metrics.


async def test_a_trace_goes_on_at_the_peer_although_nobody_collects(peer: grpc.aio.Channel) -> None:
    with in_trace(TRACEPARENT):
        assert (await ask(peer, "lamp")).product.name[:35] == TRACEPARENT[:35]
    begun = (await ask(peer, "lamp")).product.name
    assert len(begun) == 55 and begun != (await ask(peer, "lamp")).product.name


async def test_what_comes_beside_a_trace_arrives_whole(peer: grpc.aio.Channel) -> None:
    """More than 8 KiB of metadata would be refused by chance: often enough to be sure."""
    baggage = ",".join(f"k{number}=".ljust(127, "v") for number in range(64))
    for _ in range(20):
        with in_trace(TRACEPARENT, "rojo=1", baggage):
            assert (await ask(peer, "extras")).product.name == f"rojo=1\n{baggage}"


async def test_lines_of_a_caller_are_combined_and_malformed_ones_are_no_error(peer: grpc.aio.Channel) -> None:
    trace = ("traceparent", TRACEPARENT)
    for sent, seen in (
        (
            (trace, ("tracestate", "a=1"), ("baggage", "x=1"), ("tracestate", "b=2"), ("baggage", "y=2")),
            "a=1,b=2\nx=1,y=2",
        ),
        ((trace, ("tracestate", "?"), ("baggage", "?")), "\n"),
    ):
        answer = await get_product(peer)(Request(sku="extras"), metadata=sent)
        assert answer.product.name == seen


async def test_a_call_is_a_span_here_and_its_child_there(peer: grpc.aio.Channel, spans: InMemorySpanExporter) -> None:
    with in_trace(TRACEPARENT):
        seen = (await ask(peer, "lamp")).product.name
    served, called = sorted(spans.get_finished_spans(), key=lambda one: one.kind is SpanKind.CLIENT)
    assert (served.name, called.name) == (METHOD, METHOD)
    assert (served.kind, called.kind) == (SpanKind.SERVER, SpanKind.CLIENT)
    assert served.parent is not None and served.parent.span_id == called.context.span_id
    assert called.parent is not None and f"{called.parent.span_id:016x}" == TRACEPARENT[36:52]
    assert served.context.trace_id == called.context.trace_id == int(TRACEPARENT[3:35], 16)
    assert seen.split("-")[2] == f"{served.context.span_id:016x}"
    assert served.attributes == {names.RPC_SYSTEM: "grpc", names.RPC_METHOD: METHOD, names.RPC_STATUS: "OK"}


@pytest.mark.parametrize(("sku", "status"), [("sold-out", StatusCode.UNSET), ("bug", StatusCode.ERROR)])
async def test_only_server_errors_fail_the_server_span(
    peer: grpc.aio.Channel, spans: InMemorySpanExporter, sku: str, status: StatusCode
) -> None:
    with pytest.raises(DockyardError):
        await ask(peer, sku)

    async def span_ended() -> bool:
        return bool(spans.get_finished_spans())

    await until(span_ended)
    (served,) = spans.get_finished_spans()
    assert served.status.status_code is status


async def test_methods_are_counted_before_anybody_calls_them(peer: grpc.aio.Channel) -> None:
    """Other tests of this process may have called them; a count that is missing could not be told from one of zero."""
    for method in inventory_pb2.DESCRIPTOR.services_by_name["InventoryService"].methods:
        for code in ("OK", "INTERNAL", "UNAVAILABLE"):
            labels = {"method": f"{SERVICE}/{method.name}", "code": code}
            assert metrics.REGISTRY.get_sample_value(f"{names.METRIC_GRPC_CALLS}_total", labels) is not None, labels


async def test_calls_are_counted_by_method_and_code(peer: grpc.aio.Channel) -> None:
    def counted(code: str) -> float:
        labels = {"method": METHOD, "code": code}
        return metrics.REGISTRY.get_sample_value(f"{names.METRIC_GRPC_CALLS}_total", labels) or 0.0

    codes = ("OK", "FAILED_PRECONDITION", "RESOURCE_EXHAUSTED", "INTERNAL")
    before = [counted(code) for code in codes]
    for sku in ("lamp", "rope", "sold-out", "busy", "bug"):
        await outcome(ask(peer, sku))
    assert [counted(code) - was for code, was in zip(codes, before, strict=True)] == [2, 1, 1, 1]


def watch(caller: grpc.aio.Channel) -> Any:
    health: Any = health_pb2_grpc.HealthStub(caller)
    return health.Watch(health_pb2.HealthCheckRequest(service=SERVICE))


async def test_one_connection_has_a_few_streams_and_leaves_others_theirs(warehouse: Warehouse) -> None:
    # A connection of its own, where gRPC would share one.
    options = [("grpc.use_local_subchannel_pool", 1)]
    async with (
        serve_grpc(SERVICE, warehouse.add_to) as (address, peer),
        grpc.aio.insecure_channel(address, options) as other,
        asyncio.timeout(HANGS_SECONDS),
    ):
        held = [watch(peer) for _ in range(STREAMS_MAX)]
        assert {(await one.read()).status for one in held} == {health_pb2.HealthCheckResponse.SERVING}
        with pytest.raises(grpc.aio.AioRpcError) as refused:
            await watch(peer).read()
        assert refused.value.code() is grpc.StatusCode.RESOURCE_EXHAUSTED
        assert (await watch(other).read()).status == health_pb2.HealthCheckResponse.SERVING
        assert (await ask(peer, "lamp")).product.sku == "lamp"
        held[0].cancel()
        # The server hears of that a moment later, and long before the connection has had its time.
        await until(lambda: has_room(peer), SECONDS_MAX / 3)


async def has_room(peer: grpc.aio.Channel) -> bool:
    with suppress(grpc.aio.AioRpcError):
        await watch(peer).read()
        return True
    return False
