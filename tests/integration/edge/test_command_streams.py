"""Tests of commands multiplexed over long-lived gRPC streams: slow commands, timeouts, shutdown and failover."""

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import suppress
from datetime import timedelta
from typing import Any, cast

import grpc
import pytest
import pytest_asyncio
from grpc_health.v1 import health_pb2, health_pb2_grpc

from dockyard.errors import DockyardError, InDoubtError, InvalidRequestError, UnavailableError
from dockyard.grpc import multiplexer as grpc_multiplexer
from dockyard.grpc import server
from dockyard.grpc.client import create_channel
from dockyard.grpc.multiplexer import GrpcCommandMultiplexer, StreamLostError
from dockyard.grpc.server import create_server
from dockyard.grpc.stream_limits import STREAMS_MAX, GrpcStreamLimiter
from dockyard.participant import grpc_command_stream
from dockyard.participant.command_options import CommandOptions
from dockyard.participant.grpc_command_execution import COMMANDS_MAX
from dockyard.participant.grpc_command_stream import CommandStreamHandler
from dockyard.resilience.deadline import Deadline
from dockyard.resilience.grpc_service_client import GrpcServiceClient
from dockyard.runtime.clock import Clock, SystemClock
from dockyard.saga.definition import SagaCommand
from dockyard.saga.remote_participant import RemoteParticipant, create_remote_participant
from dockyard.saga.step_invoker import CommandContext
from dockyard.telemetry import metrics, names
from dockyard.v1 import participant_pb2
from order.adapters.participant_contracts import CONTRACTS
from order.domain import OrderLine
from order.saga import DeductStock
from shop.drill.fault_proxy import FaultProxy
from shop.inventory.v1 import inventory_pb2, inventory_pb2_grpc
from tests.fakes.manual_clock import ManualClock
from tests.integration.edge.servers import closed_port, serve_grpc, unresponsive_grpc_server
from tests.waiting import WAIT_TIMEOUT_SECONDS, until

SERVICE = inventory_pb2.DESCRIPTOR.services_by_name["InventoryService"].full_name
CLOCK = SystemClock()


class FakeStreamingInventoryServicer:
    """Fake inventory server that echoes each command's transaction id in its result.

    A command whose transaction id starts with "slow" blocks until `release` is set.
    """

    def __init__(self, slow_seconds_max: float = 0.02, clock: Clock = CLOCK) -> None:
        self.release = asyncio.Event()
        self.received: list[str] = []
        self._stream = CommandStreamHandler(
            self.execute, inventory_pb2.Result, inventory_pb2.ExecuteResponse, clock, slow_seconds_max
        )

    async def execute(self, command: inventory_pb2.Command, options: CommandOptions) -> inventory_pb2.Result:
        name = command.context.transaction_id
        self.received.append(name)
        if name.startswith("slow"):
            await self.release.wait()
        lines = [{"sku": name, "quantity": 1}]
        return inventory_pb2.Result(stock_deducted=inventory_pb2.StockDeducted(lines=lines))  # type: ignore[arg-type]

    def add_to(self, server: grpc.aio.Server) -> None:
        execute: Any = grpc.stream_stream_rpc_method_handler(
            self._stream.serve,
            inventory_pb2.ExecuteRequest.FromString,
            inventory_pb2.ExecuteResponse.SerializeToString,
        )
        server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(SERVICE, {"Execute": execute})])


@pytest_asyncio.fixture
async def inventory() -> FakeStreamingInventoryServicer:
    return FakeStreamingInventoryServicer()


@pytest_asyncio.fixture
async def peer(inventory: FakeStreamingInventoryServicer) -> AsyncIterator[grpc.aio.Channel]:
    async with serve_grpc(SERVICE, inventory.add_to) as (_, peer):
        yield peer


def make_multiplexer(peer: grpc.aio.Channel) -> GrpcCommandMultiplexer:
    return GrpcCommandMultiplexer(inventory_pb2_grpc.InventoryServiceStub(peer).Execute, inventory_pb2.ExecuteRequest)


def make_participant(peer: grpc.aio.Channel) -> RemoteParticipant:
    return create_remote_participant(GrpcServiceClient("inventory", peer), CONTRACTS["inventory"], CLOCK, 1)


def command(name: str) -> inventory_pb2.Command:
    context = participant_pb2.CommandContext(
        transaction_id=name, step="deduct-stock", operation=participant_pb2.OPERATION_DO
    )
    return inventory_pb2.Command(context=context, deduct_stock=inventory_pb2.DeductStock())


def result_name(result: Any) -> str:
    name: str = result.stock_deducted.lines[0].sku
    return name


async def send_commands(
    multiplexer: GrpcCommandMultiplexer, *names: str, seconds: float = WAIT_TIMEOUT_SECONDS
) -> list[Any]:
    results, _ = await multiplexer.execute([command(name) for name in names], seconds)
    return [result if isinstance(result, asyncio.Future) else result_name(result) for result in results]


async def execute(participant: RemoteParticipant, name: str) -> Mapping[str, str]:
    saga_command = SagaCommand("inventory", "deduct-stock", name, DeductStock((OrderLine("lamp", 1),)))
    deadline = Deadline.after(WAIT_TIMEOUT_SECONDS, CLOCK.monotonic())
    return await participant.execute(saga_command, CommandContext(name, saga_command.name, "do", 1, deadline))


async def result_or_error(awaitable: Any) -> object:
    try:
        return await awaitable
    except DockyardError as error:
        return error


async def test_slow_command_gets_a_late_result_without_delaying_others(
    peer: grpc.aio.Channel, inventory: FakeStreamingInventoryServicer
) -> None:
    multiplexer = make_multiplexer(peer)
    first, slow, third = await send_commands(multiplexer, "a", "slow", "c")
    assert (first, third) == ("a", "c")
    assert not slow.done()
    assert await send_commands(multiplexer, "d") == ["d"]
    inventory.release.set()
    assert result_name(await slow) == "slow"


async def test_batch_returns_together_without_a_slow_threshold(inventory: FakeStreamingInventoryServicer) -> None:
    blocking = FakeStreamingInventoryServicer(slow_seconds_max=float("inf"))
    async with serve_grpc(SERVICE, blocking.add_to) as (_, peer), asyncio.TaskGroup() as group:
        submitted = group.create_task(send_commands(make_multiplexer(peer), "a", "slow"))
        await until(lambda: _as_awaitable(len(blocking.received) == 2))
        blocking.release.set()
        assert await submitted == ["a", "slow"]


async def _as_awaitable(value: bool) -> bool:
    return value


async def test_slow_command_does_not_block_its_participant(
    peer: grpc.aio.Channel, inventory: FakeStreamingInventoryServicer
) -> None:
    participant = make_participant(peer)
    async with asyncio.TaskGroup() as group:
        slow = group.create_task(execute(participant, "slow"))
        await until(lambda: _as_awaitable(bool(inventory.received)))
        await execute(participant, "fast")
        assert not slow.done()
        inventory.release.set()
    await participant.drain()


async def test_timeout_of_one_command_does_not_close_the_stream(
    peer: grpc.aio.Channel, inventory: FakeStreamingInventoryServicer
) -> None:
    multiplexer = make_multiplexer(peer)
    blocking = FakeStreamingInventoryServicer(slow_seconds_max=float("inf"))
    async with serve_grpc(SERVICE, blocking.add_to) as (_, other):
        await other.channel_ready()
        multiplexer = make_multiplexer(other)
        with pytest.raises(InDoubtError) as raised:
            await send_commands(multiplexer, "slow", seconds=0.05)
        assert raised.value.code == "grpc-deadline-exceeded"
        assert await send_commands(multiplexer, "b") == ["b"]
    # The server must report the command as slow before this deadline, so connect first and leave it time.
    await peer.channel_ready()
    (slow,) = await send_commands(make_multiplexer(peer), "slow", seconds=2.0)
    await asyncio.wait({slow}, timeout=WAIT_TIMEOUT_SECONDS / 4)
    error = slow.exception()
    assert isinstance(error, InDoubtError)
    assert (error.code, error.retry_after_seconds) == ("request-in-progress", 0.25)


async def test_abandoned_streams_do_not_exhaust_the_stream_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(grpc_multiplexer, "STREAM_LIFETIME_SECONDS", 0.0)
    blocking = FakeStreamingInventoryServicer(slow_seconds_max=float("inf"))
    async with serve_grpc(SERVICE, blocking.add_to) as (_, peer):
        await peer.channel_ready()
        multiplexer = make_multiplexer(peer)
        for number in range(STREAMS_MAX + 4):
            assert isinstance(
                await result_or_error(send_commands(multiplexer, f"slow-{number}", seconds=0.05)), InDoubtError
            )
        assert await send_commands(multiplexer, "a") == ["a"]


async def test_shutdown_finishes_commands_and_closes_idle_streams(inventory: FakeStreamingInventoryServicer) -> None:
    stopping_server, _ = create_server([SERVICE], inventory.add_to)
    port = stopping_server.add_insecure_port("127.0.0.1:0")
    await stopping_server.start()
    async with create_channel(f"127.0.0.1:{port}") as peer, asyncio.TaskGroup() as group:
        multiplexer = make_multiplexer(peer)
        health: Any = health_pb2_grpc.HealthStub(peer)
        watched = health.Watch(health_pb2.HealthCheckRequest())
        await watched.read()
        (slow,) = await send_commands(multiplexer, "slow")
        stopping = group.create_task(stopping_server.stop(WAIT_TIMEOUT_SECONDS / 2))
        assert isinstance(await result_or_error(send_until_rejected(multiplexer)), StreamLostError | UnavailableError)
        assert not stopping.done()
        inventory.release.set()
        assert result_name(await slow) == "slow"
        done, _ = await asyncio.wait({stopping}, timeout=WAIT_TIMEOUT_SECONDS / 4)
        assert done
        assert await watched.code() is grpc.StatusCode.OK


async def send_until_rejected(multiplexer: GrpcCommandMultiplexer) -> None:
    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
        while True:
            await send_commands(multiplexer, "more")


async def test_command_fails_over_when_its_server_dies(inventory: FakeStreamingInventoryServicer) -> None:
    doomed = FakeStreamingInventoryServicer(slow_seconds_max=float("inf"))
    doomed_server, _ = create_server([SERVICE], doomed.add_to)
    port = doomed_server.add_insecure_port("127.0.0.1:0")
    await doomed_server.start()
    inventory.release.set()
    async with (
        serve_grpc(SERVICE, inventory.add_to) as (other, _),
        create_channel(f"ipv4:127.0.0.1:{port},{other}") as peer,
        asyncio.TaskGroup() as group,
    ):
        participant = make_participant(peer)
        submitted: list[asyncio.Task[Any]] = []
        async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
            while not doomed.received:
                submitted.append(group.create_task(execute(participant, f"slow-{len(submitted)}")))
                await asyncio.wait(submitted, timeout=0.05)
        await doomed_server.stop(0)
    assert doomed.received[0] in inventory.received


async def test_a_command_succeeds_after_the_network_reset_the_connection(
    inventory: FakeStreamingInventoryServicer,
) -> None:
    async with serve_grpc(SERVICE, inventory.add_to) as (address, _):
        network = FaultProxy(("127.0.0.1", int(address.rpartition(":")[2])))
        await network.open()
        async with create_channel(f"127.0.0.1:{network.port}") as peer:
            participant = make_participant(peer)
            await execute(participant, "before")
            await network.reset()
            assert await execute(participant, "after") == {}
        await network.cut()


async def test_unreachable_participant_is_unavailable() -> None:
    with closed_port() as port:
        async with create_channel(f"127.0.0.1:{port}") as peer:
            assert type(await result_or_error(send_commands(make_multiplexer(peer), "a"))) is UnavailableError


async def test_clock_skew_is_measured_and_does_not_affect_commands() -> None:
    ahead = FakeStreamingInventoryServicer(clock=ManualClock(CLOCK.now() + timedelta(minutes=10)))
    async with serve_grpc(SERVICE, ahead.add_to) as (_, peer):
        assert await execute(make_participant(peer), "a") == {}
    skew = metrics.REGISTRY.get_sample_value(names.METRIC_CLOCK_SKEW_SECONDS, {"peer": "inventory"})
    assert skew == pytest.approx(600, abs=WAIT_TIMEOUT_SECONDS)


async def test_streams_are_balanced_across_replicas(
    inventory: FakeStreamingInventoryServicer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(grpc_multiplexer, "STREAM_LIFETIME_SECONDS", 0.0)
    other = FakeStreamingInventoryServicer()
    async with (
        serve_grpc(SERVICE, inventory.add_to) as (first, _),
        serve_grpc(SERVICE, other.add_to) as (second, _),
        create_channel(f"ipv4:{first},{second}") as peer,
        asyncio.timeout(WAIT_TIMEOUT_SECONDS),
    ):
        multiplexer = make_multiplexer(peer)
        while not (inventory.received and other.received):
            assert await send_commands(multiplexer, "a", "b") == ["a", "b"]


async def test_keepalive_detects_an_unresponsive_participant(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "PEER_KEEPALIVE_MS", 100)
    monkeypatch.setattr(server, "PEER_KEEPALIVE_TIMEOUT_MS", 100)
    async with unresponsive_grpc_server() as (port, _), create_channel(f"127.0.0.1:{port}") as peer:
        assert type(await result_or_error(send_commands(make_multiplexer(peer), "a"))) is StreamLostError


async def test_malformed_message_ends_the_stream_with_invalid_argument(peer: grpc.aio.Channel) -> None:
    raw: Any = peer.stream_stream(f"/{SERVICE}/Execute")
    too_many = inventory_pb2.ExecuteRequest(commands=[inventory_pb2.Command()] * (COMMANDS_MAX + 1))
    for sent in (b"\xff\xff", too_many.SerializeToString()):
        call = raw()
        await call.write(sent)
        with pytest.raises(grpc.aio.AioRpcError) as raised:
            await call.read()
        assert raised.value.code() is grpc.StatusCode.INVALID_ARGUMENT
    assert (
        type(await result_or_error(send_commands(make_multiplexer(peer), *["a"] * (COMMANDS_MAX + 1))))
        is InvalidRequestError
    )
    assert await send_commands(make_multiplexer(peer), "a") == ["a"]


async def test_server_stops_reading_at_the_in_flight_limit(
    peer: grpc.aio.Channel, inventory: FakeStreamingInventoryServicer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(grpc_command_stream, "IN_FLIGHT_MAX", 2)
    multiplexer = make_multiplexer(peer)
    async with asyncio.TaskGroup() as group:
        submitted = [group.create_task(send_commands(multiplexer, f"slow-{number}")) for number in range(8)]

        async def has_settled() -> bool:
            done, _ = await asyncio.wait(submitted, timeout=0.3)
            return 0 < len(done) == len(inventory.received)

        await until(has_settled)
        assert len(inventory.received) <= 2 * grpc_multiplexer.STREAM_POOL_SIZE
        inventory.release.set()


async def test_server_applies_backpressure_to_a_client_that_does_not_read(
    peer: grpc.aio.Channel, inventory: FakeStreamingInventoryServicer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(grpc_command_stream, "IN_FLIGHT_MAX", 100)
    call = inventory_pb2_grpc.InventoryServiceStub(peer).Execute()
    message = inventory_pb2.ExecuteRequest(commands=[command("x" * 128)] * 100)

    async def send() -> None:
        with suppress(asyncio.CancelledError):
            while True:
                await call.write(message)

    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS), asyncio.TaskGroup() as group:
        sending, before = group.create_task(send()), -1
        while before != len(inventory.received):
            before = len(inventory.received)
            await asyncio.wait({sending}, timeout=0.3)
        call.cancel()


async def test_large_result_set_is_split_across_messages(peer: grpc.aio.Channel) -> None:
    names = [f"a{number}" for number in range(COMMANDS_MAX)]
    assert await send_commands(make_multiplexer(peer), *names) == names


async def test_stream_opened_during_shutdown_is_closed() -> None:
    streams = GrpcStreamLimiter(lambda *_: _as_awaitable(True))
    streams.close()

    async def listen(requests: AsyncIterator[Any], _: Any) -> None:
        async for _request in requests:
            pass

    async def no_requests() -> AsyncIterator[Any]:
        await asyncio.Event().wait()
        yield

    class FakeServicerContext:
        def peer(self) -> str:
            return "test-client"

    handler: Any = grpc.stream_stream_rpc_method_handler(cast("Any", listen))
    bounded: Any = streams.wrap_handler("test", handler, bytes)
    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
        await bounded.stream_stream(no_requests(), FakeServicerContext())
