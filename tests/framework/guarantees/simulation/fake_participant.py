"""An in-memory saga participant with a pluggable network for injecting faults, and helpers to advance time."""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable
from typing import Any

import msgspec

from dockyard.errors import RejectedError
from dockyard.idempotency.barrier import (
    AlreadyCompensatedVerdict,
    BarrierClaimRequest,
    BarrierKey,
    DuplicateVerdict,
    EmptyCompensationVerdict,
    FirstAttemptVerdict,
    Operation,
)
from dockyard.saga.declaration.definition import Activity
from dockyard.saga.steps.invoker import ActivityAttempt
from tests.support.fakes.barrier import MemoryBarrier
from tests.support.fakes.manual_clock import ManualClock

DeliverCommandCallback = Callable[[], Awaitable[Any]]
# A function that carries a command to the participant. It may call `deliver` immediately, later, twice or never.
SimulatedNetwork = Callable[[Activity, ActivityAttempt, DeliverCommandCallback], Awaitable[Any]]

EMPTY_RESULT = b'"nothing"'
REJECTED = b'"rejected"'


async def reliable_network(
    _: Activity, __: ActivityAttempt, deliver: DeliverCommandCallback
) -> Any:
    return await deliver()


class FakeParticipant:
    """An idempotent in-memory saga participant that counts its actions and compensations.

    It rejects the (saga id, step) pairs in `rejected_steps`. A test can pause a point, or give it an error in `errors`.
    A point is `charge.do` for all sagas, or `o1 charge.do` for one.
    """

    def __init__(
        self,
        network: SimulatedNetwork = reliable_network,
        rejected_steps: frozenset[tuple[str, str]] = frozenset(),
    ) -> None:
        self.calls: list[str] = []
        self.attempts: list[ActivityAttempt] = []
        self.action_counts: Counter[tuple[str, str]] = Counter()
        self.compensation_counts: Counter[tuple[str, str]] = Counter()
        self.errors: dict[str, Exception] = {}
        self._paused: dict[str, asyncio.Event] = {}
        self._network = network
        self._rejected_steps = rejected_steps
        self._barrier = MemoryBarrier()

    def pause(self, point: str) -> asyncio.Event:
        """Block a point until the returned event is set."""
        return self._paused.setdefault(point, asyncio.Event())

    async def execute(self, activity: Activity, attempt: ActivityAttempt) -> Any:
        self.calls.append(f"{attempt.saga_id} {attempt.step}.{attempt.operation}")
        self.attempts.append(attempt)
        for point in (f"{attempt.step}.{attempt.operation}", self.calls[-1]):
            if point in self._paused:
                await self._paused[point].wait()
            if point in self.errors:
                raise self.errors[point]
        return await self._network(activity, attempt, lambda: self._deliver(attempt))

    async def execute_locally(self, attempt: ActivityAttempt) -> Any:
        """Execute a saga command directly, bypassing the simulated network and its faults."""
        return await self._deliver(attempt)

    def active_effects(self, saga_id: str, step: str) -> int:
        """Return how often a saga step was applied, minus how often it was compensated."""
        return self.action_counts[saga_id, step] - self.compensation_counts[saga_id, step]

    async def _deliver(self, attempt: ActivityAttempt) -> Any:
        key = BarrierKey(attempt.saga_id, attempt.step, Operation(attempt.operation))
        (claim,) = await self._barrier.claim([BarrierClaimRequest(key)])
        match claim:
            case DuplicateVerdict(result=stored):
                return _decode_result(stored)
            case AlreadyCompensatedVerdict():
                raise RejectedError(
                    "the compensation arrived before this action",
                    code="already-compensated",
                    is_stored=True,
                )
            case FirstAttemptVerdict(do_result=do_result):
                result = (
                    self._do(key) if key.operation is Operation.DO else self._undo(key, do_result)
                )
            case EmptyCompensationVerdict():
                result = EMPTY_RESULT
            case other:
                raise AssertionError(f"unexpected claim {other}")
        await self._barrier.store_results([(key, result)])
        return _decode_result(result)

    def _do(self, key: BarrierKey) -> bytes:
        if (key.transaction_id, key.step) in self._rejected_steps:
            return REJECTED
        self.action_counts[key.transaction_id, key.step] += 1
        return msgspec.json.encode({"done": key.step})

    def _undo(self, key: BarrierKey, do_result: bytes | None) -> bytes:
        if do_result == REJECTED:
            return EMPTY_RESULT
        self.compensation_counts[key.transaction_id, key.step] += 1
        return msgspec.json.encode({"undone": key.step})


def _decode_result(result: bytes) -> Any:
    if result == REJECTED:
        raise RejectedError("none left", code="sold-out", is_stored=True)
    return msgspec.json.decode(result)


async def run_until_idle(iterations: int = 40) -> None:
    """Yield to the event loop repeatedly, so that all tasks that are not waiting for the clock can run."""
    for _ in range(iterations):
        await asyncio.sleep(0)


async def advance_time(clock: ManualClock, seconds: float, tick_seconds: float = 0.05) -> None:
    """Advance a manual clock in small ticks, and let ready tasks run between the ticks."""
    for _ in range(round(seconds / tick_seconds)):
        await run_until_idle()
        clock.advance(tick_seconds)
    await run_until_idle()
