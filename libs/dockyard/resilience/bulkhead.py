"""A bulkhead: a limit on concurrent calls to one dependency, so that it cannot stall the process if it hangs.

See Nygard, "Release It!", and docs/patterns.md.
"""

import asyncio

from dockyard.errors import OverloadedError, UnavailableError
from dockyard.request.metadata import Priority, current_request

# A waiting call costs a few kilobytes.
WAITING_MAX = 4096


class Bulkhead:
    """A bulkhead: an async context manager that limits concurrent calls to one dependency and queues the rest.

    Raises:
        OverloadedError: On entry, if the queue is full or a sheddable request would have to wait.
        UnavailableError: On entry, if the request expired while it waited.
    """

    def __init__(self, peer: str, calls_max: int, waiting_max: int = WAITING_MAX) -> None:
        self._peer = peer
        self._slots = asyncio.Semaphore(calls_max)
        self._waiting = 0
        self._waiting_max = waiting_max

    async def __aenter__(self) -> None:
        if not self._slots.locked():
            await self._slots.acquire()
            return
        if self._waiting >= self._waiting_max or current_request().priority is Priority.SHEDDABLE:
            raise OverloadedError(f"too many calls to {self._peer} are in flight; retry later", retry_after_seconds=1.0)
        self._waiting += 1
        try:
            await self._slots.acquire()
        finally:
            self._waiting -= 1
        try:
            current_request().raise_if_expired()
        except UnavailableError:
            self._slots.release()
            raise

    async def __aexit__(self, *_: object) -> None:
        self._slots.release()
