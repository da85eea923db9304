"""A call to an outside system has one attempt at a time, although replicas are slow, frozen or killed."""

import asyncio
import copy
from collections.abc import AsyncIterator, Awaitable
from dataclasses import dataclass
from typing import Any

import pytest

from dockyard import InDoubtError
from dockyard.clock import SystemClock
from dockyard.participant.external.calls import IN_FLIGHT_POLL_SECONDS
from dockyard.process.failpoints import arm
from tests.framework.participant.visas import Consulate
from tests.framework.participant.visas_replica import DO, UNDO, Replica, open_replica
from tests.support.waiting import until

PAST_THE_TIMEOUT_SECONDS = 66


class ReplicaClock(SystemClock):
    """A clock that counts the waits for an attempt in flight, and that jumps as that of a frozen process does."""

    def __init__(self) -> None:
        self.waits = 0
        self._frozen_seconds = 0.0

    def freeze(self, *_: object) -> None:
        self._frozen_seconds += PAST_THE_TIMEOUT_SECONDS

    def monotonic(self) -> float:
        return super().monotonic() + self._frozen_seconds

    async def sleep(self, seconds: float) -> None:
        self.waits += seconds == IN_FLIGHT_POLL_SECONDS
        await super().sleep(0 if seconds == IN_FLIGHT_POLL_SECONDS else seconds)


@dataclass(frozen=True)
class Process:
    """A replica with a clock and a connection to the consulate of its own."""

    visas: Replica
    clock: ReplicaClock

    async def begin(self, work: Awaitable[Any]) -> tuple[asyncio.Future[Any], str]:
        """Start some work, and return it with what it does first: `calls` or `waits`."""
        calls, waits, future = (
            len(self.visas.consulate.calls),
            self.clock.waits,
            asyncio.gather(work),
        )

        async def has_begun() -> bool:
            return len(self.visas.consulate.calls) > calls or self.clock.waits > waits

        await until(has_begun)
        return future, "waits" if self.clock.waits > waits else "calls"


@pytest.fixture
async def processes(url: str) -> AsyncIterator[tuple[Process, Process]]:
    """Two replicas. The consulate does not respond to the first until its gate is opened."""
    slow, clocks = Consulate(), (ReplicaClock(), ReplicaClock())
    fast = copy.copy(slow)  # The same outside system, through another connection.
    fast.calls, slow.gate = [], asyncio.Event()
    async with (
        open_replica(url, slow, clock=clocks[0], breakpoint_seconds=0) as first,
        open_replica(url, fast, clock=clocks[1], breakpoint_seconds=0) as second,
    ):
        yield Process(first, clocks[0]), Process(second, clocks[1])


@pytest.mark.parametrize(
    ("cause", "calls"), [("retry", []), ("recovery", []), ("compensation", ["withdraw"])]
)
async def test_another_replica_waits_for_a_slow_attempt(
    processes: tuple[Process, Process], cause: str, calls: list[str]
) -> None:
    first, second = processes
    slow, _ = await first.begin(first.visas.send())
    await first.visas.advance(59)

    work = (
        second.visas.apply.recover()
        if cause == "recovery"
        else second.visas.send(DO if cause == "retry" else UNDO)
    )
    repeated, does = await second.begin(work)
    first.visas.consulate.gate.set()
    await asyncio.gather(slow, repeated)

    assert (does, second.visas.consulate.call_names) == ("waits", calls)


async def test_a_lost_attempt_delays_one_retry_until_its_timeout(
    processes: tuple[Process, Process],
) -> None:
    first, second = processes
    lost, _ = await first.begin(first.visas.send())
    second.visas.consulate.errors_before.append(InDoubtError("lost"))

    retry, does = await second.begin(second.visas.send())
    await first.visas.advance(PAST_THE_TIMEOUT_SECONDS)
    assert (does, await retry) == ("waits", ["in-doubt"])

    retry, does = await second.begin(second.visas.send())
    assert does == "calls"
    assert await retry == ["done"] and [
        call.is_retry for _, call in second.visas.consulate.calls
    ] == [True, True]
    first.visas.consulate.gate.set()
    await lost


async def test_a_replica_that_was_frozen_after_its_intent_makes_no_call(
    processes: tuple[Process, Process],
) -> None:
    _, frozen = processes
    arm("visas.commit.after", frozen.clock.freeze)
    try:
        assert (await frozen.visas.send(), frozen.visas.consulate.calls) == ("in-doubt", [])
    finally:
        arm("")


async def test_a_replica_that_was_frozen_in_a_call_waits_for_its_successor(
    processes: tuple[Process, Process],
) -> None:
    frozen, successor = processes
    late, _ = await frozen.begin(frozen.visas.send())
    frozen.clock.freeze()
    await frozen.visas.advance(PAST_THE_TIMEOUT_SECONDS)
    successor.visas.consulate.gate.clear()
    repeated, _ = await successor.begin(successor.visas.send())

    frozen.visas.consulate.errors_after.append(InDoubtError("timed out"))
    frozen.visas.consulate.gate.set()
    await late
    retry, does = await frozen.begin(frozen.visas.send())
    successor.visas.consulate.gate.set()

    assert (does, await repeated, await retry) == ("waits", ["done"], ["done"])
