"""The supervisor's readiness and liveness probes. Each opens a new connection, and returns False after a timeout."""

import asyncio
from contextlib import closing

import asyncpg
import httpx

# Redis's client would take a third of the import time of `dockyard up`.
lazy from redis.asyncio import Redis, RedisError

from dockyard_cli.system import HOST

TIMEOUT_SECONDS = 2.0
# The first bytes that an HTTP/2 client sends (RFC 9113 §3.4).
HTTP2_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"


async def is_healthy(port: int) -> bool:
    """Return whether a service or the console passes its liveness check."""
    return await _get(port, "/healthz") is not None


async def is_ready(port: int, pid: int) -> bool:
    """Return whether the process `pid` is ready. In a rolling restart, its predecessor listens on the same port."""
    response = await _get(port, "/readyz")
    return response is not None and f'"pid":{pid},' in response.text


async def postgres_responds(url: str) -> bool:
    """Return whether PostgreSQL accepts or refuses a login."""
    try:
        connection = await asyncpg.connect(url, ssl=False, timeout=TIMEOUT_SECONDS)
        await connection.close(timeout=TIMEOUT_SECONDS)
    except OSError, asyncpg.InterfaceError, asyncpg.PostgresConnectionError:
        return False
    except asyncpg.PostgresError:
        # A server that is recovering, or has no free connection, must not be restarted.
        return True
    return True


async def redis_responds(url: str) -> bool:
    """Return whether Redis responds to PING."""
    try:
        async with asyncio.timeout(TIMEOUT_SECONDS), Redis.from_url(url) as client:
            return bool(await client.ping())
    except OSError, RedisError:
        return False


async def grpc_responds(port: int) -> bool:
    """Return whether a gRPC server responds to a new connection.

    A gRPC channel would start threads, after which the supervisor could not safely fork the services (ADR 34).
    """
    try:
        async with asyncio.timeout(TIMEOUT_SECONDS):
            reader, writer = await asyncio.open_connection(HOST, port)
            with closing(writer):
                writer.write(HTTP2_PREFACE)
                return bool(await reader.read(1))
    except OSError:
        return False


async def _get(port: int, path: str) -> httpx.Response | None:
    """Return a successful response, or None. The request is plain HTTP, so the client loads no certificates."""
    try:
        async with httpx.AsyncClient(
            timeout=TIMEOUT_SECONDS,
            trust_env=False,
            verify=False,  # noqa: S501
        ) as client:
            response = await client.get(f"http://{HOST}:{port}{path}")
            return response.raise_for_status()
    except OSError, httpx.HTTPError:
        return None
