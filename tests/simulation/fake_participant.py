"""A shop in memory that keeps the participants' promise behind the barrier, and may be told to misbehave on the way."""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable
from typing import Any

import msgspec

from libs.kernel.errors import RejectedError
from libs.participant.barrier import (
    BarrierKey,
    ClaimRequest,
    EmptyCompensation,
    FirstAttempt,
    Operation,
    Replay,
    SuspendedAction,
)
from libs.saga.definition import Command
from libs.saga.step_invoker import CommandContext
from tests.fakes.barrier import MemoryBarrier
from tests.fakes.manual_clock import ManualClock

Deliver = Callable[[], Awaitable[Any]]
# What happens to a command between the coordinator and the shop; it may deliver it at once, later, twice or never.
Network = Callable[[Command, CommandContext, Deliver], Awaitable[Any]]

EMPTY_RESULT = b'"nothing"'
REJECTED = b'"refused"'


async def reliable_network(_: Command, __: CommandContext, deliver: Deliver) -> Any:
    return await deliver()


class FakeParticipant:
    """Has each effect once. `sold_out` names the (saga, step) pairs it refuses."""

    def __init__(
        self, network: Network = reliable_network, rejected_steps: frozenset[tuple[str, str]] = frozenset()
    ) -> None:
        self.calls: list[str] = []
        self.contexts: list[CommandContext] = []
        self.dos: Counter[tuple[str, str]] = Counter()
        self.undos: Counter[tuple[str, str]] = Counter()
        self._network = network
        self._rejected_steps = rejected_steps
        self._barrier = MemoryBarrier()

    async def execute(self, command: Command, context: CommandContext) -> Any:
        self.calls.append(f"{context.saga_id} {context.step}.{context.operation}")
        self.contexts.append(context)
        return await self._network(command, context, lambda: self._deliver(context))

    async def execute_locally(self, context: CommandContext) -> Any:
        """The effect without a network."""
        return await self._deliver(context)

    def active_effects(self, saga_id: str, step: str) -> int:
        """Effects that were not undone."""
        return self.dos[saga_id, step] - self.undos[saga_id, step]

    async def _deliver(self, context: CommandContext) -> Any:
        key = BarrierKey(context.saga_id, context.step, Operation(context.operation))
        (claim,) = await self._barrier.claim([ClaimRequest(key, b"")])
        match claim:
            case Replay(result=stored):
                return _decode_result(stored)
            case SuspendedAction():
                raise RejectedError("the compensation arrived before this action", code="already-compensated")
            case FirstAttempt(do_result=do_result):
                result = self._do(key) if key.operation is Operation.DO else self._undo(key, do_result)
            case EmptyCompensation():
                result = EMPTY_RESULT
            case other:
                raise AssertionError(f"unexpected claim {other}")
        await self._barrier.store_results([(key, result)])
        return _decode_result(result)

    def _do(self, key: BarrierKey) -> bytes:
        if (key.transaction_id, key.step) in self._rejected_steps:
            return REJECTED
        self.dos[key.transaction_id, key.step] += 1
        return msgspec.json.encode({"done": key.step})

    def _undo(self, key: BarrierKey, do_result: bytes | None) -> bytes:
        if do_result == REJECTED:
            return EMPTY_RESULT
        self.undos[key.transaction_id, key.step] += 1
        return msgspec.json.encode({"undone": key.step})


def _decode_result(result: bytes) -> Any:
    if result == REJECTED:
        raise RejectedError("none left", code="sold-out")
    return msgspec.json.decode(result)


async def run_until_idle(iterations: int = 40) -> None:
    """Lets everything happen that needs no time."""
    for _ in range(iterations):
        await asyncio.sleep(0)


async def advance_time(clock: ManualClock, seconds: float, tick_seconds: float = 0.05) -> None:
    """Moves the clock on in small steps, and lets everything happen in between."""
    for _ in range(round(seconds / tick_seconds)):
        await run_until_idle()
        clock.advance(tick_seconds)
    await run_until_idle()
