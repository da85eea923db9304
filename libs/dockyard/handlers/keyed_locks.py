"""Locks in memory, one for each key, such as an idempotency key or the name of a row."""

import asyncio
from bisect import insort
from collections.abc import AsyncIterator, Hashable
from contextlib import asynccontextmanager
from typing import NamedTuple


class KeyedLocks:
    """One lock for each key that is in use."""

    def __init__(self) -> None:
        # The first entry of a key has its lock.
        self._turns: dict[Hashable, list[_Turn]] = {}

    @property
    def is_in_use(self) -> bool:
        """Whether the lock of any key is held."""
        return bool(self._turns)

    @asynccontextmanager
    async def hold(self, key: Hashable, rank: str = "") -> AsyncIterator[None]:
        """Hold the lock of a key. Waiters get it in the order of their rank, then of arrival."""
        turns = self._turns.setdefault(key, [])
        turn = _Turn(rank, asyncio.Event())
        behind_holder = 1 if turns else 0
        insort(turns, turn, lo=behind_holder, key=lambda other: other.rank)

        try:
            if turns[0] is not turn:
                await turn.has_lock.wait()
            yield
        finally:
            turns.remove(turn)
            if turns:
                turns[0].has_lock.set()
            else:
                del self._turns[key]


class _Turn(NamedTuple):
    rank: str
    has_lock: asyncio.Event
