"""The limits on a response's body: its size, its deadline, and its place in the bulkhead. See ADR 9."""

import asyncio
import math
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, aclosing

import httpx

from dockyard.errors import InDoubtError
from dockyard.http.client_errors import TRANSFER_ERRORS, describe_transfer_error, to_http_error
from dockyard.network.http_responses import limit_body


class GuardedResponseBody(httpx.AsyncByteStream):
    """A response body that holds its bulkhead slot until it ends, and reports a stall or a break to the breaker.

    Args:
        peer: The dependency's name in errors.
        stream: The unread body.
        admission: Holds the slot and the breaker's outcome. It is left with the body's error, if there is one.
        timeout_seconds: The time limit for the whole body. It can be infinite.
    """

    def __init__(
        self,
        peer: str,
        stream: httpx.AsyncByteStream,
        admission: AsyncExitStack,
        timeout_seconds: float,
    ) -> None:
        self._peer = peer
        self._stream = stream

        self._ends_at: float | None = None
        if timeout_seconds != math.inf:
            self._ends_at = asyncio.get_running_loop().time() + timeout_seconds

        self._admission = admission
        self._admission.push_async_callback(stream.aclose)

    async def __aiter__(self) -> AsyncIterator[bytes]:
        try:
            async with self._admission:
                chunks = aiter(self._stream)
                while (chunk := await self._read(chunks)) is not None:
                    yield chunk
        except InDoubtError as error:
            raise to_http_error(error, [], is_in_doubt=True, is_read_only=False) from error

    async def aclose(self) -> None:
        """Release the connection and the slot. Closing a body early is not a failure."""
        # Closing may break a read in another task. After `pop_all`, that read reports no failure.
        admission = self._admission.pop_all()
        await admission.aclose()

    async def _read(self, chunks: AsyncIterator[bytes]) -> bytes | None:
        deadline = asyncio.timeout_at(self._ends_at)
        try:
            async with deadline:
                return await anext(chunks, None)
        except TRANSFER_ERRORS as error:
            code = "deadline-exceeded" if deadline.expired() else ""
            raise InDoubtError(
                f"no complete response from {self._peer}: {describe_transfer_error(error)}",
                code=code,
            ) from error


class LimitedResponseBody(httpx.AsyncByteStream):
    """A response body that raises `InDoubtError` if it exceeds a size limit, or cannot be decoded.

    Args:
        peer: The dependency's name in errors.
        stream: The unread body.
        headers: The limit also applies to the body after each `Content-Encoding` in these headers.
        max_bytes: The limit.
    """

    def __init__(
        self, peer: str, stream: httpx.AsyncByteStream, headers: httpx.Headers, max_bytes: int
    ) -> None:
        self._peer = peer
        self._stream = stream
        self._headers = headers
        self._max_bytes = max_bytes

    async def __aiter__(self) -> AsyncIterator[bytes]:
        try:
            async for chunk in limit_body(self._stream, self._headers, self._max_bytes):
                yield chunk
        except httpx.DecodingError as error:
            message = f"the response from {self._peer} cannot be used: {error}"
            raise InDoubtError(message, code="unusable-response") from error

    async def aclose(self) -> None:
        """Release the connection."""
        await self._stream.aclose()


async def read_body(stream: httpx.AsyncByteStream) -> httpx.ByteStream:
    """Read a response's body into memory without decoding it, and release its connection."""
    async with aclosing(stream):
        return httpx.ByteStream(b"".join([chunk async for chunk in stream]))
