"""Hostile HTTP clients that send oversized or deeply nested requests from a single machine.

The attacker has a customer's token, so that its requests are not rejected before they are validated.
"""

import asyncio
import json
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import suppress

from lab.load.http_client import encode_post

HUGE_BYTES = 60_000_000
CHUNK_BYTES = 1_000_000
BODIES_PER_SECOND = 6
NESTED_LEVELS = 100_000
# The time limit for sending one request and reading its response.
RESPONSE_TIMEOUT_SECONDS = 5.0

LINE = {"sku": "lamp", "quantity": 1}
UNKNOWN_KEYS = {"lines": [LINE | {f"k{number}": 0 for number in range(230)}] * 100}
EMPTY_LINES = b'{"lines":[' + b"{}," * 79_999 + b"{}]}"

Attack = Callable[[str, int, str], Awaitable[None]]


async def send(host: str, port: int, chunks: Iterable[bytes]) -> None:
    """Send raw bytes on a new TCP connection and read the response, ignoring connection errors and timeouts."""
    with suppress(OSError, TimeoutError):
        reader, writer = await asyncio.open_connection(host, port)
        try:
            async with asyncio.timeout(RESPONSE_TIMEOUT_SECONDS):
                for chunk in chunks:
                    writer.write(chunk)
                    await writer.drain()
                response = await reader.read(65536)
                assert not response.startswith((b"HTTP/1.1 401", b"HTTP/1.1 403")), response
        finally:
            writer.transport.abort()


def oversized_request_attack(request_line: str, last_header: str) -> Attack:
    """Return an attack that sends one request after another, each with 60 MB of padding after `last_header`."""

    async def attack(host: str, port: int, token: str) -> None:
        start = f"{request_line}\r\nHost: {host}\r\nAuthorization: Bearer {token}\r\n{last_header}"
        chunks = [start.encode(), *[b"a" * CHUNK_BYTES] * (HUGE_BYTES // CHUNK_BYTES)]
        while True:
            await send(host, port, chunks)

    return attack


def repeated_body_attack(body: bytes) -> Attack:
    async def attack(host: str, port: int, token: str) -> None:
        request = encode_post(host, "/v1/orders", body, key="attack", token=token)
        async with asyncio.TaskGroup() as group:
            while True:
                group.create_task(send(host, port, [request]))
                await asyncio.sleep(1 / BODIES_PER_SECOND)

    return attack


ATTACKS: Mapping[str, Attack] = {
    "headers of 60 MB": oversized_request_attack("GET /healthz HTTP/1.1", "A: "),
    "bodies of 60 MB": oversized_request_attack("POST /v1/orders HTTP/1.1", f"Content-Length: {HUGE_BYTES}\r\n\r\n"),
    "unknown keys": repeated_body_attack(json.dumps(UNKNOWN_KEYS, separators=(",", ":")).encode()),
    "80,000 lines": repeated_body_attack(EMPTY_LINES),
    "100,000 levels": repeated_body_attack(b"[" * NESTED_LEVELS),
}


async def run_attack(attack: str, host: str, port: int, token: str, seconds: float) -> None:
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await ATTACKS[attack](host, port, token)
