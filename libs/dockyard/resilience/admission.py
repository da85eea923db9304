"""Admission control (load shedding): backpressure from lag, then an adaptive concurrency limit with a queue.

The queue is bounded and first in, first out. `dockyard.resilience.admission_http` applies admission control and
per-client rate limits to FastAPI routes. See docs/patterns.md and ADR 10.
"""

import asyncio
import math
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Hashable
from contextlib import asynccontextmanager

from dockyard.clock import Clock
from dockyard.errors import DEFAULT_RETRY_AFTER_SECONDS, OverloadedError
from dockyard.resilience.backpressure import Backpressure
from dockyard.resilience.concurrency_limit import AdaptiveConcurrencyLimit
from dockyard.resilience.gcra import MICROSECONDS_PER_SECOND, RateLimitPolicy, decide
from dockyard.telemetry import metrics

# The service counts as overloaded for this long after a rejection.
OVERLOAD_WINDOW_SECONDS = 1.0
# The queue's bound during overload, as a share of the limit. A queue that never drains only adds latency (Nichols and
# Jacobson, "Controlling Queue Delay", 2012), but a short one refills the slots when a batch of work finishes.
OVERLOAD_QUEUE_SHARE = 0.5
# Slots expire without an event, so the queue is also checked at this interval.
POLL_INTERVAL_SECONDS = 0.05
# How many rejected requests a process examines for being replays. The look-ups must not add much to an overload.
REPLAY_CHECKS = RateLimitPolicy("replay checks", quota=100, window_seconds=5)

# Returns a true value if the result of the current request is already stored under its idempotency key.
ReplayCheck = Callable[[], Awaitable[object]]


class ReplayCheckBudget:
    """A limit of `REPLAY_CHECKS` for one process."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._arrival_us = 0

    def take(self) -> bool:
        """Use up one check, and return whether there was one left."""
        now_us = round(self._clock.monotonic() * MICROSECONDS_PER_SECOND)
        decision = decide(REPLAY_CHECKS, self._arrival_us, now_us)
        self._arrival_us = now_us + decision.reset_us
        return decision.allowed


class AdmissionController:
    """An admission controller that decides whether new work starts, queues for a concurrency slot, or is rejected.

    Work holds its slot from `acquire` to `release`, which may be after the response to its request has been sent.

    Args:
        name: The kind of work, for error messages and metrics: ``"trips"``.
        capacity: The most work that may be in flight or queued.
        latency_seconds_max: The highest latency target of the limit, and the longest wait in the queue.
        clock: The source of time.
        backpressure: Rejects new work while accepted work lags. None by default.
    """

    def __init__(
        self,
        name: str,
        *,
        capacity: int,
        latency_seconds_max: float,
        clock: Clock,
        backpressure: Backpressure | None = None,
    ) -> None:
        self._name = name
        self._capacity = capacity
        self._queue_timeout_seconds = latency_seconds_max
        self._clock = clock
        self._backpressure = backpressure
        self._limit = AdaptiveConcurrencyLimit(limit_max=capacity, latency_seconds_max=latency_seconds_max, clock=clock)
        self._queue: dict[Hashable, asyncio.Future[None]] = {}
        self._overloaded_until = -math.inf
        self._replay_checks = ReplayCheckBudget(clock)
        self._poll_timer: asyncio.TimerHandle | None = None
        self._rejected_counter = metrics.REQUESTS_REJECTED.labels(name)
        metrics.CONCURRENCY_LIMIT.labels(name).set_function(lambda: self._limit.limit)
        metrics.IN_FLIGHT.labels(name).set_function(self._limit.count_slots_in_use)
        metrics.ADMISSION_QUEUE_LENGTH.labels(name).set_function(lambda: len(self._queue))

    @property
    def in_flight(self) -> Collection[Hashable]:
        """The keys of the admitted work that currently holds a concurrency slot."""
        return self._limit.in_flight

    @property
    def is_overloaded(self) -> bool:
        """True if admission control rejected work for lack of capacity in the last `OVERLOAD_WINDOW_SECONDS`."""
        return self._clock.monotonic() < self._overloaded_until

    def check(self) -> None:
        """Reject new work early if the service has no capacity for it, without reserving a concurrency slot.

        A caller that then refuses the request calls `count_rejection`.

        Raises:
            OverloadedError: If accepted work lags too far, or the queue is full.
        """
        if self._backpressure is not None:
            self._backpressure.check()
        self._admit_queued()
        if not self._limit.has_free_slot() and len(self._queue) >= self._queue_length_max():
            raise self._record_rejection()

    async def acquire(self, key: Hashable, is_replay: ReplayCheck | None = None) -> None:
        """Acquire a concurrency slot for a piece of work under a unique key, waiting in the queue if none is free.

        Args:
            key: Identifies the work for `release`.
            is_replay: Called before a rejection, within the limit `REPLAY_CHECKS`. If it returns a true value, the
                request continues without a slot, because it starts no work. See `CommandHandler.find_result`.

        Raises:
            OverloadedError: If accepted work lags too far, the queue is full, or no slot became free in time.
        """
        try:
            self.check()
            if not self._queue and self._limit.has_free_slot():
                self._limit.start(key)
            else:
                await self._wait_in_queue(key)
        except OverloadedError:
            if not (is_replay and self._replay_checks.take() and await is_replay()):
                self.count_rejection()
                raise

    def count_rejection(self) -> None:
        """Count a refused request in the metrics. `acquire` and `slot` do this themselves."""
        self._rejected_counter.inc()

    def release(self, key: Hashable, *, sample: bool = False) -> None:
        """Release the concurrency slot held under `key`, if any, and admit queued work.

        Set `sample` if the work ran in full, so that its latency is typical and can adjust the limit.
        """
        self._limit.finish(key, sample=sample)
        self._admit_queued()

    @asynccontextmanager
    async def slot(self, is_replay: ReplayCheck | None = None) -> AsyncIterator[None]:
        """Hold a concurrency slot for a block. Its latency adjusts the limit unless the block raises.

        `is_replay` works as for `acquire`.

        Raises:
            OverloadedError: If accepted work lags too far, the queue is full, or no slot became free in time.
        """
        key, has_completed = object(), False
        await self.acquire(key, is_replay)
        try:
            yield
            has_completed = True
        finally:
            self.release(key, sample=has_completed)

    def _queue_length_max(self) -> float:
        unused = self._capacity - len(self.in_flight)
        return min(unused, OVERLOAD_QUEUE_SHARE * self._limit.limit) if self.is_overloaded else unused

    async def _wait_in_queue(self, key: Hashable) -> None:
        admitted = self._queue[key] = asyncio.get_running_loop().create_future()
        if self._poll_timer is None:
            self._poll()
        try:
            async with asyncio.timeout(self._queue_timeout_seconds):
                await admitted
        except (TimeoutError, asyncio.CancelledError) as error:
            self._queue.pop(key, None)
            self.release(key)  # The slot may have been granted in the same iteration of the event loop.
            if isinstance(error, TimeoutError):
                raise self._record_rejection() from None
            raise

    def _admit_queued(self) -> None:
        while self._queue and self._limit.has_free_slot():
            key = next(iter(self._queue))
            admitted = self._queue.pop(key)
            if not admitted.cancelled():
                self._limit.start(key)
                admitted.set_result(None)

    def _poll(self) -> None:
        self._admit_queued()
        self._poll_timer = (
            asyncio.get_running_loop().call_later(POLL_INTERVAL_SECONDS, self._poll) if self._queue else None
        )

    def _record_rejection(self) -> OverloadedError:
        self._overloaded_until = self._clock.monotonic() + OVERLOAD_WINDOW_SECONDS
        self._limit.probe_if_stale()
        return OverloadedError(
            f"too many {self._name} are in flight; retry later", retry_after_seconds=DEFAULT_RETRY_AFTER_SECONDS
        )
