"""A request to change rooms, and a gate at which a test holds its handler."""

import asyncio
from dataclasses import dataclass

from sqlalchemy import text

from dockyard import Transaction
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

SET_FREE = text("UPDATE hotels SET free = :free WHERE name = :name")


@dataclass(frozen=True)
class Rooms:
    hotel: str = "alpha"
    free: int = 0


class Gate:
    """A handler that waits until the gate is opened."""

    def __init__(self) -> None:
        self.opened = asyncio.Event()
        self._arrivals = asyncio.Semaphore(0)

    async def wait(self, tx: Transaction, request: object) -> None:
        self._arrivals.release()
        await self.opened.wait()

    async def until_reached(self, times: int) -> None:
        async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
            for _ in range(times):
                await self._arrivals.acquire()


async def set_free(tx: Transaction, rooms: Rooms) -> None:
    await tx.session.execute(SET_FREE, {"name": rooms.hotel, "free": rooms.free})
