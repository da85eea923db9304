"""Natural batching: what arrives while one batch is in flight becomes the next one.

An idle service answers at once, a loaded one commits a hundred requests together. By itself that has no timer and adds
no wait (`gather` may): the size of a batch follows the load, as in a database's group commit (DeWitt et al.,
"Implementation Techniques for Main Memory Database Systems", SIGMOD 1984).
"""

import asyncio
import math
from bisect import insort
from collections import deque
from collections.abc import Awaitable, Callable, Hashable, Sequence
from contextvars import Context
from typing import Any, Generic, TypeVar, cast

from opentelemetry import context as otel_context
from opentelemetry import trace

from libs.kernel.errors import DockyardError, InDoubtError, LockTimeoutError, OverloadedError, UnavailableError
from libs.runtime.clock import SystemClock
from libs.runtime.request_context import BACKGROUND_CONTEXT, current_request
from libs.telemetry import metrics
from libs.telemetry.tracing import batch_context, use_context

C = TypeVar("C")
R = TypeVar("R")

BatchHandler = Callable[[Sequence[C]], Awaitable[Sequence[R | DockyardError]]]
# Is told how many items wait and for how many seconds their batch has; answers how many more it is to wait at most.
LingerPolicy = Callable[[int, float], float]

MONOTONIC = SystemClock().monotonic
# The event loop counts in milliseconds: a shorter wait would be none, again and again.
TIMER_SECONDS_MIN = 0.001


class ResultPendingError(InDoubtError):
    """Nobody knows yet; `outcome` will be what came of it."""

    default_code = "request-in-progress"

    def __init__(self, outcome: "asyncio.Future[Any]") -> None:
        super().__init__("it takes longer than others")
        self.outcome = outcome


class _QueueEntry(Generic[C, R]):
    """`key`: what it shares with no other item of a batch. `until`: nobody waits for the answer after it. `row`: what a
    batch of its own waits for.
    """

    __slots__ = (
        "deadline",
        "future",
        "is_pending",
        "item",
        "key",
        "locked_row",
        "request",
        "trace_context",
        "wait_for_locks",
    )

    def __init__(
        self, item: C, future: "asyncio.Future[R] | None", *, deadline: float = math.inf, wait_for_locks: bool = False
    ) -> None:
        self.item = item
        self.future = future
        self.key: Hashable = None
        self.deadline = deadline
        self.wait_for_locks = wait_for_locks
        self.locked_row: Hashable = None
        # Its outcome comes when its batch is over.
        self.is_pending = False
        # What is offered is done in any case.
        self.request = BACKGROUND_CONTEXT if future is None else current_request()
        self.trace_context = otel_context.get_current()


class Batcher(Generic[C, R]):
    """Gives `handle` the waiting items, many at a time, and each submitter its own outcome.

    `handle` returns one outcome for each item, in order; a DockyardError outcome fails its item alone. What `handle`
    raises is everybody's only when it says what the world did to the batch (Unavailable, InDoubt); anything else is
    some item's own, and the batch is halved until that one stands alone. So a `handle` that raises has kept nothing.
    Items of one `key` never share a batch nor overlap: the later one waits for the next batch, and order is kept
    within the key. What is Coming is settled when it is there: the batch is over without it, its key is not.

    With `aside`, `handle` waits for nobody: an item that it finds Locked is set aside, and `aside` waits for the row,
    together with all who want the same one. So a row that is kept for long holds up those who want it, and no others;
    `blocked_in_flight_max` rows are waited for at once.

    Items have their turn in the order in which they came, or of their `rank`, the lowest first. A batch that could
    begin waits for what is about to come, for as long as `gather` says; that is asked anew when an item arrives, and by
    `recheck_linger`. Neither a full batch waits, nor what is set aside, nor anything while it is drained.
    """

    def __init__(  # noqa: PLR0913  (one for each thing that is bounded or told apart)
        self,
        name: str,
        handler: BatchHandler[C, R],
        *,
        batch_size_max: int = 256,
        queue_size_max: int = 4096,
        in_flight_max: int = 1,
        key: Callable[[C], Hashable] | None = None,
        on_error: Callable[[C, BaseException], None] | None = None,
        blocked_handler: BatchHandler[C, R] | None = None,
        blocked_in_flight_max: int = 1,
        rank: Callable[[C], Any] | None = None,
        linger: LingerPolicy | None = None,
        monotonic: Callable[[], float] = MONOTONIC,
    ) -> None:
        assert batch_size_max >= 1 and queue_size_max >= 1 and in_flight_max >= 1
        self.name = name
        self._size_histogram = metrics.BATCH_ROWS.labels(name)
        self._duration_histogram = metrics.BATCH_DURATION_SECONDS.labels(name)
        self._handler = handler
        self._batch_size_max = batch_size_max
        self._queue_size_max = queue_size_max
        self._in_flight_max = in_flight_max
        self._key = key
        self._on_error = on_error
        self._queue: deque[_QueueEntry[C, R]] = deque()
        self._busy_keys: set[Hashable] = set()
        self._busy_rows: set[Hashable] = set()
        self._blocked_keys: set[Hashable] = set()
        self._monotonic = monotonic
        self._rank = rank
        self._linger = linger
        self._wakeup = asyncio.Event()
        # Hears of each item that was not begun, because its submitter had been cancelled.
        self.on_dropped: Callable[[C], None] = lambda item: None
        self._on_key_released: Callable[[Hashable], None] = lambda key: None
        self._blocked_batcher: Batcher[C, R] | None = None
        if blocked_handler is not None:
            self._blocked_batcher = Batcher(
                f"{name} (waiting for locks)",
                blocked_handler,
                batch_size_max=batch_size_max,
                queue_size_max=queue_size_max,
                in_flight_max=blocked_in_flight_max,
                key=key,
                rank=rank,
                monotonic=monotonic,
            )
            self._blocked_batcher._on_key_released = self._unblock_key
        self._workers: set[asyncio.Task[None]] = set()
        self._pending_results: set[asyncio.Future[Any]] = set()
        self._closed = False

    async def submit(
        self, item: C, *, lazy: bool = False, deadline: float = math.inf, wait_for_locks: bool = True
    ) -> R:
        """The item's own answer. Raises its own error, Overloaded when the queue is full, Unavailable when draining.

        A `patient` item goes along with the next batch that somebody else causes: its caller sees to it that one comes.
        One whose turn comes after `until`, or when nobody waits for its request any more, is not begun: Unavailable.
        One that `waits` not is told that it is Locked.
        """
        future: asyncio.Future[R] = asyncio.get_running_loop().create_future()
        self._enqueue(_QueueEntry(item, future, deadline=deadline, wait_for_locks=wait_for_locks), lazy)
        try:
            return await future
        finally:
            del future  # Breaks the cycle future -> error -> traceback -> this frame, which keeps the item in memory.

    def offer(self, item: C) -> None:
        """Takes the item, in order with the others, without an answer; `on_error` hears of one that failed."""
        self._enqueue(_QueueEntry(item, None), lazy=False)

    def recheck_linger(self) -> None:
        """Has `gather` asked again for a batch that waits: what its answer depends on has changed."""
        self._wakeup.set()

    async def drain(self) -> None:
        """Takes nothing new and returns when everything taken has been answered."""
        self._closed = True
        self.recheck_linger()
        while self._queue or self._workers or self._pending_results:
            if self._queue:
                self._ensure_worker()
            await asyncio.wait({*self._workers, *self._pending_results})
            if self._blocked_batcher is not None and (
                blocked_tasks := {*self._blocked_batcher._workers, *self._blocked_batcher._pending_results}
            ):
                await asyncio.wait(blocked_tasks)
        if self._blocked_batcher is not None:
            await self._blocked_batcher.drain()

    def _enqueue(self, entry: _QueueEntry[C, R], lazy: bool) -> None:
        if self._closed:
            raise UnavailableError(f"{self.name} is shutting down")
        if self._key is not None:
            entry.key = self._key(entry.item)
        if len(self._queue) >= self._queue_size_max:
            raise OverloadedError(f"{self.name} has {self._queue_size_max} requests waiting", retry_after_seconds=1.0)
        if (rank := self._rank) is None:
            self._queue.append(entry)
        else:
            insort(self._queue, entry, key=lambda queued: rank(queued.item))
        if self._linger is not None:
            self.recheck_linger()
        if not lazy:
            self._ensure_worker()

    def _ensure_worker(self) -> None:
        if len(self._workers) < self._in_flight_max:
            # The worker takes its batch when it first runs: everything submitted in this turn of the loop is in it. It
            # works for all of them, so it does not run in the trace of whoever came first.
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
            await self._process_batch(batch)
        # Here and not when its task is reported done: who submits in between would count on a worker that has left.
        self._workers.discard(cast(asyncio.Task[None], asyncio.current_task()))

    async def _wait_for_more_items(self, linger: LingerPolicy) -> None:
        started_at = self._monotonic()
        while 0 < len(self._queue) < self._batch_size_max and not self._closed:
            seconds = linger(len(self._queue), self._monotonic() - started_at)
            if seconds <= 0:
                return
            self._wakeup.clear()
            timer = asyncio.get_running_loop().call_later(max(seconds, TIMER_SECONDS_MIN), self._wakeup.set)
            try:
                await self._wakeup.wait()
            finally:
                timer.cancel()

    async def _process_batch(self, batch: Sequence[_QueueEntry[C, R]]) -> None:
        locked_row = batch[0].locked_row
        if locked_row is not None:
            self._busy_rows.add(locked_row)
        try:
            await self._run_with_bisection(batch)
        finally:
            self._busy_rows.discard(locked_row)
            if self._key is not None:
                self._release_keys([entry.key for entry in batch if not entry.is_pending])

    def _release_keys(self, keys: Sequence[Hashable]) -> None:
        self._busy_keys.difference_update(keys)
        for key in keys:
            self._on_key_released(key)

    def _take_batch(self) -> list[_QueueEntry[C, R]]:
        """The next batch; what shares a key with running work, or with an earlier item, keeps its place for later."""
        batch: list[_QueueEntry[C, R]] = []
        skipped: list[_QueueEntry[C, R]] = []
        skipped_keys: set[Hashable] = set()
        now = self._monotonic()
        while self._queue and len(batch) < self._batch_size_max:
            entry = self._queue.popleft()
            if entry.future is not None and entry.future.done():
                if entry.future.cancelled():
                    self.on_dropped(entry.item)  # its submitter has left, and nothing will come of it
                continue
            if entry.deadline <= now or entry.request.is_expired(now):
                self._resolve(
                    entry, UnavailableError("its time was over before its turn came", code="deadline-exceeded")
                )
                continue
            if entry.locked_row in self._busy_rows or (batch and entry.locked_row != batch[0].locked_row):
                skipped.append(entry)
                continue
            if self._key is not None:
                key = entry.key
                if key in self._busy_keys or key in self._blocked_keys or key in skipped_keys:
                    skipped_keys.add(key)
                    skipped.append(entry)
                    continue
                self._busy_keys.add(key)
            # It may have been that where it was before it was set aside.
            entry.is_pending = False
            batch.append(entry)
        self._queue.extendleft(reversed(skipped))
        return batch

    async def _run_with_bisection(self, batch: Sequence[_QueueEntry[C, R]]) -> None:
        self._size_histogram.observe(len(batch))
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
                self._resolve_all(part, [InDoubtError(f"{self.name} was stopped")] * len(part))
            raise

    async def _try_batch(self, batch: Sequence[_QueueEntry[C, R]]) -> Sequence[R | BaseException] | None:
        """One outcome for each item; None when one of several, nobody knows which, made the batch fail."""
        try:
            return await self._call_handler(batch)
        except (UnavailableError, InDoubtError) as error:
            return [error] * len(batch)
        except Exception as error:  # noqa: BLE001  (the outermost loop of a batch: poison is kept from its neighbours)
            return [error] if len(batch) == 1 else None

    async def _call_handler(self, batch: Sequence[_QueueEntry[C, R]]) -> Sequence[R | DockyardError]:
        items = [entry.item for entry in batch]
        shared_context = batch_context([trace.get_current_span(entry.trace_context) for entry in batch])
        # Baggage belongs to one request, so only an item that runs alone keeps it.
        with use_context(batch[0].trace_context if len(batch) == 1 else shared_context):
            outcomes = await self._handler(items)
        assert len(outcomes) == len(items), f"{self.name} answered {len(outcomes)} of {len(items)} items"
        return outcomes

    def _resolve_all(self, batch: Sequence[_QueueEntry[C, R]], outcomes: Sequence[R | BaseException]) -> None:
        for entry, outcome in zip(batch, outcomes, strict=True):
            if isinstance(outcome, ResultPendingError):
                self._resolve_when_done(entry, outcome.outcome)
            else:
                self._resolve(entry, outcome)

    def _resolve_when_done(self, entry: _QueueEntry[C, R], outcome: "asyncio.Future[R | DockyardError]") -> None:
        """Settles it when it is there."""
        entry.is_pending = True
        self._pending_results.add(outcome)

        def on_done(_: object) -> None:
            self._pending_results.discard(outcome)
            self._resolve(entry, outcome.result())
            if self._key is not None:
                self._release_keys([entry.key])
                if self._queue:
                    self._ensure_worker()

        outcome.add_done_callback(on_done)

    def _resolve(self, entry: _QueueEntry[C, R], outcome: R | BaseException) -> None:
        if isinstance(outcome, LockTimeoutError) and entry.wait_for_locks and self._blocked_batcher is not None:
            self._move_to_blocked(entry, outcome, self._blocked_batcher)
        elif entry.future is None:
            if isinstance(outcome, BaseException) and self._on_error is not None:
                self._on_error(entry.item, outcome)
        elif not entry.future.done():
            if isinstance(outcome, BaseException):
                entry.future.set_exception(outcome)
            else:
                entry.future.set_result(outcome)

    def _move_to_blocked(
        self, entry: _QueueEntry[C, R], lock_error: LockTimeoutError, blocked_batcher: "Batcher[C, R]"
    ) -> None:
        """Until that has ended, what shares its key waits as well. Who wants a row without a name waits alone."""
        assert entry.future is not None, "nobody waits for an offer"
        if entry.future.done():
            return
        entry.locked_row = lock_error.row or entry
        if self._key is not None:
            self._blocked_keys.add(entry.key)
            entry.future.add_done_callback(lambda _: self._unblock_key(entry.key))
        try:
            blocked_batcher._enqueue(entry, lazy=False)
        except UnavailableError as error:
            entry.future.set_exception(error)

    def _unblock_key(self, key: Hashable) -> None:
        assert self._blocked_batcher is not None, "nothing is set aside"
        if key in self._blocked_batcher._busy_keys:
            return  # its caller left, and would wait for itself if it came back now
        self._blocked_keys.discard(key)
        if self._queue:
            self._ensure_worker()
