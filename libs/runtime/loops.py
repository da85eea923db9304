"""The loops of a process: each is started again whenever it ends, and the process goes on.

What a peer, a disk or a bug does to one loop is that loop's own delay. It ends the process only where the same process
could try for ever in vain: whoever keeps the loops names these errors.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial

from libs.runtime import behind
from libs.runtime.clock import Clock, chance
from libs.runtime.restarts import RestartPolicy
from libs.telemetry import metrics
from libs.telemetry.logs import get_logger

Loop = Callable[[], Awaitable[None]]

PATIENCE = RestartPolicy()

log = get_logger(__name__)


class LoopEnded(Exception):
    """A loop returned, or was cancelled by nobody: as bad as an error, and silent."""


class KeptLoop:
    """One loop, started again with a growing delay whenever it ends; `run` until cancelled, or until it ends `final`ly.

    An error of a `final` class is raised, also from within a group of errors.
    """

    def __init__(
        self,
        name: str,
        loop: Loop,
        clock: Clock,
        final: tuple[type[Exception], ...] = (),
        policy: RestartPolicy = PATIENCE,
    ) -> None:
        self._name = name
        self._loop = loop
        self._clock = clock
        self._final = final
        self._policy = policy
        self._failures_in_a_row = 0
        self._failing_since = 0.0
        self._failed_at = -policy.stable_seconds
        self._seen: Counter[str] = Counter()

    async def run(self) -> None:
        behind.watch(f"task {self._name}", self.failing_seconds)
        metrics.LOOP_FAILURES.labels(self._name)
        while True:
            began = self._clock.monotonic()
            self._note(await self._end_of_loop(), began)
            await self._clock.sleep(self._policy.delay_seconds(self._failures_in_a_row, chance()))

    def failing_seconds(self) -> float:
        """For how long it has been failing again and again; 0 once it has run for a while."""
        now = self._clock.monotonic()
        is_failing = self._failures_in_a_row > 0 and now - self._failed_at < 2 * self._policy.stable_seconds
        return now - self._failing_since if is_failing else 0.0

    async def _end_of_loop(self) -> Exception:
        """What ended the loop this time."""
        try:
            await self._loop()
        except asyncio.CancelledError as error:
            task = asyncio.current_task()
            if task is None or task.cancelling():
                raise
            # A client cancelled what we waited for. Let through, it would end this task without a word to anybody.
            return LoopEnded(f"cancelled by a client ({error})")
        except Exception as error:  # noqa: BLE001  (the outermost handler of a loop: what it returns is logged)
            final = _first(error, self._final)
            if final is not None:
                raise final from None
            return error
        return LoopEnded("it returned")

    def _note(self, error: Exception, began: float) -> None:
        self._failed_at = self._clock.monotonic()
        self._failures_in_a_row = self._policy.crashes_in_a_row(self._failures_in_a_row, self._failed_at - began)
        if self._failures_in_a_row == 1:
            self._failing_since = self._failed_at
            self._seen.clear()
        kind = type(error).__name__
        metrics.LOOP_FAILURES.labels(self._name).inc()
        self._seen[kind] += 1
        count = self._seen[kind]
        # The first of its kind, then ever fewer: a peer may be away all night.
        if count & (count - 1) == 0:
            extra = {"task": self._name, "error": kind, "count": count}
            log.error("a loop ended and is started again", extra=extra, exc_info=error)


def named(loops: Sequence[Loop]) -> Mapping[str, Loop]:
    """The loops by whose they are: by its `called`, or its class; of several of a kind the later ones are numbered."""
    found: dict[str, Loop] = {}
    kinds: Counter[str] = Counter()
    for loop in loops:
        work = loop.func if isinstance(loop, partial) else loop
        owner = getattr(work, "__self__", None)
        kind = getattr(work, "__name__", "loop") if owner is None else getattr(owner, "called", type(owner).__name__)
        kinds[kind] += 1
        found[kind if kinds[kind] == 1 else f"{kind} {kinds[kind]}"] = loop
    return found


def _first(error: BaseException, kinds: tuple[type[Exception], ...]) -> BaseException | None:
    """The error itself if it is of one of these kinds, or the first such one in its group."""
    if isinstance(error, kinds):
        return error
    if isinstance(error, BaseExceptionGroup):
        return next((found for one in error.exceptions if (found := _first(one, kinds))), None)
    return None
