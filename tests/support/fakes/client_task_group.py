"""A task group for simulated clients that a test starts on demand."""

import asyncio
from collections.abc import Coroutine
from typing import Any, Self


class ClientTaskGroup:
    """An async context manager that runs client tasks, and cancels the unfinished ones when the block exits."""

    async def __aenter__(self) -> Self:
        self._tasks: set[asyncio.Task[None]] = set()
        self._group = asyncio.TaskGroup()
        await self._group.__aenter__()
        return self

    async def __aexit__(self, *error: Any) -> None:
        for task in self._tasks:
            task.cancel()
        await self._group.__aexit__(*error)

    @property
    def has_pending(self) -> bool:
        """True if any client task is still running."""
        return bool(self._tasks)

    def spawn(self, coroutine: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Start a simulated client's coroutine as a task, which is cancelled if it still runs when the group exits."""
        task = self._group.create_task(coroutine)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def run_until_idle(self) -> None:
        """Yield to the event loop a few times, so that every client runs until it blocks."""
        for _ in range(5):
            await asyncio.sleep(0)
