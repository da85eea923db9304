"""Tests of commands multiplexed over long-lived gRPC streams: slow commands, timeouts, shutdown and failover."""

import asyncio
import gc
import weakref
from collections.abc import AsyncIterator
from contextlib import suppress
from datetime import timedelta
from typing import Any

import grpc
import pytest
import pytest_asyncio
from grpc_health.v1 import health_pb2, health_pb2_grpc

from dockyard.clock import Clock, SystemClock
from dockyard.errors import (
    DockyardError,
    InDoubtError,
    InvalidRequestError,
    RejectedError,
    UnavailableError,
)
from dockyard.grpc import multiplexer as grpc_multiplexer
from dockyard.grpc import server
from dockyard.grpc.client import create_channel
from dockyard.grpc.multiplexer import GrpcCommandMultiplexer, StreamLostError
from dockyard.grpc.server import create_server
from dockyard.grpc.streams import MAX_STREAMS
from dockyard.participant import servicer
from dockyard.participant.grpc_commands import MAX_COMMANDS
from dockyard.participant.servicer import PARTICIPANT_SERVICE, ParticipantServicer
from dockyard.request.metadata import Deadline
from dockyard.resilience.call_policy import CallPolicy
from dockyard.resilience.grpc_service_client import GrpcServiceClient
from dockyard.saga.declaration.definition import RemoteActivity
from dockyard.saga.steps.command_batches import create_command_batcher
from dockyard.saga.steps.invoker import ActivityAttempt
from dockyard.saga.steps.remote import RemoteParticipant
from dockyard.telemetry import metrics
from dockyard.testing.fault_proxy import FaultProxy
from dockyard.timeouts import FixedTimeouts
from dockyard.v1 import participant_pb2, participant_pb2_grpc
from tests.framework.participant.echo_commands import ECHO, Name, command
from tests.framework.participant.unit.echo_participant import NoHedging
from tests.support.fakes.manual_clock import ManualClock
from tests.support.socket_servers import closed_port, serve_grpc, unresponsive_grpc_server
from tests.support.tokens import allow_all
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until

CLOCK = SystemClock()


class EchoParticipant:
    """A participant that returns each request as its result.

    A command whose transaction id starts with "slow" blocks until `release` is set.
    """

    def __init__(self, max_slow_seconds: float = 0.02, clock: Clock = CLOCK) -> None:
        self.release = asyncio.Event()
        self.received: list[str] = []
        self.add_to = ParticipantServicer(
            self.execute, self.read_trail, clock, max_slow_seconds
        ).add_to

    async def execute(self, command: participant_pb2.Command) -> bytes:
        self.received.append(command.transaction_id)
        if command.transaction_id.startswith("slow"):
            await self.release.wait()
        return command.request

    async def read_trail(self, transaction_id: str) -> participant_pb2.Trail:
        return participant_pb2.Trail()


@pytest_asyncio.fixture
async def hotels() -> EchoParticipant:
    return EchoParticipant()


@pytest_asyncio.fixture
async def peer(hotels: EchoParticipant) -> AsyncIterator[grpc.aio.Channel]:
    async with serve_grpc(PARTICIPANT_SERVICE, hotels.add_to) as (_, peer):
        yield peer


def make_multiplexer(peer: grpc.aio.Channel) -> GrpcCommandMultiplexer:
    return GrpcCommandMultiplexer(participant_pb2_grpc.ParticipantServiceStub(peer).Execute)


def make_participant(peer: grpc.aio.Channel) -> RemoteParticipant:
    client = GrpcServiceClient("hotels", peer, CallPolicy("hotels", budget=NoHedging(CLOCK)))
    return RemoteParticipant("trips", create_command_batcher(client, CLOCK))


def result_name(result: participant_pb2.Result) -> str:
    return ECHO.result_codec.decode(result.result).text


async def send_commands(
    multiplexer: GrpcCommandMultiplexer, *names: str, seconds: float = WAIT_TIMEOUT_SECONDS
) -> list[Any]:
    results, _ = await multiplexer.execute([command(name) for name in names], seconds)
    return [
        result if isinstance(result, asyncio.Future) else result_name(result) for result in results
    ]


async def execute(participant: RemoteParticipant, name: str) -> object:
    deadline = Deadline.after(WAIT_TIMEOUT_SECONDS, CLOCK.monotonic())
    context = ActivityAttempt(
        name, ECHO.name, "do", 1, deadline, name, ECHO.request_codec.encode(Name(name))
    )
    return await participant.execute(RemoteActivity(ECHO, ECHO.name), context)


async def result_or_error(awaitable: Any) -> object:
    try:
        return await awaitable
    except DockyardError as error:
        return error


async def test_slow_command_gets_a_late_result_without_delaying_others(
    peer: grpc.aio.Channel, hotels: EchoParticipant
) -> None:
    multiplexer = make_multiplexer(peer)
    first, slow, third = await send_commands(multiplexer, "a", "slow", "c")
    assert (first, third) == ("a", "c")
    assert not slow.done()
    assert await send_commands(multiplexer, "d") == ["d"]
    hotels.release.set()
    assert result_name(await slow) == "slow"


async def _as_awaitable(value: bool) -> bool:
    return value


async def test_slow_command_does_not_block_its_participant(
    peer: grpc.aio.Channel, hotels: EchoParticipant
) -> None:
    participant = make_participant(peer)
    async with asyncio.TaskGroup() as group:
        slow = group.create_task(execute(participant, "slow"))
        await until(lambda: _as_awaitable(bool(hotels.received)))
        await execute(participant, "fast")
        assert not slow.done()
        hotels.release.set()
    await participant.transport.drain()


async def test_timeout_of_one_command_does_not_close_the_stream(
    peer: grpc.aio.Channel, hotels: EchoParticipant
) -> None:
    multiplexer = make_multiplexer(peer)
    blocking = EchoParticipant(max_slow_seconds=WAIT_TIMEOUT_SECONDS)
    async with serve_grpc(PARTICIPANT_SERVICE, blocking.add_to) as (_, other):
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


async def test_abandoned_streams_do_not_exhaust_the_stream_limit(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(grpc_multiplexer, "STREAM_LIFETIME_SECONDS", 0.0)
    blocking = EchoParticipant(max_slow_seconds=WAIT_TIMEOUT_SECONDS)
    async with serve_grpc(PARTICIPANT_SERVICE, blocking.add_to) as (_, peer):
        await peer.channel_ready()
        multiplexer = make_multiplexer(peer)
        for number in range(MAX_STREAMS + 4):
            assert isinstance(
                await result_or_error(send_commands(multiplexer, f"slow-{number}", seconds=0.05)),
                InDoubtError,
            )
        assert await send_commands(multiplexer, "a") == ["a"]


async def test_shutdown_finishes_commands_and_closes_idle_streams(hotels: EchoParticipant) -> None:
    stopping_server, _ = create_server([PARTICIPANT_SERVICE], hotels.add_to, allow_all)
    port = stopping_server.add_insecure_port("127.0.0.1:0")
    await stopping_server.start()
    async with create_channel(f"127.0.0.1:{port}") as peer, asyncio.TaskGroup() as group:
        multiplexer = make_multiplexer(peer)
        health: Any = health_pb2_grpc.HealthStub(peer)
        watched = health.Watch(health_pb2.HealthCheckRequest())
        await watched.read()
        (slow,) = await send_commands(multiplexer, "slow")
        stopping = group.create_task(stopping_server.stop(WAIT_TIMEOUT_SECONDS / 2))
        assert isinstance(
            await result_or_error(send_until_rejected(multiplexer)),
            StreamLostError | UnavailableError,
        )
        assert not stopping.done()
        hotels.release.set()
        assert result_name(await slow) == "slow"
        done, _ = await asyncio.wait({stopping}, timeout=WAIT_TIMEOUT_SECONDS / 4)
        assert done
        assert await watched.code() is grpc.StatusCode.DEADLINE_EXCEEDED


async def send_until_rejected(multiplexer: GrpcCommandMultiplexer) -> None:
    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
        while True:
            await send_commands(multiplexer, "more")


async def test_command_fails_over_when_its_server_dies(hotels: EchoParticipant) -> None:
    doomed = EchoParticipant(max_slow_seconds=WAIT_TIMEOUT_SECONDS)
    doomed_server, _ = create_server([PARTICIPANT_SERVICE], doomed.add_to, allow_all)
    port = doomed_server.add_insecure_port("127.0.0.1:0")
    await doomed_server.start()
    hotels.release.set()
    async with (
        serve_grpc(PARTICIPANT_SERVICE, hotels.add_to) as (other, _),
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
    assert doomed.received[0] in hotels.received


async def test_a_command_succeeds_after_the_network_reset_the_connection(
    hotels: EchoParticipant,
) -> None:
    async with serve_grpc(PARTICIPANT_SERVICE, hotels.add_to) as (address, _):
        network = FaultProxy(("127.0.0.1", int(address.rpartition(":")[2])))
        await network.open()
        async with create_channel(f"127.0.0.1:{network.port}") as peer:
            participant = make_participant(peer)
            await execute(participant, "before")
            await network.reset()
            assert await execute(participant, "after") == {"text": "after"}
        await network.cut()


async def test_a_stream_that_has_ended_is_released(hotels: EchoParticipant) -> None:
    """A closed channel keeps reconnecting for as long as one of its calls exists."""
    calls = weakref.WeakSet[Any]()

    def open_stream(peer: grpc.aio.Channel) -> Any:
        call = participant_pb2_grpc.ParticipantServiceStub(peer).Execute()
        calls.add(call)
        return call

    async def are_released() -> bool:
        gc.collect()
        return not calls

    async with serve_grpc(PARTICIPANT_SERVICE, hotels.add_to) as (_, peer):
        multiplexer = GrpcCommandMultiplexer(lambda: open_stream(peer))
        await send_commands(multiplexer, "a")
        assert calls

    await until(are_released)


async def test_unreachable_participant_is_unavailable() -> None:
    with closed_port() as port:
        async with create_channel(f"127.0.0.1:{port}") as peer:
            with pytest.raises(UnavailableError, match="cannot connect to hotels"):
                await execute(make_participant(peer), "a")


async def test_clock_skew_is_measured_and_does_not_affect_commands() -> None:
    ahead = EchoParticipant(clock=ManualClock(CLOCK.now() + timedelta(minutes=10)))
    async with serve_grpc(PARTICIPANT_SERVICE, ahead.add_to) as (_, peer):
        assert await execute(make_participant(peer), "a") == {"text": "a"}
    skew = metrics.REGISTRY.get_sample_value("dockyard_clock_skew_seconds", {"peer": "hotels"})
    assert skew == pytest.approx(600, abs=WAIT_TIMEOUT_SECONDS)


async def test_streams_are_balanced_across_replicas(
    hotels: EchoParticipant, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(grpc_multiplexer, "STREAM_LIFETIME_SECONDS", 0.0)
    other = EchoParticipant()
    async with (
        serve_grpc(PARTICIPANT_SERVICE, hotels.add_to) as (first, _),
        serve_grpc(PARTICIPANT_SERVICE, other.add_to) as (second, _),
        create_channel(f"ipv4:{first},{second}") as peer,
        asyncio.timeout(WAIT_TIMEOUT_SECONDS),
    ):
        multiplexer = make_multiplexer(peer)
        while not (hotels.received and other.received):
            assert await send_commands(multiplexer, "a", "b") == ["a", "b"]


async def test_keepalive_detects_an_unresponsive_participant(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(server, "PEER_KEEPALIVE_MS", 100)
    timeouts = FixedTimeouts(client_ping_seconds=0.1)
    async with (
        unresponsive_grpc_server() as (port, _),
        create_channel(f"127.0.0.1:{port}", timeouts=timeouts) as peer,
    ):
        assert (
            type(await result_or_error(send_commands(make_multiplexer(peer), "a")))
            is StreamLostError
        )


async def test_malformed_message_ends_the_stream_with_invalid_argument(
    peer: grpc.aio.Channel,
) -> None:
    raw: Any = peer.stream_stream(f"/{PARTICIPANT_SERVICE}/Execute")
    too_many = participant_pb2.ExecuteRequest(
        commands=[participant_pb2.Command()] * (MAX_COMMANDS + 1)
    )
    for sent in (b"\xff\xff", too_many.SerializeToString()):
        call = raw()
        await call.write(sent)
        with pytest.raises(grpc.aio.AioRpcError) as raised:
            await call.read()
        assert raised.value.code() is grpc.StatusCode.INVALID_ARGUMENT
    assert (
        type(
            await result_or_error(
                send_commands(make_multiplexer(peer), *["a"] * (MAX_COMMANDS + 1))
            )
        )
        is InvalidRequestError
    )
    assert await send_commands(make_multiplexer(peer), "a") == ["a"]


async def test_server_stops_reading_at_the_in_flight_limit(
    peer: grpc.aio.Channel, hotels: EchoParticipant, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(servicer, "MAX_IN_FLIGHT", 2)
    multiplexer = make_multiplexer(peer)
    async with asyncio.TaskGroup() as group:
        submitted = [
            group.create_task(send_commands(multiplexer, f"slow-{number}")) for number in range(8)
        ]

        async def has_settled() -> bool:
            done, _ = await asyncio.wait(submitted, timeout=0.3)
            return 0 < len(done) == len(hotels.received)

        await until(has_settled)
        assert len(hotels.received) <= 2 * grpc_multiplexer.STREAM_POOL_SIZE
        hotels.release.set()


@pytest.mark.sweep
async def test_server_applies_backpressure_to_a_client_that_does_not_read(
    peer: grpc.aio.Channel, hotels: EchoParticipant, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(servicer, "MAX_IN_FLIGHT", 100)
    call = participant_pb2_grpc.ParticipantServiceStub(peer).Execute()
    message = participant_pb2.ExecuteRequest(commands=[command("x" * 128)] * 100)

    async def send() -> None:
        with suppress(asyncio.CancelledError):
            while True:
                await call.write(message)

    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS), asyncio.TaskGroup() as group:
        sending, before = group.create_task(send()), -1
        while before != len(hotels.received):
            before = len(hotels.received)
            await asyncio.wait({sending}, timeout=0.3)
        call.cancel()


async def test_large_result_set_is_split_across_messages(peer: grpc.aio.Channel) -> None:
    names = [f"a{number}" for number in range(MAX_COMMANDS)]
    assert await send_commands(make_multiplexer(peer), *names) == names


@pytest.mark.parametrize(
    ("error", "responses"), [(RejectedError("no"), 0), (UnavailableError("stopping"), 1)]
)
async def test_status_of_a_stream_does_not_prove_that_its_commands_had_no_effect(
    error: DockyardError, responses: int
) -> None:
    class FailingServicer(ParticipantServicer):
        async def Execute(self, requests: Any, context: Any) -> None:  # type: ignore[override]
            await anext(aiter(requests))
            for _ in range(responses):
                await context.write(participant_pb2.ExecuteResponse())
            raise error

    hotels = EchoParticipant()
    async with serve_grpc(
        PARTICIPANT_SERVICE, FailingServicer(hotels.execute, hotels.read_trail, CLOCK, 1.0).add_to
    ) as (
        _,
        peer,
    ):
        with pytest.raises(StreamLostError):
            await send_commands(make_multiplexer(peer), "a")


class CongestedCall:
    """A streaming call whose writes wait until they are allowed, and which never responds."""

    def __init__(self) -> None:
        self.may_write = asyncio.Event()
        self.has_ended = asyncio.Event()
        self.written: asyncio.Queue[int] = asyncio.Queue()
        self.writer: asyncio.Task[Any] | None = None

    async def write(self, request: participant_pb2.ExecuteRequest) -> None:
        self.writer = asyncio.current_task()
        self.written.put_nowait(request.first_sequence)
        await self.may_write.wait()

    async def read(self) -> object:
        await self.has_ended.wait()
        return grpc.aio.EOF

    def cancel(self) -> None:
        self.has_ended.set()


async def send_without_response(
    multiplexer: GrpcCommandMultiplexer, timeout_seconds: float = WAIT_TIMEOUT_SECONDS
) -> None:
    with pytest.raises(InDoubtError):
        await multiplexer.execute([command("a")], timeout_seconds)


async def test_a_stream_that_ends_during_a_write_leaves_no_task() -> None:
    call = CongestedCall()

    async with asyncio.TaskGroup() as group:
        group.create_task(send_without_response(GrpcCommandMultiplexer(lambda: call)))
        await call.written.get()
        call.cancel()

    assert call.writer is not None and call.writer.done()


async def test_commands_that_have_timed_out_before_their_write_are_not_sent(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(grpc_multiplexer, "STREAM_POOL_SIZE", 1)
    call = CongestedCall()
    multiplexer = GrpcCommandMultiplexer(lambda: call)

    async with asyncio.TaskGroup() as group:
        group.create_task(send_without_response(multiplexer))
        assert await call.written.get() == 1
        await send_without_response(multiplexer, timeout_seconds=0.01)
        group.create_task(send_without_response(multiplexer))

        call.may_write.set()
        assert await call.written.get() == 3
        call.cancel()
