"""Tests that the broker translates Redis client errors to `UnavailableError`, so that its callers retry later."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from typing import Any

import hiredis
import pytest
from redis.asyncio import ConnectionPool, Redis
from redis.exceptions import RedisError

from dockyard.errors import UnavailableError
from dockyard.messaging.redis_streams import RedisStreamsBroker
from tests.framework.messaging.harness import make_event
from tests.support.server_processes import NAMESPACE

STREAM = "trips:trips:0"


class FailingRedisConnectionPool(ConnectionPool):
    """A fake Redis connection pool that always raises a preset error instead of returning a connection."""

    def __init__(self, error: BaseException) -> None:
        super().__init__()
        self._error = error

    async def get_connection(self, *_: Any, **__: Any) -> Any:
        raise self._error


CALLS: dict[str, Callable[[RedisStreamsBroker], Awaitable[object]]] = {
    "describe_streams": lambda broker: broker.describe_streams({STREAM: ["g"]}),
    "reset_stream": lambda broker: broker.reset_stream(STREAM, "w", 0),
    "publish": lambda broker: broker.publish({STREAM: (0, [make_event("e1", "trip_1")])}),
    "trim": lambda broker: broker.trim({STREAM: 1}),
    "read": lambda broker: broker.read({STREAM: 0}, 1, 0.01),
    "commit_offsets": lambda broker: broker.commit_offsets("g", {STREAM: 1}),
}


def _subclasses(error_type: type[Exception]) -> Iterator[type[Exception]]:
    yield error_type
    for subclass in error_type.__subclasses__():
        yield from _subclasses(subclass)


def _errors() -> Iterator[Exception]:
    """Yield an instance of every `RedisError` subclass, and other errors that the Redis client is known to raise."""
    for error_type in dict.fromkeys(_subclasses(RedisError)):
        yield error_type("1 127.0.0.1:1")  # the format that the cluster errors parse
    yield from (hiredis.ProtocolError("?"), hiredis.ReplyError("?"))
    yield from (ConnectionResetError(), BrokenPipeError(), TimeoutError(), OSError(), EOFError())
    yield RuntimeError(
        "unable to perform operation on <TCPTransport closed=True>; the handler is closed"
    )
    yield from (
        asyncio.InvalidStateError(),
        asyncio.IncompleteReadError(b"", 1),
        asyncio.LimitOverrunError("?", 1),
    )
    yield AttributeError("'NoneType' object has no attribute 'readuntil'")


@pytest.mark.parametrize("call", CALLS)
async def test_every_redis_client_error_becomes_unavailable(call: str) -> None:
    errors = list(_errors())
    assert len(errors) > 30
    for error in errors:
        with pytest.raises(UnavailableError):
            await CALLS[call](
                RedisStreamsBroker(
                    Redis(connection_pool=FailingRedisConnectionPool(error)), NAMESPACE
                )
            )


@pytest.mark.parametrize("call", CALLS)
async def test_cancellation_is_not_translated(call: str) -> None:
    with pytest.raises(asyncio.CancelledError):
        await CALLS[call](
            RedisStreamsBroker(
                Redis(connection_pool=FailingRedisConnectionPool(asyncio.CancelledError())),
                NAMESPACE,
            )
        )


async def test_a_service_starts_while_the_broker_is_unavailable() -> None:
    await RedisStreamsBroker(
        Redis(connection_pool=FailingRedisConnectionPool(ConnectionRefusedError())), NAMESPACE
    ).check("trips", {})
