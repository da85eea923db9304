"""A clock and a participant client that simulate a process freeze, such as SIGSTOP or a paused container."""

import asyncio
from datetime import datetime
from typing import Any

from dockyard.saga.declaration.definition import Activity
from dockyard.saga.steps.invoker import ActivityAttempt, SagaParticipant
from tests.support.fakes.manual_clock import ManualClock


class FreezableProcessClock:
    """A clock for one simulated process, whose sleeps do not return while the process is frozen.

    Time keeps passing during a freeze, and commands that were already sent still arrive.
    """

    def __init__(self, clock: ManualClock) -> None:
        self._clock = clock
        self._running = asyncio.Event()
        self.thaw()

    def freeze(self) -> None:
        self._running.clear()

    def thaw(self) -> None:
        self._running.set()

    async def wait_until_running(self) -> None:
        """Wait until the simulated process is not frozen."""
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
    """A simulated client for saga commands that sends and receives nothing while its process is frozen."""

    def __init__(self, participant: SagaParticipant, process: FreezableProcessClock) -> None:
        self._participant = participant
        self._process = process

    async def execute(self, activity: Activity, attempt: ActivityAttempt) -> Any:
        await self._process.wait_until_running()
        try:
            return await self._participant.execute(activity, attempt)
        finally:
            await self._process.wait_until_running()
