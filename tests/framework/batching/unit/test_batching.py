"""Tests of how `Batcher` groups items, orders them by key, isolates failures, handles locked rows and shuts down."""

import asyncio
import gc
import weakref
from collections.abc import Callable, Sequence
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dockyard.batching.batcher import Batcher, BatchResultPendingError
from dockyard.errors import (
    DockyardError,
    InDoubtError,
    InvalidRequestError,
    OverloadedError,
    RejectedError,
    UnavailableError,
)
from dockyard.request.metadata import ClientDisconnectFlag, RequestMetadata, use_request_metadata
from tests.framework.http.unit.error_hierarchy_helpers import kernel_error_classes
from tests.support.fakes.manual_clock import ManualClock
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

HOUR_SECONDS = 3600.0


class DoublingBatchHandler:
    """A fake batch handler that doubles numbers and records its batches. A batch finishes only while `gate` is set."""

    def __init__(self, *, paused: bool = False) -> None:
        self.batches: list[list[int]] = []
        self.in_flight = 0
        self.in_flight_peak = 0
        self.gate = asyncio.Event()
        self.started = asyncio.Event()
        if not paused:
            self.gate.set()

    async def __call__(self, items: Sequence[int]) -> Sequence[int | DockyardError]:
        self.batches.append(list(items))
        self.in_flight += 1
        self.in_flight_peak = max(self.in_flight_peak, self.in_flight)
        self.started.set()
        await self.gate.wait()
        self.in_flight -= 1
        return [2 * item for item in items]


async def submit_all(batcher: Batcher[int, int], *items: int) -> list[int | BaseException]:
    return list(
        await asyncio.gather(*(batcher.submit(item) for item in items), return_exceptions=True)
    )


async def submit_one_by_one(
    batcher: Batcher[int, int], *items: int, then: Callable[[], object] = lambda: None
) -> None:
    """Submit items to a batcher one at a time, letting it run in between. Then call `then` and await all results."""
    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS), asyncio.TaskGroup() as group:
        for item in items:
            group.create_task(batcher.submit(item))
            for _ in range(10):
                await asyncio.sleep(0)
        if asyncio.iscoroutine(last := then()):
            await last


async def test_batch_lingers_until_enough_items_arrive() -> None:
    handler = DoublingBatchHandler()
    await submit_one_by_one(
        Batcher("test", handler, linger=lambda queued, _: HOUR_SECONDS * (queued < 3)), 1, 2, 3
    )
    assert handler.batches == [[1, 2, 3]]


async def test_batch_starts_when_the_linger_time_expires() -> None:
    handler = DoublingBatchHandler()
    await submit_one_by_one(Batcher("test", handler, linger=lambda _, waited: 0.002 - waited), 1)
    assert handler.batches == [[1]]


async def test_recheck_linger_starts_a_waiting_batch() -> None:
    handler, linger_seconds = DoublingBatchHandler(), [HOUR_SECONDS]
    batcher = Batcher("test", handler, linger=lambda *_: sum(linger_seconds))

    def stop_lingering() -> None:
        linger_seconds.clear()
        batcher.recheck_linger()

    await submit_one_by_one(batcher, 1, 2, then=stop_lingering)
    assert handler.batches == [[1, 2]]


async def test_full_or_draining_batch_does_not_linger() -> None:
    handler = DoublingBatchHandler()
    batcher = Batcher("test", handler, max_batch_size=2, linger=lambda *_: HOUR_SECONDS)
    await submit_one_by_one(batcher, 1, 2)
    await submit_one_by_one(batcher, 3, then=batcher.drain)
    assert handler.batches == [[1, 2], [3]]


async def test_batch_size_is_limited() -> None:
    handler = DoublingBatchHandler()
    await submit_all(Batcher("test", handler, max_batch_size=2), 1, 2, 3, 4, 5)
    assert handler.batches == [[1, 2], [3, 4], [5]]


async def test_batches_in_flight_are_limited() -> None:
    handler = DoublingBatchHandler()
    await submit_all(Batcher("test", handler, max_batch_size=1, max_in_flight=3), *range(20))
    assert handler.in_flight_peak <= 3


@pytest.mark.parametrize("error", [UnavailableError("down"), InDoubtError("lost")])
async def test_transient_error_fails_the_whole_batch_without_bisection(
    error: DockyardError,
) -> None:
    attempts: list[list[int]] = []

    async def fail(items: Sequence[int]) -> Sequence[int | DockyardError]:
        attempts.append(list(items))
        raise error

    outcomes = await submit_all(Batcher("test", fail), 1, 2, 3)
    assert [type(outcome) for outcome in outcomes] == [type(error)] * 3
    assert attempts == [[1, 2, 3]], "a transient error must not be retried for each item"


POISONS = [
    *(
        kind("poison")
        for kind in kernel_error_classes()
        if not issubclass(kind, UnavailableError | InDoubtError)
    ),
    *(ZeroDivisionError(), AssertionError(), TimeoutError(), OSError()),
]


@pytest.mark.parametrize("error", POISONS, ids=lambda error: type(error).__name__)
async def test_poison_item_is_isolated_and_other_items_run_once(error: Exception) -> None:
    attempts: list[list[int]] = []
    processed: list[int] = []

    async def fail_on_five(items: Sequence[int]) -> Sequence[int | DockyardError]:
        attempts.append(list(items))
        if 5 in items:
            raise error
        processed.extend(items)
        return list(items)

    outcomes = await submit_all(Batcher("test", fail_on_five), *range(8))
    assert outcomes == [0, 1, 2, 3, 4, error, 6, 7]
    assert sorted(processed) == [0, 1, 2, 3, 4, 6, 7]
    assert len(attempts) <= 7  # the full batch, then three bisections with two attempts each


@given(st.sets(st.integers(0, 40)), st.integers(1, 41))
def test_good_items_run_once_for_any_set_of_poison_items(poisoned: set[int], count: int) -> None:
    processed: list[int] = []

    async def fail_on_poison(items: Sequence[int]) -> Sequence[int | DockyardError]:
        if poisoned.intersection(items):
            raise InvalidRequestError("poison")
        processed.extend(items)
        return list(items)

    outcomes = asyncio.run(
        submit_all(Batcher("test", fail_on_poison, max_batch_size=16), *range(count))
    )
    good = [item for item in range(count) if item not in poisoned]
    assert sorted(processed) == good
    assert [
        item
        for item, outcome in enumerate(outcomes)
        if not isinstance(outcome, InvalidRequestError)
    ] == good


async def test_cancellation_during_bisection_resolves_every_item() -> None:
    started = asyncio.Event()

    async def fail_then_hang(items: Sequence[int]) -> Sequence[int | DockyardError]:
        if len(items) > 1:
            raise InvalidRequestError("poison")
        if items[0] == 1:
            started.set()
            await asyncio.Event().wait()
        return list(items)

    batcher = Batcher("test", fail_then_hang)
    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS), asyncio.TaskGroup() as group:
        submitted = group.create_task(submit_all(batcher, 0, 1, 2, 3))
        await started.wait()
        for worker in batcher._workers:
            worker.cancel()
    assert [
        outcome if isinstance(outcome, int) else type(outcome) for outcome in submitted.result()
    ] == [
        0,
        *[InDoubtError] * 3,
    ]


async def test_handler_returning_too_few_results_fails_an_assertion() -> None:
    async def return_no_results(items: Sequence[int]) -> Sequence[int | DockyardError]:
        return []

    (outcome,) = await submit_all(Batcher("test", return_no_results), 1)
    assert isinstance(outcome, AssertionError)


async def test_full_queue_rejects_new_items() -> None:
    handler = DoublingBatchHandler(paused=True)
    batcher = Batcher("test", handler, max_queue_size=2)
    async with asyncio.TaskGroup() as group:
        group.create_task(batcher.submit(0))
        await handler.started.wait()
        group.create_task(batcher.submit(1))
        group.create_task(batcher.submit(2))
        await asyncio.sleep(0)
        with pytest.raises(OverloadedError):
            await batcher.submit(3)
        handler.gate.set()
    assert handler.batches == [[0], [1, 2]]


async def test_items_with_the_same_key_run_serially_in_order() -> None:
    handler = DoublingBatchHandler()
    batcher = Batcher("test", handler, max_in_flight=4, key=lambda item: item % 10)
    await submit_all(batcher, 1, 11, 2, 21, 31)
    assert all(len({item % 10 for item in batch}) == len(batch) for batch in handler.batches)
    ones = [item for batch in handler.batches for item in batch if item % 10 == 1]
    assert ones == [1, 11, 21, 31]


async def test_item_cancelled_while_queued_is_dropped() -> None:
    handler = DoublingBatchHandler(paused=True)
    batcher = Batcher("test", handler)
    async with asyncio.TaskGroup() as group:
        group.create_task(batcher.submit(0))
        await handler.started.wait()
        cancelled = group.create_task(batcher.submit(1))
        group.create_task(batcher.submit(2))
        await asyncio.sleep(0)
        cancelled.cancel()
        await asyncio.sleep(0)
        handler.gate.set()
    assert handler.batches == [[0], [2]]


async def test_cancelling_one_submitter_does_not_cancel_its_batch() -> None:
    handler = DoublingBatchHandler(paused=True)
    batcher = Batcher("test", handler)
    async with asyncio.TaskGroup() as group:
        cancelled, remaining = (
            group.create_task(batcher.submit(1)),
            group.create_task(batcher.submit(2)),
        )
        await handler.started.wait()
        cancelled.cancel()
        handler.gate.set()
    assert cancelled.cancelled()
    assert remaining.result() == 4


async def yield_to_loop() -> None:
    for _ in range(10):
        await asyncio.sleep(0)


async def test_item_of_an_expired_or_disconnected_request_is_not_started() -> None:
    handler, clock, client = (
        DoublingBatchHandler(paused=True),
        ManualClock(),
        ClientDisconnectFlag(),
    )
    batcher = Batcher("test", handler, monotonic=clock.monotonic)

    async def submit(item: int, request: RequestMetadata) -> int | str:
        with use_request_metadata(request):
            try:
                return await batcher.submit(item)
            except UnavailableError as error:
                return error.code

    async with asyncio.TaskGroup() as group:
        submitted = [group.create_task(submit(1, RequestMetadata()))]
        await handler.started.wait()
        requests = (
            RequestMetadata(client=client),
            RequestMetadata(deadline=1.0),
            RequestMetadata(deadline=3.0),
        )
        submitted += [
            group.create_task(submit(item, request)) for item, request in enumerate(requests, 2)
        ]
        await asyncio.sleep(0)
        client.is_disconnected = True
        clock.advance(2.0)
        handler.gate.set()
    assert [task.result() for task in submitted] == [2, "deadline-exceeded", "deadline-exceeded", 8]
    assert handler.batches == [[1], [4]]


class PendingResultBatchHandler:
    """A fake batch handler that doubles even numbers at once and leaves odd ones pending until `resolve_pending`."""

    def __init__(self) -> None:
        self.batches: list[list[int]] = []
        self.pending: list[tuple[int, asyncio.Future[int | DockyardError]]] = []
        self.has_pending = asyncio.Event()

    async def __call__(self, items: Sequence[int]) -> Sequence[int | DockyardError]:
        self.batches.append(list(items))
        return [self._defer(item) if item % 2 else 2 * item for item in items]

    def _defer(self, item: int) -> BatchResultPendingError:
        outcome: asyncio.Future[int | DockyardError] = asyncio.get_running_loop().create_future()
        self.pending.append((item, outcome))
        self.has_pending.set()
        return BatchResultPendingError(outcome)

    def resolve_pending(self, error: DockyardError | None = None) -> None:
        """Complete each item that the fake batch handler left pending, with its doubled value or with `error`."""
        pending, self.pending = self.pending, []
        self.has_pending.clear()
        for item, outcome in pending:
            outcome.set_result(error or 2 * item)


async def test_pending_result_blocks_only_its_own_key() -> None:
    handler = PendingResultBatchHandler()
    batcher = Batcher("test", handler, key=lambda item: item % 10)
    async with asyncio.TaskGroup() as group:
        slow = group.create_task(batcher.submit(1))
        assert await submit_all(batcher, 2, 4) == [4, 8]
        retry = group.create_task(submit_all(batcher, 11))
        assert await submit_all(batcher, 6) == [12]
        assert handler.batches[-1] == [6], "a key must stay blocked while its result is pending"
        handler.resolve_pending()
        assert await slow == 2
        await handler.has_pending.wait()
        handler.resolve_pending(RejectedError("no"))
        (rejected,) = await retry
        assert isinstance(rejected, RejectedError)


async def test_drain_waits_for_pending_results() -> None:
    handler = PendingResultBatchHandler()
    batcher = Batcher("test", handler)
    async with asyncio.TaskGroup() as group:
        slow = group.create_task(batcher.submit(1))
        await handler.has_pending.wait()
        drained = group.create_task(batcher.drain())
        await yield_to_loop()
        assert not drained.done()
        handler.resolve_pending()
    assert slow.result() == 2


async def test_rejected_item_is_freed_without_the_garbage_collector() -> None:
    """Check that reference counting alone frees an item that the batch handler rejected.

    A command keeps its whole gRPC message alive, and full collections are seconds apart under load.
    """

    class SampleBatchItem:
        pass

    async def reject(parcels: Sequence[SampleBatchItem]) -> Sequence[DockyardError]:
        return [RejectedError("too heavy") for _ in parcels]

    batcher: Batcher[SampleBatchItem, None] = Batcher("parcels", reject)
    parcels = [SampleBatchItem()]
    reference = weakref.ref(parcels[0])
    gc.disable()
    try:
        with suppress(RejectedError):
            await batcher.submit(parcels.pop())
        await batcher.drain()
        await asyncio.sleep(0)
        assert reference() is None
    finally:
        gc.enable()
