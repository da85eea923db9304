"""Admission control (load shedding): backpressure from lag, then an adaptive concurrency limit with a queue.

The queue is bounded and first in, first out. `dockyard.resilience.admission_http` applies admission control and
per-client rate limits to FastAPI routes. See docs/reference/overload.md and ADR 10.
"""

import asyncio
import math
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Hashable
from contextlib import asynccontextmanager
from http import HTTPStatus

from starlette.exceptions import HTTPException

from dockyard.clock import Clock
from dockyard.errors import (
    DEFAULT_RETRY_AFTER_SECONDS,
    DockyardError,
    LoadShedError,
    OverloadedError,
)
from dockyard.request.metadata import current_request
from dockyard.resilience.backpressure import Backpressure
from dockyard.resilience.concurrency_limit import AdaptiveConcurrencyLimit, WorkOutcome
from dockyard.resilience.gcra import MICROSECONDS_PER_SECOND, RateLimitPolicy, decide
from dockyard.telemetry import metrics
from dockyard.telemetry.logs import get_logger

DEFAULT_MIN_CONCURRENCY = 2
DEFAULT_MAX_CONCURRENCY = 256
DEFAULT_MAX_LATENCY_SECONDS = 2.5
# The service counts as overloaded for this long after a refusal, or for some latencies if that is longer.
OVERLOAD_WINDOW_SECONDS = 1.0
# Work that runs in batches frees its slots together, so an overload can have a whole latency without a refusal.
OVERLOAD_WINDOW_LATENCIES = 2
# The queue's bound during overload, as a share of the limit. A queue that never drains only adds latency (Nichols and
# Jacobson, "Controlling Queue Delay", 2012), but a short one refills the slots when a batch of work finishes.
OVERLOAD_QUEUE_SHARE = 0.25
# Shedding has ended after this long without a refusal. The next refusal is logged again.
QUIET_SECONDS = 10.0
# The codes of Dockyard's errors for work that has run out of time.
TIMEOUT_CODES = frozenset(
    {
        "database-busy",
        "deadline-exceeded",
        "grpc-deadline-exceeded",
        "handler-timeout",
        "queue-timeout",
        "timeout",
    }
)
# How many refused requests a process examines for being replays. The look-ups must not add much to an overload.
REPLAY_CHECKS = RateLimitPolicy("replay checks", quota=100, window_seconds=5)
# While load is shed, a look-up takes CPU time from the admitted work.
SHEDDING_REPLAY_CHECKS = RateLimitPolicy("replay checks", quota=25, window_seconds=5)

# Returns a true value if the result of the current request is already stored under its idempotency key.
ReplayCheck = Callable[[], Awaitable[object]]

log = get_logger(__name__)


class AdmissionController:
    """An admission controller that decides whether new work starts, queues for a concurrency slot, or is refused.

    Work holds its slot from `acquire` to `release`, which may be after the response to its request has been sent.

    Args:
        name: The kind of work, for error messages and metrics: ``"trips"``.
        clock: The source of time.
        min_concurrency: The lowest value of the adaptive limit.
        max_concurrency: The most work that may be in flight or queued.
        max_latency_seconds: The longest wait in the queue. The limit shrinks if work takes 80% of this.
        backpressure: Refuses new work while accepted work lags. None by default.

    Raises:
        ValueError: If a limit is not positive.
    """

    def __init__(
        self,
        name: str,
        *,
        clock: Clock,
        min_concurrency: int = DEFAULT_MIN_CONCURRENCY,
        max_concurrency: int = DEFAULT_MAX_CONCURRENCY,
        max_latency_seconds: float = DEFAULT_MAX_LATENCY_SECONDS,
        backpressure: Backpressure | None = None,
    ) -> None:
        has_slots = min_concurrency >= 1 and max_concurrency >= 1
        if not (has_slots and 0 < max_latency_seconds < math.inf):
            raise ValueError(
                "the limits of admission control must be positive and finite,"
                f" but are {min_concurrency=}, {max_concurrency=} and {max_latency_seconds=}"
            )

        self._name = name
        self._max_concurrency = max_concurrency
        self._queue_timeout_seconds = max_latency_seconds
        self._clock = clock
        self._backpressure = backpressure

        self._limit = AdaptiveConcurrencyLimit(
            min_limit=min_concurrency,
            max_limit=max_concurrency,
            max_latency_seconds=max_latency_seconds,
            clock=clock,
        )
        self._queue: dict[Hashable, asyncio.Future[None]] = {}
        self._last_shed_at = -math.inf
        self._replay_checks = ReplayCheckBudget(clock)

        self._refused_counter = metrics.REQUESTS_REJECTED.labels(name)
        metrics.CONCURRENCY_LIMIT.labels(name).set_function(lambda: self._limit.limit)
        metrics.IN_FLIGHT.labels(name).set_function(lambda: len(self.in_flight))
        metrics.ADMISSION_QUEUE_LENGTH.labels(name).set_function(lambda: len(self._queue))

    @property
    def in_flight(self) -> Collection[Hashable]:
        """The keys of the admitted work that currently holds a concurrency slot."""
        return self._limit.in_flight

    @property
    def is_overloaded(self) -> bool:
        """True if admission control refused work for lack of capacity a moment ago."""
        latency_seconds = min(self._limit.latency_seconds, self._queue_timeout_seconds)
        window_seconds = max(OVERLOAD_WINDOW_SECONDS, OVERLOAD_WINDOW_LATENCIES * latency_seconds)
        return self._clock.monotonic() < self._last_shed_at + window_seconds

    def check(self) -> None:
        """Refuse new work early if the service has no capacity for it, without reserving a concurrency slot.

        A caller that then refuses the request calls `count_refusal`.

        Raises:
            OverloadedError: If accepted work lags too far, or the queue is full.
        """
        if self._backpressure is not None:
            self._backpressure.check()

        for key in self._limit.find_expired():
            self.release(key, WorkOutcome.TIMED_OUT)

        if not self._limit.has_free_slot() and len(self._queue) >= self._max_queue_length():
            raise self._record_refusal()

    async def acquire(self, key: Hashable, is_replay: ReplayCheck | None = None) -> None:
        """Acquire a concurrency slot for a piece of work under a unique key, waiting in the queue if none is free.

        Args:
            key: Identifies the work for `release`.
            is_replay: Called before a refusal, within a `ReplayCheckBudget`. If it returns a true value, the
                request continues without a slot, because it starts no work. See `CommandHandler.find_result`.

        Raises:
            OverloadedError: If accepted work lags too far, the queue is full, or no slot became free in time.
            UnavailableError: In a service, if the client disconnected or its deadline passed in the queue.
        """
        try:
            self.check()
            if not self._queue and self._limit.has_free_slot():
                self._limit.start(key)
            else:
                await self._wait_in_queue(key)
        except OverloadedError as error:
            if not (is_replay and self._replay_checks.take(error) and await is_replay()):
                self.count_refusal()
                raise

    def count_refusal(self) -> None:
        """Count a refused request in the metrics. `acquire` and `slot` do this themselves."""
        self._refused_counter.inc()

    def release(self, key: Hashable, outcome: WorkOutcome = WorkOutcome.COMPLETED) -> None:
        """Release the concurrency slot held under `key`, if any, and admit queued work.

        Args:
            key: The key that was passed to `acquire`.
            outcome: How the work has ended, which decides how its latency adjusts the limit.
        """
        if self._clock.monotonic() - self._last_shed_at >= QUIET_SECONDS:
            self._limit.end_shedding()

        self._limit.finish(key, outcome)
        self._admit_queued()

    @asynccontextmanager
    async def slot(self, is_replay: ReplayCheck | None = None) -> AsyncIterator[None]:
        """Hold a concurrency slot for a block. Its latency adjusts the limit, and a timeout counts as slow.

        `is_replay` works as for `acquire`.

        Raises:
            OverloadedError: If accepted work lags too far, the queue is full, or no slot became free in time.
        """
        key = object()
        await self.acquire(key, is_replay)

        try:
            yield
        except BaseException as error:
            self.release(key, WorkOutcome.TIMED_OUT if _is_timeout(error) else WorkOutcome.ABORTED)
            raise
        self.release(key)

    def _max_queue_length(self) -> int:
        length = OVERLOAD_QUEUE_SHARE * self._limit.limit
        if not self.is_overloaded:
            # Work that times out in the queue has used CPU time for nothing, and has delayed the admitted work.
            starting_in_time = self._limit.max_throughput * self._queue_timeout_seconds
            length = max(length, starting_in_time)

        unused = self._max_concurrency - len(self.in_flight)
        return math.ceil(min(length, unused))

    async def _wait_in_queue(self, key: Hashable) -> None:
        admitted = asyncio.get_running_loop().create_future()
        self._queue[key] = admitted

        try:
            async with asyncio.timeout(self._queue_timeout_seconds):
                await admitted
            current_request().raise_if_expired()
        except BaseException as error:
            self._queue.pop(key, None)
            self.release(key, WorkOutcome.ABORTED)  # The slot may have been granted already.
            if isinstance(error, TimeoutError):
                raise self._record_refusal() from None
            raise

    def _admit_queued(self) -> None:
        while self._queue and self._limit.has_free_slot():
            key = next(iter(self._queue))
            admitted = self._queue.pop(key)
            if not admitted.cancelled():
                self._limit.start(key)
                admitted.set_result(None)

    def _record_refusal(self) -> LoadShedError:
        now = self._clock.monotonic()
        if now - self._last_shed_at >= QUIET_SECONDS:
            latency_seconds = round(self._limit.latency_seconds, 3)
            extra = {
                "component": self._name,
                "limit": self._limit.limit,
                "latency_seconds": latency_seconds,
                "max_latency_seconds": self._queue_timeout_seconds,
            }
            log.warning(
                "admission control has begun to shed load;"
                " if the work is slow even without load, raise `max_latency_seconds` in `admission_control`",
                extra=extra,
            )
            self._limit.begin_shedding()
        self._last_shed_at = now

        return LoadShedError(
            f"too many {self._name} are in flight; retry later",
            retry_after_seconds=DEFAULT_RETRY_AFTER_SECONDS,
        )


class ReplayCheckBudget:
    """A limit of `REPLAY_CHECKS` for one process, or of `SHEDDING_REPLAY_CHECKS` while it sheds load."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._arrival_us = 0

    def take(self, refusal: OverloadedError) -> bool:
        """Use up one check for a refused request, and return whether there was one left."""
        policy = SHEDDING_REPLAY_CHECKS if isinstance(refusal, LoadShedError) else REPLAY_CHECKS
        now_us = round(self._clock.monotonic() * MICROSECONDS_PER_SECOND)
        decision = decide(policy, self._arrival_us, now_us)
        self._arrival_us = now_us + decision.reset_us
        return decision.allowed


def _is_timeout(error: BaseException) -> bool:
    """Return whether an error, or the one that it replaces, is a timeout. An outer timeout cancels the work."""
    # The timeouts of httpx, SQLAlchemy and Redis have no base class in common with `TimeoutError`.
    is_named_timeout = any("Timeout" in cls.__name__ for cls in type(error).__mro__)
    if is_named_timeout or isinstance(error, asyncio.CancelledError):
        return True
    if isinstance(error, DockyardError) and error.code in TIMEOUT_CODES:
        return True
    if isinstance(error, HTTPException) and error.status_code == HTTPStatus.GATEWAY_TIMEOUT:
        return True

    if isinstance(error, BaseExceptionGroup):
        return any(map(_is_timeout, error.exceptions))
    return error.__context__ is not None and _is_timeout(error.__context__)
