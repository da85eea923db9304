"""The interruption of a gRPC server's calls when it stops."""

import asyncio
import math
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from dockyard.errors import InDoubtError

STOPPED_MESSAGE = "the server stopped before the call had ended"


class ServerStoppedError(InDoubtError):
    """An error for a call that a stopping server has interrupted. It may have had an effect by then."""


class ShutdownTimeout:
    """A timeout that many calls share, and that begins only when their server stops."""

    def __init__(self) -> None:
        self._expires_at: float | None = None
        self._timeouts: set[asyncio.Timeout] = set()

    def start(self, seconds: float) -> None:
        """Interrupt the current and future blocks after `seconds`, unless they are to end earlier already."""
        expires_at = asyncio.get_running_loop().time() + seconds
        self._expires_at = min(expires_at, self._expires_at or math.inf)

        for timeout in self._timeouts:
            if not timeout.expired():
                timeout.reschedule(self._expires_at)

    @asynccontextmanager
    async def limit(self) -> AsyncIterator[None]:
        """Cancel a block when the timeout expires.

        Raises:
            ServerStoppedError: If the block was cancelled, even if it has then returned or raised another error.
        """
        timeout = asyncio.timeout_at(self._expires_at)
        try:
            async with timeout:
                self._timeouts.add(timeout)
                yield
        except Exception as error:
            if not timeout.expired():
                raise
            # The block's own error could claim that the call had no effect.
            raise ServerStoppedError(STOPPED_MESSAGE) from error
        finally:
            self._timeouts.discard(timeout)

        if timeout.expired():
            raise ServerStoppedError(STOPPED_MESSAGE)
