"""Callers who come when a test says so, and leave with it."""

import asyncio
from collections.abc import Coroutine
from typing import Any, Self


class ConcurrentClients:
    """Everybody who was sent and still waits when the block ends gives up."""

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
        """Whether anybody has not been served yet."""
        return bool(self._tasks)

    def spawn(self, coroutine: Coroutine[Any, Any, None]) -> "asyncio.Task[None]":
        """Somebody comes."""
        task = self._group.create_task(coroutine)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def run_until_idle(self) -> None:
        """Everybody has gone as far as he can for now."""
        for _ in range(5):
            await asyncio.sleep(0)
