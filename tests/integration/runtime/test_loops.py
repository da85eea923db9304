"""Every loop that a service registers outlives every error that its clients can raise, wherever it waits."""

import asyncio
import socket
from collections.abc import AsyncIterator, Generator, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from functools import partial
from typing import Any

import asyncpg
import grpc
import pytest
import redis.exceptions
import sqlalchemy.exc

from libs.edge.serve import Entrances
from libs.kernel.errors import Conflict, InDoubt, Overloaded, Unavailable
from libs.messaging.consumer import Consumer
from libs.messaging.relay import Relay
from libs.messaging.topics import TOPICS
from libs.runtime.clock import SystemClock
from libs.runtime.loops import KeptLoop, Loop, named
from libs.runtime.restarts import RestartPolicy
from libs.topology import SERVICES
from services.inventory import main as inventory
from services.inventory.config import InventorySettings
from services.order import main as order
from services.order.config import OrderSettings
from services.payment import main as payment
from services.payment.config import PaymentSettings
from services.psp import main as psp
from services.psp.config import PspSettings
from services.shipping import main as shipping
from services.shipping.config import ShippingSettings
from tests.cards import PRIVATE_KEY, PUBLIC_KEY
from tests.conftest import MakeDatabase
from tests.integration.edge.serving import closed_port
from tests.redis_keys import NAMESPACE
from tests.waiting import HANGS_SECONDS

AT_ONCE = RestartPolicy(first_delay_seconds=0.001, delay_seconds_max=0.001)
MOMENT_SECONDS = 0.01
# Nobody listens at the peers' address: their clients have errors of their own to add.
BUILDS: dict[str, Any] = {
    "order": (order, OrderSettings, ("inventory_address", "payment_address", "shipping_address")),
    "inventory": (inventory, InventorySettings, ("coordinator_address",)),
    "payment": (payment, PaymentSettings, ("coordinator_address",)),
    "shipping": (shipping, ShippingSettings, ("coordinator_address",)),
    "psp": (psp, PspSettings, ()),
}


def errors() -> list[BaseException]:
    """One of every class that our clients raise, and of what bugs in them or in us raise."""
    return [
        ConnectionResetError("Connection reset by peer"),
        BrokenPipeError("Broken pipe"),
        ConnectionRefusedError("Connection refused"),
        TimeoutError(),
        socket.gaierror("Name or service not known"),
        OSError(28, "No space left on device"),
        EOFError(),
        RuntimeError("unable to perform operation on <TCPTransport closed=True reading=False>; the handler is closed"),
        asyncpg.ConnectionDoesNotExistError("connection was closed in the middle of operation"),
        asyncpg.InterfaceError("cannot perform operation: another operation is in progress"),
        asyncpg.InternalClientError("got result for unknown protocol state 3"),
        asyncpg.CannotConnectNowError("the database system is starting up"),
        asyncpg.TooManyConnectionsError("sorry, too many clients already"),
        asyncpg.DiskFullError("could not extend file"),
        asyncpg.UndefinedTableError("relation does not exist"),
        sqlalchemy.exc.TimeoutError("QueuePool limit reached"),
        sqlalchemy.exc.InvalidRequestError("this connection is closed"),
        redis.exceptions.ConnectionError("Connection closed by server."),
        redis.exceptions.TimeoutError("Timeout reading from socket"),
        redis.exceptions.BusyLoadingError("Redis is loading the dataset in memory"),
        redis.exceptions.ReadOnlyError("You can't write against a read only replica."),
        redis.exceptions.OutOfMemoryError("command not allowed when used memory > 'maxmemory'."),
        redis.exceptions.ResponseError("NOGROUP No such key"),
        redis.exceptions.InvalidResponse("Protocol Error"),
        grpc.aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, grpc.aio.Metadata(), grpc.aio.Metadata()),
        grpc.aio.UsageError("Channel is closed."),
        asyncio.InvalidStateError("invalid state"),
        asyncio.CancelledError("cancelled by a client, not by us"),
        ExceptionGroup("from a group of tasks", [OSError(), RuntimeError()]),
        Unavailable("nobody is there"),
        Overloaded("everybody is busy"),
        InDoubt("the answer was lost"),
        Conflict("somebody was faster"),
        AssertionError("a bug of ours"),
        KeyError("another"),
    ]


class Hostile:
    """A loop into which one error after the other is thrown where it waits: at once, or when it has waited a little."""

    def __init__(self, loop: Loop, thrown: Sequence[BaseException]) -> None:
        self._loop = loop
        self._left = [*reversed(thrown)]
        self._waits = 0
        self.survived = asyncio.Event()

    async def run(self) -> None:
        await self

    def __await__(self) -> Generator[Any, Any, None]:
        steps = self._loop().__await__()
        step = partial(steps.send, None)
        while True:
            try:
                waits_for = step()
            except StopIteration:
                return
            try:
                # Of each four waits one fails before anything could come of it.
                self._waits += 1
                if self._waits % 4 or not self._left:
                    yield from self._a_little(waits_for)
                over = waits_for is None or waits_for.done()
                step = partial(steps.send, None) if over else partial(steps.throw, self._left.pop())
            except BaseException as cancelled:  # noqa: BLE001  (it is passed on, as a plain await would)
                self._left.clear()
                step = partial(steps.throw, cancelled)

    def _a_little(self, waits_for: "asyncio.Future[Any] | None") -> Generator[Any, Any, None]:
        """Waits until it is there, while there are errors left no longer than a moment."""
        if waits_for is None:
            yield
            return
        # The future was handed over to be waited for; we do so in its place.
        waits_for._asyncio_future_blocking = False
        if not self._left:
            self.survived.set()
        yield from asyncio.wait([waits_for], timeout=MOMENT_SECONDS if self._left else None).__await__()


@asynccontextmanager
async def built(name: str, database_url: str, redis_url: str, port: int) -> AsyncIterator[Entrances]:
    module, settings, peers = BUILDS[name]
    given: dict[str, Any] = {
        "database_url": database_url,
        "http_port": 1,
        "admin_http_port": 1,
        **dict.fromkeys(peers, f"127.0.0.1:{port}"),
    }
    if name != "psp":
        given |= {"redis_url": redis_url, "redis_namespace": NAMESPACE}
    if name == "payment":
        given |= {"psp_url": f"http://127.0.0.1:{port}", "card_private_keys": PRIVATE_KEY}
    if name == "order":
        given["card_public_key"] = PUBLIC_KEY
    build: AbstractAsyncContextManager[Entrances] = module.PROCESS.build(settings(**given))
    async with build as entrances:
        yield entrances


@pytest.mark.parametrize("name", BUILDS)
async def test_no_error_of_a_client_ends_a_loop(name: str, make_database: MakeDatabase, clean_redis: str) -> None:
    url = await make_database(name, BUILDS[name][0].MIGRATIONS)
    with closed_port() as port:
        async with built(name, url, clean_redis, port) as entrances, asyncio.TaskGroup() as group:
            loops = {kind: Hostile(loop, errors()) for kind, loop in named(entrances.loops).items()}
            kept = [
                group.create_task(KeptLoop(kind, loop.run, SystemClock(), policy=AT_ONCE).run())
                for kind, loop in loops.items()
            ]
            async with asyncio.timeout(HANGS_SECONDS):
                for loop in loops.values():
                    await loop.survived.wait()
            assert not any(task.done() for task in kept)
            for task in kept:
                task.cancel()


async def test_who_publishes_and_who_reads_is_who_the_list_of_topics_names(
    make_database: MakeDatabase, clean_redis: str
) -> None:
    sources, groups = set(), set()
    with closed_port() as port:
        for name in BUILDS:
            async with built(
                name, await make_database(name, BUILDS[name][0].MIGRATIONS), clean_redis, port
            ) as entrances:
                kept = [getattr(loop, "__self__", None) for loop in entrances.loops]
                sources |= {one._source for one in kept if isinstance(one, Relay)}
                groups |= {one._group for one in kept if isinstance(one, Consumer)}
    assert sources == {source for topic in TOPICS.values() for source in topic.sources}
    assert groups == {group for topic in TOPICS.values() for group in topic.readers}


def test_every_service_is_tried() -> None:
    assert {service.name for service in SERVICES} == BUILDS.keys()
