"""One run of a piece of work at a time for each key; whoever asks meanwhile gets the same outcome.

The work outlives its callers: one that gives up, or is cancelled, leaves it running for the next who asks.
"""

import asyncio
from collections.abc import Awaitable, Callable, Hashable
from typing import Generic, TypeVar

from libs.kernel.errors import OverloadedError
from libs.runtime.request_context import RequestContext, current_request, set_request_context

R = TypeVar("R")

# Bounds the memory of work that nobody waits for any more.
IN_FLIGHT_MAX = 4096


class SingleFlight(Generic[R]):
    def __init__(self, name: str, in_flight_max: int = IN_FLIGHT_MAX) -> None:
        self._name = name
        self._in_flight_max = in_flight_max
        self._in_flight: dict[Hashable, asyncio.Task[R]] = {}

    async def run(self, key: Hashable, work: Callable[[], Awaitable[R]]) -> R:
        """The outcome of the running work under this key, or of `work` if none runs. Raises what it raises."""
        task = self._in_flight.get(key)
        if task is None:
            if len(self._in_flight) >= self._in_flight_max:
                raise OverloadedError(
                    f"{self._name} has {self._in_flight_max} pieces of work under way", retry_after_seconds=1.0
                )
            task = asyncio.get_running_loop().create_task(_run_detached(work))
            self._in_flight[key] = task
            task.add_done_callback(lambda done: self._on_done(key, done))
        return await asyncio.shield(task)

    def _on_done(self, key: Hashable, task: "asyncio.Task[R]") -> None:
        del self._in_flight[key]
        if not task.cancelled():
            task.exception()  # fetched, so that work nobody waits for does not complain at exit

    async def drain(self) -> None:
        """Returns when nothing runs any more."""
        while self._in_flight:
            await asyncio.wait(list(self._in_flight.values()))


async def _run_detached(work: Callable[[], Awaitable[R]]) -> R:
    # It is nobody's request any more, and matters as much as the one that it was begun for.
    set_request_context(RequestContext(priority=current_request().priority))
    return await work()
