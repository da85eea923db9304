"""Commands over a stream that stays open: each has its own answer, whoever else is slow, leaves or is replaced."""

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import suppress
from datetime import timedelta
from typing import Any, cast

import grpc
import pytest
import pytest_asyncio
from grpc_health.v1 import health_pb2, health_pb2_grpc

from dockyard.drill.network import Edge
from dockyard_contracts.inventory.v1 import inventory_pb2, inventory_pb2_grpc
from dockyard_contracts.participant.v1 import participant_pb2
from libs.edge import grpc as server
from libs.edge import grpc_exchange
from libs.edge.grpc import create_server
from libs.edge.grpc_client import channel
from libs.edge.grpc_exchange import Exchange, StreamLost
from libs.edge.grpc_streams import STREAMS_MAX, Streams
from libs.kernel.errors import DockyardError, InDoubt, Invalid, Unavailable
from libs.participant import command_stream
from libs.participant.command_stream import CommandStream
from libs.participant.terms import Terms
from libs.participant.wire import COMMANDS_MAX
from libs.resilience.deadline import Deadline
from libs.resilience.peer import Peer
from libs.runtime.clock import Clock, SystemClock
from libs.saga.calls import CommandContext
from libs.saga.definition import Command
from libs.saga.remote import RemoteParticipant, remote_participant
from libs.telemetry import metrics, names
from services.order.adapters.participants import CONTRACTS
from services.order.domain import Line
from services.order.saga import DeductStock
from tests.fakes.manual_clock import ManualClock
from tests.integration.edge.serving import closed_port, serve_grpc, standing_still
from tests.waiting import HANGS_SECONDS, until

SERVICE = inventory_pb2.DESCRIPTOR.services_by_name["InventoryService"].full_name
CLOCK = SystemClock()


class Warehouse:
    """Answers each command with its transaction's name; those that begin with "slow" when the test says so."""

    def __init__(self, slow_seconds_max: float = 0.02, clock: Clock = CLOCK) -> None:
        self.open = asyncio.Event()
        self.asked: list[str] = []
        self._stream = CommandStream(
            self.execute, inventory_pb2.Result, inventory_pb2.ExecuteResponse, clock, slow_seconds_max
        )

    async def execute(self, command: inventory_pb2.Command, terms: Terms) -> inventory_pb2.Result:
        name = command.context.transaction_id
        self.asked.append(name)
        if name.startswith("slow"):
            await self.open.wait()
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
async def warehouse() -> Warehouse:
    return Warehouse()


@pytest_asyncio.fixture
async def peer(warehouse: Warehouse) -> AsyncIterator[grpc.aio.Channel]:
    async with serve_grpc(SERVICE, warehouse.add_to) as (_, peer):
        yield peer


def exchange_with(peer: grpc.aio.Channel) -> Exchange:
    return Exchange(inventory_pb2_grpc.InventoryServiceStub(peer).Execute, inventory_pb2.ExecuteRequest)


def participant_behind(peer: grpc.aio.Channel) -> RemoteParticipant:
    return remote_participant(Peer("inventory", peer), CONTRACTS["inventory"], CLOCK, 1)


def command(name: str) -> inventory_pb2.Command:
    context = participant_pb2.CommandContext(
        transaction_id=name, step="deduct-stock", operation=participant_pb2.OPERATION_DO
    )
    return inventory_pb2.Command(context=context, deduct_stock=inventory_pb2.DeductStock())


def told(result: Any) -> str:
    name: str = result.stock_deducted.lines[0].sku
    return name


async def ask(exchange: Exchange, *names: str, seconds: float = HANGS_SECONDS) -> list[Any]:
    answers, _ = await exchange.ask([command(name) for name in names], seconds)
    return [one if isinstance(one, asyncio.Future) else told(one) for one in answers]


async def execute(participant: RemoteParticipant, name: str) -> Mapping[str, str]:
    wanted = Command("inventory", "deduct-stock", name, DeductStock((Line("lamp", 1),)))
    deadline = Deadline.after(HANGS_SECONDS, CLOCK.monotonic())
    return await participant.execute(wanted, CommandContext(name, wanted.name, "do", 1, deadline))


async def outcome(asking: Any) -> object:
    try:
        return await asking
    except DockyardError as error:
        return error


async def test_each_is_answered_by_itself_and_the_slow_one_when_it_is_ready(
    peer: grpc.aio.Channel, warehouse: Warehouse
) -> None:
    exchange = exchange_with(peer)
    first, slow, third = await ask(exchange, "a", "slow", "c")
    assert (first, third) == ("a", "c")
    assert not slow.done()
    assert await ask(exchange, "d") == ["d"]
    warehouse.open.set()
    assert told(await slow) == "slow"


async def test_where_nobody_waits_for_others_all_are_answered_together(warehouse: Warehouse) -> None:
    patient = Warehouse(slow_seconds_max=float("inf"))
    async with serve_grpc(SERVICE, patient.add_to) as (_, peer), asyncio.TaskGroup() as group:
        asked = group.create_task(ask(exchange_with(peer), "a", "slow"))
        await until(lambda: _is(len(patient.asked) == 2))
        patient.open.set()
        assert await asked == ["a", "slow"]


async def _is(true: bool) -> bool:
    return true


async def test_a_slow_command_keeps_no_other_one_of_its_participant(
    peer: grpc.aio.Channel, warehouse: Warehouse
) -> None:
    participant = participant_behind(peer)
    async with asyncio.TaskGroup() as group:
        slow = group.create_task(execute(participant, "slow"))
        await until(lambda: _is(bool(warehouse.asked)))
        await execute(participant, "fast")
        assert not slow.done()
        warehouse.open.set()
    await participant.drain()


async def test_who_gives_up_ends_the_stream_for_nobody_else(peer: grpc.aio.Channel, warehouse: Warehouse) -> None:
    exchange = exchange_with(peer)
    patient = Warehouse(slow_seconds_max=float("inf"))
    async with serve_grpc(SERVICE, patient.add_to) as (_, other):
        await other.channel_ready()
        exchange = exchange_with(other)
        with pytest.raises(InDoubt) as raised:
            await ask(exchange, "slow", seconds=0.05)
        assert raised.value.code == "grpc-deadline-exceeded"
        assert await ask(exchange, "b") == ["b"]
    # The server must report the command as slow before this deadline, so connect first and leave it time.
    await peer.channel_ready()
    (slow,) = await ask(exchange_with(peer), "slow", seconds=2.0)
    await asyncio.wait({slow}, timeout=HANGS_SECONDS / 4)
    error = slow.exception()
    assert isinstance(error, InDoubt)
    assert (error.code, error.retry_after_seconds) == ("request-in-progress", 0.25)


async def test_streams_that_nobody_waits_for_leave_room_for_others(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(grpc_exchange, "STREAM_SECONDS", 0.0)
    patient = Warehouse(slow_seconds_max=float("inf"))
    async with serve_grpc(SERVICE, patient.add_to) as (_, peer):
        await peer.channel_ready()
        exchange = exchange_with(peer)
        for number in range(STREAMS_MAX + 4):
            assert isinstance(await outcome(ask(exchange, f"slow-{number}", seconds=0.05)), InDoubt)
        assert await ask(exchange, "a") == ["a"]


async def test_a_server_that_leaves_answers_first_and_waits_for_nobody_who_is_silent(warehouse: Warehouse) -> None:
    leaving, _ = create_server([SERVICE], warehouse.add_to)
    port = leaving.add_insecure_port("127.0.0.1:0")
    await leaving.start()
    async with channel(f"127.0.0.1:{port}") as peer, asyncio.TaskGroup() as group:
        exchange = exchange_with(peer)
        health: Any = health_pb2_grpc.HealthStub(peer)
        watched = health.Watch(health_pb2.HealthCheckRequest())
        await watched.read()
        (slow,) = await ask(exchange, "slow")
        stopping = group.create_task(leaving.stop(HANGS_SECONDS / 2))
        assert isinstance(await outcome(until_refused(exchange)), StreamLost | Unavailable)
        assert not stopping.done()
        warehouse.open.set()
        assert told(await slow) == "slow"
        done, _ = await asyncio.wait({stopping}, timeout=HANGS_SECONDS / 4)
        assert done
        assert await watched.code() is grpc.StatusCode.OK


async def until_refused(exchange: Exchange) -> None:
    async with asyncio.timeout(HANGS_SECONDS):
        while True:
            await ask(exchange, "more")


async def test_a_command_whose_server_dies_is_sent_to_the_next_one(warehouse: Warehouse) -> None:
    lost = Warehouse(slow_seconds_max=float("inf"))
    dying, _ = create_server([SERVICE], lost.add_to)
    port = dying.add_insecure_port("127.0.0.1:0")
    await dying.start()
    warehouse.open.set()
    async with (
        serve_grpc(SERVICE, warehouse.add_to) as (other, _),
        channel(f"ipv4:127.0.0.1:{port},{other}") as peer,
        asyncio.TaskGroup() as group,
    ):
        participant = participant_behind(peer)
        asked: list[asyncio.Task[Any]] = []
        async with asyncio.timeout(HANGS_SECONDS):
            while not lost.asked:
                asked.append(group.create_task(execute(participant, f"slow-{len(asked)}")))
                await asyncio.wait(asked, timeout=0.05)
        await dying.stop(0)
    assert lost.asked[0] in warehouse.asked


async def test_a_command_succeeds_after_the_network_reset_the_connection(warehouse: Warehouse) -> None:
    async with serve_grpc(SERVICE, warehouse.add_to) as (address, _):
        network = Edge(("127.0.0.1", int(address.rpartition(":")[2])))
        await network.open()
        async with channel(f"127.0.0.1:{network.port}") as peer:
            participant = participant_behind(peer)
            await execute(participant, "before")
            await network.reset()
            assert await execute(participant, "after") == {}
        await network.cut()


async def test_a_participant_that_is_not_there_was_not_asked() -> None:
    with closed_port() as port:
        async with channel(f"127.0.0.1:{port}") as peer:
            assert type(await outcome(ask(exchange_with(peer), "a"))) is Unavailable


async def test_how_far_a_peers_clock_is_ahead_is_measured_and_changes_nothing() -> None:
    ahead = Warehouse(clock=ManualClock(CLOCK.now() + timedelta(minutes=10)))
    async with serve_grpc(SERVICE, ahead.add_to) as (_, peer):
        assert await execute(participant_behind(peer), "a") == {}
    skew = metrics.REGISTRY.get_sample_value(names.METRIC_CLOCK_SKEW_SECONDS, {"peer": "inventory"})
    assert skew == pytest.approx(600, abs=HANGS_SECONDS)


async def test_processes_with_one_name_take_turns(warehouse: Warehouse, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(grpc_exchange, "STREAM_SECONDS", 0.0)
    other = Warehouse()
    async with (
        serve_grpc(SERVICE, warehouse.add_to) as (first, _),
        serve_grpc(SERVICE, other.add_to) as (second, _),
        channel(f"ipv4:{first},{second}") as peer,
        asyncio.timeout(HANGS_SECONDS),
    ):
        exchange = exchange_with(peer)
        while not (warehouse.asked and other.asked):
            assert await ask(exchange, "a", "b") == ["a", "b"]


async def test_a_participant_that_stands_still_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "PEER_KEEPALIVE_MS", 100)
    monkeypatch.setattr(server, "PEER_KEEPALIVE_TIMEOUT_MS", 100)
    async with standing_still() as (port, _), channel(f"127.0.0.1:{port}") as peer:
        assert type(await outcome(ask(exchange_with(peer), "a"))) is StreamLost


async def test_what_cannot_be_read_ends_its_stream_with_a_reason(peer: grpc.aio.Channel) -> None:
    raw: Any = peer.stream_stream(f"/{SERVICE}/Execute")
    too_many = inventory_pb2.ExecuteRequest(commands=[inventory_pb2.Command()] * (COMMANDS_MAX + 1))
    for sent in (b"\xff\xff", too_many.SerializeToString()):
        calling = raw()
        await calling.write(sent)
        with pytest.raises(grpc.aio.AioRpcError) as raised:
            await calling.read()
        assert raised.value.code() is grpc.StatusCode.INVALID_ARGUMENT
    assert type(await outcome(ask(exchange_with(peer), *["a"] * (COMMANDS_MAX + 1)))) is Invalid
    assert await ask(exchange_with(peer), "a") == ["a"]


async def test_who_sends_more_than_can_be_had_at_once_is_not_read_until_some_are_answered(
    peer: grpc.aio.Channel, warehouse: Warehouse, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(command_stream, "UNDER_WAY_MAX", 2)
    exchange = exchange_with(peer)
    async with asyncio.TaskGroup() as group:
        asked = [group.create_task(ask(exchange, f"slow-{number}")) for number in range(8)]

        async def has_settled() -> bool:
            done, _ = await asyncio.wait(asked, timeout=0.3)
            return 0 < len(done) == len(warehouse.asked)

        await until(has_settled)
        assert len(warehouse.asked) <= 2 * grpc_exchange.STREAMS
        warehouse.open.set()


async def test_who_takes_no_answers_is_not_read_for_ever(
    peer: grpc.aio.Channel, warehouse: Warehouse, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(command_stream, "UNDER_WAY_MAX", 100)
    calling = inventory_pb2_grpc.InventoryServiceStub(peer).Execute()
    message = inventory_pb2.ExecuteRequest(commands=[command("x" * 128)] * 100)

    async def send() -> None:
        with suppress(asyncio.CancelledError):
            while True:
                await calling.write(message)

    async with asyncio.timeout(HANGS_SECONDS), asyncio.TaskGroup() as group:
        sending, before = group.create_task(send()), -1
        while before != len(warehouse.asked):
            before = len(warehouse.asked)
            await asyncio.wait({sending}, timeout=0.3)
        calling.cancel()


async def test_many_answers_at_once_are_sent_in_several_messages(peer: grpc.aio.Channel) -> None:
    names = [f"a{number}" for number in range(COMMANDS_MAX)]
    assert await ask(exchange_with(peer), *names) == names


async def test_a_stream_that_begins_while_its_server_leaves_ends_too() -> None:
    streams = Streams(lambda *_: _is(True))
    streams.end()

    async def listen(requests: AsyncIterator[Any], _: Any) -> None:
        async for _request in requests:
            pass

    async def silence() -> AsyncIterator[Any]:
        await asyncio.Event().wait()
        yield

    class Caller:
        def peer(self) -> str:
            return "somebody"

    handler: Any = grpc.stream_stream_rpc_method_handler(cast("Any", listen))
    bounded: Any = streams.bounded("test", handler, bytes)
    async with asyncio.timeout(HANGS_SECONDS):
        await bounded.stream_stream(silence(), Caller())
