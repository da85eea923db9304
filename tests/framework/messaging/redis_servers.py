"""Redis servers that a test starts and stops itself, and their fixtures."""

import asyncio
import os
import subprocess
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack
from pathlib import Path

import pytest
from redis.asyncio import Redis

from dockyard.messaging.redis_streams import RedisStreamsBroker
from dockyard_cli.local.ports import free_port
from dockyard_cli.local.redis import find_redis
from dockyard_cli.system import HOST
from tests.support.server_processes import NAMESPACE
from tests.support.waiting import until

STREAM = "trips:trips:0"

RedisServerStarter = Callable[..., Awaitable[int]]


def url(port: int, database: int = 0) -> str:
    return f"redis://{HOST}:{port}/{database}"


async def is_listening(port: int) -> bool:
    try:
        _, writer = await asyncio.open_connection(HOST, port)
    except OSError:
        return False
    writer.close()
    return True


@pytest.fixture
async def closing() -> AsyncIterator[AsyncExitStack]:
    async with AsyncExitStack() as stack:
        yield stack


@pytest.fixture
def start_server(closing: AsyncExitStack, tmp_path: Path) -> RedisServerStarter:
    """Provide an async function that starts a Redis server with extra configuration lines and returns its port."""

    async def start(*directives: str) -> int:
        port = free_port()
        config = tmp_path / f"{port}.conf"
        config.write_text(
            "\n".join(
                [f"bind {HOST}", f"port {port}", 'save ""', f"logfile {port}.log", *directives]
            )
        )
        server = await asyncio.create_subprocess_exec(
            find_redis(os.environ["PATH"]), config, cwd=tmp_path, stdin=subprocess.DEVNULL
        )
        closing.push_async_callback(server.wait)
        closing.callback(server.kill)
        await until(lambda: is_listening(port))
        return port

    return start


async def check(redis_url: str) -> None:
    broker = RedisStreamsBroker.open(redis_url, NAMESPACE)
    try:
        await broker.check("trips", {})
    finally:
        await broker.close()


async def server_port(client: Redis) -> int:
    return int((await client.info("server"))["tcp_port"])


WRITES: dict[str, Callable[[Redis], Awaitable[object]]] = {
    "script": lambda client: client.register_script("return redis.call('SET', KEYS[1], 1)")(
        ["key"]
    ),
    "pipeline": lambda client: RedisStreamsBroker(client, NAMESPACE).commit_offsets(
        "group", {STREAM: 1}
    ),
    "transaction": lambda client: RedisStreamsBroker(client, NAMESPACE).reset_stream(
        STREAM, "writer", 0
    ),
}
