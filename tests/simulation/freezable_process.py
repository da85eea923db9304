"""Processes that can be frozen while time goes on, as by SIGSTOP, a paused container or a host that swaps."""

import asyncio
from datetime import datetime
from typing import Any

from libs.saga.definition import Command
from libs.saga.step_invoker import CommandContext
from tests.fakes.manual_clock import ManualClock
from tests.simulation.fake_participant import FakeParticipant


class FreezableProcess:
    """What one process runs on. Frozen it does nothing, and time goes on; what it had sent arrives."""

    def __init__(self, clock: ManualClock) -> None:
        self._clock = clock
        self._running = asyncio.Event()
        self.thaw()

    def freeze(self) -> None:
        self._running.clear()

    def thaw(self) -> None:
        self._running.set()

    async def wait_until_running(self) -> None:
        """Returns when the process may go on."""
        await self._running.wait()

    def now(self) -> datetime:
        return self._clock.now()

    def unix_ms(self) -> int:
        return self._clock.unix_ms()

    def monotonic(self) -> float:
        return self._clock.monotonic()

    async def sleep(self, seconds: float) -> None:
        await self._clock.sleep(seconds)
        await self.wait_until_running()


class FreezableParticipantClient:
    """The shop, as a process that may be frozen hears it."""

    def __init__(self, shop: FakeParticipant, process: FreezableProcess) -> None:
        self._shop = shop
        self._process = process

    async def execute(self, command: Command, context: CommandContext) -> Any:
        await self._process.wait_until_running()
        try:
            return await self._shop.execute(command, context)
        finally:
            await self._process.wait_until_running()
