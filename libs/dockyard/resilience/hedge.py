"""Hedged requests (Dean and Barroso, "The Tail at Scale", CACM 2013): a slow call is sent a second time.

A call is slow once it exceeds the 95th percentile of recent latencies. One slow replica then does not determine the
tail latency. See docs/patterns/README.md.
"""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Sequence

from dockyard.clock import Clock
from dockyard.errors import DockyardError, InDoubtError, UnavailableError
from dockyard.resilience.retry import RetryBudget

QUANTILE = 0.95
MAX_SAMPLES = 100
# The hedge delay is recomputed after this many calls.
MIN_SAMPLES = 20


class RequestHedger:
    """A runner for one kind of call to one dependency that sends a second (hedged) call if the first is slow.

    Args:
        clock: Measures latencies.
        budget: The retry budget. Each second call takes one retry from it, and is skipped if none is left.
        min_delay_seconds: The lower bound of the delay. If it is 0, the first `MIN_SAMPLES` calls are not hedged.
    """

    def __init__(self, clock: Clock, budget: RetryBudget, min_delay_seconds: float = 0.0) -> None:
        self._clock = clock
        self._budget = budget
        self._latencies: deque[float] = deque(maxlen=MAX_SAMPLES)
        self._calls = 0
        self._min_delay_seconds = min_delay_seconds
        self._delay_seconds = min_delay_seconds or None

    async def run[R](self, work: Callable[[], Awaitable[R]]) -> R:
        """Run a call, and start it a second time if it is slow and the retry budget allows.

        The first result is returned, or the first final refusal raised, and the other call is cancelled.
        A transient error is raised only if all started calls fail.
        """
        started_at = self._clock.monotonic()
        if self._delay_seconds is None:
            result = await work()
        else:
            result = await self._run_hedged(work, self._delay_seconds)

        self._record(self._clock.monotonic() - started_at)
        return result

    def _record(self, seconds: float) -> None:
        self._latencies.append(seconds)
        self._calls += 1

        if self._calls % MIN_SAMPLES == 0:
            quantile_seconds = sorted(self._latencies)[int(QUANTILE * len(self._latencies))]
            self._delay_seconds = max(quantile_seconds, self._min_delay_seconds)

    async def _run_hedged[R](self, work: Callable[[], Awaitable[R]], delay_seconds: float) -> R:
        """Make the first call in the current task, so that a quick call needs no task of its own."""
        outcomes: list[R | DockyardError] = []
        group = asyncio.TaskGroup()
        is_hedged = False

        async def call() -> None:
            try:
                outcomes.append(await work())
            except DockyardError as error:
                outcomes.append(error)

            if is_hedged and _is_final(outcomes[-1]):
                group.cancel()

        def hedge() -> None:
            nonlocal is_hedged
            is_hedged = self._budget.try_withdraw()
            if is_hedged:
                group.create_task(call())

        async with group:
            timer = asyncio.get_running_loop().call_later(delay_seconds, hedge)
            try:
                await call()
            finally:
                timer.cancel()

        outcome = _choose(outcomes)
        if isinstance(outcome, DockyardError):
            raise outcome
        return outcome


def _is_final(outcome: object) -> bool:
    return not isinstance(outcome, UnavailableError | InDoubtError)


def _choose[R](outcomes: Sequence[R | DockyardError]) -> R | DockyardError:
    """Return the first result or final refusal among hedged calls, or their error if all of them have failed.

    `InDoubtError` takes precedence over `UnavailableError`.
    """
    for outcome in outcomes:
        if _is_final(outcome):
            return outcome
    return next((error for error in outcomes if isinstance(error, InDoubtError)), outcomes[-1])
