"""The loops of a process: each is started again whenever it ends, and the process goes on.

What a peer, a disk or a bug does to one loop is that loop's own delay. It ends the process only where the same process
could try for ever in vain: whoever keeps the loops names these errors.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial

from libs.runtime import lag_registry
from libs.runtime.clock import Clock, random_fraction
from libs.runtime.restart_policy import RestartPolicy
from libs.telemetry import metrics
from libs.telemetry.logs import get_logger

BackgroundTask = Callable[[], Awaitable[None]]

DEFAULT_RESTART_POLICY = RestartPolicy()

log = get_logger(__name__)


class TaskExitedError(Exception):
    """A loop returned, or was cancelled by nobody: as bad as an error, and silent."""


class SupervisedTask:
    """One loop, started again with a growing delay whenever it ends; `run` until cancelled, or until it ends `final`ly.

    An error of a `final` class is raised, also from within a group of errors.
    """

    def __init__(
        self,
        name: str,
        target: BackgroundTask,
        clock: Clock,
        fatal_errors: tuple[type[Exception], ...] = (),
        policy: RestartPolicy = DEFAULT_RESTART_POLICY,
    ) -> None:
        self._name = name
        self._target = target
        self._clock = clock
        self._fatal_errors = fatal_errors
        self._policy = policy
        self._consecutive_failures = 0
        self._failing_since = 0.0
        self._failed_at = -policy.stable_seconds
        self._error_counts: Counter[str] = Counter()

    async def run(self) -> None:
        lag_registry.register(f"task {self._name}", self.failing_seconds)
        metrics.BACKGROUND_TASK_RESTARTS.labels(self._name)
        while True:
            started_at = self._clock.monotonic()
            self._record_failure(await self._run_once(), started_at)
            await self._clock.sleep(self._policy.delay_seconds(self._consecutive_failures, random_fraction()))

    def failing_seconds(self) -> float:
        """For how long it has been failing again and again; 0 once it has run for a while."""
        now = self._clock.monotonic()
        is_failing = self._consecutive_failures > 0 and now - self._failed_at < 2 * self._policy.stable_seconds
        return now - self._failing_since if is_failing else 0.0

    async def _run_once(self) -> Exception:
        """What ended the loop this time."""
        try:
            await self._target()
        except asyncio.CancelledError as error:
            task = asyncio.current_task()
            if task is None or task.cancelling():
                raise
            # A client cancelled what we waited for. Let through, it would end this task without a word to anybody.
            return TaskExitedError(f"cancelled by a client ({error})")
        except Exception as error:  # noqa: BLE001  (the outermost handler of a loop: what it returns is logged)
            fatal_error = _find_error(error, self._fatal_errors)
            if fatal_error is not None:
                raise fatal_error from None
            return error
        return TaskExitedError("it returned")

    def _record_failure(self, error: Exception, started_at: float) -> None:
        self._failed_at = self._clock.monotonic()
        self._consecutive_failures = self._policy.count_consecutive_crashes(
            self._consecutive_failures, self._failed_at - started_at
        )
        if self._consecutive_failures == 1:
            self._failing_since = self._failed_at
            self._error_counts.clear()
        kind = type(error).__name__
        metrics.BACKGROUND_TASK_RESTARTS.labels(self._name).inc()
        self._error_counts[kind] += 1
        count = self._error_counts[kind]
        # The first of its kind, then ever fewer: a peer may be away all night.
        if count & (count - 1) == 0:
            extra = {"task": self._name, "error": kind, "count": count}
            log.error("a loop ended and is started again", extra=extra, exc_info=error)


def assign_task_names(tasks: Sequence[BackgroundTask]) -> Mapping[str, BackgroundTask]:
    """The loops by whose they are: by its `called`, or its class; of several of a kind the later ones are numbered."""
    tasks_by_name: dict[str, BackgroundTask] = {}
    counts: Counter[str] = Counter()
    for target in tasks:
        function = target.func if isinstance(target, partial) else target
        owner = getattr(function, "__self__", None)
        kind = (
            getattr(function, "__name__", "task")
            if owner is None
            else getattr(owner, "task_name", type(owner).__name__)
        )
        counts[kind] += 1
        tasks_by_name[kind if counts[kind] == 1 else f"{kind} {counts[kind]}"] = target
    return tasks_by_name


def _find_error(error: BaseException, error_types: tuple[type[Exception], ...]) -> BaseException | None:
    """The error itself if it is of one of these kinds, or the first such one in its group."""
    if isinstance(error, error_types):
        return error
    if isinstance(error, BaseExceptionGroup):
        return next((found for child in error.exceptions if (found := _find_error(child, error_types))), None)
    return None
