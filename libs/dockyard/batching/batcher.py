"""Natural batching (group commit): items that arrive while one batch is in flight form the next batch.

An idle service processes a request immediately, and a loaded one commits a hundred requests together. There is no timer
and no added latency unless a `linger` policy is given; the batch size follows the load (DeWitt et al., "Implementation
Techniques for Main Memory Database Systems", SIGMOD 1984). See docs/patterns/README.md and ADR 19.
"""

import asyncio
import math
from collections import deque
from collections.abc import Awaitable, Callable, Hashable, Sequence
from contextvars import Context
from typing import Any, cast

from opentelemetry import context as otel_context
from opentelemetry import trace

from dockyard.clock import SystemClock, fail_on_stray_cancellation
from dockyard.errors import DockyardError, InDoubtError, OverloadedError, UnavailableError
from dockyard.process import progress
from dockyard.request.metadata import current_request
from dockyard.telemetry import metrics
from dockyard.telemetry.tracing import batch_context, use_context

type BatchHandler[C, R] = Callable[[Sequence[C]], Awaitable[Sequence[R | Exception]]]
# Takes the number of queued items and the seconds waited so far. Returns the maximum further wait in seconds.
LingerPolicy = Callable[[int, float], float]

MONOTONIC = SystemClock().monotonic
# The event loop's timers have millisecond resolution, so a shorter wait would become a busy loop.
MIN_TIMER_SECONDS = 0.001


class Batcher[C, R]:
    """A queue that processes submitted items in batches and returns each item's result to its own caller.

    If the handler raises `UnavailableError` or `InDoubtError`, the whole batch fails with that error. Any other
    exception is attributed to one item: the batch is split in half and retried until that item is isolated. A handler
    that raises must therefore have committed nothing.

    Args:
        name: The batcher's name in metrics and error messages.
        handler: Processes a batch and returns one outcome per item, in order. An exception as outcome fails only that
            item. A `BatchResultPendingError` lets the batch finish, but the item's key stays busy until the result
            arrives.
        max_batch_size: The maximum number of items in a batch. A function is called for each batch.
        max_queue_size: The maximum number of queued items.
        max_in_flight: The maximum number of batches that run concurrently.
        key: Returns an item's key. Items with the same key run in order, never in one batch or concurrently.
        linger: Delays a batch to collect more items. It is evaluated again on each new item and on `recheck_linger`. It
            does not apply to full batches, or during `drain`.
        monotonic: Returns the monotonic time in seconds.
    """

    def __init__(
        self,
        name: str,
        handler: BatchHandler[C, R],
        *,
        max_batch_size: int | Callable[[], int] = 256,
        max_queue_size: int = 4096,
        max_in_flight: int = 1,
        key: Callable[[C], Hashable] | None = None,
        linger: LingerPolicy | None = None,
        monotonic: Callable[[], float] = MONOTONIC,
    ) -> None:
        self._choose_size = max_batch_size if callable(max_batch_size) else lambda: max_batch_size
        assert self._choose_size() >= 1 and max_queue_size >= 1 and max_in_flight >= 1

        self.name = name
        self._size_histogram = metrics.BATCH_SIZE.labels(name)
        self._duration_histogram = metrics.BATCH_DURATION_SECONDS.labels(name)

        self._handler = handler
        self._max_queue_size = max_queue_size
        self._max_in_flight = max_in_flight
        self._key = key
        self._monotonic = monotonic
        self._linger = linger

        self._queue: deque[_BatcherQueueEntry[C, R]] = deque()
        self._busy_keys: set[Hashable] = set()
        self._wakeup = asyncio.Event()
        self._workers: set[asyncio.Task[None]] = set()
        self._pending_results: set[asyncio.Future[Any]] = set()
        self._closed = False

    async def submit(self, item: C, *, deadline: float = math.inf) -> R:
        """Queue an item for the next batch, wait for that batch, and return the item's result.

        Args:
            item: The item to pass to the handler.
            deadline: The monotonic time after which the item is not started.

        Raises:
            OverloadedError: If the queue is full.
            UnavailableError: If the batcher is draining, or the item or its request expired in the queue.
            Exception: The error that the handler returned or raised for this item.
        """
        future: asyncio.Future[R] = asyncio.get_running_loop().create_future()
        self._enqueue(_BatcherQueueEntry(item, future, deadline=deadline))
        try:
            return await future
        finally:
            del future  # Breaks the cycle future -> error -> traceback -> this frame, which keeps the item in memory.

    def recheck_linger(self) -> None:
        """Wake a batch that is waiting for more items, so that it decides again whether to start now."""
        self._wakeup.set()

    async def drain(self) -> None:
        """Stop accepting items for batch processing, and wait until every item already accepted has its result."""
        self._closed = True
        self.recheck_linger()

        while self._queue or self._workers or self._pending_results:
            if self._queue:
                self._ensure_worker()
            await asyncio.wait({*self._workers, *self._pending_results})

    def _enqueue(self, entry: _BatcherQueueEntry[C, R]) -> None:
        if self._closed:
            raise UnavailableError(f"{self.name} is shutting down")
        if self._key is not None:
            entry.key = self._key(entry.item)
        if len(self._queue) >= self._max_queue_size:
            raise queue_full_error(self.name, self._max_queue_size)

        self._queue.append(entry)
        if self._linger is not None:
            self.recheck_linger()
        self._ensure_worker()

    def _ensure_worker(self) -> None:
        if len(self._workers) < self._max_in_flight:
            # The worker takes its batch when it first runs, so it includes everything submitted in this event loop
            # iteration. It serves many requests, so it does not inherit the first caller's variables.
            worker = asyncio.get_running_loop().create_task(self._run_worker(), context=Context())
            self._workers.add(worker)
            worker.add_done_callback(self._workers.discard)

    async def _run_worker(self) -> None:
        while self._queue:
            if self._linger is not None:
                await self._wait_for_more_items(self._linger)
            batch = self._take_batch()
            if not batch:
                break
            await self._run_with_bisection(batch)

        # The done callback runs later. Until then, a new item would rely on a worker that has already exited.
        self._workers.discard(cast(asyncio.Task[None], asyncio.current_task()))

    async def _wait_for_more_items(self, linger: LingerPolicy) -> None:
        started_at = self._monotonic()
        max_size = self._choose_size()

        while 0 < len(self._queue) < max_size and not self._closed:
            seconds = linger(len(self._queue), self._monotonic() - started_at)
            if seconds <= 0:
                return

            self._wakeup.clear()
            delay_seconds = max(seconds, MIN_TIMER_SECONDS)
            timer = asyncio.get_running_loop().call_later(delay_seconds, self._wakeup.set)
            try:
                await self._wakeup.wait()
            finally:
                timer.cancel()

    def _take_batch(self) -> list[_BatcherQueueEntry[C, R]]:
        """Remove the next batch from the queue, leaving items whose key is busy for later.

        Cancelled items are dropped, and expired items fail with `UnavailableError`.
        """
        batch: list[_BatcherQueueEntry[C, R]] = []
        skipped: list[_BatcherQueueEntry[C, R]] = []
        now = self._monotonic()
        max_size = self._choose_size()

        while self._queue and len(batch) < max_size:
            entry = self._queue.popleft()
            if entry.future.done():
                continue
            if entry.deadline <= now or entry.request.is_expired(now):
                self._resolve(entry, expired_in_queue_error())
                continue

            if self._key is not None:
                if entry.key in self._busy_keys:
                    skipped.append(entry)
                    continue
                self._busy_keys.add(entry.key)
            batch.append(entry)

        self._queue.extendleft(reversed(skipped))
        return batch

    async def _run_with_bisection(self, batch: Sequence[_BatcherQueueEntry[C, R]]) -> None:
        self._size_histogram.observe(len(batch))

        # A stack of the parts that have no outcomes yet. The last one runs next.
        parts = [batch]
        try:
            with self._duration_histogram.time():
                while parts:
                    outcomes = await self._try_batch(parts[-1])
                    part = parts.pop()
                    if outcomes is None:
                        half = len(part) // 2
                        parts += [part[half:], part[:half]]
                    else:
                        self._resolve_all(part, outcomes)
        except asyncio.CancelledError:
            for part in parts:
                stopped = InDoubtError(f"{self.name} was stopped during a batch")
                self._resolve_all(part, [stopped] * len(part))
            raise
        finally:
            if self._key is not None:
                finished_keys = (entry.key for entry in batch if not entry.is_pending)
                self._busy_keys.difference_update(finished_keys)

    async def _try_batch(
        self, batch: Sequence[_BatcherQueueEntry[C, R]]
    ) -> Sequence[R | BaseException] | None:
        """Run a batch and return one outcome per item, or None if it must be split to find the failing item."""
        try:
            with progress.expect(f"batch {self.name}"), fail_on_stray_cancellation():
                return await self._invoke_handler(batch)
        except (UnavailableError, InDoubtError) as error:
            return [error] * len(batch)
        except Exception as error:  # noqa: BLE001  (one poison item must not fail the rest of its batch)
            return [error] if len(batch) == 1 else None

    async def _invoke_handler(
        self, batch: Sequence[_BatcherQueueEntry[C, R]]
    ) -> Sequence[R | Exception]:
        items = [entry.item for entry in batch]
        spans = [trace.get_current_span(entry.trace_context) for entry in batch]
        shared_context = batch_context(spans)

        # Baggage belongs to one request, so only an item that runs alone keeps it.
        with use_context(batch[0].trace_context if len(batch) == 1 else shared_context):
            outcomes = await self._handler(items)

        assert len(outcomes) == len(items), (
            f"{self.name} returned {len(outcomes)} outcomes for {len(items)} items"
        )
        return outcomes

    def _resolve_all(
        self, batch: Sequence[_BatcherQueueEntry[C, R]], outcomes: Sequence[R | BaseException]
    ) -> None:
        for entry, outcome in zip(batch, outcomes, strict=True):
            if isinstance(outcome, BatchResultPendingError):
                self._resolve_when_done(entry, outcome.outcome)
            else:
                self._resolve(entry, outcome)

    def _resolve_when_done(
        self, entry: _BatcherQueueEntry[C, R], outcome: asyncio.Future[R | DockyardError]
    ) -> None:
        """Give a batched item's late result to its caller once `outcome` completes, and let same-key items run."""
        entry.is_pending = True
        self._pending_results.add(outcome)

        def on_done(_: object) -> None:
            self._pending_results.discard(outcome)
            self._resolve(entry, outcome.result())
            if self._key is not None:
                self._busy_keys.discard(entry.key)
                if self._queue:
                    self._ensure_worker()

        outcome.add_done_callback(on_done)

    def _resolve(self, entry: _BatcherQueueEntry[C, R], outcome: R | BaseException) -> None:
        if entry.future.done():
            return

        if isinstance(outcome, BaseException):
            entry.future.set_exception(outcome)
        else:
            entry.future.set_result(outcome)


class BatchResultPendingError(InDoubtError):
    """An error that a batch handler returns as a placeholder for an item whose result arrives after the batch.

    Attributes:
        outcome: A future that resolves to the item's result or error.
    """

    default_code = "request-in-progress"

    def __init__(self, outcome: asyncio.Future[Any]) -> None:
        super().__init__("the request is still in progress; its result will follow")
        self.outcome = outcome


def queue_full_error(name: str, size: int) -> OverloadedError:
    """Return the error for a request that finds a queue full."""
    return OverloadedError(
        f"the queue of {name} is full ({size} requests); retry later", retry_after_seconds=1.0
    )


def expired_in_queue_error() -> UnavailableError:
    """Return the error for a request whose deadline passed before it began."""
    return UnavailableError("the deadline expired in the queue", code="deadline-exceeded")


class _BatcherQueueEntry[C, R]:
    """One item waiting to be processed in a batch, with the future for its result and its scheduling state.

    Attributes:
        key: Items with the same key never run in the same batch or concurrently.
        deadline: The monotonic time after which the item is not started.
    """

    __slots__ = ("deadline", "future", "is_pending", "item", "key", "request", "trace_context")

    def __init__(self, item: C, future: asyncio.Future[R], *, deadline: float = math.inf) -> None:
        self.item = item
        self.future = future
        self.key: Hashable = None
        self.deadline = deadline
        # True if the result arrives after the batch has finished.
        self.is_pending = False
        self.request = current_request()
        self.trace_context = otel_context.get_current()
