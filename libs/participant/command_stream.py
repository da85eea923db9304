"""The participant's side of a stream of commands: each of them is answered as soon as it has a result."""

import asyncio
import math
from collections import deque
from collections.abc import AsyncIterable, Awaitable, Callable, Collection
from statistics import median
from typing import Any, Generic, TypeVar

from libs.kernel.errors import Invalid
from libs.participant.wire import COMMANDS_MAX, Execute, answer
from libs.runtime.clock import Clock
from libs.telemetry import metrics

# Of one stream: commands without a result, or whose result its caller has not taken. More of them wait at their caller.
UNDER_WAY_MAX = 8192
# In one message: a hundred commands of a hundred lines each are about half a megabyte.
RESULTS_MAX = 128
NUMBER_MAX = 2**62
# A command is slow that takes so many times as long as others do, but not before it has taken so long.
SLOW_TIMES = 2.0
SLOW_SECONDS_MIN = 0.02
COMMANDS_KEPT = 50

R = TypeVar("R")


class CommandStream(Generic[R]):
    """Executes the commands of each message together, as `execute_batch` does.

    `result` is the participant's own message, and `response` the one that carries several of them. Where a command may
    have to wait for somebody outside, its caller is told so after `slow_seconds_max` or earlier.
    """

    def __init__(
        self,
        execute: Execute[R],
        result: Callable[..., R],
        response: Any,
        clock: Clock,
        slow_seconds_max: float = math.inf,
    ) -> None:
        self._execute = execute
        self._result = result
        self._response = response
        self._clock = clock
        method = _answered_with(response.DESCRIPTOR)
        self._seconds = metrics.GRPC_SECONDS.labels(method)
        self._served = metrics.GRPC_CALLS.labels(method, "OK")
        self._slow_seconds_max = slow_seconds_max
        # How long the last commands took.
        self._took: deque[float] = deque([slow_seconds_max], maxlen=COMMANDS_KEPT)

    async def serve(self, requests: AsyncIterable[Any], context: Any) -> None:
        """Returns when the caller has ended the stream and everything is answered. Raises Invalid."""
        answers = _Answers(context.write, self._response, self._clock)
        async with asyncio.TaskGroup() as writing:
            writing.create_task(answers.write_all())
            async with asyncio.TaskGroup() as working:
                async for request in requests:
                    if len(request.commands) > COMMANDS_MAX:
                        raise Invalid(f"a message has at most {COMMANDS_MAX} commands, not {len(request.commands)}")
                    if not 0 <= request.first_sequence <= NUMBER_MAX:
                        raise Invalid(f"a command's number is at most {NUMBER_MAX}")
                    await answers.expect(len(request.commands))
                    working.create_task(self._serve(request, answers))
            answers.end()

    async def _serve(self, request: Any, answers: "_Answers") -> None:
        loop = asyncio.get_running_loop()
        began, left = loop.time(), set(range(request.first_sequence, request.first_sequence + len(request.commands)))

        async def one(number: int, command: Any) -> None:
            result = await answer(command, self._execute, self._result)
            left.discard(number)
            self._took.append(loop.time() - began)
            answers.add(number, result)

        slow_at = began + self._slow_seconds()
        timer = loop.call_at(slow_at, answers.call_slow, left) if slow_at < math.inf else None
        try:
            with self._seconds.time():
                await asyncio.gather(*map(one, sorted(left), request.commands))
        finally:
            if timer is not None:
                timer.cancel()
        self._served.inc()

    def _slow_seconds(self) -> float:
        if self._slow_seconds_max == math.inf:
            return math.inf
        return min(max(SLOW_TIMES * median(self._took), SLOW_SECONDS_MIN), self._slow_seconds_max)


class _Answers:
    """Those of one stream that are not written yet: what is ready together goes together."""

    def __init__(self, write: Callable[[Any], Awaitable[None]], response: Callable[..., Any], clock: Clock) -> None:
        self._write = write
        self._response = response
        self._clock = clock
        self._results: list[Any] = []
        self._numbers: list[int] = []
        self._slow: list[int] = []
        self._has_more = asyncio.Event()
        self._has_room = asyncio.Event()
        self._under_way = 0
        self._is_over = False

    async def expect(self, count: int) -> None:
        """Returns when there is room for the results of so many more."""
        while self._under_way >= UNDER_WAY_MAX:
            self._has_room.clear()
            await self._has_room.wait()
        self._under_way += count

    def add(self, number: int, result: Any) -> None:
        self._numbers.append(number)
        self._results.append(result)
        self._has_more.set()

    def call_slow(self, numbers: Collection[int]) -> None:
        self._slow += numbers
        self._has_more.set()

    def end(self) -> None:
        self._is_over = True
        self._has_more.set()

    async def write_all(self) -> None:
        while self._numbers or not self._is_over:
            await self._has_more.wait()
            self._has_more.clear()
            while self._numbers or self._slow:
                results, self._results = self._results[:RESULTS_MAX], self._results[RESULTS_MAX:]
                numbers, self._numbers = self._numbers[:RESULTS_MAX], self._numbers[RESULTS_MAX:]
                slow, self._slow = self._slow, []
                now = self._clock.unix_ms()
                await self._write(
                    self._response(results=results, sequences=numbers, pending_sequences=slow, responded_at_unix_ms=now)
                )
                self._under_way -= len(numbers)
                self._has_room.set()


def _answered_with(response: Any) -> str:
    """The method whose answers are such messages."""
    services = response.file.services_by_name.values()
    return next(
        f"{service.full_name}/{method.name}"
        for service in services
        for method in service.methods
        if method.output_type is response
    )
