"""Tests that every service's background tasks survive client library errors injected at their await points."""

import asyncio
import inspect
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

from dockyard.clock import SystemClock
from dockyard.errors import ConflictError, InDoubtError, OverloadedError, UnavailableError
from dockyard.messaging.consumer import Consumer
from dockyard.messaging.relay import OutboxRelay
from dockyard.process.background_tasks import BackgroundTask, SupervisedTask, assign_task_names
from dockyard.process.restart_policy import RestartPolicy
from dockyard.service.serve import ServiceComponents, load_definition
from shop.service_names import PARTICIPANTS
from tests.support.server_processes import NAMESPACE
from tests.support.shop_settings import PRIVATE_KEY, PUBLIC_KEY
from tests.support.shop_system import SERVICES, migrations_of
from tests.support.shop_topics import list_topics
from tests.support.socket_servers import closed_port
from tests.support.temp_databases import DatabaseFactory
from tests.support.tokens import ISSUER
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

IMMEDIATE_RESTART = RestartPolicy(initial_delay_seconds=0.001, max_delay_seconds=0.001)
INJECTION_DELAY_SECONDS = 0.01
# For each service: its gRPC peers. The addresses point to a closed port, so
# the gRPC clients raise real errors too.
SERVICE_CASES: dict[str, Any] = {
    "order": PARTICIPANTS,
    **dict.fromkeys(("cart", *PARTICIPANTS), ("order",)),
    "reports": (),
}


def client_errors() -> list[BaseException]:
    """Return one instance of each error that a client library, or a bug, can raise in a background task."""
    return [
        ConnectionResetError("Connection reset by peer"),
        BrokenPipeError("Broken pipe"),
        ConnectionRefusedError("Connection refused"),
        TimeoutError(),
        socket.gaierror("Name or service not known"),
        OSError(28, "No space left on device"),
        EOFError(),
        RuntimeError(
            "unable to perform operation on <TCPTransport closed=True reading=False>; the handler is closed"
        ),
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
        asyncio.CancelledError("cancelled inside a client library"),
        ExceptionGroup("task group failed", [OSError(), RuntimeError()]),
        UnavailableError("the peer is down"),
        OverloadedError("the peer is overloaded"),
        InDoubtError("the response was lost"),
        ConflictError("concurrent update"),
        AssertionError("a bug"),
        KeyError("another bug"),
    ]


class BackgroundTaskErrorInjector:
    """Test wrapper that throws a series of errors into a background task at its await points.

    Each error is thrown either immediately or after a short wait. `survived` is set when the task is still running
    after the last error.
    """

    def __init__(self, target: BackgroundTask, errors: Sequence[BaseException]) -> None:
        self._target = target
        self._remaining_errors = [*reversed(errors)]
        self._await_count = 0
        self.survived = asyncio.Event()

    async def run(self) -> None:
        await self

    def __await__(self) -> Generator[Any, Any]:
        steps = self._target().__await__()
        step = partial(steps.send, None)
        while True:
            try:
                awaited = step()
            except StopIteration:
                return
            try:
                # Every fourth await fails immediately, before its future has had time to complete.
                self._await_count += 1
                if self._await_count % 4 or not self._remaining_errors:
                    yield from self._wait_briefly(awaited)
                is_done = awaited is None or awaited.done()
                step = (
                    partial(steps.send, None)
                    if is_done
                    else partial(steps.throw, self._remaining_errors.pop())
                )
            except BaseException as cancelled:  # noqa: BLE001  # thrown into the task, as a plain await would do
                self._remaining_errors.clear()
                step = partial(steps.throw, cancelled)

    def _wait_briefly(self, awaited: asyncio.Future[Any] | None) -> Generator[Any, Any]:
        """Wait for the future that the wrapped task awaits, but only briefly while errors remain to inject."""
        if awaited is None:
            yield
            return
        # The task yielded this future to the event loop. Reset its flag as the loop would, and wait for it here.
        awaited._asyncio_future_blocking = False
        if not self._remaining_errors:
            self.survived.set()
        yield from asyncio.wait(
            [awaited], timeout=INJECTION_DELAY_SECONDS if self._remaining_errors else None
        ).__await__()


@asynccontextmanager
async def build_service(
    name: str, database_url: str, redis_url: str, port: int
) -> AsyncIterator[ServiceComponents]:
    definition, peers = load_definition(name), SERVICE_CASES[name]
    values: dict[str, Any] = {
        "database_url": database_url,
        "http_port": 1,
        "admin_http_port": 1,
        "peers": {"psp": f"http://127.0.0.1:{port}", **dict.fromkeys(peers, f"127.0.0.1:{port}")},
    }
    values |= {
        "redis_url": redis_url,
        "redis_namespace": NAMESPACE,
        "auth_development_key": ISSUER.public_key,
    }
    if name == "cart":
        values["peers"] = {"order": f"http://127.0.0.1:{port}"}
    if name == "reports":
        values["follows"] = {"order": f"127.0.0.1:{port}"}
    if name == "payment":
        values |= {"card_private_keys": PRIVATE_KEY, "psp_api_key": "unused"}
    if name == "order":
        values["card_public_key"] = PUBLIC_KEY
    build: AbstractAsyncContextManager[ServiceComponents] = definition.build(
        definition.settings(**values)
    )
    async with build as components:
        yield components


@pytest.mark.sweep_except("order", "payment")
@pytest.mark.parametrize("name", SERVICE_CASES)
async def test_background_tasks_survive_every_client_error(
    name: str, make_database: DatabaseFactory, clean_redis: str
) -> None:
    url = await make_database(name, migrations_of(name))
    with closed_port() as port:
        async with (
            build_service(name, url, clean_redis, port) as components,
            asyncio.TaskGroup() as group,
        ):
            injectors = {
                task_name: BackgroundTaskErrorInjector(target, client_errors())
                for task_name, target in assign_task_names(components.background_tasks).items()
            }
            tasks = [
                group.create_task(
                    SupervisedTask(
                        task_name, target.run, SystemClock(), policy=IMMEDIATE_RESTART
                    ).run()
                )
                for task_name, target in injectors.items()
            ]
            async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
                for target in injectors.values():
                    await target.survived.wait()
            assert not any(task.done() for task in tasks)
            for task in tasks:
                task.cancel()


async def test_relays_and_consumers_match_the_declared_topics(
    make_database: DatabaseFactory, clean_redis: str
) -> None:
    sources, groups = set(), set()
    with closed_port() as port:
        for name in SERVICE_CASES:
            async with build_service(
                name, await make_database(name, migrations_of(name)), clean_redis, port
            ) as components:
                owners = [
                    getattr(inspect.unwrap(target), "__self__", None)
                    for target in components.background_tasks
                ]
                sources |= {owner._source for owner in owners if isinstance(owner, OutboxRelay)}
                groups |= {owner._group for owner in owners if isinstance(owner, Consumer)}
    assert sources == {source for topic in list_topics() for source in topic.publishers}
    assert groups == {
        topic.consumer_group(name) for topic in list_topics() for name in topic.subscribers
    }


def test_every_service_is_covered() -> None:
    without_own_tasks = {"psp", "storefront"}
    assert {service.name for service in SERVICES} - without_own_tasks == SERVICE_CASES.keys()
