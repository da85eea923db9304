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

from libs.kernel.errors import DockyardError, InDoubt, Locked, Overloaded, Unavailable
from libs.runtime.clock import SystemClock
from libs.runtime.request_context import NOBODY, current_request
from libs.telemetry import metrics
from libs.telemetry.tracing import batch_context, use_context

C = TypeVar("C")
R = TypeVar("R")

Handle = Callable[[Sequence[C]], Awaitable[Sequence[R | DockyardError]]]
# Is told how many items wait and for how many seconds their batch has; answers how many more it is to wait at most.
Gather = Callable[[int, float], float]

MONOTONIC = SystemClock().monotonic
# The event loop counts in milliseconds: a shorter wait would be none, again and again.
TIMER_SECONDS_MIN = 0.001


class Coming(InDoubt):
    """Nobody knows yet; `outcome` will be what came of it."""

    default_code = "request-in-progress"

    def __init__(self, outcome: "asyncio.Future[Any]") -> None:
        super().__init__("it takes longer than others")
        self.outcome = outcome


class _Entry(Generic[C, R]):
    """`key`: what it shares with no other item of a batch. `until`: nobody waits for the answer after it. `row`: what a
    batch of its own waits for.
    """

    __slots__ = ("answer", "is_slow", "item", "key", "request", "row", "trace_context", "until", "waits")

    def __init__(
        self, item: C, answer: "asyncio.Future[R] | None", *, until: float = math.inf, waits: bool = False
    ) -> None:
        self.item = item
        self.answer = answer
        self.key: Hashable = None
        self.until = until
        self.waits = waits
        self.row: Hashable = None
        # Its outcome comes when its batch is over.
        self.is_slow = False
        # What is offered is done in any case.
        self.request = NOBODY if answer is None else current_request()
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
    `aside_in_flight_max` rows are waited for at once.

    Items have their turn in the order in which they came, or of their `rank`, the lowest first. A batch that could
    begin waits for what is about to come, for as long as `gather` says; that is asked anew when an item arrives, and by
    `gather_anew`. Neither a full batch waits, nor what is set aside, nor anything while it is drained.
    """

    def __init__(  # noqa: PLR0913  (one for each thing that is bounded or told apart)
        self,
        name: str,
        handle: Handle[C, R],
        *,
        batch_rows_max: int = 256,
        queue_rows_max: int = 4096,
        in_flight_max: int = 1,
        key: Callable[[C], Hashable] | None = None,
        on_lost: Callable[[C, BaseException], None] | None = None,
        aside: Handle[C, R] | None = None,
        aside_in_flight_max: int = 1,
        rank: Callable[[C], Any] | None = None,
        gather: Gather | None = None,
        monotonic: Callable[[], float] = MONOTONIC,
    ) -> None:
        assert batch_rows_max >= 1 and queue_rows_max >= 1 and in_flight_max >= 1
        self.name = name
        self._rows = metrics.BATCH_ROWS.labels(name)
        self._seconds = metrics.BATCH_SECONDS.labels(name)
        self._handle = handle
        self._batch_rows_max = batch_rows_max
        self._queue_rows_max = queue_rows_max
        self._in_flight_max = in_flight_max
        self._key = key
        self._on_lost = on_lost
        self._waiting: deque[_Entry[C, R]] = deque()
        self._busy_keys: set[Hashable] = set()
        self._busy_rows: set[Hashable] = set()
        self._keys_aside: set[Hashable] = set()
        self._monotonic = monotonic
        self._rank = rank
        self._gather = gather
        self._stirred = asyncio.Event()
        # Hears of each item that was not begun, because its submitter had been cancelled.
        self.on_dropped: Callable[[C], None] = lambda item: None
        self._on_ended: Callable[[Hashable], None] = lambda key: None
        self._aside: Batcher[C, R] | None = None
        if aside is not None:
            self._aside = Batcher(
                f"{name} (waiting for locks)",
                aside,
                batch_rows_max=batch_rows_max,
                queue_rows_max=queue_rows_max,
                in_flight_max=aside_in_flight_max,
                key=key,
                rank=rank,
                monotonic=monotonic,
            )
            self._aside._on_ended = self._returned
        self._workers: set[asyncio.Task[None]] = set()
        self._slow: set[asyncio.Future[Any]] = set()
        self._closed = False

    async def submit(self, item: C, *, patient: bool = False, until: float = math.inf, waits: bool = True) -> R:
        """The item's own answer. Raises its own error, Overloaded when the queue is full, Unavailable when draining.

        A `patient` item goes along with the next batch that somebody else causes: its caller sees to it that one comes.
        One whose turn comes after `until`, or when nobody waits for its request any more, is not begun: Unavailable.
        One that `waits` not is told that it is Locked.
        """
        answer: asyncio.Future[R] = asyncio.get_running_loop().create_future()
        self._enqueue(_Entry(item, answer, until=until, waits=waits), patient)
        try:
            return await answer
        finally:
            del answer  # Breaks the cycle future -> error -> traceback -> this frame, which keeps the item in memory.

    def offer(self, item: C) -> None:
        """Takes the item, in order with the others, without an answer; `on_lost` hears of one that failed."""
        self._enqueue(_Entry(item, None), patient=False)

    def gather_anew(self) -> None:
        """Has `gather` asked again for a batch that waits: what its answer depends on has changed."""
        self._stirred.set()

    async def drain(self) -> None:
        """Takes nothing new and returns when everything taken has been answered."""
        self._closed = True
        self.gather_anew()
        while self._waiting or self._workers or self._slow:
            if self._waiting:
                self._hire()
            await asyncio.wait({*self._workers, *self._slow})
            if self._aside is not None and (aside := {*self._aside._workers, *self._aside._slow}):
                await asyncio.wait(aside)
        if self._aside is not None:
            await self._aside.drain()

    def _enqueue(self, entry: _Entry[C, R], patient: bool) -> None:
        if self._closed:
            raise Unavailable(f"{self.name} is shutting down")
        if self._key is not None:
            entry.key = self._key(entry.item)
        if len(self._waiting) >= self._queue_rows_max:
            raise Overloaded(f"{self.name} has {self._queue_rows_max} requests waiting", retry_after_seconds=1.0)
        if (rank := self._rank) is None:
            self._waiting.append(entry)
        else:
            insort(self._waiting, entry, key=lambda one: rank(one.item))
        if self._gather is not None:
            self.gather_anew()
        if not patient:
            self._hire()

    def _hire(self) -> None:
        if len(self._workers) < self._in_flight_max:
            # The worker takes its batch when it first runs: everything submitted in this turn of the loop is in it. It
            # works for all of them, so it does not run in the trace of whoever came first.
            worker = asyncio.get_running_loop().create_task(self._work(), context=Context())
            self._workers.add(worker)
            worker.add_done_callback(self._workers.discard)

    async def _work(self) -> None:
        while self._waiting:
            if self._gather is not None:
                await self._gathered(self._gather)
            batch = self._take()
            if not batch:
                break
            await self._work_on(batch)
        # Here and not when its task is reported done: who submits in between would count on a worker that has left.
        self._workers.discard(cast(asyncio.Task[None], asyncio.current_task()))

    async def _gathered(self, gather: Gather) -> None:
        began = self._monotonic()
        while 0 < len(self._waiting) < self._batch_rows_max and not self._closed:
            seconds = gather(len(self._waiting), self._monotonic() - began)
            if seconds <= 0:
                return
            self._stirred.clear()
            timer = asyncio.get_running_loop().call_later(max(seconds, TIMER_SECONDS_MIN), self._stirred.set)
            try:
                await self._stirred.wait()
            finally:
                timer.cancel()

    async def _work_on(self, batch: Sequence[_Entry[C, R]]) -> None:
        row = batch[0].row
        if row is not None:
            self._busy_rows.add(row)
        try:
            await self._run(batch)
        finally:
            self._busy_rows.discard(row)
            if self._key is not None:
                self._free([entry.key for entry in batch if not entry.is_slow])

    def _free(self, keys: Sequence[Hashable]) -> None:
        self._busy_keys.difference_update(keys)
        for key in keys:
            self._on_ended(key)

    def _take(self) -> list[_Entry[C, R]]:
        """The next batch; what shares a key with running work, or with an earlier item, keeps its place for later."""
        batch: list[_Entry[C, R]] = []
        later: list[_Entry[C, R]] = []
        held: set[Hashable] = set()
        now = self._monotonic()
        while self._waiting and len(batch) < self._batch_rows_max:
            entry = self._waiting.popleft()
            if entry.answer is not None and entry.answer.done():
                if entry.answer.cancelled():
                    self.on_dropped(entry.item)  # its submitter has left, and nothing will come of it
                continue
            if entry.until <= now or entry.request.is_over(now):
                self._settle(entry, Unavailable("its time was over before its turn came", code="deadline-exceeded"))
                continue
            if entry.row in self._busy_rows or (batch and entry.row != batch[0].row):
                later.append(entry)
                continue
            if self._key is not None:
                key = entry.key
                if key in self._busy_keys or key in self._keys_aside or key in held:
                    held.add(key)
                    later.append(entry)
                    continue
                self._busy_keys.add(key)
            # It may have been that where it was before it was set aside.
            entry.is_slow = False
            batch.append(entry)
        self._waiting.extendleft(reversed(later))
        return batch

    async def _run(self, batch: Sequence[_Entry[C, R]]) -> None:
        self._rows.observe(len(batch))
        parts = [batch]
        try:
            with self._seconds.time():
                while parts:
                    outcomes = await self._outcomes(parts[-1])
                    part = parts.pop()
                    if outcomes is None:
                        half = len(part) // 2
                        parts += [part[half:], part[:half]]
                    else:
                        self._settle_all(part, outcomes)
        except asyncio.CancelledError:
            for part in parts:
                self._settle_all(part, [InDoubt(f"{self.name} was stopped")] * len(part))
            raise

    async def _outcomes(self, batch: Sequence[_Entry[C, R]]) -> Sequence[R | BaseException] | None:
        """One outcome for each item; None when one of several, nobody knows which, made the batch fail."""
        try:
            return await self._handled(batch)
        except (Unavailable, InDoubt) as error:
            return [error] * len(batch)
        except Exception as error:  # noqa: BLE001  (the outermost loop of a batch: poison is kept from its neighbours)
            return [error] if len(batch) == 1 else None

    async def _handled(self, batch: Sequence[_Entry[C, R]]) -> Sequence[R | DockyardError]:
        items = [entry.item for entry in batch]
        shared = batch_context([trace.get_current_span(entry.trace_context) for entry in batch])
        # Baggage belongs to one request, so only an item that runs alone keeps it.
        with use_context(batch[0].trace_context if len(batch) == 1 else shared):
            outcomes = await self._handle(items)
        assert len(outcomes) == len(items), f"{self.name} answered {len(outcomes)} of {len(items)} items"
        return outcomes

    def _settle_all(self, batch: Sequence[_Entry[C, R]], outcomes: Sequence[R | BaseException]) -> None:
        for entry, outcome in zip(batch, outcomes, strict=True):
            if isinstance(outcome, Coming):
                self._expect(entry, outcome.outcome)
            else:
                self._settle(entry, outcome)

    def _expect(self, entry: _Entry[C, R], outcome: "asyncio.Future[R | DockyardError]") -> None:
        """Settles it when it is there."""
        entry.is_slow = True
        self._slow.add(outcome)

        def came(_: object) -> None:
            self._slow.discard(outcome)
            self._settle(entry, outcome.result())
            if self._key is not None:
                self._free([entry.key])
                if self._waiting:
                    self._hire()

        outcome.add_done_callback(came)

    def _settle(self, entry: _Entry[C, R], outcome: R | BaseException) -> None:
        if isinstance(outcome, Locked) and entry.waits and self._aside is not None:
            self._set_aside(entry, outcome, self._aside)
        elif entry.answer is None:
            if isinstance(outcome, BaseException) and self._on_lost is not None:
                self._on_lost(entry.item, outcome)
        elif not entry.answer.done():
            if isinstance(outcome, BaseException):
                entry.answer.set_exception(outcome)
            else:
                entry.answer.set_result(outcome)

    def _set_aside(self, entry: _Entry[C, R], locked: Locked, aside: "Batcher[C, R]") -> None:
        """Until that has ended, what shares its key waits as well. Who wants a row without a name waits alone."""
        assert entry.answer is not None, "nobody waits for an offer"
        if entry.answer.done():
            return
        entry.row = locked.row or entry
        if self._key is not None:
            self._keys_aside.add(entry.key)
            entry.answer.add_done_callback(lambda _: self._returned(entry.key))
        try:
            aside._enqueue(entry, patient=False)
        except Unavailable as error:
            entry.answer.set_exception(error)

    def _returned(self, key: Hashable) -> None:
        assert self._aside is not None, "nothing is set aside"
        if key in self._aside._busy_keys:
            return  # its caller left, and would wait for itself if it came back now
        self._keys_aside.discard(key)
        if self._waiting:
            self._hire()
