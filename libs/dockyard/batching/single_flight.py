"""Single flight: concurrent callers with the same key share one execution and its result.

The work outlives its callers. If a caller times out or is cancelled, the work continues, and a retry joins it.
"""

import asyncio
from collections.abc import Awaitable, Callable, Hashable

from dockyard.errors import OverloadedError
from dockyard.request.metadata import RequestMetadata, current_request, set_request_metadata

# Bounds the memory used by work whose callers have gone.
MAX_IN_FLIGHT = 4096


class SingleFlight[R]:
    """A deduplicator of concurrent work: callers with the same key share one task and its result.

    Args:
        name: Used in error messages.
    """

    def __init__(self, name: str) -> None:
        self._name = name
        self._in_flight: dict[Hashable, asyncio.Task[R]] = {}

    async def run(self, key: Hashable, work: Callable[[], Awaitable[R]]) -> R:
        """Return the result of the task in flight for this key, starting `work` as that task if there is none.

        Raises:
            OverloadedError: If a new task would exceed `MAX_IN_FLIGHT`.
            Exception: The error that the task raised.
        """
        task = self._in_flight.get(key)
        if task is None:
            if len(self._in_flight) >= MAX_IN_FLIGHT:
                raise OverloadedError(
                    f"{self._name} has {MAX_IN_FLIGHT} calls in flight; retry later",
                    retry_after_seconds=1.0,
                )

            task = asyncio.get_running_loop().create_task(_run_detached(work))
            self._in_flight[key] = task
            task.add_done_callback(lambda done: self._on_done(key, done))

        return await asyncio.shield(task)

    async def drain(self) -> None:
        """Wait until every in-flight task has finished."""
        while self._in_flight:
            await asyncio.wait(list(self._in_flight.values()))

    def _on_done(self, key: Hashable, task: asyncio.Task[R]) -> None:
        del self._in_flight[key]
        if not task.cancelled():
            task.exception()  # Prevents asyncio's "exception was never retrieved" log if no caller is left.


async def _run_detached[R](work: Callable[[], Awaitable[R]]) -> R:
    # The task is shared, so it keeps the first caller's priority but not its deadline.
    set_request_metadata(RequestMetadata(priority=current_request().priority))
    return await work()
